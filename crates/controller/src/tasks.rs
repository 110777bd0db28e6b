//! Tasks of the active controller, the leader of the Raft group `cluster`: it fences and unfences brokers, grants
//! leader leases, and returns leaderships to preferred replicas.
//!
//! All tasks end with the leadership. A decision has no effect if the metadata has changed, and nothing is proposed in
//! a later term, so a deposed controller can do no harm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::liveness::{Liveness, broker, node};
use milena_cluster::{Committed, Controller, Leadership, raft_leadership};
use milena_metadata::decide::elect::{self, ElectionType};
use milena_metadata::decide::{Decision, brokers, directories, upkeep};
use milena_metadata::records::PartitionSet;
use milena_metadata::{BrokerId, Image, Outcome, Record, Refusal};
use milena_peer::liveness::{DiskState, Incarnation, PeerHealth, PeerState, boottime};
use milena_quorum::{GroupHandle, Proposer};
use milena_server_common::settings::Settings;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::fencing::{Action, FenceReason, Fencing, disk_stall_limit};
use super::links::Links;
use super::preferred_leaders::PreferredLeaders;

/// Interval of the leadership checks if `leader.imbalance.check.interval.seconds` has Kafka's default.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const KAFKA_DEFAULT_INTERVAL_S: i64 = 300;
/// Most elections of one decision that are logged individually.
const MAX_LOGGED_ELECTIONS: usize = 50;

/// The controller's tasks. They run on every broker and are idle while it does not lead.
pub struct ControllerTasks {
    /// Proposes only on this node: a decision of this controller must not be forwarded to the next one. It has its own
    /// queue, because request handlers may be waiting for a dead leader.
    controller: Controller,
    cluster: GroupHandle,
    committed: Committed,
    liveness: Liveness,
    settings: Arc<Settings>,
}

impl ControllerTasks {
    /// The tasks for the metadata quorum `cluster`; nothing runs yet.
    pub fn new(
        cluster: &Proposer<Outcome>,
        committed: &Committed,
        liveness: &Liveness,
        settings: Arc<Settings>,
    ) -> Self {
        let controller = Controller::new(cluster.clone(), None, committed.clone());
        let (committed, liveness) = (committed.clone(), liveness.clone());
        Self { controller, cluster: cluster.handle(), committed, liveness, settings }
    }

