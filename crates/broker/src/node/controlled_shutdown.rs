//! Controlled shutdown (KIP-631): a broker transfers its leaderships before it stops, so that clients are not
//! interrupted.

use std::time::Duration;

use milena_cluster::raft_leadership::{is_followed, transfer};
use milena_cluster::{AppliedEverywhere, ChangeError, Committed, Controller};
use milena_config::BrokerConfig;
use milena_coordinators::groups::Coordination;
use milena_metadata::decide::brokers;
use milena_metadata::{BrokerEpoch, BrokerId};
use milena_quorum::{GroupHandle, NodeId};
use tokio::time::timeout;
use tracing::{info, warn};

/// Longest wait until other brokers lead this broker's partitions and know it.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for consumer groups to finish their rebalances. The next coordinator would start with the old members,
/// and wait for the sessions of those that have left. Members learn of a rebalance from a heartbeat, sent every 3 s by
/// default.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval between checks of the rebalances.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long connected clients are still served after this broker has transferred its leaderships: they learn the new
/// leaders and go there. If they were disconnected at once, they would first look for another broker, and librdkafka
/// waits longer before each attempt; in a quick rolling restart it might find none.
pub(crate) const DISCONNECT_DELAY: Duration = Duration::from_millis(500);

/// A broker that is about to stop.
pub(crate) struct ControlledShutdown<'a> {
    pub(crate) broker: BrokerId,
    pub(crate) epoch: BrokerEpoch,
    pub(crate) config: &'a BrokerConfig,
    pub(crate) controller: &'a Controller,
    pub(crate) committed: &'a Committed,
    pub(crate) everywhere: &'a AppliedEverywhere,
    pub(crate) groups: [&'a GroupHandle; 4],
    pub(crate) coordination: &'a Coordination,
}

impl ControlledShutdown<'_> {
    /// Transfers the partitions first and then the Raft groups, each within a time limit; the rest fails over. Returns
    /// false if there is no other broker.
    pub(crate) async fn prepare(&self) -> bool {
        let image = self.committed.image();
        if self.is_last() {
            return false;
        }
        if timeout(TRANSFER_TIMEOUT, self.hand_over()).await.is_err() {
            warn!("controlled shutdown not finished in time; stopping anyway");
        }
        for group in self.groups {
            if group.leader().borrow().leader == Some(group.node_id()) {
                // Controllers do not coordinate groups. If all other voters are controllers, one of them leads until a
                // broker returns.
                let is_broker = |id: NodeId| image.broker(milena_cluster::liveness::broker(id)).is_some();
                let has_broker =
                    group.status().voters.iter().any(|id| *id != group.node_id() && is_broker(*id));
                transfer(group, |id| is_broker(id) || !has_broker).await;
            }
        }
        true
    }

    fn is_last(&self) -> bool {
        self.committed.image().live_brokers().all(|broker| broker.id == self.broker)
    }

    /// Waits until none of the consumer groups that this broker coordinates is in a rebalance. Called first.
    pub(crate) async fn await_rebalances(&self) {
        if self.is_last() || !is_followed(self.groups[1]) {
            return;
        }
        let states = ["PreparingRebalance", "CompletingRebalance"].map(str::to_owned);
        let finished = async {
            let under_way = || self.coordination.list(states.to_vec(), Vec::new());
            while under_way().await.is_ok_and(|groups| !groups.is_empty()) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(REBALANCE_TIMEOUT, finished).await;
    }

    async fn hand_over(&self) {
        let (config, id, epoch) = (self.config, self.broker, self.epoch);
        let begun = self.controller.change(|image| brokers::begin_shutdown(image, config, id, epoch)).await;
        let begun = match begun {
            Ok(changed) => changed.index,
            // Another process has registered with this id, or the broker was unregistered.
            Err(ChangeError::Refused(refusal)) => return info!(%refusal, "nothing to hand over"),
            Err(error) => return warn!(%error, "partitions not handed over"),
        };
        let mut changes = self.committed.changes();
        while !brokers::leads_nothing(&self.committed.image(), id) {
            if changes.changed().await.is_err() {
                return;
            }
        }
        let image = || self.committed.image();
        self.everywhere.wait(id, begun, image, self.committed.changes()).await;
        // Metadata responses no longer need to name this broker.
        if let Err(error) = self.controller.change(|image| brokers::fence(image, config, &[id])).await {
            warn!(%error, "not fenced after controlled shutdown");
        }
        info!("all partitions handed over");
    }
}
