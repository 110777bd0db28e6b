//! The replicas of a broker: opens them, gives them their roles, and does their periodic work.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_log::recovery::Standing;
use milena_metadata::{BrokerId, Partition};
use milena_partition::Transition;
use milena_replica::{Replica, WaitingAcks, owner_of};

use crate::cleaner::Cleaner;
use crate::control::Intent;
use crate::leader::{SlowRead, Stream, Unanswered};
use crate::world::{TOPIC, World};

/// How long a follower waits for a response before it connects again, in milliseconds.
const FETCH_TIMEOUT_MS: i64 = 700;

/// How long a broker stays down after one of its logs has failed, in milliseconds.
const FAILED_LOG_DOWN_MS: u64 = 100;

/// A replica, with the requests and streams that wait for it.
pub(crate) struct Hosted {
    pub(crate) replica: Replica,
    /// The replication stream of each broker.
    pub(crate) streams: Vec<Stream>,
    /// Reads for followers that are planned but have not run, by their number.
    pub(crate) slow_reads: BTreeMap<u64, SlowRead>,
    /// Requests that wait for the in-sync replicas.
    pub(crate) acks: WaitingAcks<Unanswered>,
    /// When this follower last sent its position.
    pub(crate) contact_ms: Option<i64>,
    /// Records below are known to be those that were committed.
    pub(crate) verified: i64,
    cleaner: Cleaner,
}

impl World {
    /// Applies the record of a partition on a broker.
    pub(crate) fn apply_partition(&mut self, node: usize, partition: usize, record: &Partition) {
        let now = self.clock(node);
        if !record.replicas.contains(&BrokerId(node as i32)) {
            // An unassigned replica is deleted. If it is assigned again, it starts empty.
            if let Some(hosted) = self.nodes[node].hosted[partition].take() {
                self.refuse_all(node, partition, hosted);
            }
            self.nodes[node].ends[partition] = 0;
            return self.nodes[node].disk.delete_log(partition);
        }
        if self.nodes[node].hosted[partition].is_none() {
            self.open_replica(node, partition, record);
        }
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else { return };
        let transition = hosted.replica.apply(record, now);
        if let Transition::BecameLeader { epoch, .. } = transition {
            self.trace(|_| format!("node {node} leads partition {partition} in epoch {}", epoch.0));
            self.oracle_leader_elected(node, partition);
        }
        self.settle(node, partition);
        if transition.is_new_epoch() {
            self.send_position(node, partition);
        }
    }

    /// A log that cannot be opened stays offline; each tick tries again.
    fn open_replica(&mut self, node: usize, partition: usize, record: &Partition) {
        let (now, nodes) = (self.clock(node), self.nodes.len());
        let mut owner = owner_of(self.config.log_damage(), BrokerId(node as i32), record);
        let is_damaged = self.damage_closed_log(node, partition).is_some();
        let (config, others) = (&self.topic_config, |from| self.read_others(node, partition, from));
        owner.others = &others;
        let standing = owner.standing;
        let opened = self.nodes[node].disk.open_log(partition, config, owner, now.unix_ms);
        if let Some(acts) = &mut self.acts {
            acts.repairs += u64::from(is_damaged && standing != Standing::Spare);
        }
        let it = &mut self.nodes[node];
        let log = match opened.unwrap_or_else(|| it.disk.create_log(partition, config, now.unix_ms)) {
            Ok(log) => log,
            Err(error) if is_damaged => {
                return self.violate(|| format!("node {node} has not repaired: {error}"));
            }
            Err(error) => return self.trace(|_| format!("node {node}: {error}")),
        };
        let (end, former_end) = (log.log.log_end().0, it.ends[partition]);
        if self.plan.flushes_each_batch && self.acts.is_none() && end > former_end {
            return self
                .violate(|| format!("node {node} revives partition {partition} from {former_end} to {end}"));
        }
        let mut replica = Replica::new(node as i32, Arc::clone(&self.topic_config), log);
        replica.see_brokers(&it.lives);
        replica.allow_flushed();
        for request in it.retried.extract_if(.., |it| it.partition == partition) {
            let batch = crate::records::batch(&request, now.unix_ms, self.plan.compacts);
            replica.will_be_retried(milena_records::BatchHeader::parse(&batch).ok().as_ref(), now);
        }
        it.hosted[partition] = Some(Hosted {
            replica,
            streams: vec![Stream::default(); nodes],
            slow_reads: BTreeMap::new(),
            acks: WaitingAcks::default(),
            contact_ms: None,
            verified: 0,
            cleaner: Cleaner::Idle,
        });
        self.oracle_derived(node, partition);
    }

    /// Flushes, retention, compaction, checkpoints, time-outs and changes of the ISR.
    pub(crate) fn tick_partition(&mut self, node: usize, partition: usize) {
        let now = self.clock(node);
        let flushes = self.random.per_mille(self.plan.flush_per_mille);
        let (retains, checkpoints) = (self.random.per_mille(20), self.random.per_mille(10));
        let it = &mut self.nodes[node];
        let Some(hosted) = &mut it.hosted[partition] else { return self.retry_open(node, partition) };
        let replica = &mut hosted.replica;
        // An error leaves the work for the next tick, or makes the log fail.
        if replica.owes_flush_by_count() {
            it.disk.flush(replica);
        } else if flushes || (retains && replica.owes_flush_by_roll()) {
            let _ = replica.begin_flush().map(|flush| flush.run());
        }
        if retains {
            replica.forget_recent();
            let _ = replica.retain(now.unix_ms, i64::MAX);
            let _ = replica.take_removed(i64::MAX).unlink();
        }
        if checkpoints {
            replica.shorten_recovery(0);
            it.disk.checkpoints[partition] = replica.checkpointed();
        }
        let is_silent = hosted.contact_ms.is_none_or(|at| now.monotonic_ms - at > FETCH_TIMEOUT_MS);
        let checkpoint = |replica: &Replica| it.disk.checkpoints[partition] = replica.checkpointed();
        if self.plan.compacts && self.random.per_mille(300) && hosted.cleaner.step(replica, now, checkpoint) {
            self.oracle_cleaned(node, partition);
        }
        if is_silent {
            self.send_position(node, partition);
        }
        if self.nodes[node]
            .image
            .stored_partition(TOPIC, partition as i32)
            .is_some_and(|it| it.last_known_elr.len() > 1)
        {
            self.propose(node, Intent::LongestLog { partition });
        }
        self.change_isr(node, partition);
        self.settle(node, partition);
    }

    /// Restarts a broker one of whose logs has failed. The oracles could not read that log any more.
    pub(crate) fn restart_if_failed(&mut self, node: usize) {
        let it = &self.nodes[node];
        if it.disk.has_failed() || it.hosted.iter().flatten().any(|it| it.replica.log().has_failed()) {
            self.trace(|_| format!("a log has failed on node {node}"));
            self.kill(node, FAILED_LOG_DOWN_MS);
        }
    }

    fn retry_open(&mut self, node: usize, partition: usize) {
        let it = &self.nodes[node];
        let record = it.image.stored_partition(TOPIC, partition as i32).filter(|_| it.epoch.is_some());
        if let Some(record) = record.filter(|it| it.replicas.contains(&BrokerId(node as i32))).cloned() {
            self.apply_partition(node, partition, &record);
        }
    }

    /// The replica of a partition on a running broker, unless its log has failed.
    pub(crate) fn replica(&self, node: usize, partition: usize) -> Option<&Replica> {
        let hosted = self.nodes[node].hosted[partition].as_ref();
        hosted.map(|it| &it.replica).filter(|replica| !replica.log().has_failed())
    }
}
