//! The leader's end of a replication stream: answers a follower's positions with batches as soon as there are any.
//!
//! For each partition one response is outstanding; the follower's next position acknowledges it. An append wakes the
//! stream through its [`ReadyList`], so no task polls idle partitions.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{BoxStream, StreamExt};
use milena_host::Instant;
use milena_metadata::BrokerId;
use milena_peer::replica::Leader;
use milena_peer::replica::message::{Batches, Key, PartitionBatches, Positions};
use milena_quorum::NodeId;
use milena_replica::{Follower, FollowerRead, Position, PositionResult, Response};
use milena_server_common::latencies::RequestTimes;
use milena_server_common::task;
use milena_server_common::zones::ZoneBytes;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tracing::debug;

use super::disk_read::{DISK_READS, DiskRead};
use super::messages::{decode_position, encode_response};
use super::response_size::ResponseSize;
use super::{IsrQueue, PartitionKey, ReplicationQuota, Side};
use crate::partitions::Partitions;
use crate::replica::Replica;
use crate::waiters::{ReadyList, Subscription};

/// Message size from which on no more partitions are added.
const MESSAGE_BYTES: usize = 4 << 20;
/// Messages queued for the connection, in addition to the one being sent.
const OUTGOING: usize = 1;
/// Longest time that a new high watermark waits for batches to be sent with. Consumers that read from followers see
/// records this much later (KIP-392).
const HIGH_WATERMARK_DELAY: Duration = Duration::from_millis(5);
/// Shortest time between such messages to a follower without a rack, to which no consumer is sent.
const NOTICE_INTERVAL: Duration = Duration::from_millis(50);

/// Sends batches to the followers of this broker's partitions.
pub struct Feeder {
    partitions: Arc<Partitions>,
    isr: Arc<IsrQueue>,
    quota: Arc<ReplicationQuota>,
    /// Runtime that reads and assembles batches, apart from the one that answers the quorum's heartbeats.
    runtime: Handle,
}

impl Feeder {
    /// Serves followers of `partitions` on the current runtime, and reports progress that may change an ISR to `isr`.
    /// Throttled replicas get what `quota` allows.
    pub fn new(partitions: Arc<Partitions>, isr: Arc<IsrQueue>, quota: Arc<ReplicationQuota>) -> Arc<Self> {
        Arc::new(Self { partitions, isr, quota, runtime: Handle::current() })
    }
}

impl Leader for Feeder {
    fn feed(
        &self,
        follower: NodeId,
        positions: BoxStream<'static, Positions>,
    ) -> BoxStream<'static, Batches> {
        let (outgoing, batches) = mpsc::channel(OUTGOING);
        let stream = FollowerStream {
            follower: BrokerId(i32::try_from(follower.0).unwrap_or(-1)),
            broker_epoch: -1,
            zone: (0, None),
            partitions: Arc::clone(&self.partitions),
            isr: Arc::clone(&self.isr),
            quota: Arc::clone(&self.quota),
            ready: Arc::default(),
            queue: Vec::new(),
            slots: Vec::new(),
            by_key: HashMap::new(),
            free: Vec::new(),
            refused: Vec::new(),
            notices: Vec::new(),
            notices_due: None,
            earliest_notices: Instant::now(),
            held: Vec::new(),
            held_until: None,
            size: ResponseSize::default(),
            disk_reads: Arc::new(Semaphore::new(DISK_READS)),
        };
        let feeding = task::critical("replication to a follower", stream.run(positions, outgoing));
        milena_scheduler::spawn(&self.runtime, feeding);
        timed(batches, Arc::clone(&self.partitions))
    }
}

/// A message with its times so far, and when it was queued for the connection.
type QueuedBatches = (Batches, RequestTimes, Instant);

/// Passes messages to the connection and counts their times. One is sent when the connection asks for the next.
fn timed(
    mut queue: mpsc::Receiver<QueuedBatches>,
    partitions: Arc<Partitions>,
) -> BoxStream<'static, Batches> {
    let mut sending: Option<(RequestTimes, Instant)> = None;
    let messages = futures_util::stream::poll_fn(move |context| {
        if let Some((times, since)) = sending.take() {
            partitions.follower_latency.add(&RequestTimes { send: since.elapsed(), ..times });
        }
        queue.poll_recv(context).map(|queued| {
            let ((batches, times, since), now) = (queued?, Instant::now());
            sending = Some((RequestTimes { response_queue: now - since, ..times }, now));
            Some(batches)
        })
    });
    messages.boxed()
}

