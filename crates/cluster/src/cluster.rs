//! This broker's view of the cluster, and changes to it.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::Guard;
use milena_config::BrokerConfig;
use milena_config::budgets::Excess;
use milena_disk::{Health, SpaceLevel};
use milena_metadata::decide::{Decision, budgets, protection, topics};
use milena_metadata::names::OFFSETS;
use milena_metadata::{BrokerId, Image, Refusal};
use milena_quorum::GroupHandle;
use milena_server_common::events::commands::REQUESTER;
use milena_server_common::excesses;
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use milena_wire::ErrorCode;

use crate::Explained;
use crate::liveness::Liveness;
use crate::raft_leadership::is_followed;
use crate::{AppliedEverywhere, Committed, Controller, Members};

/// Shortest time for which a metadata change is tried, even if the request's time-out is shorter.
const SHORTEST: Duration = Duration::from_secs(1);

/// How long a Metadata request waits for a topic that it creates. After that, the client asks again.
const AUTO_CREATE_TIMEOUT_MS: i32 = 5_000;

/// The metadata, the brokers and the two quorums.
pub struct Cluster {
    pub broker_id: BrokerId,
    pub settings: Arc<Settings>,
    /// The metadata that this broker has applied, and that it returns to clients.
    pub view: Arc<View>,
    /// Commits changes of the metadata.
    pub controller: Controller,
    /// The newest committed metadata; [`View`] follows it with a delay.
    pub committed: Committed,
    /// How far the other brokers have applied it.
    pub everywhere: Arc<AppliedEverywhere>,
    /// The members of the quorums.
    pub members: Members,
    /// Which other nodes are alive; `None` on a single node.
    pub liveness: Option<Liveness>,
    /// The Raft group of the metadata.
    pub cluster_raft: GroupHandle,
    /// The Raft group of consumer groups and transactions, whose leader is the coordinator.
    pub coordination_raft: GroupHandle,
    /// The disk with the metadata log.
    pub disk: Arc<Health>,
}

impl Cluster {
    #[inline]
    pub fn settings(&self) -> Guard<Arc<BrokerConfig>> {
        self.settings.broker()
    }

    /// The broker to which clients should send changes: the controller if clients can reach it, otherwise this broker,
    /// which forwards them.
    pub fn controller_id(&self) -> BrokerId {
        let leader = self.controller.leader().and_then(|id| i32::try_from(id.0).ok()).map(BrokerId);
        let image = self.view.image();
        leader.filter(|id| image.broker(*id).is_some_and(|broker| !broker.fenced)).unwrap_or(self.broker_id)
    }

    /// The broker that coordinates all groups, if there is one at the moment. It is this broker only while a quorum
    /// follows it: an isolated former coordinator would keep its clients from finding the new one.
    pub fn coordinator_id(&self) -> Option<BrokerId> {
        let leader = self.coordination_raft.leader().borrow().leader?;
        if leader == self.coordination_raft.node_id() && !is_followed(&self.coordination_raft) {
            return None;
        }
        // A dedicated controller may lead for a moment, until it transfers the leadership to a broker.
        let image = self.view.image();
        i32::try_from(leader.0).ok().map(BrokerId).filter(|id| image.broker(*id).is_some())
    }

    /// Whether a client that asks all brokers of this one's Metadata response reaches the coordinator. If not, a listing of
    /// groups or transactions must fail: it would look complete and be empty.
    pub fn names_coordinator(&self) -> bool {
        let is_named = |id| self.view.image().broker(id).is_some_and(|it| self.view.names(it));
        self.coordinator_id().is_some_and(|id| id == self.broker_id || is_named(id))
    }

    /// Whether clients can use a broker: it is not fenced, or it serves clients all the same.
    pub fn is_available(&self, id: BrokerId) -> bool {
        let is_fenced = self.view.image().broker(id).is_none_or(|broker| broker.fenced);
        let serves = || self.liveness.as_ref().is_some_and(|liveness| liveness.serves(id));
        id == self.broker_id || !is_fenced || serves()
    }

