//! The changes that the balancer may make to a partition. Crate `balance` chooses among them.
//!
//! None of them takes an in-sync replica from a partition that needs it, and none elects uncleanly.

use crate::decide::reassign::retarget;
use crate::election::{Election, PartitionChange};
use crate::{BrokerId, Image, MoveCause, Partition};

/// One change of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveStep {
    /// Starts a reassignment, which adds the new replica and removes the old one when the new one is in sync.
    Replica,
    /// Makes another replica the preferred leader, so that an election of preferred leaders agrees with the balancer.
    /// The present leader then acknowledges only records that its successor has, even with `acks=1`.
    Leader,
    /// Elects the replica that [`MoveStep::Leader`] has chosen, if it is still in sync.
    Elect,
    /// Cancels a reassignment that the balancer started.
    Cancel,
}

impl MoveStep {
    /// Its name in logs and reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Leader => "leader",
            Self::Elect => "elect",
            Self::Cancel => "cancel",
        }
    }

    /// The partition after this step of a move between two brokers; `None` if the step is not possible or not safe.
    pub fn take(
        self,
        image: &Image,
        before: &Partition,
        (from, to): (BrokerId, BrokerId),
        cause: MoveCause,
    ) -> Option<Partition> {
        if before.leader.is_none() || before.is_reassigned_by_client() {
            return None;
        }
        let is_active = |id| image.is_active(id);
        let mut change = PartitionChange::new(before, &is_active);
        change.moving = matches!(self, Self::Replica | Self::Leader).then_some(cause);
        match self {
            Self::Replica if is_active(to) && !before.replicas.contains(&to) => {
                let mut target = before.target();
                *target.iter_mut().find(|id| **id == from)? = to;
                retarget(&mut change, &target);
            }
            Self::Leader if before.isr.contains(&to) && !before.is_reassigning() => {
                change.replicas.sort_by_key(|id| *id != to);
            }
            Self::Elect if before.is_changing_leader() => change.election = Election::Preferred,
            Self::Cancel if may_cancel(before) => {
                // The old replicas get their positions back, and with them the preferred leadership.
                let mut old = before.removing.iter().copied();
                let restore = |id| if before.adding.contains(&id) { old.next() } else { Some(id) };
                change.replicas = before.target().into_iter().filter_map(restore).collect();
                change.adding.clear();
                change.removing.clear();
            }
            _ => return None,
        }
        change.build()
    }
}

/// Whether a reassignment can be cancelled safely: no new replica counts for acknowledged records yet.
pub fn may_cancel(partition: &Partition) -> bool {
    let counts = |id| partition.isr.contains(id) || partition.elr.contains(id);
    partition.is_reassigning()
        && partition.adding.len() == partition.removing.len()
        && !partition.adding.iter().any(counts)
}
