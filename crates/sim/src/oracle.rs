//! The invariants of the metadata and of what clients are told; `replica_oracle` has those of the logs.
//!
//! The names are those of the properties of Vanlightly's specification of KIP-966.

use std::collections::BTreeMap;

use milena_metadata::{BrokerId, Image, Partition};
use milena_records::{LeaderEpoch, Offset};
use milena_replica::{FetchRefusal, Fetched};
use milena_wire::ErrorCode;

use crate::message::ProduceAnswer;
use crate::records::{self, KEYS, Record};
use crate::world::{TOPIC, World};

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// When, in microseconds of simulated time.
    pub at_us: u64,
    /// Its description.
    pub what: String,
}

/// What was promised about one partition.
#[derive(Default)]
pub(crate) struct Promised {
    /// Every record below a high watermark that a leader ever had, by offset.
    pub(crate) committed: Vec<Record>,
    /// The last sequence of each producer among them.
    pub(crate) sequences: BTreeMap<u32, i32>,
    /// The leader of each epoch.
    pub(crate) leaders: BTreeMap<LeaderEpoch, usize>,
    /// The largest end offset returned to a consumer.
    latest: i64,
    /// Records acknowledged with `acks=all`.
    pub(crate) acked: u64,
}

impl Promised {
    /// Whether a log may have `found` at `offset`: the committed record, or none if a newer one has its key.
    pub(crate) fn allows(&self, offset: i64, found: Option<Record>, compacts: bool) -> bool {
        self.committed.get(offset as usize).is_some_and(|it| match found {
            Some(found) => found == *it,
            None => compacts && self.sequences[&it.producer] >= it.sequence + KEYS,
        })
    }
}

