//! Creates the coordinators of groups and transactions; both use the Raft group `coordination`.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::{Committed, Controller};
use milena_config::BrokerConfig;
use milena_coordinators::groups::{
    self, Applied, Calls, Catalogs, Coordination, CoordinationState, OffsetsTopic, Starts,
};
use milena_coordinators::producer_ids::ProducerIds;
use milena_coordinators::transactions::{
    self, Queue, Retries, TermTasks, TransactionCoordinator, TransactionService, TxnVerifier,
};
use milena_group::{Assignor, Migration};
use milena_metadata::BrokerEpoch;
use milena_peer::transactions::Transactional;
use milena_quorum::Proposer;
use milena_replica_manager::partitions::Partitions;
use milena_server_common::access::Access;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::node::member::Member;

/// Most bytes of a group's members, of their assignments, or of one commit: each of them is stored with one command.
/// The rest of a command is for the names of the group, its leader, type and protocol, of up to 32 KiB each, as in
/// Apache Kafka.
const MAX_ENTRY_BYTES: usize = milena_quorum::MAX_COMMAND - (256 << 10);

/// Access to the coordinators, on this broker or another.
pub(crate) struct Coordinators {
    pub(crate) groups: Coordination,
    pub(crate) starts: Arc<Starts>,
    pub(crate) transactions: TransactionCoordinator,
    /// Sends the requests of partition leaders to the transaction coordinator.
    pub(crate) verifier: TxnVerifier,
    pub(crate) producer_ids: ProducerIds,
}

/// The coordinators' tasks, not started yet.
pub(crate) struct Work {
    groups: Coordination,
    starts: Arc<Starts>,
    controller: Controller,
    committed: Committed,
    raft: Proposer<Applied>,
    state: CoordinationState,
    settings: Arc<Settings>,
    catalogs: Catalogs,
    calls: Calls,
    proposed: Queue,
    terms: TermTasks,
    offsets_topic: OffsetsTopic,
}

impl Coordinators {
    /// Creates the coordinators and adds their service for other brokers.
    pub(crate) fn new(
        member: &Member,
        access: &Arc<Access>,
        partitions: &Arc<Partitions>,
        epoch: BrokerEpoch,
    ) -> (Self, Work) {
        let Member { config, quorum, controller, settings, view, .. } = member;
        let (raft, state) = (&quorum.coordination, &quorum.coordinated);
        let max_wait = Duration::from_millis(config.offsets_commit_timeout_ms().max(1) as u64);
        let (groups, calls) = Coordination::new(Arc::clone(&state.groups), raft.handle(), max_wait);
        let producer_ids = ProducerIds::new(controller.clone(), member.broker(), epoch);
        let (proposals, proposed) = transactions::proposals();
        let transactions = TransactionCoordinator::new(
            raft.handle(),
            Arc::clone(&state.transactions),
            proposals.clone(),
            state.completions.clone(),
            producer_ids.clone(),
        )
        .checking_epochs(member.members.clone(), Arc::clone(partitions));
        let service: Arc<dyn Transactional> = Arc::new(TransactionService::new(
            Arc::clone(partitions),
            transactions.clone(),
            Handle::current(),
        ));
        if let Some(peering) = &member.peering
            && let Some(identity) = peering.identity()
        {
            peering.routes.add_transactions(identity.clone(), Arc::clone(&service));
            let (partitions, runtime) = (Arc::clone(partitions), Handle::current());
            peering.routes.add_listings(
                identity,
                Arc::new(move |request| {
                    let found = runtime.spawn(groups::find_listings(Arc::clone(&partitions), request));
                    Box::pin(async { found.await.unwrap_or_default() })
                }),
            );
        }
        let starts =
            Arc::new(Starts::new(groups.clone(), raft.clone(), Arc::clone(partitions), quorum.peers.clone()));
        let retries = Retries::of(config);
        let verifier = TxnVerifier::new(raft.handle(), quorum.peers.clone(), Arc::clone(&service), retries);
        let terms = TermTasks {
            raft: raft.handle(),
            transactions: Arc::clone(&state.transactions),
            proposals,
            due: Arc::clone(&state.due),
            completions: state.completions.clone(),
            view: Arc::clone(view),
            controller: controller.clone(),
            producer_ids: producer_ids.clone(),
            settings: Arc::clone(settings),
            local: service,
            timeouts: Arc::clone(&transactions.timeouts),
            peers: quorum.peers.clone(),
        };
        let offsets_topic = OffsetsTopic {
            partitions: Arc::clone(partitions),
            view: Arc::clone(view),
            groups: Arc::clone(&state.groups),
            moved: Arc::clone(&state.moved),
            raft: raft.handle(),
        };
        let work = Work {
            groups: groups.clone(),
            starts: Arc::clone(&starts),
            controller: controller.clone(),
            committed: quorum.committed.clone(),
            raft: raft.clone(),
            state: state.clone(),
            settings: Arc::clone(settings),
            catalogs: Catalogs::new(Arc::clone(view), Arc::clone(settings), Arc::clone(access)),
            calls,
            proposed,
            terms,
            offsets_topic,
        };
        (Self { groups, starts, transactions, verifier, producer_ids }, work)
    }
}

