//! The coordinator's own work during its term: sends markers, aborts transactions that exceed their time-out, removes
//! expired transactional ids.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::{Controller, Leadership};
use milena_peer::Peers;
use milena_peer::transactions::Transactional;
use milena_quorum::GroupHandle;
use milena_server_common::clock;
use milena_server_common::meters::Counter;
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use milena_txn::{Command, TimeOut, Transactions};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::completions::{Completions, DueMarkers};
use super::marker_queues::MarkerQueues;
use super::markers::MarkerSender;
use super::proposals::Proposals;
use crate::producer_ids::ProducerIds;

/// Most transactions aborted together, and most transactional ids removed by one command.
const BATCH: usize = 512;

/// The work of the transaction coordinator in one term: markers, time-outs and expiry.
pub struct TermTasks {
    /// The Raft group `coordination`.
    pub raft: GroupHandle,
    /// The replicated state of all transactions.
    pub transactions: Arc<RwLock<Transactions>>,
    /// Commits commands.
    pub proposals: Proposals,
    /// The markers that must be written.
    pub due: Arc<DueMarkers>,
    /// Wakes the requests that wait for the end of a transaction.
    pub completions: Completions,
    /// The metadata that this broker has applied.
    pub view: Arc<View>,
    /// Commits changes of the metadata.
    pub controller: Controller,
    /// Hands out producer ids.
    pub producer_ids: ProducerIds,
    pub settings: Arc<Settings>,
    /// Writes markers to the partitions of this broker.
    pub local: Arc<dyn Transactional>,
    /// The connections to other nodes; `None` on a single node.
    pub peers: Option<Peers>,
    /// Counts the transactions that were aborted after their time-out.
    pub timeouts: Arc<Counter>,
}

impl TermTasks {
    /// Runs whenever this broker is the coordinator, until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut leadership = Leadership::of(&self.raft);
        // The next coordinator begins the work of a term again.
        let terms = async {
            while leadership.while_leading(|term| self.term(term)).await.is_some() {
                self.due.close();
            }
        };
        shutdown.run_until_cancelled(terms).await;
    }

    async fn term(&self, term: u64) {
        let count = self.transactions.read().unwrap().len();
        info!(term, transactional_ids = count, "coordinating transactions");
        let sender = MarkerSender {
            term,
            transactions: Arc::clone(&self.transactions),
            proposals: self.proposals.clone(),
            due: Arc::clone(&self.due),
            completions: self.completions.clone(),
            view: Arc::clone(&self.view),
            controller: self.controller.clone(),
        };
        let marker_queues = MarkerQueues::new(
            self.raft.node_id(),
            Arc::clone(&self.local),
            self.peers.clone(),
            Arc::clone(&self.view),
        );
        tokio::join!(sender.run(marker_queues), self.time_out(), self.expire());
    }

    /// Aborts transactions that exceed their time-out.
    async fn time_out(&self) {
        let settings = self.settings.broker().clone();
        let every = settings.transaction_abort_timed_out_transaction_cleanup_interval_ms();
        let mut ticks = ticks(every);
        let mut misdated = BTreeMap::new();
        loop {
            ticks.tick().await;
            // Many transactions may time out together, and read_committed consumers wait until the last one is aborted.
            while self.abort_due().await == BATCH {}
            self.abort_misdated(&mut misdated).await;
        }
    }

    /// Aborts at most [`BATCH`] timed-out transactions; returns their number.
    async fn abort_due(&self) -> usize {
        let due: Vec<_> = {
            let transactions = self.transactions.read().unwrap();
            let due = transactions.due(clock::unix_ms()).take(BATCH);
            due.map(|(id, sequence)| (id.to_owned(), sequence)).collect()
        };
        let aborted =
            join_all(due.into_iter().map(|(id, sequence)| self.abort(id, sequence, clock::unix_ms()))).await;
        let count = aborted.into_iter().filter(|aborted| *aborted).count();
        self.timeouts.add(count as u64);
        count
    }

    /// Times out transactions that began while the clock was ahead, counted from when they were first `seen` so.
    async fn abort_misdated(&self, seen: &mut BTreeMap<(String, u64), i64>) {
        let (before, now_ms, mut due) = (std::mem::take(seen), clock::monotonic_ms(), Vec::new());
        for (id, it) in self.transactions.read().unwrap().begun_after(clock::unix_ms()) {
            let (key, timeout_ms) = ((id.to_owned(), it.sequence()), i64::from(it.timeout_ms()));
            let since_ms = before.get(&key).copied().unwrap_or(now_ms);
            if let Some(start_ms) = it.start_time_ms().filter(|_| now_ms - since_ms > timeout_ms) {
                due.push(self.abort(id.to_owned(), it.sequence(), start_ms + timeout_ms + 1));
            }
            seen.insert(key, since_ms);
        }
        join_all(due).await;
    }

    /// Returns whether the transaction was aborted; if not, the next round tries again.
    async fn abort(&self, transactional_id: String, sequence: u64, now_ms: i64) -> bool {
        let Ok(fresh_producer_id) = self.producer_ids.next().await else { return false };
        info!(id = %transactional_id, event = "transaction", "aborting a transaction that exceeds its time-out");
        let command = Command::TimeOut(TimeOut { transactional_id, now_ms, sequence, fresh_producer_id });
        let proposed = self.proposals.propose(&command).await;
        proposed.inspect_err(|error| debug!(%error, "time-out not recorded")).is_ok()
    }

    /// Removes transactional ids that were idle for `transactional.id.expiration.ms`.
    async fn expire(&self) {
        let settings = self.settings.broker().clone();
        let mut ticks = ticks(settings.transaction_remove_expired_transaction_cleanup_interval_ms());
        loop {
            ticks.tick().await;
            let retention_ms = i64::from(self.settings.broker().transactional_id_expiration_ms());
            let mut after: Option<String> = None;
            loop {
                let now_ms = clock::unix_ms_for_ages();
                let idle =
                    self.transactions.read().unwrap().idle(after.as_deref(), now_ms, retention_ms, BATCH);
                let Some(last) = idle.last() else { break };
                after = Some(last.transactional_id.clone());
                info!(transactional_ids = idle.len(), "removing expired transactional ids");
                if self.proposals.propose(&Command::Expire(idle)).await.is_err() {
                    break;
                }
            }
        }
    }
}

fn ticks(every_ms: i32) -> tokio::time::Interval {
    let every = Duration::from_millis(every_ms.max(1) as u64);
    let mut ticks = interval_at(Instant::now() + every, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