struct FollowerStream {
    follower: BrokerId,
    /// Broker epoch of the follower; it comes with the first message.
    broker_epoch: i64,
    /// The index of the metadata in which its rack was looked up, and the counters of that rack.
    zone: (u64, Option<Arc<ZoneBytes>>),
    partitions: Arc<Partitions>,
    isr: Arc<IsrQueue>,
    quota: Arc<ReplicationQuota>,
    /// Slots with changes.
    ready: Arc<ReadyList>,
    /// Slots taken from `ready` that were not processed yet.
    queue: Vec<usize>,
    slots: Vec<Option<Slot>>,
    by_key: HashMap<PartitionKey, usize>,
    free: Vec<usize>,
    /// Responses to refused positions; at most one per position.
    refused: Vec<PartitionBatches>,
    /// Slots whose follower has an outdated high watermark or log start offset.
    notices: Vec<usize>,
    notices_due: Option<Instant>,
    earliest_notices: Instant,
    /// Slots of throttled replicas that wait for the quota, and until when.
    held: Vec<usize>,
    held_until: Option<Instant>,
    size: ResponseSize,
    disk_reads: Arc<Semaphore>,
}

/// One partition of a stream.
struct Slot {
    key: Key,
    replica: Arc<Replica>,
    subscription: Arc<Subscription>,
    /// The follower's position, with the offsets last reported to it; none while a response is outstanding.
    asked: Option<Position>,
    /// When the outstanding response was made, the bytes of its batches, and the offset that it answers.
    answered: Option<(Instant, usize, i64)>,
    /// Whether the slot is in `notices`.
    noticed: bool,
    /// Whether batches, and newer offsets with them, were sent since it was added there.
    is_busy: bool,
    /// Whether the slot waits for the quota.
    held: bool,
    /// The read that will answer `asked`.
    disk_read: Option<DiskRead>,
}

impl Slot {
    /// The response to the follower's position. After `None` the slot is woken when the disk has been read.
    fn read(&mut self, max_bytes: usize, disk_reads: &Arc<Semaphore>) -> Option<Response> {
        if let Some(read) = &mut self.disk_read {
            let response = read.response()?;
            self.disk_read = None;
            // The partition may have changed during the read.
            self.subscription.wake();
            return Some(response);
        }
        let mut read = FollowerRead::new(self.asked?, max_bytes);
        let response = self.replica.read_cached(&mut read);
        if response.is_none() {
            self.disk_read = Some(DiskRead::begin(read, &self.replica, &self.subscription, disk_reads));
        }
        response
    }
}

impl FollowerStream {
    async fn run(
        mut self,
        mut positions: BoxStream<'static, Positions>,
        outgoing: mpsc::Sender<QueuedBatches>,
    ) {
        debug!(follower = %self.follower, "follower connected");
        let (mut idle_since, mut work_since) = (Instant::now(), None);
        let mut opened = Some(Instant::now());
        loop {
            let ready = Arc::clone(&self.ready);
            let has_work = self.has_work();
            if has_work {
                work_since.get_or_insert_with(Instant::now);
            }
            tokio::select! {
                // Positions come first: they say what to send, and a follower must never wait for them to be read.
                biased;
                message = positions.next() => match message {
                    Some(message) => {
                        // The follower sends its first positions when it sees that the stream is open.
                        if let Some(opened) = opened.take() {
                            self.size.confirmed(0, opened.elapsed());
                        }
                        self.take(message);
                    }
                    None => break,
                },
                () = ready.filled() => {}
                () = until(self.notices_due), if !has_work => {}
                () = until(self.held_until), if self.held_until.is_some() => self.release(),
                permit = outgoing.reserve(), if has_work => {
                    let Ok(permit) = permit else { break };
                    let began = Instant::now();
                    let due = work_since.take().unwrap_or(began);
                    let batches = self.collect();
                    if !batches.partitions.is_empty() {
                        let now = Instant::now();
                        let (remote, request_queue, local) = (due - idle_since, began - due, now - began);
                        permit.send((batches, RequestTimes { request_queue, local, remote, ..Default::default() }, now));
                        idle_since = now;
                    }
                }
            }
            self.ready.take_into(&mut self.queue);
        }
        debug!(follower = %self.follower, "follower disconnected");
    }