impl World {
    pub(crate) fn violate(&mut self, what: impl FnOnce() -> String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { at_us: self.now, what: what() });
        }
    }

    /// LeaderCandidateCompleteness: every eligible replica has all committed records.
    pub(crate) fn oracle_candidates(&mut self, partition: usize) {
        let image = self.raft.image();
        let Some(record) = image.stored_partition(TOPIC, partition as i32) else { return };
        let committed = &self.promised[partition].committed;
        for id in record.isr.iter().chain(&record.elr) {
            let node = &self.nodes[id.0 as usize];
            // A replica that lost its log tail becomes ineligible when its broker registers, before it can lead.
            let lost_tail = !node.has_all_data && node.epoch.is_none();
            let end =
                node.hosted[partition].as_ref().map_or(node.ends[partition], |it| it.replica.log_end().0);
            if !lost_tail && !self.is_shortened(id.0 as usize, partition) && end < committed.len() as i64 {
                let (id, record, known) = (*id, record.clone(), committed.len());
                return self.violate(|| {
                    format!(
                        "LeaderCandidateCompleteness: node {id} ends at {end} in partition {partition}, {known} are \
                         committed, {}",
                        shape(&record)
                    )
                });
            }
        }
    }

    /// Checks the invariants of every partition record that the controller writes.
    pub(crate) fn metadata_committed(&mut self, before: &Image) {
        let image = self.raft.image().clone();
        if let Some(acts) = self.acts.as_mut().filter(|_| before.deletion(TOPIC).is_some()) {
            acts.hidden_changes += 1;
        }
        for partition in 0..self.plan.partitions {
            let Some(record) = image.stored_partition(TOPIC, partition as i32) else { continue };
            let min_isr = record.effective_min_isr();
            let fenced = record.isr.iter().find(|id| !image.is_active(**id));
            let wrong = if let Some(id) = fenced {
                Some(format!("broker {id} is in the isr and not active"))
            } else if record.isr.iter().any(|id| record.elr.contains(id)) {
                Some("isr and elr overlap".to_owned())
            } else if record.isr.len() >= min_isr && !record.elr.is_empty() {
                Some("elr beside a full isr".to_owned())
            } else if record.leader.is_some_and(|leader| !record.isr.contains(&leader)) {
                Some("the leader is not in the isr".to_owned())
            } else if let Some(id) = self.struck_off(before, &image, partition as i32) {
                Some(format!("broker {id} has kept everything and is no candidate any more"))
            } else {
                let old = before.stored_partition(TOPIC, partition as i32);
                old.filter(|old| {
                    old.leader_epoch > record.leader_epoch || old.partition_epoch > record.partition_epoch
                })
                .map(|_| "an epoch goes back".to_owned())
            };
            if let Some(wrong) = wrong {
                let shape = shape(record);
                return self.violate(|| format!("partition {partition}: {wrong}: {shape}"));
            }
            self.oracle_candidates(partition);
        }
        self.trace(|_| {
            let shapes = (0..).map_while(|index| image.stored_partition(TOPIC, index)).map(|it| shape(it));
            format!("metadata {}: {}", image.index(), shapes.collect::<Vec<_>>().join("; "))
        });
    }

    /// A broker that became ineligible by registering again, although it has all its data and the partition is short of
    /// replicas.
    fn struck_off(&self, before: &Image, after: &Image, partition: i32) -> Option<BrokerId> {
        let (old, new) =
            (before.stored_partition(TOPIC, partition)?, after.stored_partition(TOPIC, partition)?);
        let incarnation = |image: &Image, id| image.broker(id).map(|broker| broker.incarnation);
        let may_lead = |record: &Partition, id| record.isr.contains(&id) || record.elr.contains(&id);
        new.replicas.iter().copied().find(|&id| {
            self.nodes[id.0 as usize].has_all_data
                && incarnation(before, id) != incarnation(after, id)
                && may_lead(old, id)
                && !may_lead(new, id)
                && new.isr.len() < new.effective_min_isr()
        })
    }

    /// ConsistentRead: a consumer gets the committed records from its offset on, from any replica.
    pub(crate) fn oracle_consumed(
        &mut self,
        node: usize,
        partition: usize,
        offset: i64,
        fetched: Result<Fetched, FetchRefusal>,
    ) {
        let promised = &self.promised[partition];
        let wrong = match &fetched {
            Ok(fetched) => match records::decode(&fetched.records, offset) {
                records if records.is_empty() == (offset < fetched.high_watermark.0) => {
                    Some(format!("it has {} offsets, below {}", records.len(), fetched.high_watermark))
                }
                records => (offset..)
                    .zip(records)
                    .find(|(at, found)| !promised.allows(*at, *found, self.plan.compacts))
                    .map(|(at, found)| {
                        format!("{found:?} at {at}, not {:?}", promised.committed.get(at as usize))
                    }),
            },
            // A leader that may have lost its end serves no client until it has reported that.
            Err(refusal) => self
                .replica(node, partition)
                .filter(|it| !it.state().owes_end())
                .map(|_| format!("{refusal:?}")),
        };
        self.stats.reads += 1;
        if let Some(wrong) = wrong {
            self.violate(|| {
                format!("ConsistentRead: node {node} partition {partition} from {offset}: {wrong}")
            });
        }
    }

    /// The answer to a refused batch. A deposed leader may refuse a sequence that its successor would accept.
    pub(crate) fn oracle_refused(&mut self, node: usize, partition: usize, code: ErrorCode) -> ProduceAnswer {
        let epoch = self.nodes[node].hosted[partition].as_ref().map(|it| it.replica.leader_epoch());
        let is_deposed = self.promised[partition].leaders.keys().next_back().copied() != epoch
            || self.is_shortened(node, partition);
        if code != ErrorCode::OutOfOrderSequenceNumber || !is_deposed {
            return ProduceAnswer::Refused(code);
        }
        self.stats.deposed_refusals += 1;
        ProduceAnswer::RefusedByDeposed
    }

    /// The end offset returned to consumers does not go back, among leaders of the newest epoch (KIP-207).
    pub(crate) fn oracle_latest(&mut self, node: usize, partition: usize, latest: i64) {
        let Some(hosted) = &self.nodes[node].hosted[partition] else { return };
        let epoch = hosted.replica.leader_epoch();
        let promised = &mut self.promised[partition];
        if promised.leaders.keys().next_back() != Some(&epoch) {
            return;
        }
        let before = promised.latest;
        promised.latest = before.max(latest);
        if latest < before {
            self.violate(|| {
                format!("node {node} partition {partition}: the latest offset goes from {before} to {latest}")
            });
        }
    }

    /// NoCommittedRecordLost: a record acknowledged with `acks=all` is committed at the acknowledged offset.
    pub(crate) fn oracle_acked(&mut self, partition: usize, value: (u32, i32), offset: Offset, all: bool) {
        self.stats.acked += 1;
        if !all {
            return;
        }
        self.promised[partition].acked += 1;
        let committed = self.promised[partition].committed.get(offset.0 as usize).map(Record::value);
        if committed != Some(value) {
            self.violate(|| {
                format!(
                    "partition {partition}: {value:?} is acknowledged at {offset}, where {committed:?} is"
                )
            });
        }
    }

    /// Describes what has not converged since the faults ended; `None` if everything has.
    pub(crate) fn unsettled(&self) -> Option<String> {
        for (number, node) in self.nodes.iter().enumerate() {
            if !self.runs(number) || node.epoch.is_none() || node.applied < self.raft.committed() {
                return Some(format!("node {number} is not back"));
            }
        }
        if !self.raft.is_idle() {
            return Some("the quorum is busy".to_owned());
        }
        if let Some(broker) = self.raft.image().brokers().find(|broker| !broker.is_active()) {
            return Some(format!("broker {} is not active", broker.id));
        }
        for partition in 0..self.plan.partitions {
            let record = self.raft.image().stored_partition(TOPIC, partition as i32)?;
            let all_in_sync = record.replicas.iter().all(|id| record.isr.contains(id));
            if record.leader.is_none() || !all_in_sync || record.is_reassigning() {
                return Some(format!("partition {partition} is {}", shape(record)));
            }
            let end = self.replica(record.leader?.0 as usize, partition).map(|it| it.log_end());
            for id in &record.replicas {
                let Some(hosted) = &self.nodes[id.0 as usize].hosted[partition] else {
                    return Some(format!("node {id} has not opened partition {partition}"));
                };
                if Some(hosted.replica.log_end()) != end || Some(hosted.replica.high_watermark()) != end {
                    return Some(format!("node {id} is behind in partition {partition}"));
                }
                if hosted.replica.state().is_isr_change_pending() || !hosted.acks.is_empty() {
                    return Some(format!("node {id} has something pending in partition {partition}"));
                }
            }
            for (client, it) in self.clients.iter().enumerate() {
                if let Some(oldest) = it.streams[partition].queue.front() {
                    let sequence = oldest.sequence;
                    return Some(format!("client {client} waits for {sequence} in partition {partition}"));
                }
            }
        }
        None
    }
}

/// A partition's record at a glance.
pub(crate) fn shape(record: &Partition) -> String {
    let ids = |list: &[BrokerId]| list.iter().map(|id| id.0).collect::<Vec<_>>();
    format!(
        "leader {} epoch {}/{} replicas {:?} isr {:?} elr {:?} min {}",
        record.leader.map_or(-1, |id| id.0),
        record.leader_epoch.0,
        record.partition_epoch.0,
        ids(&record.replicas),
        ids(&record.isr),
        ids(&record.elr),
        record.min_insync_replicas
    )
}
