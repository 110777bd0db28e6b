//! One look at the committed offsets and at the partitions that this broker leads.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use milena_group::GroupView;
use milena_metadata::BrokerId;
use milena_records::Offset;
use milena_replica::TimeRead;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::Replica;
use milena_server_common::clock;
use milena_wire::Uuid;

use super::PartitionLag;
use super::selection::{Candidate, Usage};

/// Timestamps of records by topic, partition and offset. With them a group without progress costs no read.
pub(super) type Timestamps = HashMap<(Uuid, i32, i64), i64>;

/// A partition that this broker leads.
struct Led {
    replica: Arc<Replica>,
    log_start: i64,
    high_watermark: i64,
}

/// Looks at each partition once, however many groups read it. The groups must be older than that look: a later commit
/// could be beyond its end.
pub(super) struct Measurement<'a> {
    broker: BrokerId,
    partitions: &'a Partitions,
    /// `None` for a partition that another broker leads.
    seen: BTreeMap<(Uuid, i32), Option<Led>>,
    /// The timestamps that this measurement has needed.
    pub(super) timestamps: Timestamps,
}

impl<'a> Measurement<'a> {
    pub(super) fn new(broker: BrokerId, partitions: &'a Partitions) -> Self {
        Self { broker, partitions, seen: BTreeMap::new(), timestamps: Timestamps::new() }
    }

    /// The group's lag in records; `None` if it has no offset here. This reads no log.
    pub(super) fn candidate<'g>(
        &mut self,
        group: GroupView<'g>,
        now_ms: i64,
    ) -> Option<Candidate<GroupView<'g>>> {
        let (mut records, mut committed_ms, mut partitions) = (0_i64, i64::MIN, 0);
        for (topic, partition, committed) in group.offsets() {
            let Some(led) = self.led(Uuid(topic.0), partition, committed.offset) else { continue };
            records =
                records.saturating_add(records_behind(committed.offset, led.log_start, led.high_watermark));
            committed_ms = committed_ms.max(committed.commit_time_ms);
            partitions += 1;
        }
        let usage = Usage::of(group.members(), group.members_changed_ms(), committed_ms, now_ms);
        (partitions > 0).then_some(Candidate { group, usage, records, committed_ms, partitions })
    }

    /// The group's lags, topic by topic. Reads a few bytes of each partition in which it is behind and has moved.
    pub(super) fn lags(&mut self, group: GroupView<'_>, known: &Timestamps) -> Vec<PartitionLag> {
        let name = Arc::<str>::from(group.id());
        let lags = group.offsets().filter_map(|(topic, partition, committed)| {
            let (topic, committed) = (Uuid(topic.0), committed.offset);
            let led = self.led(topic, partition, committed)?;
            let (replica, start, end) = (Arc::clone(&led.replica), led.log_start, led.high_watermark);
            let (records, key) =
                (records_behind(committed, start, end), (topic, partition, committed.max(start)));
            let time = match records {
                0 => None,
                _ => replica
                    .remote_time(Offset(committed))
                    .or(known.get(&key).or(self.timestamps.get(&key)).copied())
                    .or_else(|| replica.read_local(TimeRead::new(Offset(committed)))),
            };
            self.timestamps.extend(time.map(|time| (key, time)));
            let age_ms = time.filter(|time| *time >= 0).map_or(0, |time| (clock::unix_ms() - time).max(0));
            Some(PartitionLag {
                group: Arc::clone(&name),
                topic: Arc::clone(&replica.topic),
                partition,
                committed,
                end,
                records,
                has_records: time.is_some(),
                seconds: age_ms as f64 / 1000.0,
            })
        });
        lags.collect()
    }

    /// The topics in which the group would skip the next records.
    pub(super) fn topics_after_end(&mut self, group: GroupView<'_>) -> Vec<Arc<str>> {
        let found = group.offsets().filter_map(|(topic, partition, committed)| {
            let Led { replica, high_watermark, .. } = self.led(Uuid(topic.0), partition, committed.offset)?;
            let is_after = committed.offset > *high_watermark && committed.offset > replica.last_log_end().0;
            is_after.then(|| Arc::clone(&replica.topic))
        });
        found.collect()
    }

    fn led(&mut self, topic: Uuid, index: i32, committed: i64) -> Option<&Led> {
        let look = || {
            self.partitions
                .view()
                .image()
                .partition(topic, index)
                .filter(|it| it.leader == Some(self.broker))?;
            let replica = self.partitions.get(topic, index)?;
            let offsets = replica.checkpointed()?;
            Some(Led { replica, log_start: offsets.log_start.0, high_watermark: offsets.high_watermark.0 })
        };
        // Some clients commit -1 for "no offset".
        self.seen.entry((topic, index)).or_insert_with(look).as_ref().filter(|_| committed >= 0)
    }
}

/// Records that a group has not consumed. Those that retention has removed cannot be consumed any more.
fn records_behind(committed: i64, start: i64, end: i64) -> i64 {
    (end - committed.max(start)).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_what_is_there_to_be_consumed() {
        for (committed, want) in [(40, 60), (10, 90), (5, 90), (100, 0), (120, 0)] {
            assert_eq!(records_behind(committed, 10, 100), want, "{committed}");
        }
    }
}
