//! Runs the balancer while this node is the controller: collects samples, commits the plan, and logs each decision.
//!
//! `milena-balance` decides. A plan for a large cluster takes many milliseconds, so nothing here runs on the threads of
//! Raft and heartbeats.

mod report;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use milena_balance::{History, Move, Plan, Policy, ReplicaSample, Sample};
use milena_cluster::liveness::{Liveness, node};
use milena_cluster::{Committed, Controller, Leadership};
use milena_metadata::decide::Decision;
use milena_metadata::decide::moves::MoveStep;
use milena_metadata::{BrokerId, Image, Outcome, Refusal, Resource};
use milena_peer::balance::{
    Balancing, ReportRequest, ReportResponse, SampleRequest, SampleResponse, SampledReplica,
};
use milena_peer::{Peers, async_trait};
use milena_quorum::{GroupHandle, Proposer};
use milena_reports::BrokerCondition;
use milena_server_common::clock;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use milena_wire::describe_cluster::{BalanceReport, DescribeClusterResponse};
use milena_wire::{Message, Reader, Uuid, Writer};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::conditions;

/// Longest wait for a sample or a report.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a round that has moved something. Leaders learn in this time that they will be replaced.
const SHORT_PAUSE: Duration = Duration::from_secs(1);
/// Decisions that a report shows.
const MAX_PAST: usize = 20;

/// Measures this broker's load; it may block.
pub type Sampler = Arc<dyn Fn(SampleRequest) -> Option<SampleResponse> + Send + Sync>;

/// This node's part in balancing.
pub struct Balancer {
    /// Proposes only on this node, so that a deposed controller moves nothing.
    controller: Controller,
    cluster: GroupHandle,
    peers: Option<Peers>,
    liveness: Option<Liveness>,
    settings: Arc<Settings>,
    runtime: Handle,
    /// Empty on a dedicated controller, and until the broker has started.
    pub sampler: OnceLock<Sampler>,
    rounds: Arc<Mutex<Rounds>>,
}

/// What the rounds of one term have left.
#[derive(Default)]
struct Rounds {
    history: History,
    past: VecDeque<Move>,
}

impl Balancer {
    /// Plans and samples will be made on the current runtime.
    pub fn new(
        cluster: &Proposer<Outcome>,
        committed: &Committed,
        peers: Option<Peers>,
        liveness: Option<Liveness>,
        settings: Arc<Settings>,
    ) -> Self {
        Self {
            controller: Controller::new(cluster.clone(), None, committed.clone()),
            cluster: cluster.handle(),
            peers,
            liveness,
            settings,
            runtime: Handle::current(),
            sampler: OnceLock::new(),
            rounds: Arc::default(),
        }
    }

    /// Runs until the metadata quorum stops.
    pub async fn run(self: Arc<Self>) {
        let mut leadership = Leadership::of(&self.cluster);
        while leadership.while_leading(|_| self.lead()).await.is_some() {
            if self.with_rounds(|rounds| *rounds = Rounds::default()).await.is_none() {
                return;
            }
        }
    }

    /// The controller's report, from whichever node that is.
    pub async fn fetch_report(&self, also_drained: Vec<i32>) -> Result<BalanceReport, String> {
        let leader = self.controller.leader().ok_or("the cluster has no controller")?;
        let Some(peers) = self.peers.as_ref().filter(|_| leader != self.cluster.node_id()) else {
            return self.own_report(also_drained).await.ok_or_else(|| "the broker is stopping".to_owned());
        };
        let answer = peers.balance_report(leader, ReportRequest { also_drained }, TIMEOUT).await;
        let mut reader = Reader::new(answer.map_err(|error| error.to_string())?.response);
        DescribeClusterResponse::decode(&mut reader, 0)
            .map(|it| it.balance)
            .map_err(|error| error.to_string())
    }

    async fn own_report(&self, also_drained: Vec<i32>) -> Option<BalanceReport> {
        let image = self.controller.image();
        let policy = self.policy(&image);
        let also_drained: Vec<BrokerId> = also_drained.into_iter().map(BrokerId).collect();
        self.with_rounds(move |rounds| {
            report::of(&image, &rounds.history, &rounds.past, &policy, &also_drained)
        })
        .await
    }

    async fn lead(&self) {
        let mut pause = SHORT_PAUSE;
        loop {
            sleep(pause).await;
            pause = match self.round().await {
                Some(1..) => SHORT_PAUSE,
                _ => Duration::from_millis(self.policy(&self.controller.image()).interval_ms as u64),
            };
        }
    }