    /// Runs until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut leadership = Leadership::from_election(&self.cluster);
        let terms = async {
            while let Some(last) = leadership.while_leading(|term| self.term(term)).await {
                self.liveness.beats().grant_to(BTreeMap::new());
                if last.is_self {
                    info!(term = last.term, event = "quorum", "this broker is no longer the controller");
                }
            }
        };
        shutdown.run_until_cancelled(terms).await;
    }

    /// Runs one term, from the election on.
    async fn term(&self, term: u64) {
        if !self.leads(term) {
            self.fence_dead(term).await;
        }
        if self.cluster.leader().wait_for(|now| now.is_self).await.is_ok() {
            info!(term, event = "quorum", "this broker is the controller");
            self.lead(term).await;
        }
    }

    fn leads(&self, term: u64) -> bool {
        let now = *self.cluster.leader().borrow();
        now.is_self && now.term == term
    }

    /// Fences dead brokers with the first entries of the term. Earlier entries may not be applied here yet; then the
    /// command was decided on an old image, has no effect, and is decided again.
    async fn fence_dead(&self, term: u64) {
        let health = self.liveness.all();
        let elected = || {
            let now = *self.cluster.leader().borrow();
            now.term == term && now.leader == Some(self.cluster.node_id())
        };
        let is_dead = |action: &Action| matches!(action, Action::Fence(_, FenceReason::Dead(_)));
        let decide = |image: &Image| match elected() {
            true => {
                let actions = Fencing::new(disk_stall_limit(&self.settings.broker())).actions(
                    image,
                    &health,
                    boottime(),
                );
                self.carry_out(image, &health, actions.into_iter().filter(is_dead).collect())
            }
            false => Ok(Decision::unchanged((Vec::new(), Vec::new()))),
        };
        self.change(term, decide).await;
    }

    /// Does the controller's work once the state is complete.
    async fn lead(&self, term: u64) {
        let mut health = self.liveness.peers();
        let mut images = self.committed.changes();
        let mut fencing = Fencing::new(disk_stall_limit(&self.settings.broker()));
        let mut links = Links::new(disk_stall_limit(&self.settings.broker()));
        let mut preferred = PreferredLeaders::default();
        let mut recheck = interval(Fencing::recheck());
        recheck.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut checks = interval(self.check_interval());
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            health.borrow_and_update();
            images.borrow_and_update();
            self.fence_and_unfence(term, &mut fencing, &mut links).await;
            tokio::select! {
                changed = health.changed() => if changed.is_err() { return },
                changed = images.changed() => if changed.is_err() { return },
                _ = recheck.tick() => self.hand_over_if_deaf(&mut links).await,
                _ = checks.tick() => {
                    self.apply_settings(term).await;
                    self.restore_preferred(term, &mut preferred).await;
                }
            }
        }
    }

    async fn hand_over_if_deaf(&self, links: &mut Links) {
        let others = self.cluster.status().voters.into_iter().filter(|id| *id != self.cluster.node_id());
        let better = links.better_voters(others.map(broker), &self.liveness.all(), boottime());
        if let Some(voter) = better.first() {
            warn!(%voter, event = "quorum", "the controller hands over: another voter reaches brokers that it does not");
            raft_leadership::transfer(&self.cluster, |id| better.contains(&broker(id))).await;
        }
    }

    async fn fence_and_unfence(&self, term: u64, fencing: &mut Fencing, links: &mut Links) {
        let log_end = |id| self.liveness.log_end(node(id), self.cluster.id());
        let health = self.liveness.all();
        let decide = |image: &Image| match self.leads(term) {
            true => {
                let mut actions = fencing.actions(image, &health, boottime());
                links.correct(&mut actions, image, &health, log_end, boottime());
                let stalled = health.iter().filter(|(_, it)| it.saying.disk == DiskState::Stalled);
                let stalled = stalled.filter(|(_, it)| it.state == PeerState::Alive);
                actions.extend(stalled.map(|(id, _)| Action::Relieve(*id)));
                self.carry_out(image, &health, actions)
            }
            false => Ok(Decision::unchanged((Vec::new(), Vec::new()))),
        };
        self.change(term, decide).await;
        self.grant_leases(term);
    }

    /// Turns the decisions into records.
    fn carry_out(
        &self,
        image: &Image,
        health: &BTreeMap<BrokerId, PeerHealth>,
        mut actions: Vec<Action>,
    ) -> Result<Decision<Decided>, Refusal> {
        let config = self.settings.broker().clone();
        let gone = actions.iter().filter_map(|action| match action {
            Action::Fence(id, _) => Some(*id),
            Action::Unfence(..) | Action::Relieve(_) => None,
        });
        let decision = brokers::fence(image, &config, &gone.collect::<Vec<_>>())?;
        let mut next = decision.preview(image);
        let mut records = decision.records;
        for action in &actions {
            if let Action::Unfence(id, epoch) = *action {
                let decision = brokers::unfence(&next, &config, id, epoch)?;
                next = decision.preview(&next);
                records.extend(decision.records);
            }
        }
        let is_sound = |id| health.get(&id).is_some_and(|it| !it.saying.disk.stands_still());
        actions.retain(|action| {
            let Action::Relieve(id) = *action else { return true };
            let decision = directories::stalled(&next, &config, id, is_sound);
            let is_news = !decision.records.is_empty();
            next = decision.preview(&next);
            records.extend(decision.records);
            is_news
        });
        let elections = elections(image, &records);
        Ok(Decision { records, answer: (actions, elections) })
    }

    async fn change(&self, term: u64, decide: impl FnMut(&Image) -> Result<Decision<Decided>, Refusal>) {
        match self.controller.change(decide).await {
            Ok(changed) => self.log(term, changed.index, &changed.answer.0, &changed.answer.1),
            Err(error) => warn!(term, %error, "brokers neither fenced nor unfenced"),
        }
    }

    /// Grants a lease to every broker that is not fenced.
    fn grant_leases(&self, term: u64) {
        if self.leads(term) {
            let image = self.committed.image();
            let live = image.live_brokers().map(|it| (node(it.id), Incarnation(it.incarnation.0)));
            self.liveness.beats().grant_to(live.collect());
        }
    }

    fn check_interval(&self) -> Duration {
        match self.settings.broker().leader_imbalance_check_interval_seconds() {
            KAFKA_DEFAULT_INTERVAL_S => CHECK_INTERVAL,
            seconds => Duration::from_secs(seconds.max(1) as u64),
        }
    }

    /// Corrects partitions after changes of settings that came without a command, or before a leader was lost.
    async fn apply_settings(&self, term: u64) {
        let config = self.settings.broker().clone();
        let decide = |image: &Image| {
            if !self.leads(term) {
                return Ok(Decision::unchanged(Vec::new()));
            }
            let decision = upkeep::upkeep(image, &config);
            let elections = elections(image, &decision.records);
            Ok::<_, Refusal>(Decision { records: decision.records, answer: elections })
        };
        match self.controller.change(decide).await {
            Ok(changed) => {
                let elected = changed.answer.iter().take(MAX_LOGGED_ELECTIONS);
                elected.for_each(|it| it.log("unclean election is now allowed", None));
            }
            Err(error) => warn!(term, %error, "partitions not adapted to changed settings"),
        }
    }

    async fn restore_preferred(&self, term: u64, preferred: &mut PreferredLeaders) {
        let config = self.settings.broker().clone();
        if !config.auto_leader_rebalance_enable() {
            return;
        }
        let moves = preferred.check(&self.committed.image(), config.leader_imbalance_per_broker_percentage());
        if moves.is_empty() {
            return;
        }
        let decide = |image: &Image| {
            if !self.leads(term) {
                return Ok(Decision::unchanged(Vec::new()));
            }
            let decision = elect::elect(image, ElectionType::Preferred, Some(&moves));
            let elections = elections(image, &decision.records);
            Ok::<_, Refusal>(Decision { records: decision.records, answer: elections })
        };
        match self.controller.change(decide).await {
            Ok(changed) => {
                info!(term, moved = changed.answer.len(), "leaderships returned to preferred replicas");
                changed
                    .answer
                    .iter()
                    .take(MAX_LOGGED_ELECTIONS)
                    .for_each(|it| it.log("preferred replica is in sync again", None));
            }
            Err(error) => warn!(term, %error, "leaderships not returned to preferred replicas"),
        }
    }

    fn log(&self, term: u64, index: u64, actions: &[Action], elections: &[Election]) {
        for action in actions {
            match action {
                Action::Fence(id, why) => {
                    let silent = self.liveness.beats().silence(node(*id)).0;
                    let led = elections.iter().filter(|it| it.from == Some(*id));
                    let (moved, orphaned): (Vec<_>, Vec<_>) = led.clone().partition(|it| it.to.is_some());
                    warn!(
                        broker = %id, %why, term, index, moved = moved.len(), leaderless = orphaned.len(),
                        silent_ms = silent.as_millis() as u64, event = "fencing", "broker fenced"
                    );
                    led.take(MAX_LOGGED_ELECTIONS)
                        .for_each(|it| it.log("its leader was fenced", Some(silent)));
                }
                Action::Relieve(id) => {
                    let led = elections.iter().filter(|it| it.from == Some(*id));
                    warn!(
                        broker = %id, term, index, moved = led.clone().count(), event = "disk",
                        "other replicas take over from a broker whose disk has stalled"
                    );
                    led.take(MAX_LOGGED_ELECTIONS)
                        .for_each(|it| it.log("its leader's disk has stalled", None));
                }
                Action::Unfence(id, epoch) => {
                    info!(broker = %id, epoch = epoch.0, term, index, "broker unfenced");
                    let led = elections.iter().filter(|it| it.to == Some(*id));
                    led.take(MAX_LOGGED_ELECTIONS).for_each(|it| it.log("a replica was unfenced", None));
                }
            }
        }
    }
}

