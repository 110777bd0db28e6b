//! Consumer groups: the replicated state behind Raft, the coordinator's task, and the interface for requests.
//!
//! `milena-group` decides. This module has the parts that need a clock, a channel or a log.

mod catalog;
mod import;
mod lost_ends;
mod machine;
mod offsets_topic;
mod orphans;
mod reports;
mod shared;
mod starts;
mod task;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock, RwLockReadGuard};
use std::time::Duration;

use milena_cluster::raft_leadership::is_followed;
use milena_group::{
    BareHeartbeat, ChangeShareOffsets, CommitOffsets, ConsumerDescription, ConsumerHeartbeat, DeleteGroup,
    DeleteOffsets, DescriptionUpdate, Event, Groups, Heartbeat, HeartbeatRefused, Join, Leave, MemberUpdate,
    Refusal, Reply, RequestId, ShareHeartbeat, StreamsDescription, StreamsHeartbeat, StreamsUpdate, Sync,
    TopicId,
};
use milena_quorum::GroupHandle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

pub use catalog::Catalogs;
pub use import::{encode_import, is_import};
pub use lost_ends::run as lower_offsets;
pub(crate) use machine::TRANSACTION;
pub use machine::{Applied, CoordinationMachine, CoordinationState, Decided};
pub use offsets_topic::{ChangedGroups, OffsetsTopic};
pub use orphans::run as remove_orphans;
use shared::SharedCoordinator;
pub use starts::{Starts, find_listings};
pub use task::run;

/// Pause between two looks at something that takes a few milliseconds.
const PAUSE: Duration = Duration::from_millis(3);

/// Interface of the group coordinator for requests.
#[derive(Clone)]
pub struct Coordination {
    /// Unbounded, but never longer than the number of outstanding requests. In a bounded queue a commit that waits for
    /// a free place could be overtaken by a later commit of the same connection.
    calls: mpsc::UnboundedSender<Call>,
    next_request: Arc<AtomicU64>,
    coordinator: Arc<SharedCoordinator>,
    groups: Arc<RwLock<Groups>>,
    raft: GroupHandle,
    /// `offsets.commit.timeout.ms`.
    max_wait: Duration,
    /// The offsets that consumers have fetched from this broker since a restore: group, restore and partition.
    fetched: Arc<Mutex<BTreeSet<(String, u64, i32)>>>,
}

/// Receiving end of [`Coordination`], for the coordinator's task.
pub struct Calls {
    queue: mpsc::UnboundedReceiver<Call>,
    coordinator: Arc<SharedCoordinator>,
}

enum Call {
    /// A request with its reply channel.
    Request(Event, RequestId, oneshot::Sender<Reply>),
    /// The client of this request has disconnected.
    Abandoned(RequestId),
    /// An event without a reply.
    Notice(Event),
    /// A query about groups, including their volatile state.
    Query(Query),
}

/// A query that the coordinator answers from its memory.
pub(crate) enum Query {
    /// DescribeGroups.
    Describe(Vec<String>, oneshot::Sender<Vec<Option<milena_group::Description>>>),
    /// ConsumerGroupDescribe.
    DescribeConsumers(Vec<String>, oneshot::Sender<Vec<Option<ConsumerDescription>>>),
    /// StreamsGroupDescribe.
    DescribeStreams(Vec<String>, oneshot::Sender<Vec<Option<StreamsDescription>>>),
    /// ListGroups: states and types to include; an empty list includes all.
    List(Vec<String>, Vec<String>, oneshot::Sender<Vec<milena_group::ListedGroup>>),
}

impl Coordination {
    /// Returns a handle and the receiving end for the task. If a change is not committed within `max_wait`, the reply
    /// is COORDINATOR_NOT_AVAILABLE, as in Apache Kafka; the change may still take effect later.
    pub fn new(groups: Arc<RwLock<Groups>>, raft: GroupHandle, max_wait: Duration) -> (Self, Calls) {
        let (calls, queue) = mpsc::unbounded_channel();
        let coordinator = Arc::new(SharedCoordinator::new());
        let receiver = Calls { queue, coordinator: Arc::clone(&coordinator) };
        let (next_request, fetched) = Default::default();
        (Self { calls, next_request, coordinator, groups, raft, max_wait, fetched }, receiver)
    }

