//! Decides whether this broker is ready: it is in the cluster and has caught up with everything it should hold.
//!
//! An orchestrator may stop the next broker when this one is ready. Readiness does not depend on other brokers:
//! otherwise the failure of one would make the others unready, and an orchestrator would restart them too. What does
//! depend on them is in [`Readiness::at_risk`] and decides `/safe-to-stop`.

use std::fmt;

use milena_cluster::liveness::{Liveness, MAX_LAG, broker};
use milena_cluster::raft_leadership::is_followed;
use milena_controller::stops::has_too_few;
use milena_metadata::{BrokerId, Image, Partition};
use milena_peer::liveness::DiskState;
use milena_quorum::GroupHandle;
use milena_reports::StopReport;
use milena_reports::words::some_of;
use milena_requests::api::services::Services;

/// Reasons why a broker is not ready or should not stop.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Readiness {
    /// Reasons why the broker is not ready; sentences without a full stop.
    pub(super) reasons: Vec<String>,
    /// Partitions that would refuse `acks=all`, or lose their leader, if this broker stopped now.
    pub(super) at_risk: Vec<String>,
    /// Partitions that need all their replicas, or have only this one: they are unavailable whenever the broker stops.
    pub(super) always_at_risk: Vec<String>,
    /// Raft groups that would lose their majority; sentences without a full stop.
    pub(super) needed_by: Vec<String>,
    /// Their names, with those of groups that need all their voters.
    pub(super) groups_lost: Vec<String>,
    /// Work that has stalled, so that the counts of voters and in-sync replicas cannot be trusted.
    pub(super) stalls: Vec<String>,
}

impl Readiness {
    /// The current readiness.
    pub(crate) fn of(services: &Services) -> Self {
        let image = services.cluster.view.image();
        let is_open = |topic, index| services.partitions.get(topic, index).is_some();
        let mut readiness = Self::in_cluster(&image, services.cluster.broker_id, is_open);
        let rafts = &services.cluster.members.formed();
        readiness.reasons.extend(of_quorum(rafts));
        readiness.reasons.extend(rafts.iter().filter_map(|raft| lag(services, raft)));
        if let Some(liveness) = &services.cluster.liveness {
            readiness.count_votes(rafts, liveness);
            if liveness.heartbeat_body().disk == DiskState::Stalled {
                readiness.reasons.push("its disk has stalled".to_owned());
            }
        }
        let stalls = crate::progress::report(services).stalls(services.cluster.broker_id.0);
        readiness.stalls = stalls.into_iter().map(|it| it.problem).collect();
        readiness.reasons.extend(services.tokens.iter().filter_map(|tokens| tokens.missing_keys()));
        let expired = services.certificates.iter().filter(|it| it.has_expired());
        readiness
            .reasons
            .extend(expired.map(|it| format!("the certificate of listener {} has expired", it.listener)));
        // Without a lease this broker acknowledges nothing, even if its metadata shows it as a leader.
        if !services.partitions.may_lead() {
            readiness.reasons.push("holds no lease of the controller".to_owned());
        }
        readiness
    }

    /// Checks the metadata for `me`; `is_open` says whether a partition's log is open here.
    fn in_cluster(image: &Image, me: BrokerId, is_open: impl Fn(milena_wire::Uuid, i32) -> bool) -> Self {
        let mut found = Self::default();
        match image.broker(me) {
            None => found.reasons.push("not registered with the controller".to_owned()),
            Some(broker) if broker.fenced => found.reasons.push("fenced by the controller".to_owned()),
            Some(broker) if broker.in_controlled_shutdown => found.reasons.push("shutting down".to_owned()),
            Some(_) => {}
        }
        let (mut behind, mut closed) = (Vec::new(), Vec::new());
        for topic in image.topics() {
            for (index, partition) in topic.iter() {
                if !partition.replicas.contains(&me) || partition.adding.contains(&me) {
                    continue;
                }
                let name = || format!("{}-{index}", topic.name);
                if !is_open(topic.id, index) {
                    closed.push(name());
                } else if !partition.isr.contains(&me) {
                    behind.push(name());
                } else if needs_all(partition) {
                    found.always_at_risk.push(name());
                } else if has_too_few(partition, |id| id != me) {
                    found.at_risk.push(name());
                }
            }
        }
        if !closed.is_empty() {
            found.reasons.push(format!("log not open: {}", some_of(&closed)));
        }
        if !behind.is_empty() {
            found.reasons.push(format!("not in sync: {}", some_of(&behind)));
        }
        found
    }

    /// Whether there is no reason against it.
    pub(super) fn is_ready(&self) -> bool {
        self.reasons.is_empty()
    }