    fn take(&mut self, message: Positions) {
        self.broker_epoch = message.broker_epoch.unwrap_or(self.broker_epoch);
        for key in &message.removed {
            self.remove(PartitionKey::from_message(key));
        }
        for position in message.positions {
            if let Some(key) = position.key {
                self.take_one(key, decode_position(&position));
            }
        }
    }

    /// Processes one position; the response follows when the stream can send.
    fn take_one(&mut self, message: Key, position: Position) {
        let key = PartitionKey::from_message(&message);
        let Some(at) = self.slot(key, message) else {
            return self.refused.push(encode_response(message, Response::unknown_topic(&position)));
        };
        let slot = self.slots[at].as_mut().expect("slots of known keys are filled");
        slot.disk_read = None;
        if let Some((at, bytes, offset)) = slot.answered.take() {
            let delay = at.elapsed();
            // A new replica discards its first batches. A larger response would then pass its throttle unchecked.
            self.size.confirmed(if position.fetch_offset.0 > offset { bytes } else { 0 }, delay);
            self.isr.confirmed(&slot.replica, self.follower, delay);
        }
        let follower = Follower { broker: self.follower.0, broker_epoch: self.broker_epoch };
        match slot.replica.take_position(&follower, &position) {
            Some(PositionResult::Accepted { isr_may_change }) => {
                slot.asked = Some(position);
                slot.subscription.wake();
                if isr_may_change {
                    self.isr.consider(&slot.replica);
                }
            }
            Some(PositionResult::Refused(response)) => {
                slot.asked = None;
                self.refused.push(encode_response(message, response));
            }
            // The partition was deleted; it may exist again when the follower asks again.
            None => {
                self.remove(key);
                self.refused.push(encode_response(message, Response::unknown_topic(&position)));
            }
        }
    }

    /// The slot of a partition, created at its first position; `None` if this broker has no replica of it.
    fn slot(&mut self, key: PartitionKey, message: Key) -> Option<usize> {
        if let Some(at) = self.by_key.get(&key) {
            return Some(*at);
        }
        let replica = self.partitions.get(key.topic, key.index)?;
        let at = self.free.pop().unwrap_or(self.slots.len());
        let subscription = Subscription::of_follower(at, &self.ready);
        replica.waiters.subscribe(&subscription);
        let slot = Some(Slot {
            key: message,
            replica,
            subscription,
            asked: None,
            answered: None,
            noticed: false,
            is_busy: false,
            held: false,
            disk_read: None,
        });
        match self.slots.get_mut(at) {
            Some(free) => *free = slot,
            None => self.slots.push(slot),
        }
        self.by_key.insert(key, at);
        Some(at)
    }

    fn remove(&mut self, key: PartitionKey) {
        let Some(at) = self.by_key.remove(&key) else { return };
        if let Some(slot) = self.slots[at].take() {
            slot.replica.waiters.unsubscribe(&slot.subscription);
        }
        self.free.push(at);
    }

    fn has_work(&self) -> bool {
        !self.refused.is_empty()
            || !self.queue.is_empty()
            || self.notices_due.is_some_and(|due| due <= Instant::now())
    }

    /// Builds one message: refusals, batches of partitions in the order in which they became ready, and due notices.
    fn collect(&mut self) -> Batches {
        let mut partitions = std::mem::take(&mut self.refused);
        let mut bytes = 0;
        let mut looked_at = 0;
        while looked_at < self.queue.len() && bytes < MESSAGE_BYTES {
            let at = self.queue[looked_at];
            looked_at += 1;
            if let Some(answer) = self.look_at(at) {
                bytes += answer.records.len();
                partitions.push(answer);
            }
        }
        self.queue.drain(..looked_at);
        if self.notices_due.is_some_and(|due| due <= Instant::now()) {
            for at in self.take_notices() {
                partitions.extend(self.notice(at));
            }
        }
        if let Some(counters) = self.zone_bytes() {
            counters.replicated.add(partitions.iter().map(|it| it.records.len() as u64).sum());
        }
        Batches { partitions }
    }