    /// Notes that a consumer has fetched the offset of a partition since a restore; see [`Groups::restore_of`].
    pub fn note_fetch(&self, group: &str, (restore, partition): (u64, i32)) {
        self.fetched.lock().unwrap().insert((group.to_owned(), restore, partition));
    }

    /// Whether that was noted. A transaction commits on the producer's connection, which does not show it.
    pub fn was_fetched(&self, group: &str, (restore, partition): (u64, i32)) -> bool {
        self.fetched.lock().unwrap().contains(&(group.to_owned(), restore, partition))
    }

    /// Whether all such fetches since a restore have come to this broker.
    pub fn knows_fetches_since(&self, restore: u64) -> bool {
        restore > self.coordinator.began_at.load(Ordering::Relaxed)
    }

    /// Whether any group has stored state.
    pub fn has_groups(&self) -> bool {
        self.groups.read().unwrap().group_count() > 0
    }

    /// JoinGroup; waits for the other members.
    pub async fn join(&self, join: Join) -> Result<milena_group::Joined, milena_group::JoinRefused> {
        let member_id = join.member_id.clone();
        match self.call(|id| Event::Join(id, join)).await {
            Some(Reply::Join(result)) => result,
            _ => Err(milena_group::JoinRefused { refusal: Refusal::NotCoordinator, member_id }),
        }
    }