    /// Notes the Raft groups that would lose their majority if this node stopped. A group of two voters does not prevent
    /// a stop: it always needs both, and waiting would not change that.
    pub(super) fn count_votes(&mut self, groups: &[&GroupHandle], liveness: &Liveness) {
        for raft in groups {
            let (voters, me) = (raft.status().voters, raft.node_id());
            let lagging = liveness.lagging_voters(raft);
            let stays = |id| liveness.lives(id) && !lagging.contains(&id);
            let left = voters.iter().filter(|id| **id != me && stays(broker(**id))).count();
            if !voters.contains(&me) || 2 * left > voters.len() {
                continue;
            }
            self.groups_lost.push(raft.id().name());
            if voters.len() > 2 {
                let all = voters.len();
                self.needed_by
                    .push(format!("{left} of {all} voters would be left in the Raft group {}", raft.id()));
            }
        }
    }

    /// Whether a partition or a Raft group needs the node until others have returned.
    pub(super) fn is_needed(&self) -> bool {
        !self.at_risk.is_empty() || !self.needed_by.is_empty() || !self.stalls.is_empty()
    }

    /// Whether the node is ready and not needed.
    pub(super) fn may_stop(&self) -> bool {
        self.is_ready() && !self.is_needed()
    }

    /// This answer for tools.
    pub(crate) fn into_report(self) -> StopReport {
        let at_risk =
            (!self.at_risk.is_empty()).then(|| format!("it is needed by {}", some_of(&self.at_risk)));
        let wait_for =
            self.needed_by.into_iter().chain(at_risk).chain(self.stalls).chain(self.reasons).collect();
        StopReport { wait_for, raft_groups_lost: self.groups_lost }
    }
}

/// Problems of a node's Raft groups.
pub(super) fn of_quorum(groups: &[&GroupHandle]) -> Vec<String> {
    let lacks = |raft: &GroupHandle| match raft.leader().borrow().leader {
        None => Some(format!("the Raft group {} has no leader", raft.id())),
        Some(leader) if leader == raft.node_id() && !is_followed(raft) => {
            Some(format!("leads the Raft group {}, and no quorum answers", raft.id()))
        }
        Some(_) => None,
    };
    groups.iter().copied().filter_map(lacks).collect()
}

/// Whether a node lags behind in a Raft group. Until it has caught up its vote may not help to commit new entries, so
/// another voter should not be stopped. A learner may have no heartbeats from the leader, and no vote to wait for.
fn lag(services: &Services, raft: &GroupHandle) -> Option<String> {
    let (liveness, leader) = (services.cluster.liveness.as_ref()?, raft.leader().borrow().leader?);
    let end = liveness.log_end(leader, raft.id())?;
    let behind = end.saturating_sub(raft.status().applied_index.unwrap_or(0));
    (behind > MAX_LAG).then(|| format!("{behind} entries behind in the Raft group {}", raft.id()))
}

/// Whether a partition needs all its replicas. Waiting would not change that, so it does not prevent a stop.
fn needs_all(partition: &Partition) -> bool {
    partition.effective_min_isr().max(1) >= partition.replicas.len()
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_ready() { "ready\n" } else { "not ready\n" })?;
        self.reasons.iter().try_for_each(|reason| writeln!(f, "- {reason}"))?;
        if !self.at_risk.is_empty() {
            writeln!(f, "at min ISR or below, needs this broker: {}", some_of(&self.at_risk))?;
        }
        self.needed_by.iter().try_for_each(|reason| writeln!(f, "if this node stopped, {reason}"))?;
        self.stalls.iter().try_for_each(|stall| writeln!(f, "{stall}"))?;
        if !self.always_at_risk.is_empty() {
            let partitions = some_of(&self.always_at_risk);
            writeln!(f, "unavailable whenever this broker stops, as too few others have them: {partitions}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: BrokerId = BrokerId(1);

    fn partition(replicas: &[i32], isr: &[i32], min: i32) -> Partition {
        let ids = |ids: &[i32]| ids.iter().map(|&id| BrokerId(id)).collect();
        Partition::new(ids(replicas), ids(isr), min)
    }

    #[test]
    fn a_partition_is_at_risk_when_one_copy_less_is_too_few() {
        for (replicas, isr, min, at_risk) in [
            (&[1, 2, 3][..], &[1, 2, 3][..], 2, false),
            (&[1, 2, 3], &[1, 2], 2, true),
            (&[1, 2, 3], &[1], 2, true),
            (&[1, 2, 3], &[1, 2], 1, false),
            (&[1, 2, 3], &[1], 1, true),
            (&[1, 2], &[1, 2], 2, false),
            (&[1], &[1], 1, false),
        ] {
            let partition = partition(replicas, isr, min);
            let is_at_risk = !needs_all(&partition) && has_too_few(&partition, |id| id != ME);
            assert_eq!(is_at_risk, at_risk, "{replicas:?} {isr:?} {min}");
        }
    }

    #[test]
    fn unregistered_broker_is_not_ready() {
        let readiness = Readiness::in_cluster(&Image::default(), ME, |_, _| true);
        assert_eq!(readiness.to_string(), "not ready\n- not registered with the controller\n");
    }
}