    /// Changes the cluster's metadata and waits until every live broker has applied the change, for at most
    /// `timeout_ms`.
    pub async fn change<T>(
        &self,
        timeout_ms: i32,
        mut decide: impl FnMut(&Image) -> Result<Decision<T>, Refusal>,
    ) -> Result<T, Explained> {
        let mut exceeded = Vec::new();
        let decide = |image: &Image| {
            let mut decision = decide(image)?;
            exceeded = budgets::excesses(image, &self.settings(), &decision.records);
            protection::add_file_defaults(image, &self.settings(), self.broker_id, &mut decision.records);
            Ok::<_, Refusal>(decision)
        };
        let timeout = Duration::from_millis(timeout_ms.max(0) as u64);
        // A client with a time-out of 0 does not wait for the result, but still wants the change.
        let agreed = tokio::time::timeout(timeout.max(SHORTEST), self.controller.change(decide)).await;
        let changed = agreed.map_err(|_| self.not_agreed())??;
        for mut excess in exceeded {
            excess.is_refused = false;
            excesses::note(&excess);
        }
        let image = || self.committed.image();
        let applied = async {
            self.view.applied(changed.index).await;
            self.everywhere.wait(self.broker_id, changed.index, image, self.committed.changes()).await;
        };
        match tokio::time::timeout(timeout, applied).await {
            Ok(()) => Ok(changed.answer),
            Err(_) => Err(Explained::new(
                ErrorCode::RequestTimedOut,
                "the change is agreed on, but not every live broker has applied it within the request's time-out",
            )),
        }
    }

    /// The error for a change that may still take effect.
    fn not_agreed(&self) -> Explained {
        let why = match self.disk.level() {
            SpaceLevel::Full => "the disk of this broker is full",
            _ => "too few of its voters answer",
        };
        let message =
            format!("the metadata quorum has not agreed on the change within the request's time-out: {why}");
        Explained::new(ErrorCode::RequestTimedOut, message)
    }

    /// Creates topics that a client requested by name, with the broker's defaults. Returns those that could not be
    /// created, with the error.
    pub async fn auto_create(&self, names: Vec<String>) -> Vec<(String, ErrorCode)> {
        let settings = self.settings().clone();
        let outcome = self
            .change(AUTO_CREATE_TIMEOUT_MS, |image| {
                let live = image.live_brokers().count();
                // A topic that a mirror is about to copy must not be created empty.
                let is_absent =
                    |name: &&String| image.topic(name).is_none() && image.mirrors().expecting(name).is_none();
                let absent = names.iter().filter(is_absent);
                let wanted: Vec<_> =
                    absent.map(|name| topics::NewTopic::automatic(name, &settings, live)).collect();
                topics::create(image, &settings, &wanted, false, &mut milena_random::word)
            })
            .await;
        match outcome {
            Ok(answer) => answer
                .into_iter()
                .filter_map(|(name, created)| {
                    let refusal = created.err()?;
                    // A Metadata response has no field for the message.
                    if let Refusal::OverBudget(excess) = &refusal {
                        let subject = REQUESTER.try_with(String::clone).unwrap_or_else(|_| name.clone());
                        excesses::note(&Excess { subject, ..excess.clone() });
                    }
                    Some((name, refusal.code()))
                })
                // Another request created the topic first, which is sufficient.
                .filter(|(_, code)| *code != ErrorCode::TopicAlreadyExists)
                .collect(),
            Err(error) => names.into_iter().map(|name| (name, error.code)).collect(),
        }
    }

    /// Whether `__consumer_offsets` is among these topics and does not exist yet.
    pub fn lacks_offsets_topic<'a>(&self, mut topics: impl Iterator<Item = &'a str>) -> bool {
        topics.any(|name| name == OFFSETS) && self.view.image().topic(OFFSETS).is_none()
    }

    /// Creates `__consumer_offsets`. After a failure the topic stays unknown, and clients ask again.
    pub async fn create_offsets_topic(&self) {
        self.auto_create(vec![OFFSETS.to_owned()]).await;
    }
}
