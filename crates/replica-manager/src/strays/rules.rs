//! When a stray log may be deleted. No I/O.
//!
//! A healthy partition is not enough: after an unclean election the stray log may have the last copy of acknowledged
//! records. The leader must confirm that its log has them, by the rule with which followers find a divergence (KIP-101).

use milena_log::{EpochEnd, StrayLog};
use milena_metadata::{BrokerId, Image, Partition};
use milena_peer::replica::message::Coverage;
use milena_records::Offset;
use milena_wire::Uuid;

/// Why a stray log stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// Its partition is not fully replicated yet.
    #[error("its partition is not fully replicated yet")]
    Unhealthy,
    /// The leader has not confirmed yet that it has the records.
    #[error("the leader of its partition has not confirmed yet that it has the records")]
    Unconfirmed,
    #[error(
        "its partition lacks some of its records: they were never replicated, or lost in an unclean election"
    )]
    Diverged,
    /// No other broker has the partition.
    #[error("no other broker has its partition")]
    NoOtherBroker,
    /// No topic has its id.
    #[error("the cluster has no topic with its id: the topic was deleted, or the metadata was lost")]
    UnknownTopic,
    /// Its name or its files cannot be read.
    #[error("its name or its files do not tell which records it has")]
    Unreadable,
}

impl Reason {
    /// Whether the broker expects to delete the log soon.
    pub fn is_temporary(self) -> bool {
        matches!(self, Self::Unhealthy | Self::Unconfirmed)
    }
}

/// The leader that must confirm a stray log of the broker `me`.
pub(super) fn leader_to_ask(image: &Image, me: BrokerId, log: &StrayLog) -> Result<BrokerId, Reason> {
    let topic = image.stored_topic(Uuid(log.topic_id.0));
    healthy_leader(topic.and_then(|it| it.partition(log.partition)).ok_or(Reason::UnknownTopic)?, me)
}

/// Replicas that a reassignment adds need not be in sync: they may need the space.
fn healthy_leader(partition: &Partition, me: BrokerId) -> Result<BrokerId, Reason> {
    let mut settled = partition.replicas.iter().filter(|id| !partition.adding.contains(id));
    if settled.clone().all(|id| *id == me) {
        return Err(Reason::NoOtherBroker);
    }
    let is_healthy = !partition.recovering && settled.all(|id| partition.isr.contains(id));
    partition.leader.filter(|_| is_healthy).ok_or(Reason::Unhealthy)
}

/// Compares the end of a stray log with the leader's log, which has committed the offsets `committed`. `found` is where
/// the stray log's last epoch, or the one before it, ends there.
pub(super) fn coverage(
    stray: EpochEnd,
    committed: std::ops::Range<Offset>,
    found: Option<EpochEnd>,
) -> Coverage {
    let is_included = found.is_some_and(|it| it.epoch == stray.epoch && it.end_offset >= stray.end_offset);
    match is_included {
        _ if stray.end_offset <= committed.start => Coverage::Complete,
        true if stray.end_offset <= committed.end => Coverage::Complete,
        true => Coverage::Unknown,
        false => Coverage::Partial,
    }
}

#[cfg(test)]
mod tests {
    use milena_records::LeaderEpoch;

    use super::*;

    #[test]
    fn leader_is_asked_only_about_a_healthy_partition_that_another_broker_has() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        for (replicas, isr, adding, want) in [
            (&[1, 2, 3][..], &[1, 2, 3][..], &[][..], Ok(BrokerId(1))),
            (&[1, 2, 3, 4], &[1, 2, 3], &[4], Ok(BrokerId(1))),
            (&[4, 2], &[4, 2], &[], Ok(BrokerId(4))),
            (&[1, 2, 3], &[1, 2], &[], Err(Reason::Unhealthy)),
            (&[1], &[], &[], Err(Reason::Unhealthy)),
            (&[4], &[4], &[], Err(Reason::NoOtherBroker)),
            (&[4, 1], &[4], &[1], Err(Reason::NoOtherBroker)),
        ] {
            let partition = Partition { adding: ids(adding), ..Partition::new(ids(replicas), ids(isr), 1) };
            assert_eq!(healthy_leader(&partition, BrokerId(4)), want, "{partition:?}");
        }
        let recovering = Partition { recovering: true, ..Partition::new(ids(&[1]), ids(&[1]), 1) };
        assert_eq!(healthy_leader(&recovering, BrokerId(4)), Err(Reason::Unhealthy));
    }

    #[test]
    fn stray_log_is_covered_only_if_the_leader_has_committed_its_last_batch() {
        let end = |(epoch, offset)| EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(offset) };
        for (what, stray, committed, found, want) in [
            ("the same log", (3, 50), 0..90, Some((3, 50)), Coverage::Complete),
            ("the epoch went on", (3, 50), 0..90, Some((3, 70)), Coverage::Complete),
            ("retention has passed it", (3, 50), 50..90, None, Coverage::Complete),
            ("no records", (-1, 0), 0..0, None, Coverage::Complete),
            ("not committed yet", (3, 50), 0..49, Some((3, 50)), Coverage::Unknown),
            ("the epoch ended earlier", (3, 50), 0..90, Some((3, 49)), Coverage::Partial),
            ("the leader never had the epoch", (3, 50), 0..90, Some((2, 60)), Coverage::Partial),
            ("the partition began empty again", (3, 50), 0..90, Some((3, 0)), Coverage::Partial),
            ("the epoch is unknown", (9, 50), 0..90, None, Coverage::Partial),
        ] {
            let committed = Offset(committed.start)..Offset(committed.end);
            assert_eq!(coverage(end(stray), committed, found.map(end)), want, "{what}");
        }
    }
}