/// The decisions about brokers, and the resulting leader elections.
type Decided = (Vec<Action>, Vec<Election>);

#[derive(Debug)]
struct Election {
    topic: String,
    partition: i32,
    from: Option<BrokerId>,
    to: Option<BrokerId>,
    epoch: i32,
}

impl Election {
    fn log(&self, why: &str, leaderless: Option<Duration>) {
        let id = |broker: Option<BrokerId>| broker.map_or(-1, |id| id.0);
        info!(
            topic = self.topic,
            partition = self.partition,
            from = id(self.from),
            to = id(self.to),
            epoch = self.epoch,
            why,
            leaderless_ms = leaderless.map(|it| it.as_millis() as u64),
            "leader elected"
        );
    }
}

/// The leader elections among the records.
fn elections(before: &Image, records: &[Record]) -> Vec<Election> {
    let election = |record: &Record| {
        let Record::PartitionSet(PartitionSet { topic, index, partition }) = record else { return None };
        let from = before.partition(*topic, *index)?.leader;
        (from != partition.leader).then(|| Election {
            topic: before.stored_topic(*topic).map(|topic| topic.name.to_string()).unwrap_or_default(),
            partition: *index,
            from,
            to: partition.leader,
            epoch: partition.leader_epoch.0,
        })
    };
    records.iter().filter_map(election).collect()
}