    /// Returns the number of steps taken; `None` if the round was not completed.
    async fn round(&self) -> Option<usize> {
        let image = self.controller.image();
        let policy = self.policy(&image);
        let samples = if policy.is_enabled { self.samples(&image).await? } else { BTreeMap::new() };
        let seen = Arc::clone(&image);
        let planning = self.with_rounds(move |Rounds { history, .. }| {
            history.observe(&seen, &samples, &policy, clock::monotonic_ms());
            milena_balance::plan(&seen, history, &policy)
        });
        let plan = planning.await?;
        let decide = |now: &Image| -> Result<Decision<_>, Refusal> { Ok(plan.decide(&image, now)) };
        let changed = self.controller.change(decide).await;
        let made = changed
            .inspect_err(|error| warn!(%error, "the balancer's moves were not committed"))
            .ok()?
            .answer?;
        log(&plan, &made);
        self.with_rounds(move |rounds| rounds.remember(&plan, made)).await
    }

    async fn samples(&self, image: &Image) -> Option<BTreeMap<BrokerId, Sample>> {
        let all = conditions::of_all(image, &self.liveness.as_ref().map(Liveness::all).unwrap_or_default());
        let full =
            all.iter().filter(|it| it.condition == BrokerCondition::DiskFull).map(|it| BrokerId(it.id));
        let ids: Vec<BrokerId> = image.live_brokers().map(|broker| broker.id).chain(full).collect();
        let rates = self
            .with_rounds(move |rounds| ids.iter().map(|id| (*id, rounds.history.copy_rate(*id))).collect());
        let rates: Vec<_> = rates.await?;
        let asked = rates.into_iter().map(|(id, copy_rate)| self.sample_of(id, SampleRequest { copy_rate }));
        Some(join_all(asked).await.into_iter().flatten().collect())
    }

    async fn sample_of(&self, id: BrokerId, request: SampleRequest) -> Option<(BrokerId, Sample)> {
        let response = match node(id) == self.cluster.node_id() {
            true => timeout(TIMEOUT, self.sample(request)).await.ok()??,
            false => self.peers.as_ref()?.sample(node(id), request, TIMEOUT).await.ok()?,
        };
        let SampleResponse { disk_bytes, free_bytes, produce_p99_us, disk_stands_still, replicas } = response;
        let replica = |SampledReplica { topic, index, size_bytes, bytes_in, bytes_out }| {
            Some(ReplicaSample {
                topic: Uuid(topic[..].try_into().ok()?),
                index,
                size_bytes,
                bytes_in,
                bytes_out,
            })
        };
        let replicas = replicas.into_iter().map(replica).collect::<Option<_>>()?;
        Some((id, Sample { disk_bytes, free_bytes, produce_p99_us, disk_stands_still, replicas }))
    }

    /// Takes the settings from the image itself: this node's own copy may not have a pause yet.
    fn policy(&self, image: &Image) -> Policy {
        let config = self
            .settings
            .broker()
            .with_dynamic(&image.overrides(&Resource::ALL_BROKERS), &Default::default());
        Policy::new(&config, clock::unix_ms())
    }

    /// Runs `act` on a thread that may block; `None` if the runtime is stopping.
    async fn with_rounds<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Rounds) -> T + Send + 'static,
    ) -> Option<T> {
        let rounds = Arc::clone(&self.rounds);
        milena_host::thread::spawn_blocking_on(
            &self.runtime,
            task::critical_thread("balancer", move || act(&mut rounds.lock().unwrap())),
        )
        .await
        .ok()
    }
}

#[async_trait]
impl Balancing for Balancer {
    async fn sample(&self, request: SampleRequest) -> Option<SampleResponse> {
        let sampler = Arc::clone(self.sampler.get()?);
        milena_host::thread::spawn_blocking_on(&self.runtime, move || sampler(request)).await.ok()?
    }

    async fn report(&self, request: ReportRequest) -> Option<ReportResponse> {
        self.controller.leader().filter(|leader| *leader == self.cluster.node_id())?;
        let balance = self.own_report(request.also_drained).await?;
        let mut writer = Writer::new();
        DescribeClusterResponse { balance, ..Default::default() }.encode(&mut writer, 0).ok()?;
        Some(ReportResponse { response: writer.into_bytes() })
    }
}

impl Rounds {
    fn remember(&mut self, plan: &Plan, made: Vec<Move>) -> usize {
        let count = made.len();
        self.history.remember(plan, &made);
        self.past.extend(made.into_iter().filter(|it| it.step != MoveStep::Elect));
        self.past.drain(..self.past.len().saturating_sub(MAX_PAST));
        count
    }
}

fn log(plan: &Plan, made: &[Move]) {
    for it in made {
        let what = match it.step {
            MoveStep::Replica => "moving a replica",
            MoveStep::Leader => "moving a leadership",
            MoveStep::Cancel => "move cancelled",
            // It completes a decision that is in the log already.
            MoveStep::Elect => continue,
        };
        info!(
            event = "move", cause = it.cause.name(), topic = %it.topic, partition = it.index, from = it.from.0,
            to = it.to.0, bytes = it.bytes, why = it.why, "{what}"
        );
    }
    for broker in &plan.filled {
        info!(event = "move", cause = "fill", broker = broker.0, "broker has its share");
    }
}
