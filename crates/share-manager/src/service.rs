//! Both sides of what brokers ask the leader of a partition about share groups. A broker asks itself in the same way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_peer::share::{
    AcknowledgeRequest, AcknowledgeResponse, AppendDeadLettersRequest, AppendDeadLettersResponse,
    BlockingKey, InspectRequest, InspectResponse, Inspected, Leading, Partition, Waiting,
};
use milena_quorum::NodeId;
use milena_replica::Acks;
use milena_replica_manager::replica::Replica;
use milena_share::{SharePartitionId, Window};
use milena_wire::{ErrorCode, Uuid};
use tokio::runtime::Handle;

use super::{SharePartition, Shares};

/// Longest wait for the in-sync replicas of a dead letter queue.
const REPLICATION: Duration = Duration::from_secs(10);
/// Longest wait for an answer that needs no replication.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Serves other brokers. Their requests arrive on the control runtime, where nothing may take long.
pub struct PartitionService {
    /// Delivers records to share groups.
    pub shares: Arc<Shares>,
    /// The runtime that does the work, so that the threads of Raft stay free.
    pub runtime: Handle,
}

#[milena_peer::async_trait]
impl Leading for PartitionService {
    async fn acknowledge(&self, request: AcknowledgeRequest) -> AcknowledgeResponse {
        let shares = Arc::clone(&self.shares);
        let result = self.runtime.spawn(async move { shares.acknowledge_here(&request).await }).await;
        AcknowledgeResponse {
            code: result.unwrap_or(Err(ErrorCode::UnknownServerError)).err().map_or(0, |it| it.code().into()),
        }
    }

    async fn inspect(&self, request: InspectRequest) -> InspectResponse {
        let shares = Arc::clone(&self.shares);
        self.runtime.spawn(async move { shares.inspect_here(&request) }).await.unwrap_or_default()
    }

    async fn append_dead_letters(&self, request: AppendDeadLettersRequest) -> AppendDeadLettersResponse {
        let shares = Arc::clone(&self.shares);
        let appended = self.runtime.spawn(async move { shares.append_here(request).await }).await;
        AppendDeadLettersResponse { code: appended.unwrap_or(ErrorCode::UnknownServerError).code().into() }
    }
}

impl Shares {
    /// Asks the leaders of partitions about a group. Those that do not answer are missing.
    /// With `include_waiting` they also name the records that wait for their keys, pauses or times.
    pub async fn inspect(
        &self,
        group: &str,
        partitions: &[(Uuid, i32)],
        include_waiting: bool,
    ) -> BTreeMap<(Uuid, i32), Inspected> {
        let include_waiting = include_waiting && self.settings(group).rules.is_any_set();
        let mut by_leader: BTreeMap<NodeId, Vec<(Uuid, i32)>> = BTreeMap::new();
        for (topic_id, index) in partitions {
            if let Some(leader) = self.leader(*topic_id, *index) {
                by_leader.entry(leader).or_default().push((*topic_id, *index));
            }
        }
        let ask = async |(leader, led): (NodeId, Vec<(Uuid, i32)>)| {
            let partitions = led.iter().map(|(topic_id, index)| named(*topic_id, *index)).collect();
            let request = InspectRequest { group: group.to_owned(), partitions, include_waiting };
            let response = match self.store.peers.as_ref().filter(|_| leader != self.store.raft.node_id()) {
                Some(peers) => peers.inspect_shares(leader, request, TIMEOUT).await.unwrap_or_default(),
                None => self.inspect_here(&request),
            };
            led.into_iter().zip(response.partitions).collect::<Vec<_>>()
        };
        let answers = join_all(by_leader.into_iter().map(ask)).await;
        answers.into_iter().flatten().filter(|(_, it)| it.code == 0).collect()
    }