    /// The slots whose notices are sent now. For a follower without a rack, busy ones wait for one more interval: their
    /// next batches will probably make the notice needless.
    fn take_notices(&mut self) -> Vec<usize> {
        let mut due = std::mem::take(&mut self.notices);
        if self.partitions.view().rack(self.follower).is_none() {
            self.earliest_notices = Instant::now() + NOTICE_INTERVAL;
            let is_busy =
                |at: &mut usize| self.slots[*at].as_mut().is_some_and(|it| std::mem::take(&mut it.is_busy));
            self.notices.extend(due.extract_if(.., is_busy));
        }
        self.notices_due = (!self.notices.is_empty()).then_some(self.earliest_notices);
        due
    }

    fn zone_bytes(&mut self) -> Option<&ZoneBytes> {
        // The follower's rack is final once this broker has applied its registration, whose index is its epoch.
        if self.broker_epoch > self.zone.0 as i64 {
            let view = self.partitions.view();
            self.zone =
                (view.image().index(), self.partitions.zone_bytes(view.rack(self.follower).as_deref()));
        }
        self.zone.1.as_deref()
    }

    /// The response for a partition's follower, if it waits for one and there is something to send.
    fn look_at(&mut self, at: usize) -> Option<PartitionBatches> {
        let slot = self.slots[at].as_mut()?;
        slot.subscription.rearm();
        let asked = slot.asked?;
        if slot.held {
            return None;
        }
        let mut most = self.size.bytes();
        let quota = match slot.replica.is_throttled(Side::Leader) {
            true => Some(&*self.quota),
            false => slot.replica.is_copied_to(self.follower).then_some(&self.partitions.copies.sent),
        };
        if let Some(quota) = quota.filter(|_| slot.replica.may_hold_back(self.follower.0)) {
            let now = Instant::now();
            let wait = quota.wait(now);
            if !wait.is_zero() {
                // Its permit must not wait for the quota. The batches are in the page cache by then.
                (slot.held, slot.disk_read) = (true, None);
                self.held.push(at);
                self.held_until.get_or_insert(now + wait);
                return None;
            }
            most = quota.piece(most);
        }
        let response = slot.read(most, &self.disk_reads)?;
        if let Some(quota) = quota {
            quota.spend(response.bytes(), Instant::now());
        }
        if response.ends_position() {
            (slot.asked, slot.answered) = (
                None,
                (response.bytes() > 0).then(|| (Instant::now(), response.bytes(), asked.fetch_offset.0)),
            );
            slot.is_busy = true;
            return Some(encode_response(slot.key, response));
        }
        if response.has_newer_offsets(&asked) && !slot.noticed {
            (slot.noticed, slot.is_busy) = (true, false);
            self.notices.push(at);
            self.notices_due
                .get_or_insert_with(|| self.earliest_notices.max(Instant::now() + HIGH_WATERMARK_DELAY));
        }
        None
    }

    /// Wakes the slots that waited for the quota.
    fn release(&mut self) {
        self.held_until = None;
        for at in std::mem::take(&mut self.held) {
            if let Some(slot) = self.slots[at].as_mut() {
                slot.held = false;
                slot.subscription.wake();
            }
        }
    }

    /// A newer high watermark or log start offset, unless the follower got it with batches in the meantime.
    fn notice(&mut self, at: usize) -> Option<PartitionBatches> {
        let slot = self.slots[at].as_mut()?;
        // A replica that waits for the quota gets the new offsets with its next batches.
        if !std::mem::take(&mut slot.noticed) || slot.held {
            return None;
        }
        let response = slot.read(self.size.bytes(), &self.disk_reads)?;
        let asked = slot.asked.as_mut()?;
        (asked.high_watermark, asked.log_start) = (response.high_watermark, response.log_start);
        if response.ends_position() {
            slot.asked = None;
        }
        Some(encode_response(slot.key, response))
    }
}

impl Drop for FollowerStream {
    fn drop(&mut self) {
        for slot in self.slots.iter().flatten() {
            slot.replica.waiters.unsubscribe(&slot.subscription);
        }
    }
}

pub(super) async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}