impl Work {
    /// Runs until `shutdown`.
    pub(crate) fn spawn(self, tasks: &mut JoinSet<()>, shutdown: &CancellationToken) {
        let stop = || shutdown.clone();
        let Self { raft, state, .. } = self;
        let (groups, controller, committed) =
            (self.groups.clone(), self.controller.clone(), self.committed.clone());
        tasks.spawn(task::critical(
            "offsets beyond the ends of logs",
            groups::lower_offsets(
                groups,
                raft.clone(),
                controller,
                (committed, self.catalogs.clone()),
                stop(),
            ),
        ));
        tasks.spawn(task::critical("starts of groups", self.starts.run(stop())));
        tasks.spawn(task::critical(
            "offsets of deleted topics",
            groups::remove_orphans(self.groups, self.controller, self.committed, stop()),
        ));
        tasks.spawn(task::critical("offsets topic", self.offsets_topic.run(stop())));
        let assignors = assignors(&self.settings.broker());
        let settings = move || group_settings(&self.settings.broker(), assignors.clone());
        for serving in [
            task::critical("transaction proposer", transactions::run(self.proposed, raft.clone(), stop())),
            task::critical("transaction coordinator", self.terms.run(stop())),
            task::critical(
                "group coordinator",
                groups::run(self.calls, raft, state.groups, settings, self.catalogs, stop()),
            ),
        ] {
            tasks.spawn(milena_scheduler::scheduled(serving));
        }
    }
}

fn group_settings(config: &BrokerConfig, consumer_assignors: Vec<Assignor>) -> milena_group::Settings {
    let policy = config.group_consumer_migration_policy().to_ascii_lowercase();
    let allows = |way| policy == way || policy == "bidirectional";
    milena_group::Settings {
        migration: Migration { upgrades: allows("upgrade"), downgrades: allows("downgrade") },
        consumer_assignors,
        max_consumer_group_size: config.group_consumer_max_size().max(0) as usize,
        max_streams_group_size: config.group_streams_max_size().max(0) as usize,
        max_share_group_size: config.group_share_max_size().max(0) as usize,
        min_session_timeout_ms: config.group_min_session_timeout_ms(),
        max_session_timeout_ms: config.group_max_session_timeout_ms(),
        initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms(),
        max_group_size: config.group_max_size().max(0) as usize,
        max_offset_metadata: config.offset_metadata_max_bytes().max(0) as usize,
        offsets_retention_ms: i64::from(config.offsets_retention_minutes()) * 60_000,
        offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms().max(1) as u64,
        max_entry_bytes: MAX_ENTRY_BYTES,
        ..milena_group::Settings::default()
    }
}

/// An assignor that is a Java class of the user cannot run here. Earlier releases start with it, so this one does too.
fn assignors(config: &BrokerConfig) -> Vec<Assignor> {
    let mut assignors = Vec::new();
    for entry in config.group_consumer_assignors() {
        match Assignor::from_setting(entry) {
            Some(assignor) => assignors.push(assignor),
            None => {
                warn!("group.consumer.assignors: {entry} is left out; the assignors are uniform and range")
            }
        }
    }
    if assignors.is_empty() { milena_group::Settings::default().consumer_assignors } else { assignors }
}
