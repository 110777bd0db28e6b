//! One look at the committed offsets and at the partitions that this broker leads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use milena_group::{GroupView, Groups};
use milena_metadata::BrokerId;
use milena_records::Offset;
use milena_replica::TimeRead;
use milena_replica_manager::listings::ClientKey;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::Replica;
use milena_server_common::clock;
use milena_wire::Uuid;
use tracing::warn;

use super::PartitionLag;
use super::missed::{Course, Missed};
use super::selection::{Candidate, Usage};

/// Most partitions in one event.
const PARTITIONS_PER_EVENT: usize = 50;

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
    /// The places in which a group has only markers left, with their ends.
    only_markers: Vec<(super::missed::Place, i64)>,
}

impl<'a> Measurement<'a> {
    pub(super) fn new(broker: BrokerId, partitions: &'a Partitions) -> Self {
        Self {
            broker,
            partitions,
            seen: BTreeMap::new(),
            timestamps: Timestamps::new(),
            only_markers: Vec::new(),
        }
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
            records = records.saturating_add((led.high_watermark - committed.offset).max(0));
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
            let (records, key) = ((end - committed).max(0), (topic, partition, committed.max(start)));
            let time = match end - key.2 {
                ..=0 => None,
                _ => replica
                    .remote_time(Offset(committed))
                    .or(known.get(&key).or(self.timestamps.get(&key)).copied())
                    .or_else(|| replica.read_local(TimeRead::new(Offset(committed)))),
            };
            if time.is_none() && (start..end).contains(&committed) {
                self.only_markers.push(((Arc::clone(&name), topic, partition), end));
            }
            self.timestamps.extend(time.map(|time| (key, time)));
            let age_ms = time.filter(|time| *time >= 0).map_or(0, |time| (clock::unix_ms() - time).max(0));
            Some(PartitionLag {
                group: Arc::clone(&name),
                topic: Arc::clone(&replica.topic),
                partition,
                committed,
                end,
                records,
                has_records: time.is_some() || committed < start,
                retention_used: time.map_or(0.0, |_| retention_used(&replica, key.2, age_ms)),
                seconds: age_ms as f64 / 1000.0,
            })
        });
        lags.collect()
    }

    /// Tells `missed` of the groups whose offsets are below a log start, or were at `first` or `at_refusals`. Call it after
    /// [`Self::lags`].
    pub(super) fn count_missed(
        &mut self,
        (first, at_refusals, groups): (&Groups, &[Groups], &Groups),
        missed: &mut Missed,
    ) {
        let (partitions, now_ms) = (self.partitions, clock::monotonic_ms());
        // By partition: whether a client has listed an offset after a refusal, and whether a refused offset was no position.
        let (mut has_resets, mut unexplained) = (BTreeMap::new(), BTreeMap::new());
        for group in groups.views() {
            let (mut told, mut clients) = (Vec::new(), None);
            let have_changed = || first.revision(group.id()) != groups.revision(group.id());
            for (topic, index, committed) in group.positions() {
                let (id, committed) = (Uuid(topic.0), committed.offset);
                let Some(led) = self.led(id, index, committed).filter(|it| it.log_start > 0) else {
                    continue;
                };
                let of_all = || partitions.listings.of((id, index), None);
                let has_reset = *has_resets
                    .entry((id, index))
                    .or_insert_with(|| of_all().iter().any(|it| it.refused.is_some()));
                let between = if has_reset { at_refusals } else { &[] };
                let earlier =
                    [first].into_iter().chain(between).filter_map(|it| it.position(group.id(), topic, index));
                let (log_start, has_members) = (led.log_start, group.members() > 0);
                let Some(course) = Course::new(earlier, committed, log_start, has_members) else { continue };
                let place = (Arc::from(group.id()), id, index);
                // A member may have jumped and left again.
                let clients: &BTreeSet<_> = clients.get_or_insert_with(|| {
                    let then = at_refusals.iter().filter_map(|it| it.view(group.id()));
                    let all = then.chain([group]).flat_map(GroupView::clients);
                    all.filter_map(|(id, host)| ClientKey::of_member(id, host)).collect()
                });
                let was_behind = missed.follows(&place);
                let mut listings = Vec::from_iter(
                    clients.iter().flat_map(|it| partitions.listings.of((id, index), Some(*it))),
                );
                // Sarama finds that its offset is gone without a fetch.
                listings.retain(|it| it.refused.map_or(was_behind, |at| course.has_passed(at)));
                // The client is not known, as for a consumer that assigns its partitions. That may have read on since its commit.
                if listings.is_empty() && (have_changed() || (!has_members && committed >= log_start)) {
                    let mut is_unexplained = |at: i64| {
                        *unexplained.entry((id, index, at)).or_insert_with(|| {
                            let mut then = between
                                .iter()
                                .chain([first])
                                .flat_map(|it| it.views().map(move |group| (it, group.id())));
                            !then.any(|(it, group)| it.position(group, topic, index) == Some(at))
                        })
                    };
                    let assigns = !groups.subscribes(group.id());
                    let mut is_own = |at| {
                        course.has_stood_at(at) || (assigns && course.has_passed(at) && is_unexplained(at))
                    };
                    listings = of_all();
                    listings.retain(|it| it.refused.is_some_and(&mut is_own));
                }
                for seen in course.sightings(&listings) {
                    // A group that never commits is far beyond its start.
                    if seen.began.is_some() || was_behind || (committed < log_start && group.has_commits()) {
                        let (range, name) = (missed.see(place.clone(), seen, now_ms), &led.replica.topic);
                        told.extend(
                            range.map(|it| format!("{name}-{index} from {} to {}", it.start, it.end)),
                        );
                    }
                }
            }
            for some in told.chunks(PARTITIONS_PER_EVENT) {
                let (group, offsets) = (format!("{:.250}", group.id()), some.join(", "));
                let cause =
                    "the records at its offset were deleted; by default a consumer then goes on at the end";
                warn!(event = "missed", group, offsets, cause, "a group has missed records");
            }
        }
        self.only_markers.drain(..).for_each(|(place, end)| missed.see_only_markers(place, end));
        missed.end_measurement(|group| groups.contains(group));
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

/// How near the record at `offset` is to its removal: its share of `retention.ms` or `retention.bytes`, whichever is higher.
fn retention_used(replica: &Replica, offset: i64, age_ms: i64) -> f64 {
    let kept = replica.config().total_retention();
    let by_age = if kept.ms >= 0 { age_ms as f64 / kept.ms.max(1) as f64 } else { 0.0 };
    // The bytes behind an offset that is only in the store are not known here.
    let bytes = (kept.bytes >= 0).then(|| replica.backlog_bytes(offset)).filter(|it| *it != usize::MAX);
    by_age.max(bytes.map_or(0.0, |it| it as f64 / kept.bytes.max(1) as f64))
}
