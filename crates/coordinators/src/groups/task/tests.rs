//! A coordinator that loses its connection to the other voter while clients still reach it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::BoxStream;
use milena_cluster::Committed;
use milena_group::{BareHeartbeat, ConsumerHeartbeat, Heartbeat, Join, Protocol, Refusal, Sync};
use milena_quorum::message::{
    AppendRequest, AppendResponse, SnapshotChunk, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use milena_quorum::{GroupId, Inbound, Network, Node, NodeConfig, NodeId, Unreachable};

use super::*;
use crate::groups::{Coordination, CoordinationMachine, CoordinationState};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The connection from the first node to the second. There is none in the other direction, so the second node is never
/// elected.
#[derive(Default)]
struct Link {
    second: Mutex<Option<Inbound>>,
    is_cut: AtomicBool,
}

fn unreachable(node: NodeId) -> Unreachable {
    Unreachable { node, reason: "cut off".to_owned() }
}

fn nothing<T: Send + 'static>(to: NodeId) -> BoxFuture<'static, Result<T, Unreachable>> {
    ready(Err(unreachable(to))).boxed()
}

#[derive(Clone, Default)]
struct Wire(Arc<Link>);

impl Wire {
    fn reach(&self, to: NodeId) -> Result<Inbound, Unreachable> {
        let second = self.0.second.lock().unwrap().clone();
        second.filter(|_| !self.0.is_cut.load(Ordering::SeqCst)).ok_or_else(|| unreachable(to))
    }
}

impl Network for Wire {
    fn append(
        &self,
        to: NodeId,
        _heartbeats: bool,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxFuture<'static, Result<BoxStream<'static, Result<AppendResponse, Unreachable>>, Unreachable>>
    {
        let wire = self.clone();
        async move {
            let inbound = wire.reach(to)?;
            let requests = {
                let wire = wire.clone();
                requests.take_while(move |_| ready(wire.reach(to).is_ok())).boxed()
            };
            let answers = inbound.append(requests).await.map_err(|_| unreachable(to))?;
            Ok(answers.map(move |answer| wire.reach(to).and(answer.map_err(|_| unreachable(to)))).boxed())
        }
        .boxed()
    }

    fn vote(&self, to: NodeId, _: VoteRequest) -> BoxFuture<'static, Result<VoteResponse, Unreachable>> {
        nothing(to)
    }

    fn transfer_leader(
        &self,
        to: NodeId,
        _: TransferLeaderRequest,
    ) -> BoxFuture<'static, Result<TransferLeaderResponse, Unreachable>> {
        nothing(to)
    }

    fn snapshot(
        &self,
        to: NodeId,
        _: BoxStream<'static, SnapshotChunk>,
    ) -> BoxFuture<'static, Result<SnapshotResponse, Unreachable>> {
        nothing(to)
    }
}

fn join() -> Join {
    Join {
        group: "g".to_owned(),
        member_id: String::new(),
        instance_id: None,
        client_id: "c".to_owned(),
        client_host: String::new(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: Some(60_000),
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol { name: "range".to_owned(), metadata: Bytes::new() }],
        requires_known_member_id: false,
        supports_skip_assignment: false,
        fresh_uuid: "1".to_owned(),
    }
}

fn consumer_join() -> Box<ConsumerHeartbeat> {
    Box::new(ConsumerHeartbeat {
        group: "new".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: Some(1_000),
        topics: Some(Vec::new()),
        owned: Some(Default::default()),
        ..Default::default()
    })
}

