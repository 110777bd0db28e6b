//! Decides what is downloaded next and what stays in memory. All readers of a part share one download.
//!
//! Memory is reserved before a download begins. A part stays until a consumer has read its end. With more readers than
//! memory, the others wait in turn: replacing parts at once would let none of them finish. Only for a reader that keeps
//! asking does an unfinished part give way, so a consumer that pauses between its fetches does not replace its own parts.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use milena_tier::{Content, Part, PartKind, TierError};
use tokio::time::Instant;

/// A part that was not asked for during this time loses its place in the queue, or gives way to one that waits.
const IDLE: Duration = Duration::from_secs(2);
/// A reader that still asks for a queued part after this time is waiting for it.
const WAITING: Duration = Duration::from_millis(100);
/// So long after its first use a chunk gives way to one that waits, so slow consumers do not stop the others.
const TURN: Duration = Duration::from_secs(2);
/// As [`TURN`], for an excerpt or a footer, which serve several chunks.
const LONG_TURN: Duration = Duration::from_secs(10);
/// A part that was not asked for during this time has lost its reader.
const ABANDONED: Duration = Duration::from_secs(10);
/// A part that was not asked for during this time is dropped.
const UNUSED: Duration = Duration::from_secs(60);
/// The pause after a failed download.
const RETRY: Duration = Duration::from_secs(1);
/// For how long consumers get empty responses from a store that is away, before they get an error.
const PATIENCE: Duration = Duration::from_secs(30);
/// The least and the most memory for an excerpt.
const EXCERPT_BYTES: (usize, usize) = (4 << 10, 128 << 10);
/// Each part takes at least this much, which bounds their number.
const LEAST_BYTES: usize = 2 << 10;
/// As [`LEAST_BYTES`], for a chunk.
const LEAST_CHUNK_BYTES: usize = 16 << 10;

/// A reader needs an excerpt, then perhaps a footer, then a chunk. Each kind has its own memory and queue, so a reader
/// that holds one never waits for a reader that needs the same memory. `W` is what is woken when a download ends.
pub(crate) struct Cache<W> {
    /// In the order of [`PartKind`]. Whole manifests and pages are only offered, never queued.
    pools: [Pool<W>; 4],
    /// The pool that has begun the latest download.
    latest: usize,
    running: usize,
}

/// A download for which memory is reserved.
pub(crate) struct Download {
    pub part: Part,
    pub bytes: usize,
    /// The part before it, if that is in memory.
    pub before: Option<Content>,
}

struct Pool<W> {
    slots: BTreeMap<Part, Slot<W>>,
    /// The parts that wait for their download, the first in turn first.
    queue: VecDeque<Part>,
    limit: usize,
    used: usize,
}

struct Slot<W> {
    state: State,
    asked_at: Instant,
    /// What it takes of its pool.
    bytes: usize,
    /// The latest error, and since when downloads fail.
    failure: Option<(TierError, Instant)>,
    waiter: Option<W>,
}

enum State {
    Queued { since: Instant },
    Running,
    Ready { content: Content, is_read: bool, turn_end: Instant },
    Failed { at: Instant },
}

impl<W> Cache<W> {
    /// `limit` gives the memory for each kind of part.
    pub fn new(limit: impl Fn(PartKind) -> usize) -> Self {
        let pools = [PartKind::List, PartKind::Excerpt, PartKind::Footer, PartKind::Chunk].map(|kind| Pool {
            slots: BTreeMap::new(),
            queue: VecDeque::new(),
            limit: limit(kind),
            used: 0,
        });
        Self { pools, latest: 0, running: 0 }
    }

    /// The content of a part, if it is in memory.
    pub fn get(&self, part: &Part) -> Option<Content> {
        self.pools[part.kind() as usize].slots.get(part)?.content().cloned()
    }

    /// An excerpt in memory that stands in for `wanted`, or else that part itself.
    pub fn resolve(&self, wanted: Part) -> Part {
        let nearest = self.pools[wanted.kind() as usize].slots.range(..=&wanted).next_back();
        match nearest.filter(|(_, slot)| slot.content().is_some_and(|it| it.serves(&wanted))) {
            Some((part, _)) => part.clone(),
            None => wanted,
        }
    }

