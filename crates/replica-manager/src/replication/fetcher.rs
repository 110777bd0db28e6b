//! The follower's end of a replication stream: fetches partitions that this broker follows from one leader.
//!
//! [`Replica::follow`] decides what a response means, under the partition's lock and by the epoch of the position that
//! it answers. A late response therefore changes nothing, and removing a partition need not wait for the fetcher.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use milena_cluster::Committed;
use milena_cluster::liveness::{Liveness, node};
use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_metadata::BrokerId;
use milena_peer::Identity;
use milena_peer::replica::fetch;
use milena_peer::replica::message::{Batches, PartitionBatches, Position, Positions};
use milena_quorum::{NodeId, Unreachable};
use milena_records::BatchHeader;
use milena_replica::{FollowStep, Outcome, Refusal, Response};
use milena_server_common::task;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::ReplicationQuota;
use super::feed::until;
use super::followed::{Followed, FollowedChanges};
use super::messages::{decode_response, encode_position};
use super::{PartitionKey, Side};
use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replica::Replica;

/// First wait before a failed partition or connection is tried again; it doubles up to [`LONGEST_WAIT`].
const SHORTEST_WAIT: Duration = Duration::from_millis(10);
/// Longest wait; it bounds how late the fetcher notices that a leader has returned or has applied newer metadata.
const LONGEST_WAIT: Duration = Duration::from_millis(250);
/// How long all attempts to fetch from a leader that is alive may fail before the controller is told.
const UNFETCHED: Duration = Duration::from_secs(5);
/// Messages with positions that are queued for the connection.
const OUTGOING: usize = 16;
/// Bytes after which positions are sent, so that the leader need not wait until a long message is processed.
const ACKNOWLEDGE_BYTES: usize = 1 << 20;
/// Longest time that a position waits for the flushes of other partitions. One slow file must not cost them their place in
/// the ISR.
const FLUSH_GROUP_WAIT: Duration = Duration::from_millis(25);

/// Fetches from one leader.
pub(super) struct Fetcher {
    pub(super) context: Arc<FetcherContext>,
    pub(super) leader: BrokerId,
    pub(super) followed: Arc<Followed>,
    pub(super) liveness: Option<Liveness>,
}

/// What all fetchers of a broker share.
pub struct FetcherContext {
    /// This broker's identity; `None` if the cluster id cannot be sent to other brokers, in which case there are none.
    pub identity: Option<Identity>,
    pub broker: BrokerId,
    /// Broker epoch of this process (KIP-903).
    pub broker_epoch: i64,
    /// Committed metadata, with the peer addresses of the leaders.
    pub committed: Committed,
    /// All partitions, and the data directories with their checkpoints.
    pub partitions: Arc<Partitions>,
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    /// Quota for throttled replicas.
    pub quota: Arc<ReplicationQuota>,
}

impl FetcherContext {
    fn follow(&self, replica: &Replica, response: &Response) -> FollowStep {
        match replica.follow(response) {
            FollowStep::LowerRecoveryPoint => {
                self.data_dirs.of(replica).checkpoint(&self.partitions);
                replica.follow(response)
            }
            next => next,
        }
    }

    /// [`FetcherContext::follow`] on another thread, for a response that may truncate the log: that syncs files.
    async fn follow_blocking(self: &Arc<Self>, replica: &Arc<Replica>, response: Response) -> FollowStep {
        let (context, replica) = (Arc::clone(self), Arc::clone(replica));
        let follow = move || replica.slowly(|| context.follow(&replica, &response));
        task::blocking(follow).await.unwrap_or(FollowStep::Wait)
    }

    /// After a rollback, the comparison with the leader's log that must precede a position. It gives false if it has
    /// failed.
    fn compare_end(
        self: &Arc<Self>,
        leader: BrokerId,
        replica: &Arc<Replica>,
    ) -> Option<impl Future<Output = bool> + use<>> {
        let sources = self.data_dirs.first().repair_sources.get().filter(|it| it.is_rolled_back())?;
        let position = replica.uncompared_position()?;
        let (context, sources, replica) = (Arc::clone(self), Arc::clone(sources), Arc::clone(replica));
        Some(async move {
            let leaders =
                sources.read_leader(leader, PartitionKey::of(&replica), position.fetch_offset + -1).await;
            match leaders.map(|it| replica.compare_end(&position, &it)) {
                Some(Some(cut)) => context.follow_blocking(&replica, cut).await == FollowStep::SendPosition,
                compared => compared.is_some(),
            }
        })
    }

