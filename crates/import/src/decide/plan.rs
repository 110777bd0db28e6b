//! From the newest metadata and the reports of all nodes to the records of the new cluster.
//!
//! Each partition begins without a leader and with one eligible replica. The ordinary election makes that one the
//! leader when its broker is unfenced; the others truncate by leader epochs and join the ISR, as after any election.

use std::collections::BTreeMap;

use milena_config::{BrokerConfig, Overrides, TopicConfig};
use milena_kraft::metadata::{self as kraft, Metadata};
use milena_metadata::records::{ClusterSecretSet, PartitionSet, ProducerIdsAllocated, TopicCreated};
use milena_metadata::{BrokerId, Partition, PartitionEpoch, Record, Resource, names};
use milena_records::LeaderEpoch;
use milena_security::Secret;
use milena_transfer::TransferOutcome;

use super::report::{ReplicaEnd, Reports};
use super::{Refusal, settings, state};
use crate::some_of;

/// Everything that the newest metadata becomes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// In the order in which they are applied.
    pub(super) records: Vec<Record>,
    /// The partitions of internal topics that each node reads.
    pub(super) suppliers: BTreeMap<i32, Vec<(String, i32)>>,
    /// Apache's brokers that take part.
    pub(super) brokers: Vec<i32>,
    /// No marker in any log has a higher coordinator epoch.
    pub(super) coordinator_epoch: i32,
    pub(super) has_acls: bool,
    /// What is not taken over, and why.
    pub left_out: Vec<String>,
}

impl Plan {
    /// Equal arguments give the same records in the same order, so that a restart can continue among them.
    pub fn new(
        metadata: &Metadata,
        reports: &Reports,
        config: &BrokerConfig,
        secret: &Secret,
    ) -> Result<Self, Refusal> {
        let translated = settings::translate(metadata, config);
        let transfer = state::plan(metadata, &translated, Default::default());
        let refused = transfer.phrases(TransferOutcome::Refused);
        if !refused.is_empty() {
            return Err(Refusal::Metadata(refused));
        }
        // Kafka's coordinator epoch is the leader epoch of its partition of this topic.
        let of_coordinators = metadata.topics.get(milena_kraft::transactions::TOPIC);
        let epochs =
            of_coordinators.into_iter().flat_map(|it| it.partitions.values().map(|it| it.leader_epoch));
        let mut plan = Self {
            brokers: metadata.brokers.keys().copied().filter(|id| reports.contains_key(id)).collect(),
            coordinator_epoch: epochs
                .chain(reports.values().map(|it| it.coordinator_epoch))
                .fold(0, i32::max),
            has_acls: !metadata.acls.is_empty(),
            left_out: transfer.phrases(TransferOutcome::LeftOut),
            ..Self::default()
        };
        plan.records.push(ProducerIdsAllocated { next: metadata.next_producer_id }.into());
        if !metadata.users.is_empty() {
            plan.records.push(ClusterSecretSet(secret.clone()).into());
        }
        plan.records.extend(translated.records.iter().cloned().chain(translated.config_records()));
        plan.add_topics(metadata, reports, &translated.configs, config)?;
        Ok(plan)
    }

    fn add_topics(
        &mut self,
        metadata: &Metadata,
        reports: &Reports,
        configs: &BTreeMap<Resource, Overrides>,
        config: &BrokerConfig,
    ) -> Result<(), Refusal> {
        let (none, mut lost) = (Overrides::new(), Vec::new());
        let config = config.with_dynamic(configs.get(&Resource::ALL_BROKERS).unwrap_or(&none), &none);
        let newest = (metadata.position.epoch, metadata.position.end_offset);
        for (name, topic) in &metadata.topics {
            let (id, is_internal) = (topic.id.to_string(), names::is_internal(name));
            let overrides = configs.get(&Resource::Topic(name.clone())).unwrap_or(&none);
            let minimum = TopicConfig::resolve(overrides, &config).min_insync_replicas();
            if !is_internal {
                self.records.push(TopicCreated { id: topic.id, name: name.clone() }.into());
            }
            for (index, partition) in &topic.partitions {
                let end_on = |node: i32| reports.get(&node)?.end(&id, *index);
                let is_behind = |node: &i32| reports.get(node).is_some_and(|it| it.position < newest);
                // The cluster stopped before any of its brokers had heard of it.
                let is_unborn = partition.partition_epoch == 0 && partition.replicas.iter().all(is_behind);
                let chosen = choose(partition, &end_on);
                match chosen.or(partition.replicas.first().copied().filter(|_| is_unborn)) {
                    None => lost.push(format!("{name}-{index}")),
                    Some(_) if is_internal && chosen.is_none() => {}
                    Some(node) if is_internal => {
                        self.suppliers.entry(node).or_default().push((name.clone(), *index))
                    }
                    Some(node) => {
                        let epochs =
                            partition.replicas.iter().filter_map(|id| end_on(*id)).map(|end| end.epoch);
                        let partition =
                            awaiting(partition, node, epochs.fold(partition.leader_epoch, i32::max), minimum);
                        self.records.push(PartitionSet { topic: topic.id, index: *index, partition }.into());
                    }
                }
            }
        }
        if lost.is_empty() { Ok(()) } else { Err(Refusal::NoReplica(some_of(lost))) }
    }
}

/// The replica that leads: the longest log among those that had all acknowledged records. The ISR and the ELR say
/// which had them. Comparing their ends also finds the best one where a power failure has cut some short.
pub(super) fn choose(
    partition: &kraft::Partition,
    end_on: &dyn Fn(i32) -> Option<ReplicaEnd>,
) -> Option<i32> {
    let is_anybody = partition.isr.is_empty() && partition.elr.is_empty();
    let was_complete = |id: &i32| partition.isr.contains(id) || partition.elr.contains(id);
    // With both lists empty every replica has crashed, and only a comparison of all can tell the best.
    if is_anybody && partition.replicas.iter().any(|id| end_on(*id).is_none()) {
        return None;
    }
    let ends = || partition.replicas.iter().rev().filter_map(|id| Some((end_on(*id)?, *id)));
    let candidates = || ends().filter(|(_, id)| is_anybody || was_complete(id)).map(|(end, _)| end);
    let best = candidates().max()?;
    // A log that retention has emptied has no epoch, but its offsets were given out.
    let best = candidates().filter(|end| end.epoch < 0 && end.offset > best.offset).max().unwrap_or(best);
    // A longer log of the same epoch continues that one, whatever the lists say of its replica.
    let continuing = ends().filter(|(end, _)| *end == best || (end.epoch == best.epoch && best.epoch >= 0));
    continuing.max_by_key(|(end, id)| (*end, *id == partition.leader, was_complete(id))).map(|(_, id)| id)
}

/// The record of a partition that waits for `leader`. Its election adds one to the leader epoch.
fn awaiting(partition: &kraft::Partition, leader: i32, leader_epoch: i32, minimum: i32) -> Partition {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    Partition {
        elr: vec![BrokerId(leader)],
        last_known_elr: vec![BrokerId(leader)],
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(partition.partition_epoch),
        adding: ids(&partition.adding),
        removing: ids(&partition.removing),
        ..Partition::new(ids(&partition.replicas), Vec::new(), minimum)
    }
}
