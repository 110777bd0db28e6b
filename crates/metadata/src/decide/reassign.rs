//! AlterPartitionReassignments (45) and ListPartitionReassignments (46).
//!
//! A reassignment first adds the new replicas; the AlterPartition that brings them into the ISR completes it
//! ([`crate::election`]).

use milena_config::BrokerConfig;

use crate::decide::{Decision, elect, partitions};
use crate::election::{Election, PartitionChange};
use crate::records::PartitionSet;
use crate::{BrokerId, Image, Partition, Record, Refusal};

/// New replicas for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// Its topic.
    pub name: String,
    pub index: i32,
    /// The replicas, the first preferred as leader; none to cancel.
    pub replicas: Option<Vec<BrokerId>>,
}

/// Answers in the order asked.
pub type ReassignAnswer = Vec<Result<(), Refusal>>;

/// Starts or cancels reassignments, each independently.
pub fn alter(
    image: &Image,
    config: &BrokerConfig,
    reassignments: &[Reassignment],
    allow_replication_factor_change: bool,
) -> Decision<ReassignAnswer> {
    let mut records = Vec::new();
    let answer = reassignments
        .iter()
        .map(|wanted| alter_one(image, config, wanted, allow_replication_factor_change, &mut records))
        .collect();
    Decision { records, answer }
}

fn alter_one(
    image: &Image,
    config: &BrokerConfig,
    wanted: &Reassignment,
    allow_replication_factor_change: bool,
    records: &mut Vec<Record>,
) -> Result<(), Refusal> {
    let topic = image.topic(&wanted.name).ok_or_else(|| Refusal::NoTopicToReassign(wanted.name.clone()))?;
    let partition = topic
        .partition(wanted.index)
        .ok_or_else(|| Refusal::NoPartitionToReassign { name: wanted.name.clone(), index: wanted.index })?;
    let is_active = |id| image.is_active(id);
    let mut change = PartitionChange::new(partition, &is_active);
    // The client takes the partition over from the balancer, also by cancelling its move.
    if wanted.replicas.is_some() || partition.moving.is_some() {
        change.assigned_manually = true;
        change.moving = None;
    }
    match &wanted.replicas {
        None => {
            let election = elect::allowed(image, config, &topic.name);
            cancel(&mut change, wanted, election)?;
        }
        Some(target) => {
            partitions::check_assignment(image, target, None)?;
            super::placement::check_not_cordoned(image, wanted.index, target)?;
            if !allow_replication_factor_change {
                check_replication_factor(partition, target)?;
            }
            retarget(&mut change, target);
        }
    }
    if let Some(partition) = change.build() {
        records.push(Record::PartitionSet(PartitionSet { topic: topic.id, index: wanted.index, partition }));
    }
    Ok(())
}

/// The target must have as many replicas as the partition has after any ongoing reassignment (KIP-860).
fn check_replication_factor(partition: &Partition, target: &[BrokerId]) -> Result<(), Refusal> {
    let from = partition.replicas.iter().filter(|id| !partition.removing.contains(id)).count();
    if from == target.len() {
        Ok(())
    } else {
        Err(Refusal::ReplicationFactorChange { from, to: target.len() })
    }
}

/// Restores the previous replicas and drops those being added. Refused if only the added replicas could lead.
fn cancel(
    change: &mut PartitionChange<'_>,
    wanted: &Reassignment,
    election: Election,
) -> Result<(), Refusal> {
    if !change.before.is_reassigning() {
        return Err(Refusal::NoReassignment);
    }
    let adding = std::mem::take(&mut change.adding);
    change.removing.clear();
    change.replicas.retain(|id| !adding.contains(id));
    change.isr.retain(|id| !adding.contains(id));
    let unclean = election == Election::Unclean && change.replicas.iter().any(|id| (change.is_active)(*id));
    if change.isr.is_empty() && !unclean {
        return Err(Refusal::UncleanRevert { name: wanted.name.clone(), index: wanted.index });
    }
    change.election = election;
    Ok(())
}

/// The union of target and present replicas, in the target's order.
///
/// A replica that an earlier reassignment was adding and that is not in `target` leaves at once, if the ISR has its
/// minimum size without it. Otherwise it may hold the only copy of some records, so it is removed only when this
/// reassignment completes.
pub(super) fn retarget(change: &mut PartitionChange<'_>, target: &[BrokerId]) {
    let before = change.before;
    let was_adding = |id: &BrokerId| before.adding.contains(id);
    change.adding =
        target.iter().copied().filter(|id| was_adding(id) || !before.replicas.contains(id)).collect();
    change.removing = before.replicas.iter().copied().filter(|id| !target.contains(id)).collect();
    let left_over = |id: &BrokerId| was_adding(id) && change.removing.contains(id);
    let settled: Vec<BrokerId> = change.isr.iter().copied().filter(|id| !left_over(id)).collect();
    if change.is_enough(&settled, target.len()) {
        change.isr = settled;
        change.removing.retain(|id| !was_adding(id));
    }
    change.replicas = target.iter().chain(&change.removing).copied().collect();
}

/// A reassignment under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ongoing {
    pub name: String,
    /// Number of the partition.
    pub index: i32,
    /// All replicas, those being added and removed included.
    pub replicas: Vec<BrokerId>,
    /// Those being added.
    pub adding: Vec<BrokerId>,
    /// Those being removed.
    pub removing: Vec<BrokerId>,
}

/// Reassignments under way among the partitions named, or among all. Unknown partitions are left out.
pub fn list(image: &Image, partitions: Option<&[(String, Vec<i32>)]>) -> Vec<Ongoing> {
    let ongoing = |name: &str, index: i32, partition: &Partition| {
        partition.is_reassigning().then(|| Ongoing {
            name: name.to_owned(),
            index,
            replicas: partition.replicas.clone(),
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
        })
    };
    match partitions {
        None => image
            .topics()
            .flat_map(|topic| topic.iter().filter_map(|(index, it)| ongoing(&topic.name, index, it)))
            .collect(),
        Some(named) => named
            .iter()
            .flat_map(|(name, indexes)| indexes.iter().map(move |index| (name, *index)))
            .filter_map(|(name, index)| ongoing(name, index, image.topic(name)?.partition(index)?))
            .collect(),
    }
}