    /// After an error the batch may or may not be in the queue.
    pub(crate) async fn append_dead_letters(&self, topic_id: Uuid, index: i32, batch: Bytes) -> ErrorCode {
        let Some(leader) = self.leader(topic_id, index) else { return ErrorCode::LeaderNotAvailable };
        let request = AppendDeadLettersRequest { partition: Some(named(topic_id, index)), batch };
        let Some(peers) = self.store.peers.as_ref().filter(|_| leader != self.store.raft.node_id()) else {
            return self.append_here(request).await;
        };
        let response = peers.append_dead_letters(leader, request, REPLICATION + TIMEOUT).await;
        let code = response.ok().and_then(|it| code_of(it.code));
        code.unwrap_or(ErrorCode::NetworkException)
    }

    pub(crate) fn leader(&self, topic_id: Uuid, index: i32) -> Option<NodeId> {
        let (leader, _) = self.partitions.leader(&self.partitions.reference(topic_id), index)?;
        leader.try_into().ok().map(NodeId)
    }

    pub(crate) fn led_here(&self, partition: &Partition) -> Result<Arc<Replica>, ErrorCode> {
        let topic_id = Uuid(partition.topic_id[..].try_into().map_err(|_| ErrorCode::InvalidRequest)?);
        let replica = self.partitions.find(&self.partitions.reference(topic_id), partition.index)?;
        if self.partitions.may_lead() { Ok(replica) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    fn inspect_here(&self, request: &InspectRequest) -> InspectResponse {
        let group: Arc<str> = request.group.as_str().into();
        let one = |partition: &Partition| {
            let replica = self.led_here(partition)?;
            let latest = replica.latest_offset(-1).map_err(|refusal| refusal.code())?;
            let id = SharePartitionId {
                group: Arc::clone(&group),
                topic_id: replica.topic_id,
                partition: replica.index,
            };
            let loaded = self.loaded.lock().unwrap().get(&id).cloned();
            let stored = || self.store.states.read().unwrap().get(&id).map(|it| it.window().in_flight());
            let in_flight =
                loaded.as_ref().and_then(|it| it.look(Window::in_flight)).or_else(stored).unwrap_or_default();
            Ok(Inspected {
                code: 0,
                log_start_offset: replica.log_start().0,
                high_watermark: latest.0,
                acquired: in_flight.acquired,
                released: in_flight.released,
                dead_letters: in_flight.dead_letters,
                waiting: request.include_waiting.then(|| self.waiting(&id, loaded.as_deref())).flatten(),
            })
        };
        let failed = |code: ErrorCode| Inspected { code: code.code().into(), ..Default::default() };
        InspectResponse {
            partitions: request.partitions.iter().map(|it| one(it).unwrap_or_else(failed)).collect(),
        }
    }

    fn waiting(&self, id: &SharePartitionId, loaded: Option<&SharePartition>) -> Option<Waiting> {
        if let Some((it, keys)) = loaded.and_then(|it| it.look(|it| (it.waiting(), it.blocking_keys()))) {
            let keys = keys.iter().map(|it| BlockingKey { offset: it.offset, waiting: it.waiting }).collect();
            return Some(Waiting { blocked: Some(it.blocked), paused: it.paused, delayed: it.delayed, keys });
        }
        let state_epoch = self.tenure(id).ok()??.start.state_epoch;
        let states = self.store.states.read().unwrap();
        let state = states.get(id).filter(|it| it.state_epoch == state_epoch)?;
        Some(Waiting {
            paused: state.window().waiting().paused,
            delayed: state.delayed() as i64,
            ..Waiting::default()
        })
    }

    async fn append_here(&self, request: AppendDeadLettersRequest) -> ErrorCode {
        let replica = match self.led_here(&request.partition.unwrap_or_default()) {
            Ok(replica) if replica.disk_space() == SpaceLevel::Full => return ErrorCode::KafkaStorageError,
            Ok(replica) => replica,
            Err(code) => return code,
        };
        replica.sync_creation().await;
        match replica.append(request.batch, Acks::All, true, None) {
            Ok(appended) => replica.settled(&appended, Instant::now() + REPLICATION).await,
            Err(refusal) => refusal.code(),
        }
    }
}

pub(crate) fn code_of(code: i32) -> Option<ErrorCode> {
    ErrorCode::from_code(code.try_into().ok()?)
}

pub(crate) fn named(topic_id: Uuid, index: i32) -> Partition {
    Partition { topic_id: Bytes::copy_from_slice(&topic_id.0), index }
}