    /// The quota for which a replica's bytes count, if it is throttled.
    fn quota_of(&self, replica: &Replica) -> Option<&ReplicationQuota> {
        match replica.is_throttled(Side::Follower) {
            true => Some(&self.quota),
            false => replica.is_copied_to(self.broker).then_some(&self.partitions.copies.fetched),
        }
    }

    /// When a throttled replica outside the ISR may fetch again; `None` if it may fetch now.
    fn held_until(&self, replica: &Replica) -> Option<Instant> {
        let quota = self.quota_of(replica).filter(|_| replica.may_hold_back(self.broker.0))?;
        let now = Instant::now();
        let wait = quota.wait(now);
        (!wait.is_zero()).then(|| now + wait)
    }
}

/// The state of fetching over one connection.
struct FetchSession<'a> {
    fetcher: &'a Fetcher,
    partitions: HashMap<PartitionKey, FetchedPartition>,
    /// Partitions that wait before they send their position again, in no order.
    waiting: Vec<(Instant, PartitionKey)>,
    /// Partitions that must be flushed before they send their position: new copies, and those whose flush has failed.
    unflushed: BTreeSet<PartitionKey>,
    /// Replicas that owe a flush for `flush.messages`, until the next message is sent.
    owing: Vec<Arc<Replica>>,
    /// The flushes and comparisons that positions wait for, beside the stream. False if one failed.
    flushes: FuturesUnordered<BoxFuture<'static, (PartitionKey, bool)>>,
    outgoing: mpsc::Sender<Positions>,
}

struct FetchedPartition {
    replica: Arc<Replica>,
    /// Wait before the last attempt; zero after a success.
    wait: Duration,
}

impl Fetcher {
    /// Fetches until `shutdown`.
    pub(super) async fn run(self, shutdown: CancellationToken) {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.fetch() => {}
        }
    }

    async fn fetch(&self) {
        let (mut wait, mut failing_since) = (Duration::ZERO, None);
        loop {
            while self.followed.is_empty() {
                failing_since = None;
                self.followed.changed().await;
            }
            let (began, mut was_open) = (Instant::now(), false);
            let Err(error) = self.session(&mut was_open).await;
            // A stream that worked for a while has failed for a new reason.
            wait = if was_open && began.elapsed() > LONGEST_WAIT { Duration::ZERO } else { wait };
            match wait.is_zero() {
                true => info!(leader = %self.leader, %error, "fetching interrupted"),
                false => debug!(leader = %self.leader, %error, "fetching still interrupted"),
            }
            // The controller may still reach a leader that its followers do not.
            if let Some(liveness) = &self.liveness
                && !self.followed.is_empty()
                && (wait == LONGEST_WAIT || began.elapsed() > LONGEST_WAIT)
                && liveness.lives(self.leader)
            {
                liveness.beats().check(node(self.leader));
            }
            let serving = self.liveness.as_ref().filter(|it| it.serves(self.leader));
            failing_since = serving.map(|_| failing_since.filter(|_| !was_open).unwrap_or_else(Instant::now));
            if let Some(liveness) =
                serving.filter(|_| failing_since.is_some_and(|it| it.elapsed() >= UNFETCHED))
            {
                liveness.beats().set_unfetched(node(self.leader), true);
            }
            wait = longer(wait);
            tokio::time::sleep(wait).await;
        }
    }

    /// Fetches over one connection until it breaks.
    async fn session(&self, was_open: &mut bool) -> Result<std::convert::Infallible, Unreachable> {
        let leader = NodeId(self.leader.0 as u64);
        let unreachable = |reason: &str| Unreachable { node: leader, reason: reason.to_owned() };
        let identity = self.context.identity.as_ref();
        let identity = identity.ok_or_else(|| unreachable("this cluster's id cannot be sent"))?;
        let image = self.context.committed.image();
        let address = image.broker(self.leader).map(|broker| broker.peer_address.clone());
        let address = address.filter(|address| !address.is_empty());
        let address = address.ok_or_else(|| unreachable("its address is not known"))?;
        let (outgoing, positions) = mpsc::channel(OUTGOING);
        let positions = futures_util::stream::unfold(positions, |mut positions| async {
            Some((positions.recv().await?, positions))
        });
        let mut answers = fetch(identity, leader, &address, positions).await?;
        debug!(leader = %self.leader, address, "fetching");
        *was_open = true;
        self.liveness.as_ref().inspect(|it| it.beats().set_unfetched(leader, false));
        let mut session = FetchSession {
            fetcher: self,
            partitions: HashMap::new(),
            waiting: Vec::new(),
            unflushed: BTreeSet::new(),
            owing: Vec::new(),
            flushes: FuturesUnordered::new(),
            outgoing,
        };
        session.begin().await;
        loop {
            tokio::select! {
                answer = answers.next() => match answer {
                    Some(answer) => session.take(answer?).await,
                    None => return Err(unreachable("it ended the stream")),
                },
                () = self.followed.changed() => session.update().await,
                () = until(session.next_due()) => session.ask_again().await,
                Some(ended) = session.flushes.next() => session.take_flushes(ended).await,
            }
        }
    }
}