    /// The content of a part, or else [`TierError::Pending`] and a place in the queue.
    pub fn ask(&mut self, part: &Part, waiter: Option<W>, now: Instant) -> Result<Content, TierError> {
        let Pool { slots, queue, .. } = self.pool(part);
        let slot = slots.entry(part.clone()).or_insert_with(|| {
            queue.push_back(part.clone());
            Slot::new(State::Queued { since: now }, now)
        });
        let was_idle = slot.is_idle(now);
        slot.asked_at = now;
        match &mut slot.state {
            State::Ready { content, is_read, turn_end } => {
                *is_read = false;
                if was_idle {
                    // It would have given way during the pause, so the pause has made no reader wait.
                    *turn_end = (now + turn(part)).max(*turn_end);
                }
                return Ok(content.clone());
            }
            State::Queued { since } if was_idle => *since = now,
            State::Failed { at } if now - *at >= RETRY => {
                slot.state = State::Queued { since: now };
                queue.push_back(part.clone());
            }
            _ => {}
        }
        slot.waiter = waiter.or(slot.waiter.take());
        Err(match &slot.failure {
            Some((TierError::Unavailable(_), since)) if now - *since < PATIENCE => TierError::Pending,
            Some((error, _)) => error.clone(),
            None => TierError::Pending,
        })
    }

    /// Whether a part waits for memory or for its turn.
    pub fn has_queue(&self) -> bool {
        self.pools.iter().any(|it| !it.queue.is_empty())
    }

    /// Queues parts that will soon be needed. They leave a third of the memory to other readers.
    pub fn read_ahead(&mut self, parts: Vec<Part>, now: Instant) {
        let mut free = [None; 4];
        for part in parts {
            let pool = self.pool(&part);
            let free = free[part.kind() as usize].get_or_insert_with(|| {
                (pool.limit * 2 / 3).saturating_sub(pool.needed(now).map(|it| it.bytes).sum())
            });
            let bytes = pool.reservation(&part, now);
            match pool.slots.get_mut(&part) {
                Some(slot) => slot.asked_at = now,
                None if bytes >= *free => return,
                None => {
                    *free -= bytes;
                    let _ = self.ask(&part, None, now);
                }
            }
        }
    }

    /// Notes that a consumer has got records by a part, and whether it `is_done` with the part.
    pub fn mark_used(&mut self, part: &Part, is_done: bool, now: Instant) {
        if let Some(Slot { state: State::Ready { is_read, turn_end, .. }, .. }) =
            self.pool(part).slots.get_mut(part)
        {
            (*is_read, *turn_end) = (is_done, (now + turn(part)).min(*turn_end));
        }
    }

    /// The next download, if there is memory for it and fewer than `most` are running. The pools take turns.
    pub fn next(&mut self, most: usize, now: Instant) -> Option<Download> {
        if self.running >= most {
            return None;
        }
        let download = (0..self.pools.len()).find_map(|_| {
            self.latest = (self.latest + 1) % self.pools.len();
            self.pools[self.latest].next(now)
        })?;
        self.running += 1;
        Some(download)
    }

    /// Ends a download that [`Cache::next`] has begun.
    pub fn finish(&mut self, part: &Part, result: Result<Content, TierError>, now: Instant) -> Option<W> {
        self.running -= 1;
        let pool = self.pool(part);
        let slot = pool.remove(part)?;
        match result {
            Ok(content) => pool.insert(part.clone(), content, false, now),
            Err(error) => {
                let failure = Some((error, slot.failure.map_or(slot.asked_at, |(_, since)| since)));
                pool.slots
                    .insert(part.clone(), Slot { failure, ..Slot::new(State::Failed { at: now }, now) });
            }
        }
        slot.waiter
    }

    /// Keeps a part that was written or downloaded elsewhere, if there is room.
    pub fn offer(&mut self, part: Part, content: Content, now: Instant) {
        let pool = self.pool(&part);
        if !pool.slots.contains_key(&part) && pool.make_room(counted(&part, content.bytes), None, now) {
            pool.insert(part, content, true, now);
        }
    }

    /// Drops what has long been unused. Returns the error of a part that is still asked for.
    pub fn tidy(&mut self, now: Instant) -> Option<TierError> {
        let is_unused = |it: &Slot<W>| {
            matches!(it.state, State::Ready { .. } | State::Failed { .. }) && now - it.asked_at >= UNUSED
        };
        for pool in &mut self.pools {
            pool.used -= pool.slots.extract_if(.., |_, it| is_unused(it)).map(|it| it.1.bytes).sum::<usize>();
            for part in std::mem::take(&mut pool.queue) {
                match pool.slots[&part].is_idle(now) {
                    true => _ = pool.remove(&part),
                    false => pool.queue.push_back(part),
                }
            }
        }
        self.pools.iter().flat_map(|it| it.slots.values()).find_map(|it| Some(it.failure.as_ref()?.0.clone()))
    }

    /// Those that wait for a download which has not begun. They must ask again to keep their turn.
    pub fn waiting(&self) -> impl Iterator<Item = &W> {
        self.pools.iter().flat_map(|it| it.queue.iter().filter_map(|part| it.slots[part].waiter.as_ref()))
    }

