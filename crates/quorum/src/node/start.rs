//! Starts a group: restores its state machine, and runs openraft and the group's tasks.

use super::NodeInner;
use super::load::Loaded;
use crate::answered::{ended, unless_ended};
use crate::candidacy::Candidacy;
use crate::convert::{log_id_from, stored_membership_from};
use crate::elections::{self, LONGEST_LEASE_MS, Timing};
use crate::error::OpenError;
use crate::group::{GroupHandle, Inner, PROPOSED_KIB};
use crate::history::History;
use crate::joint_consensus;
use crate::leadership::{follow, is_alone};
use crate::log_store::LogStore;
use crate::machine::{AnyMachine, Unreadable};
use crate::maintenance::{Rules, maintain};
use crate::message;
use crate::outbound::Outbound;
use crate::reads::Reads;
use crate::state::{Amount, Applier, RestoreError, StateWriter, StateWriterSetup, restore};
use crate::status::LeaderInfo;
use crate::types::{LogId, Raft, StoredMembership};
use futures_util::future::BoxFuture;
use milena_host::thread::spawn_blocking;
use milena_state_machine::{GroupId, NodeId};
use openraft::{Config, SnapshotPolicy};
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::{Semaphore, watch};

impl NodeInner {
    /// Boxed and not generic, so that openraft is compiled in this crate and not in the one that awaits the start.
    pub(super) fn start<'a>(
        &'a self,
        group: GroupId,
        mut machine: Box<dyn AnyMachine>,
        founders: &'a BTreeSet<NodeId>,
    ) -> BoxFuture<'a, Result<GroupHandle, OpenError>> {
        Box::pin(async move {
            let failed = |reason: String| OpenError::Group { group: group.name(), reason };
            let Loaded { state, snapshot } = self.load(group).await?;
            let in_snapshot = snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
            let (last, membership) =
                position_of(&state.applied()).map_err(|error| failed(error.to_string()))?;
            let pairs = state.pairs();
            let restored =
                spawn_blocking(move || restore(&mut *machine, pairs, last).map(|()| machine)).await;
            let machine = match restored {
                Ok(Ok(machine)) => machine,
                Ok(Err(RestoreError::Unreadable(why))) => return Err(why.into()),
                Ok(Err(RestoreError::Io(error))) => return Err(failed(error.to_string())),
                Err(panic) => std::panic::resume_unwind(panic.into_panic()),
            };
            let state_writer = StateWriter::new(StateWriterSetup {
                group,
                disk: self.disk.clone(),
                dir: self.raft_dir.clone(),
                copies_dir: self.config.data_dir.clone(),
                state,
                snapshot,
                snapshot_after: Amount {
                    bytes: self.config.snapshot_bytes,
                    entries: self.config.snapshot_entries,
                },
            });
            let state_writer = Arc::new(state_writer);
            self.keep_a_snapshot(group, &state_writer, last, in_snapshot)
                .await
                .map_err(|error| failed(error.to_string()))?;
            let (sender, applied) = watch::channel(None);
            let unreadable: Arc<OnceLock<Unreadable>> = Arc::default();
            let applier = Applier::new(
                group,
                machine,
                state_writer.clone(),
                last,
                membership,
                sender,
                Arc::clone(&unreadable),
            );
            let candidacy = Candidacy::new();
            let queue = self.log_queue.clone();
            let log = LogStore::new(self.wal.clone(), group, queue, self.config.node_id, candidacy.clone());
            let voters = watch::Sender::default();
            let history = self.history(group, applied, voters.subscribe());
            let network = Outbound {
                history: history.clone(),
                voters: voters.subscribe(),
                group,
                network: self.config.network.clone(),
                candidacy: candidacy.clone(),
            };
            let config = self.raft_config(group)?;
            let raft = Raft::new(self.config.node_id, config, network.clone(), log, applier).await;
            // openraft begins by applying the entries that it knows to be committed.
            let raft = raft.map_err(|error| match unreadable.get() {
                Some(why) => OpenError::Unreadable(why.clone()),
                None => failed(error.to_string()),
            })?;
            self.inbound.add(history.clone(), raft.clone());
            state_writer.started().map_err(|error| failed(error.to_string()))?;
            let writer = state_writer.clone();
            let handle = self.handle(history, raft.clone(), state_writer, (candidacy, voters), unreadable);
            // The start may have read only the head of the snapshot. If it cannot be written again, the group stops.
            handle.own_task(tokio::spawn(async move { drop(writer.sound_snapshot().await) }));
            handle.own_task(tokio::spawn(milena_host::critical::task(
                "Raft elections",
                elections::run(raft.clone(), network),
            )));
            if let Err(error) = self.wait_until_ready(founders, &raft, &handle).await {
                // The caller has no handle to stop the group that has already started.
                handle.shutdown().await;
                return Err(error);
            }
            Ok(handle)
        })
    }

    async fn wait_until_ready(
        &self,
        founders: &BTreeSet<NodeId>,
        raft: &Raft,
        handle: &GroupHandle,
    ) -> Result<(), OpenError> {
        if !founders.is_empty() {
            handle.form(founders).await?;
        }
        self.wait_until_leading(raft, handle).await
    }

    fn history(
        &self,
        group: GroupId,
        applied: watch::Receiver<Option<LogId>>,
        voters: watch::Receiver<BTreeSet<NodeId>>,
    ) -> Arc<History> {
        Arc::new(History {
            group,
            node: self.config.node_id,
            wal: self.wal.clone(),
            state: Arc::downgrade(&self.state),
            network: self.config.network.clone(),
            applied,
            reads: OnceLock::new(),
            has_joined: watch::Sender::default(),
            findings: Mutex::default(),
            timing: Timing::new(self.config.node_id, self.config.timers, voters),
            catch_up_steps: 0.into(),
        })
    }

    fn handle(
        &self,
        history: Arc<History>,
        raft: Raft,
        state_writer: Arc<StateWriter>,
        (candidacy, voters): (Candidacy, watch::Sender<BTreeSet<NodeId>>),
        unreadable: Arc<OnceLock<Unreadable>>,
    ) -> GroupHandle {
        let (group, applied) = (history.group, history.applied.clone());
        let (sender, leader) = watch::channel(LeaderInfo::default());
        let max_segments = (self.config.snapshot_bytes / self.config.segment_bytes) as u32 + 2;
        let rules = Rules { keep_entries: self.config.keep_entries, max_segments };
        let me = self.config.node_id;
        let follower = follow(group, me, raft.clone(), candidacy, applied.clone(), (sender, voters.clone()));
        let follower = tokio::spawn(milena_host::critical::task("Raft leadership", follower));
        let maintainer = tokio::spawn(milena_host::critical::task(
            "Raft snapshots",
            maintain(group, raft.clone(), self.wal.clone(), state_writer.clone(), rules),
        ));
        let finishing = tokio::spawn(milena_host::critical::task(
            "Raft change of voters",
            joint_consensus::finish(group, raft.clone()),
        ));
        let comparing = history.clone().compare_states(raft.clone(), leader.clone());
        let comparing = tokio::spawn(milena_host::critical::task("Raft comparison of states", comparing));
        let (core, inbound) = (raft.clone(), self.inbound.clone());
        // openraft logs an error for every message that it can no longer handle.
        let closer = tokio::spawn(async move {
            ended(&core).await;
            inbound.remove(group);
        });
        GroupHandle::new(Inner {
            group,
            node: self.config.node_id,
            reads: history.reads.get_or_init(|| Reads::spawn(raft.clone(), &history)).clone(),
            history,
            raft,
            wal: self.wal.clone(),
            state: Arc::downgrade(&self.state),
            state_writer,
            leader,
            voters: voters.subscribe(),
            applied,
            inbound: self.inbound.clone(),
            tasks: Mutex::new(vec![
                follower.abort_handle(),
                maintainer.abort_handle(),
                finishing.abort_handle(),
                comparing.abort_handle(),
                closer.abort_handle(),
            ]),
            queue_permits: Arc::new(Semaphore::new(PROPOSED_KIB)),
            unreadable,
            failure: OnceLock::new(),
            first_commit: tokio::sync::OnceCell::new(),
            is_shut_down: AtomicBool::new(false),
        })
    }

    /// Waits until a node without peers is elected, which happens as soon as it runs.
    async fn wait_until_leading(&self, raft: &Raft, handle: &GroupHandle) -> Result<(), OpenError> {
        let me = self.config.node_id;
        // The core is asked, as its metrics may not have been published yet.
        let alone =
            raft.with_raft_state(move |state| is_alone(me, state.membership_state.effective().membership()));
        let leads = match unless_ended(raft, alone).await {
            Some(Ok(false)) => return Ok(()),
            Some(Ok(true)) => handle.leader().wait_for(|info| info.is_self).await.is_ok(),
            _ => false,
        };
        if leads {
            return Ok(());
        }
        if let Some(why) = handle.unreadable() {
            return Err(why.into());
        }
        let reason = handle.stop_reason().unwrap_or_else(|| "stopped".to_owned());
        Err(OpenError::Group { group: handle.id().name(), reason })
    }

    fn raft_config(&self, group: GroupId) -> Result<Arc<Config>, OpenError> {
        let timers = self.config.timers;
        let lease_ms = timers.election_max_ms.max(LONGEST_LEASE_MS);
        let config = Config {
            cluster_name: group.name(),
            heartbeat_interval: timers.heartbeat_ms,
            election_timeout_min: lease_ms - (timers.election_max_ms - timers.election_min_ms),
            election_timeout_max: lease_ms,
            max_payload_entries: 4096,
            // `maintenance` decides about snapshots and purges.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.config.keep_entries.max(1),
            // `elections` starts them.
            enable_elect: false,
            // A member may return with a shorter log: emptied, restored or rolled back. Without this setting the
            // leader would never send it the entries again. `history` handles what a voter's loss may lead to.
            allow_log_reversion: Some(true),
            // A former leader that returns would start an election, and disturb its successor.
            enable_leader_restore: Some(false),
            backoff: Some("10ms 20ms 40ms ...200ms".to_owned()),
            ..Config::default()
        };
        let config = config.validate().map_err(|error| OpenError::Config(error.to_string()))?;
        Ok(Arc::new(config))
    }
}

fn position_of(applied: &message::Applied) -> std::io::Result<(Option<LogId>, StoredMembership)> {
    let membership = stored_membership_from(applied.membership_at, applied.membership.clone())?;
    Ok((applied.last.map(log_id_from), membership))
}