    /// SyncGroup; waits for the leader's assignment.
    pub async fn sync(&self, sync: Sync) -> Result<milena_group::Synced, Refusal> {
        match self.call(|id| Event::Sync(id, sync)).await {
            Some(Reply::Sync(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    pub async fn heartbeat(&self, heartbeat: Heartbeat) -> Result<(), Refusal> {
        match self.call(|id| Event::Heartbeat(id, heartbeat)).await {
            Some(Reply::Heartbeat(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    /// ConsumerGroupHeartbeat; waits for the log if the group is changing.
    pub async fn consumer_heartbeat(
        &self,
        heartbeat: Box<ConsumerHeartbeat>,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        self.member_update(|id| Event::ConsumerHeartbeat(id, heartbeat)).await
    }

    /// ConsumerGroupHeartbeat of a member at rest, answered on the caller's thread. Returns the heartbeat interval;
    /// after `None` the caller uses [`Self::consumer_heartbeat`].
    pub fn renew(&self, heartbeat: BareHeartbeat<'_>) -> Option<i32> {
        if !is_followed(&self.raft) {
            return None;
        }
        let mut coordinator = self.coordinator.try_lock()?;
        coordinator.as_mut()?.renew(self.coordinator.now(), heartbeat, &*self.groups.try_read().ok()?)
    }

    /// ShareGroupHeartbeat; waits for the log if the group is changing.
    pub async fn share_heartbeat(
        &self,
        heartbeat: Box<ShareHeartbeat>,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        self.member_update(|id| Event::ShareHeartbeat(id, heartbeat)).await
    }

    async fn member_update(
        &self,
        event: impl FnOnce(RequestId) -> Event,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        match self.call_in_time(event).await? {
            Some(Reply::ConsumerHeartbeat(result)) => result,
            _ => Err(Refusal::NotCoordinator.into()),
        }
    }

    /// StreamsGroupHeartbeat; waits for the log if the group is changing.
    pub async fn streams_heartbeat(
        &self,
        heartbeat: Box<StreamsHeartbeat>,
    ) -> Result<Box<StreamsUpdate>, HeartbeatRefused> {
        match self.call_in_time(|id| Event::StreamsHeartbeat(id, heartbeat)).await? {
            Some(Reply::StreamsHeartbeat(result)) => result,
            _ => Err(Refusal::NotCoordinator.into()),
        }
    }

    /// StreamsGroupTopologyDescriptionUpdate.
    pub async fn update_description(&self, update: Box<DescriptionUpdate>) -> Result<(), HeartbeatRefused> {
        match self.call_in_time(|id| Event::DescriptionUpdate(id, update)).await? {
            Some(Reply::DescriptionUpdate(result)) => result,
            _ => Err(Refusal::NotCoordinator.into()),
        }
    }

    /// StreamsGroupDescribe: one entry per name, `None` where there is no streams group.
    pub async fn describe_streams(
        &self,
        groups: Vec<String>,
    ) -> Result<Vec<Option<StreamsDescription>>, Refusal> {
        let (answer, answered) = oneshot::channel();
        self.query(Query::DescribeStreams(groups, answer), answered).await
    }

    /// Tells the coordinator why the internal topics of a streams group could not be created.
    pub fn topics_not_created(&self, group: String, reason: String) {
        let _ = self.calls.send(Call::Notice(Event::TopicsNotCreated { group, reason }));
    }

    /// How many target assignments of streams groups this broker has committed since its start.
    pub fn streams_rebalances(&self) -> u64 {
        self.coordinator.streams_rebalances.load(Ordering::Relaxed)
    }

    /// AlterShareGroupOffsets or DeleteShareGroupOffsets.
    pub async fn change_share_offsets(&self, change: ChangeShareOffsets) -> Result<(), Refusal> {
        match self.call_in_time(|id| Event::ChangeShareOffsets(id, change)).await? {
            Some(Reply::ShareOffsets(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    pub async fn leave(&self, leave: Leave) -> Result<Vec<milena_group::LeftMember>, Refusal> {
        match self.call_in_time(|id| Event::Leave(id, leave)).await? {
            Some(Reply::Leave(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    /// OffsetCommit; returns when the commit is durable.
    pub async fn commit(&self, commit: CommitOffsets) -> Result<Vec<Result<(), Refusal>>, Refusal> {
        match self.call_in_time(|id| Event::CommitOffsets(id, commit)).await? {
            Some(Reply::CommitOffsets(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    /// Keeps offsets for an undo. They are in the log before the request that the caller makes next.
    pub fn keep_offsets(&self, earlier: milena_group::EarlierOffsets) {
        let _ = self.calls.send(Call::Notice(Event::KeepOffsets(earlier)));
    }

    pub async fn delete_offsets(&self, delete: DeleteOffsets) -> Result<Vec<Result<(), Refusal>>, Refusal> {
        match self.call_in_time(|id| Event::DeleteOffsets(id, delete)).await? {
            Some(Reply::DeleteOffsets(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    /// DeleteGroups, for one group.
    pub async fn delete_group(&self, group: String) -> Result<(), Refusal> {
        match self.call_in_time(|id| Event::DeleteGroup(id, DeleteGroup { group })).await? {
            Some(Reply::DeleteGroup(result)) => result,
            _ => Err(Refusal::NotCoordinator),
        }
    }

    /// The groups as this broker knows them, perhaps a moment late.
    pub fn known(&self) -> RwLockReadGuard<'_, Groups> {
        self.groups.read().unwrap()
    }

    /// Waits for a state that the coordinator reaches by itself within milliseconds.
    pub async fn wait_while(
        &self,
        deadline: Instant,
        holds: impl Fn(&Groups) -> bool,
    ) -> Result<(), Refusal> {
        while holds(&self.known()) {
            if Instant::now() >= deadline {
                return Err(Refusal::Busy);
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// As [`Self::known`], without a lock, for a caller that walks all groups. It takes constant time.
    pub fn snapshot(&self) -> Groups {
        self.known().clone()
    }

    /// Topics with committed offsets for which `is_known` is false.
    pub(crate) fn topics_except(&self, is_known: impl Fn(&TopicId) -> bool) -> Vec<TopicId> {
        let mut topics: Vec<_> = self.snapshot().topic_ids().into_iter().collect();
        topics.retain(|id| !is_known(id));
        topics
    }

    /// Removes the committed offsets of deleted topics.
    pub fn topics_deleted(&self, topics: Vec<TopicId>) {
        let _ = self.calls.send(Call::Notice(Event::TopicsDeleted(topics)));
    }

    /// DescribeGroups: one entry per name, `None` for a group that does not exist.
    pub async fn describe(
        &self,
        groups: Vec<String>,
    ) -> Result<Vec<Option<milena_group::Description>>, Refusal> {
        let (answer, answered) = oneshot::channel();
        self.query(Query::Describe(groups, answer), answered).await
    }

    /// ConsumerGroupDescribe: one entry per name, `None` where there is no consumer group.
    pub async fn describe_consumers(
        &self,
        groups: Vec<String>,
    ) -> Result<Vec<Option<ConsumerDescription>>, Refusal> {
        let (answer, answered) = oneshot::channel();
        self.query(Query::DescribeConsumers(groups, answer), answered).await
    }

    /// ListGroups: the groups that this broker coordinates; an empty list while another broker is the coordinator. An
    /// error would be wrong there, because clients ask every broker and fail on any error. Only while there is no
    /// coordinator do they get a retriable error.
    pub async fn list(
        &self,
        states: Vec<String>,
        types: Vec<String>,
    ) -> Result<Vec<milena_group::ListedGroup>, Refusal> {
        if self.is_elsewhere() {
            return Ok(Vec::new());
        }
        let (answer, answered) = oneshot::channel();
        match self.query(Query::List(states, types, answer), answered).await {
            // Another broker has become the coordinator in the meantime.
            Err(_) if self.is_elsewhere() => Ok(Vec::new()),
            Err(_) => Err(Refusal::CoordinatorNotAvailable),
            listed => listed,
        }
    }

    /// Whether another broker is known to be the coordinator.
    fn is_elsewhere(&self) -> bool {
        let leader = self.raft.leader().borrow().leader;
        leader.is_some_and(|leader| leader != self.raft.node_id())
    }

    /// The state with every commit that was acknowledged before this call: a linearizable read by read index, not a
    /// local one.
    pub async fn read(&self) -> Result<RwLockReadGuard<'_, Groups>, Refusal> {
        self.catch_up().await?;
        Ok(self.groups.read().unwrap())
    }

    /// Waits until this broker has applied everything that was acknowledged. A broker without connection to the other
    /// voters cannot know whether it is still the coordinator.
    async fn catch_up(&self) -> Result<(), Refusal> {
        match timeout(self.max_wait, self.raft.read_index()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Refusal::NotCoordinator),
        }
    }

    async fn query<T>(&self, query: Query, answered: oneshot::Receiver<T>) -> Result<T, Refusal> {
        self.catch_up().await?;
        let _ = self.calls.send(Call::Query(query));
        answered.await.map_err(|_| Refusal::NotCoordinator)
    }

    /// Like `call`, for requests that wait only for the log.
    async fn call_in_time(&self, event: impl FnOnce(RequestId) -> Event) -> Result<Option<Reply>, Refusal> {
        timeout(self.max_wait, self.call(event)).await.map_err(|_| Refusal::CoordinatorNotAvailable)
    }

    async fn call(&self, event: impl FnOnce(RequestId) -> Event) -> Option<Reply> {
        let id = RequestId(self.next_request.fetch_add(1, Ordering::Relaxed));
        let (reply, replied) = oneshot::channel();
        self.calls.send(Call::Request(event(id), id, reply)).ok()?;
        let mut guard = Abandon { calls: &self.calls, id: Some(id) };
        let reply = replied.await.ok();
        guard.id = None;
        reply
    }
}

/// Tells the coordinator that a client disconnected during a request, so that a pending JoinGroup does not delay a
/// rebalance. Offset commits stay queued, which preserves their order.
struct Abandon<'a> {
    calls: &'a mpsc::UnboundedSender<Call>,
    id: Option<RequestId>,
}

impl Drop for Abandon<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let _ = self.calls.send(Call::Abandoned(id));
        }
    }
}