    fn pool(&mut self, part: &Part) -> &mut Pool<W> {
        &mut self.pools[part.kind() as usize]
    }
}

impl<W> Pool<W> {
    fn next(&mut self, now: Instant) -> Option<Download> {
        while let Some(part) = self.queue.pop_front_if(|it| self.slots[it].is_idle(now)) {
            self.slots.remove(&part);
        }
        self.begin(0, None, now).or_else(|| {
            let mut queued = self.queue.iter().map(|it| &self.slots[it]).enumerate();
            let (at, slot) = queued.find(|(_, slot)| slot.is_awaited())?;
            self.begin(at, Some(slot.asked_at), now)
        })
    }

    /// Takes a part out of the queue if there is room for it.
    fn begin(&mut self, at: usize, awaited_at: Option<Instant>, now: Instant) -> Option<Download> {
        let part = self.queue.get(at)?;
        let before = self.slots.range(..part).next_back().and_then(|(_, it)| it.content().cloned());
        let bytes = self.reservation(part, now);
        if !self.make_room(bytes, awaited_at, now) {
            return None;
        }
        let part = self.queue.remove(at)?;
        let slot = self.slots.get_mut(&part)?;
        (slot.state, slot.bytes) = (State::Running, bytes);
        self.used += bytes;
        // A chunk must not outlive its reservation.
        let before = before.filter(|_| part.kind() == PartKind::Excerpt);
        Some(Download { part, bytes, before })
    }

    /// Excerpts divide two thirds of their memory, so more readers get smaller ones.
    fn reservation(&self, part: &Part, now: Instant) -> usize {
        let (least, most) = EXCERPT_BYTES;
        let share = || (self.limit * 2 / 3 / self.needed(now).count().max(1)).clamp(least, most);
        counted(part, part.memory_bytes().unwrap_or_else(share))
    }

    fn needed(&self, now: Instant) -> impl Iterator<Item = &Slot<W>> {
        self.slots.values().filter(move |it| !it.is_spare(now))
    }

    fn insert(&mut self, part: Part, content: Content, is_read: bool, now: Instant) {
        // A client may ask for a part and never have room for it in a response. The other kinds wait for their chunk.
        let turn_end = now + if part.kind() == PartKind::Chunk { ABANDONED } else { UNUSED };
        let bytes = counted(&part, content.bytes);
        self.used += bytes;
        self.slots
            .insert(part, Slot { bytes, ..Slot::new(State::Ready { content, is_read, turn_end }, now) });
    }

    fn remove(&mut self, part: &Part) -> Option<Slot<W>> {
        let slot = self.slots.remove(part)?;
        self.used -= slot.bytes;
        Some(slot)
    }

    /// Drops the oldest spare parts, and then those that had to give way when a waiting reader last asked. One part fits
    /// an empty pool, whatever its size.
    fn make_room(&mut self, bytes: usize, awaited_at: Option<Instant>, now: Instant) -> bool {
        while self.used > 0 && self.used + bytes > self.limit {
            let may_go = |it: &Slot<W>| it.is_spare(now) || awaited_at.is_some_and(|at| it.gives_way(at));
            let candidates = self.slots.iter().filter(|(_, slot)| may_go(slot));
            let Some((oldest, _)) = candidates.min_by_key(|(_, slot)| (!slot.is_spare(now), slot.asked_at))
            else {
                return false;
            };
            self.remove(&oldest.clone());
        }
        true
    }
}

impl<W> Slot<W> {
    fn new(state: State, now: Instant) -> Self {
        Self { state, asked_at: now, bytes: 0, failure: None, waiter: None }
    }

    fn content(&self) -> Option<&Content> {
        match &self.state {
            State::Ready { content, .. } => Some(content),
            _ => None,
        }
    }

    fn is_idle(&self, now: Instant) -> bool {
        now - self.asked_at >= IDLE
    }

    fn is_awaited(&self) -> bool {
        matches!(self.state, State::Queued { since } if self.asked_at - since >= WAITING)
    }

    /// Whether it is in memory and no reader needs it.
    fn is_spare(&self, now: Instant) -> bool {
        matches!(self.state, State::Ready { is_read, .. } if is_read || now - self.asked_at >= ABANDONED)
    }

    fn gives_way(&self, now: Instant) -> bool {
        matches!(self.state, State::Ready { turn_end, .. } if now >= turn_end || self.is_idle(now))
    }
}

fn turn(part: &Part) -> Duration {
    if part.kind() == PartKind::Chunk { TURN } else { LONG_TURN }
}

fn counted(part: &Part, bytes: usize) -> usize {
    bytes.max(if part.kind() == PartKind::Chunk { LEAST_CHUNK_BYTES } else { LEAST_BYTES })
}
