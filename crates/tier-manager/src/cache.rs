//! Decides what is downloaded next and what stays in memory. All readers of a part share one download.
//!
//! A chunk stays until a consumer has read its end or has not asked for a while. With more readers than memory, the
//! others wait in turn: replacing chunks at once would let none of them finish.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use milena_tier::{Content, Part, TierError};
use tokio::time::Instant;

/// A part that was not asked for during this time may be replaced, or loses its turn.
const IDLE: Duration = Duration::from_secs(2);
/// A chunk that has been in memory for so long gives way to one that waits, so slow consumers do not stop the others.
const TURN: Duration = Duration::from_secs(2);
/// A part that was not asked for during this time is dropped.
const UNUSED: Duration = Duration::from_secs(60);
/// The pause after a failed download.
const RETRY: Duration = Duration::from_secs(1);
/// For how long consumers get empty responses from a store that is away, before they get an error.
const PATIENCE: Duration = Duration::from_secs(30);

/// `W` is what is woken when a download ends.
pub(crate) struct Cache<W> {
    slots: BTreeMap<Part, Slot<W>>,
    /// The parts that wait for their download, the first in turn first.
    queue: VecDeque<Part>,
    /// For chunks, and for the other parts.
    pools: [Pool; 2],
    running: usize,
}

#[derive(Clone, Copy)]
struct Pool {
    limit: usize,
    used: usize,
}

struct Slot<W> {
    state: State,
    /// When it was queued, or its download ended.
    since: Instant,
    asked_at: Instant,
    /// What it takes of its pool.
    bytes: usize,
    /// The latest error, and since when downloads fail.
    failure: Option<(TierError, Instant)>,
    waiter: Option<W>,
}

enum State {
    Queued,
    Running,
    Ready { content: Content, is_read: bool },
    Failed { at: Instant },
}

impl<W> Cache<W> {
    pub fn new(chunk_bytes: usize, other_bytes: usize) -> Self {
        let pools = [chunk_bytes, other_bytes].map(|limit| Pool { limit, used: 0 });
        Self { slots: BTreeMap::new(), queue: VecDeque::new(), pools, running: 0 }
    }

    /// The content of a part, if it is in memory.
    pub fn get(&self, part: &Part) -> Option<Content> {
        match &self.slots.get(part)?.state {
            State::Ready { content, .. } => Some(content.clone()),
            _ => None,
        }
    }