/// Repeats a request until it returns `wanted`.
async fn until<T: PartialEq, F: Future<Output = T>>(wanted: T, mut ask: impl FnMut() -> F) {
    let asked = async {
        while ask().await != wanted {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, asked).await.expect("is answered so at last");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_coordinator_refuses_requests_without_delay() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let wire = Wire::default();
    let config = |at: usize| NodeConfig {
        network: Some(Arc::new(Wire(match at {
            0 => Arc::clone(&wire.0),
            _ => Arc::default(),
        }))),
        ..NodeConfig::single(dirs[at].path(), NodeId(at as u64 + 1))
    };
    let first = Node::open(config(0)).await.unwrap();
    let second = Node::open(NodeConfig { initial_voters: [].into(), ..config(1) }).await.unwrap();
    let state = CoordinationState::default();
    let raft = first
        .start(GroupId::COORDINATION, CoordinationMachine::new(state.clone(), Committed::new()))
        .await
        .unwrap();
    second
        .start(
            GroupId::COORDINATION,
            CoordinationMachine::new(CoordinationState::default(), Committed::new()),
        )
        .await
        .unwrap();
    *wire.0.second.lock().unwrap() = Some(second.inbound());
    raft.add_learner(NodeId(2)).await.unwrap();
    raft.change_voters([NodeId(1), NodeId(2)].into()).await.unwrap();

    let leader = raft.clone();
    let stop = CancellationToken::new();
    let (coordination, calls) = Coordination::new(state.groups.clone(), raft.handle(), TIMEOUT);
    let settings = || Settings { initial_rebalance_delay_ms: 0, ..Settings::default() };
    tokio::spawn(run(calls, raft, state.groups, settings, Catalogs::empty(), stop.clone()));
    until(true, || coordination.join(join()).map(|joined| joined.is_ok())).await;
    let (group, member_id) = ("g".to_owned(), "c-1".to_owned());
    let sync = Sync {
        group: group.clone(),
        member_id: member_id.clone(),
        instance_id: None,
        generation: 1,
        protocol_type: None,
        protocol_name: None,
        assignments: Vec::new(),
    };
    coordination.sync(sync).await.unwrap();
    let heartbeat = Heartbeat { group, member_id, instance_id: None, generation: 1 };
    assert_eq!(coordination.heartbeat(heartbeat.clone()).await, Ok(()));
    // This join waits until the first member joins again.
    let waiting = tokio::spawn({
        let coordination = coordination.clone();
        async move { coordination.join(Join { fresh_uuid: "2".to_owned(), ..join() }).await }
    });
    until(Err(Refusal::RebalanceInProgress), || coordination.heartbeat(heartbeat.clone())).await;
    let member_epoch = coordination.consumer_heartbeat(consumer_join()).await.unwrap().member_epoch;
    coordination
        .consumer_heartbeat(Box::new(ConsumerHeartbeat { member_epoch, ..*consumer_join() }))
        .await
        .unwrap();
    let at_rest = BareHeartbeat { group: "new", member_id: "m", member_epoch, instance_id: None };
    until(true, || ready(coordination.renew(at_rest).is_some())).await;

    // A short loss of the quorum delays requests but ends no session.
    wire.0.is_cut.store(true, Ordering::SeqCst);
    until(false, || ready(is_followed(&leader))).await;
    assert_eq!(coordination.renew(at_rest), None);
    let late = tokio::spawn({
        let (coordination, heartbeat) = (coordination.clone(), heartbeat.clone());
        async move { coordination.heartbeat(heartbeat).await }
    });
    tokio::task::yield_now().await;
    assert!(!late.is_finished());
    wire.0.is_cut.store(false, Ordering::SeqCst);
    assert_eq!(late.await.unwrap(), Err(Refusal::RebalanceInProgress));

    wire.0.is_cut.store(true, Ordering::SeqCst);
    until(Err(Refusal::NotCoordinator), || coordination.heartbeat(heartbeat.clone())).await;
    let waited = tokio::time::timeout(TIMEOUT, waiting).await.expect("is sent away").unwrap();
    assert_eq!(waited.map_err(|it| it.refusal), Err(Refusal::NotCoordinator));

    // No other node was elected: the generation is still the one in the log.
    wire.0.is_cut.store(false, Ordering::SeqCst);
    until(Ok(()), || coordination.heartbeat(heartbeat.clone())).await;
    stop.cancel();
    first.shutdown().await;
    second.shutdown().await;
}