impl FetchSession<'_> {
    /// Sends the positions of all partitions.
    async fn begin(&mut self) {
        let all = self.fetcher.followed.all();
        let positions =
            all.iter().filter_map(|(key, replica)| self.flushed_position(*key, replica)).collect();
        self.partitions = all
            .into_iter()
            .map(|(key, replica)| (key, FetchedPartition { replica, wait: Duration::ZERO }))
            .collect();
        let broker_epoch = Some(self.fetcher.context.broker_epoch);
        self.send(Positions { broker_epoch, positions, removed: Vec::new() }).await;
    }

    /// The current position, if this broker follows. If a flush must come first, it is sent after that.
    fn flushed_position(&mut self, key: PartitionKey, replica: &Arc<Replica>) -> Option<Position> {
        if self.unflushed.remove(&key) {
            self.wait_for(key, replica.flush());
            return None;
        }
        if replica.owes_flush_by_count() {
            self.owing.push(Arc::clone(replica));
            return None;
        }
        if let Some(comparison) = self.fetcher.context.compare_end(self.fetcher.leader, replica) {
            self.wait_for(key, comparison);
            return None;
        }
        let (position, may_send) = replica.position()?;
        if !may_send {
            self.waiting.push((Instant::now() + LONGEST_WAIT, key));
        }
        may_send.then(|| encode_position(key.to_message(), &position))
    }

    fn wait_for(&mut self, key: PartitionKey, work: impl Future<Output = bool> + Send + 'static) {
        self.flushes.push(Box::pin(async move { (key, work.await) }));
    }

    /// Begins the owed flushes. Their positions are sent together: a message for each partition would cost both brokers
    /// more than the flush.
    fn begin_flushes(&mut self) {
        if self.owing.is_empty() {
            return;
        }
        let (keys, flushes): (Vec<_>, Vec<_>) =
            self.owing.drain(..).map(|it| (PartitionKey::of(&it), it.flush().shared())).unzip();
        let mut unfinished = flushes.clone();
        let all = tokio::time::timeout(FLUSH_GROUP_WAIT, async move {
            // They end roughly in order, so mostly only the last one wakes this task.
            while let Some(flush) = unfinished.pop() {
                flush.await;
            }
        });
        let all = all.map(drop).shared();
        for (key, flush) in keys.into_iter().zip(flushes) {
            self.wait_for(key, all.clone().then(|()| flush));
        }
    }

    /// Applies a change of the followed partitions.
    async fn update(&mut self) {
        let FollowedChanges { started, stopped } = self.fetcher.followed.take_changes();
        let mut message = Positions::default();
        for key in stopped {
            self.partitions.remove(&key);
            self.unflushed.remove(&key);
            message.removed.push(key.to_message());
        }
        for (key, replica) in started {
            message.positions.extend(self.flushed_position(key, &replica));
            self.partitions.insert(key, FetchedPartition { replica, wait: Duration::ZERO });
        }
        self.waiting.retain(|(_, key)| self.partitions.contains_key(key));
        self.send(message).await;
    }

    /// Processes one message of the leader.
    async fn take(&mut self, batches: Batches) {
        let (mut due, mut bytes, count) = (Vec::new(), 0, batches.partitions.len());
        for (nth, answer) in (1..).zip(batches.partitions) {
            bytes += answer.records.len();
            due.extend(self.take_partition(answer).await);
            // The positions come after all appends, so that one write notes the ends of all logs.
            if bytes >= ACKNOWLEDGE_BYTES || nth == count {
                bytes = 0;
                let positions =
                    due.drain(..).filter_map(|(key, replica)| self.flushed_position(key, &replica)).collect();
                self.send_positions(positions).await;
            }
        }
    }

    /// Returns the partition if its position is due.
    async fn take_partition(&mut self, mut answer: PartitionBatches) -> Option<(PartitionKey, Arc<Replica>)> {
        let key = PartitionKey::from_message(answer.key.as_ref()?);
        let fetched = self.partitions.get_mut(&key)?;
        let bytes = answer.records.len();
        // On a full disk only the log start offset is followed, which may free space.
        let is_full = fetched.replica.disk_space() == SpaceLevel::Full;
        if is_full && bytes > 0 {
            fetched.replica.note_refused();
            answer.records.clear();
        }
        if fetched.replica.is_new() && !answer.records.is_empty() {
            // The leader sends these batches again.
            let replica = Arc::clone(&fetched.replica);
            self.wait_for(key, async move { replica.sync_creation().await });
            return None;
        }
        let answer = decode_response(answer);
        let context = &self.fetcher.context;
        let step = match may_truncate(&answer) {
            true => context.follow_blocking(&fetched.replica, answer.clone()).await,
            false => context.follow(&fetched.replica, &answer),
        };
        match step {
            FollowStep::SendPosition | FollowStep::Wait if is_full => {
                fetched.wait = LONGEST_WAIT;
                self.waiting.push((Instant::now() + fetched.wait, key));
                None
            }
            FollowStep::SendPosition => {
                fetched.wait = Duration::ZERO;
                let quota = context.quota_of(&fetched.replica);
                if let Some(quota) = quota {
                    quota.spend(bytes, Instant::now());
                }
                // A replica that has reached the leader's log end is not delayed: the next records may bring it into
                // the ISR.
                if quota.is_some()
                    && fetched.replica.log_end() < answer.log_end
                    && let Some(due) = context.held_until(&fetched.replica)
                {
                    self.waiting.push((due, key));
                    return None;
                }
                let replica = Arc::clone(&fetched.replica);
                if replica.owes_flush_to_join(answer.log_end) {
                    self.unflushed.insert(key);
                }
                Some((key, replica))
            }
            // `LowerRecoveryPoint` again: a flush has raised the recovery point in the meantime.
            FollowStep::SendPositionLater | FollowStep::LowerRecoveryPoint => {
                fetched.wait = longer(fetched.wait);
                self.waiting.push((Instant::now() + fetched.wait, key));
                None
            }
            FollowStep::Wait => None,
        }
    }

    /// Sends the positions of all partitions whose flushes have ended.
    async fn take_flushes(&mut self, first: (PartitionKey, bool)) {
        let (mut first, mut positions) = (Some(first), Vec::new());
        while let Some((key, is_flushed)) = first.take().or_else(|| self.flushes.next().now_or_never()?) {
            let Some(replica) = self.partitions.get(&key).map(|it| Arc::clone(&it.replica)) else { continue };
            if is_flushed {
                positions.extend(self.flushed_position(key, &replica));
            } else {
                // It succeeds later if no file descriptor was free.
                self.unflushed.insert(key);
                self.waiting.push((Instant::now() + LONGEST_WAIT, key));
            }
        }
        self.send_positions(positions).await;
    }

    /// When the first of the waiting partitions is due.
    fn next_due(&self) -> Option<Instant> {
        self.waiting.iter().map(|(due, _)| *due).min()
    }

    async fn ask_again(&mut self) {
        let now = Instant::now();
        let due: Vec<_> = self.waiting.extract_if(.., |(due, _)| *due <= now).collect();
        let mut positions = Vec::new();
        for (_, key) in due {
            let Some(replica) = self.partitions.get(&key).map(|it| Arc::clone(&it.replica)) else { continue };
            match self.fetcher.context.held_until(&replica) {
                Some(due) => self.waiting.push((due, key)),
                None => positions.extend(self.flushed_position(key, &replica)),
            }
        }
        self.send_positions(positions).await;
    }

    async fn send_positions(&mut self, positions: Vec<Position>) {
        self.send(Positions { positions, ..Positions::default() }).await;
    }

    /// The leader always reads positions, so this does not wait long. An error on the connection shows up when
    /// responses are read.
    async fn send(&mut self, message: Positions) {
        self.begin_flushes();
        if message.broker_epoch.is_some() || !message.positions.is_empty() || !message.removed.is_empty() {
            let _ = self.outgoing.send(message).await;
        }
    }
}

fn may_truncate(response: &Response) -> bool {
    match &response.outcome {
        Outcome::Diverging(_) => true,
        Outcome::Refused(it) => matches!(it, Refusal::OffsetOutOfRange | Refusal::OffsetMovedToTier),
        // The leader's log may start in the middle of a batch.
        Outcome::Batches(it) => BatchHeader::parse(it).is_ok_and(|it| it.base_offset < response.fetch_offset),
    }
}

fn longer(wait: Duration) -> Duration {
    (wait * 2).clamp(SHORTEST_WAIT, LONGEST_WAIT)
}