    /// The content of a part, or else [`TierError::Pending`] and a place in the queue.
    pub fn ask(&mut self, part: &Part, waiter: Option<W>, now: Instant) -> Result<Content, TierError> {
        let slot = self.slots.entry(part.clone()).or_insert_with(|| {
            self.queue.push_back(part.clone());
            Slot::new(State::Queued, now)
        });
        slot.asked_at = now;
        match &mut slot.state {
            State::Ready { content, is_read } => {
                *is_read = false;
                return Ok(content.clone());
            }
            State::Failed { at } if now - *at >= RETRY => {
                slot.state = State::Queued;
                self.queue.push_back(part.clone());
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

    /// Queues parts that will soon be needed, unless a reader waits. They leave a third of the memory to other readers.
    pub fn read_ahead(&mut self, parts: Vec<Part>, now: Instant) {
        let mut free = if self.queue.is_empty() { self.pools[0].limit * 2 / 3 } else { 0 };
        let kept = self.slots.iter().filter(|(part, slot)| pool_of(part) == 0 && !slot.may_go(now));
        free = free.saturating_sub(kept.map(|(_, slot)| slot.bytes).sum());
        for part in parts {
            let bytes = part.batch_bytes().unwrap_or(0);
            match self.slots.get_mut(&part) {
                Some(slot) if self.queue.is_empty() => slot.asked_at = now,
                Some(_) => {}
                None if bytes >= free => return,
                None => {
                    free -= bytes;
                    let _ = self.ask(&part, None, now);
                }
            }
        }
    }

    /// Notes that a consumer has got the end of a chunk, or all that it needs of it.
    pub fn mark_read(&mut self, part: &Part) {
        if let Some(Slot { state: State::Ready { is_read, .. }, .. }) = self.slots.get_mut(part) {
            *is_read = true;
        }
    }

    /// The next part to download, if there is memory for it and fewer than `most` are running.
    pub fn next(&mut self, most: usize, now: Instant) -> Option<Part> {
        while self.running < most {
            let part = self.queue.front()?.clone();
            let bytes = part.batch_bytes().unwrap_or(0);
            let is_wanted = now - self.slots[&part].asked_at < IDLE;
            if is_wanted && !self.make_room(&part, bytes, now) {
                return None;
            }
            self.queue.pop_front();
            if let Some(slot) = self.slots.get_mut(&part).filter(|_| is_wanted) {
                (slot.state, slot.bytes) = (State::Running, bytes);
                self.pools[pool_of(&part)].used += bytes;
                self.running += 1;
                return Some(part);
            }
            self.slots.remove(&part);
        }
        None
    }

    /// Ends a download that [`Cache::next`] has begun.
    pub fn finish(&mut self, part: &Part, result: Result<Content, TierError>, now: Instant) -> Option<W> {
        self.running -= 1;
        let slot = self.remove(part)?;
        match result {
            Ok(content) => self.insert(part.clone(), content, now),
            Err(error) => {
                let failure = Some((error, slot.failure.map_or(slot.asked_at, |(_, since)| since)));
                self.slots
                    .insert(part.clone(), Slot { failure, ..Slot::new(State::Failed { at: now }, now) });
            }
        }
        slot.waiter
    }

    /// Keeps a part that was written or downloaded elsewhere, if there is room.
    pub fn offer(&mut self, part: Part, content: Content, now: Instant) {
        if !self.slots.contains_key(&part) && self.make_room(&part, content.bytes, now) {
            self.insert(part.clone(), content, now);
            self.mark_read(&part);
        }
    }

    /// Drops what has long been unused. Returns the error of a part that is still asked for.
    pub fn tidy(&mut self, now: Instant) -> Option<TierError> {
        let is_unused = |it: &Slot<W>| {
            matches!(it.state, State::Ready { .. } | State::Failed { .. }) && now - it.asked_at >= UNUSED
        };
        for (part, slot) in self.slots.extract_if(.., |_, slot| is_unused(slot)) {
            self.pools[pool_of(&part)].used -= slot.bytes;
        }
        self.slots.values().find_map(|it| Some(it.failure.as_ref()?.0.clone()))
    }

    /// Those that wait for a download which has not begun. They must ask again to keep their turn.
    pub fn waiting(&self) -> impl Iterator<Item = &W> {
        self.queue.iter().filter_map(|part| self.slots[part].waiter.as_ref())
    }

    fn insert(&mut self, part: Part, content: Content, now: Instant) {
        let bytes = content.bytes;
        self.pools[pool_of(&part)].used += bytes;
        self.slots.insert(part, Slot { bytes, ..Slot::new(State::Ready { content, is_read: false }, now) });
    }

    fn remove(&mut self, part: &Part) -> Option<Slot<W>> {
        let slot = self.slots.remove(part)?;
        self.pools[pool_of(part)].used -= slot.bytes;
        Some(slot)
    }

    /// Drops the oldest parts that may go. One part fits an empty pool, whatever its size. Manifests are read again and
    /// again, so for them the oldest always goes.
    fn make_room(&mut self, part: &Part, bytes: usize, now: Instant) -> bool {
        let pool = pool_of(part);
        while self.pools[pool].used > 0 && self.pools[pool].used + bytes > self.pools[pool].limit {
            let has_had_turn =
                |slot: &Slot<W>| matches!(slot.state, State::Ready { .. }) && now - slot.since >= TURN;
            let may_go =
                |slot: &Slot<W>| slot.may_go(now) || has_had_turn(slot) || (pool == 1 && slot.bytes > 0);
            let candidates = self.slots.iter().filter(|(part, slot)| pool_of(part) == pool && may_go(slot));
            let Some((oldest, _)) = candidates.min_by_key(|(_, slot)| (!slot.may_go(now), slot.asked_at))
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
        Self { state, since: now, asked_at: now, bytes: 0, failure: None, waiter: None }
    }

    fn may_go(&self, now: Instant) -> bool {
        matches!(self.state, State::Ready { is_read, .. } if is_read || now - self.asked_at >= IDLE)
    }
}

fn pool_of(part: &Part) -> usize {
    usize::from(part.batch_bytes().is_none())
}
