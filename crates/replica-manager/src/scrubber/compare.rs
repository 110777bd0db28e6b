//! Asks the other replicas of a partition: whether they have the same batches, and whether one of them is sound.

use std::ops::Range;
use std::time::Duration;

use milena_cluster::liveness::node;
use milena_host::waiting::block_on;
use milena_metadata::BrokerId;
use milena_peer::replica::message::{ReadRequest, ReadResponse};
use milena_records::Offset;
use tracing::error;

use super::Scrubber;
use crate::copies::digest;
use crate::replica::Replica;
use crate::replication::PartitionKey;

/// Longest wait for another broker's disk.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Seconds to wait before each further attempt of a comparison: the other replica may be repairing itself.
const PAUSES: [u64; 4] = [1, 2, 4, 8];

impl Scrubber {
    /// Compares a leader's committed batches with those of its in-sync followers. Each replica compacts on its own, so
    /// compacted offsets are left out.
    pub(super) fn compare(&self, replica: &Replica) -> Result<(), String> {
        let (key, followers) = (PartitionKey::of(replica), self.other_replicas(replica, true));
        self.state().differences.remove(&key);
        if self.leader_of(replica).is_none() {
            return Err("not compared: it has no leader".to_owned());
        }
        if !replica.is_leader() || replica.is_damaged() || followers.is_empty() || replica.config().compacts()
        {
            return Ok(());
        }
        let ((held, cleaned_to), offsets) =
            replica.held().zip(replica.checkpointed()).ok_or("its log was closed")?;
        let mut from = held.start.max(cleaned_to);
        while from < offsets.high_watermark {
            let own = digest(replica, from, offsets.high_watermark)?;
            let to = Offset(own.next_offset);
            for &id in &followers {
                let ask = || self.read(id, replica, from, Some(to));
                let again = |answer: Result<_, _>, pause: &u64| {
                    answer.or_else(|_| {
                        // Otherwise a broker that has died would cost this time for each partition.
                        if self.partitions.view().image().is_active(id) {
                            self.rest(Duration::from_secs(*pause));
                        }
                        ask()
                    })
                };
                let other = PAUSES
                    .iter()
                    .fold(ask(), again)
                    .map_err(|why| format!("not compared with broker {id}: {why}"))?;
                if !own.is_partial && !other.is_partial && own != other {
                    let cause = format!(
                        "{}-{} differs from its replica on broker {id} within offsets {from} to {}",
                        replica.topic,
                        replica.index,
                        to + -1
                    );
                    error!(cause, event = "disk", "replicas differ");
                    self.state().differences.insert(key, cause);
                    return Ok(());
                }
            }
            from = to;
        }
        Ok(())
    }

    /// Whether the replica from which this one would be copied can read all its batches: the leader, or its successor.
    pub(super) fn has_sound_source(&self, replica: &Replica) -> bool {
        let source = self
            .leader_of(replica)
            .filter(|id| *id != self.broker)
            .or_else(|| self.other_replicas(replica, true).first().copied());
        source.is_some_and(|id| self.is_sound_on(id, replica, Offset::ZERO..replica.log_end()))
    }

    fn leader_of(&self, replica: &Replica) -> Option<BrokerId> {
        self.partitions.view().image().stored_partition(replica.topic_id, replica.index)?.leader
    }

    /// Lets broker `id` read these offsets of its replica. It repairs the damage that it meets.
    pub(super) fn is_sound_on(&self, id: BrokerId, replica: &Replica, mut offsets: Range<Offset>) -> bool {
        while !offsets.is_empty() {
            let Ok(answer) = self.read(id, replica, offsets.start, Some(offsets.end)) else { return false };
            offsets.start = Offset(answer.next_offset);
        }
        true
    }

    /// The other replicas on active brokers, in the order of the assignment.
    pub(super) fn other_replicas(&self, replica: &Replica, only_in_sync: bool) -> Vec<BrokerId> {
        let image = self.partitions.view().image();
        let Some(partition) = image.stored_partition(replica.topic_id, replica.index) else {
            return Vec::new();
        };
        let is_wanted = |id: &BrokerId| {
            *id != self.broker && image.is_active(*id) && (!only_in_sync || partition.isr.contains(id))
        };
        partition.replicas.iter().copied().filter(is_wanted).collect()
    }

    /// Reads the replica on broker `id`; blocks this thread.
    pub(super) fn read(
        &self,
        id: BrokerId,
        replica: &Replica,
        from: Offset,
        digest_to: Option<Offset>,
    ) -> Result<ReadResponse, String> {
        let request = ReadRequest {
            key: Some(PartitionKey::of(replica).to_message()),
            offset: from.0,
            digest_to: digest_to.map(|it| it.0),
            topic_name: replica.topic.to_string(),
        };
        let call = self.peers.as_ref().ok_or("this node has no peers")?.read_copy(node(id), request, TIMEOUT);
        let answer =
            block_on(&self.runtime, self.shutdown.run_until_cancelled(call)).ok_or("this broker stops")?;
        let answer = answer.map_err(|error| error.to_string())?;
        if answer.error.is_empty() { Ok(answer) } else { Err(answer.error) }
    }
}
