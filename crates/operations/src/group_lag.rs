//! How far consumer groups are behind in the partitions that this broker leads.
//!
//! Every broker knows all committed offsets, and only the leader reports a partition. So each lag is reported once, and
//! sums over all brokers are complete.

mod trend;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use milena_coordinators::groups::Coordination;
use milena_group::{GroupState, GroupType};
use milena_metadata::BrokerId;
use milena_records::Offset;
use milena_replica::TimeRead;
use milena_replica_manager::partitions::Partitions;
use milena_reports::{GroupLag, OffsetAge, TopicLag};
use milena_server_common::clock;
use milena_server_common::task;
use milena_wire::Uuid;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use trend::Trend;

/// Shortest interval between two reports.
const INTERVAL: Duration = Duration::from_secs(5);
/// The interval is at least this many times as long as the last report took, up to [`LONGEST_INTERVAL`].
const REST: u32 = 20;
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);
/// Partitions of groups that are reported one by one: those with the highest lag.
const MOST_PARTITIONS: usize = 4_000;
/// The same for topics of groups.
const MOST_TOPICS: usize = 1_000;

/// The lag of a group in one partition.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PartitionLag {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    /// The committed offset.
    pub(crate) committed: i64,
    /// The high watermark.
    pub(crate) end: i64,
    /// Offsets that the group has not consumed.
    pub(crate) records: i64,
    /// Whether there is more among them than transaction markers.
    has_records: bool,
    /// Age of the first record; 0 without one.
    pub(crate) seconds: f64,
}

/// The lag of a group in several partitions that this broker leads.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct LagSum {
    pub(crate) records: i64,
    pub(crate) max_records: i64,
    pub(crate) max_seconds: f64,
    /// `records` without the partitions in which only transaction markers are left.
    waiting: i64,
    /// Records per second by which that has shrunk in the last minutes.
    speed: f64,
}

impl LagSum {
    /// Time until the group has caught up; `None` if its lag does not shrink.
    pub(crate) fn catch_up_seconds(&self) -> Option<f64> {
        if self.waiting == 0 {
            Some(0.0)
        } else {
            (self.speed > 0.0).then(|| self.waiting as f64 / self.speed)
        }
    }

    fn add(&mut self, lag: &PartitionLag) {
        self.records += lag.records;
        self.max_records = self.max_records.max(lag.records);
        self.max_seconds = self.max_seconds.max(lag.seconds);
        self.waiting += if lag.has_records { lag.records } else { 0 };
    }
}

/// What metrics report. The lists begin with the highest lag.
#[derive(Debug, Default)]
pub(crate) struct LagReport {
    pub(crate) groups: BTreeMap<Arc<str>, LagSum>,
    /// By group and topic.
    pub(crate) topics: Vec<([Arc<str>; 2], LagSum)>,
    pub(crate) partitions: Vec<PartitionLag>,
    /// Partitions that are left out of the list above.
    pub(crate) omitted: usize,
    /// Groups that wait for members to join; only the coordinator knows them.
    pub(crate) preparing: BTreeSet<String>,
}

/// Timestamps of records by topic, partition and offset. With them a group without progress costs no read.
type Timestamps = HashMap<(Uuid, i32, i64), i64>;

/// Keeps the newest report. Metrics do not compute one themselves, as that reads from the disk, which may hang.
pub struct GroupLags {
    broker: BrokerId,
    coordination: Coordination,
    partitions: Arc<Partitions>,
    newest: ArcSwap<LagReport>,
    trends: Mutex<BTreeMap<Arc<str>, Trend>>,
    /// Locked while lags are measured, so that this never takes more than one thread.
    timestamps: Arc<Mutex<Timestamps>>,
}

impl GroupLags {
    pub(crate) fn new(broker: BrokerId, coordination: Coordination, partitions: Arc<Partitions>) -> Self {
        Self {
            broker,
            coordination,
            partitions,
            newest: ArcSwap::default(),
            trends: Mutex::default(),
            timestamps: Arc::default(),
        }
    }

    /// The newest report.
    pub(crate) fn newest(&self) -> Arc<LagReport> {
        self.newest.load_full()
    }

    /// The present lag of all groups, or of one with its partitions. Only those count for which `shows` is true.
    pub(crate) async fn now(
        self: &Arc<Self>,
        group: Option<String>,
        shows: impl Fn(&PartitionLag) -> bool,
    ) -> Vec<GroupLag> {
        let with_partitions = group.is_some();
        let mut lags = self.measure(group).await;
        let measured = lags.len();
        lags.retain(shows);
        // The history is that of all the group's topics.
        let history = match lags.first().filter(|_| with_partitions && lags.len() == measured) {
            Some(lag) => self.trends.lock().await.get(&lag.group).map(|it| it.history(Instant::now())),
            None => None,
        };
        let newest = self.newest();
        let of_group = |lags: &[PartitionLag]| {
            let group = &lags[0].group;
            let mut sum =
                LagSum { speed: newest.groups.get(group).map_or(0.0, |it| it.speed), ..LagSum::default() };
            lags.iter().for_each(|lag| sum.add(lag));
            let partitions = lags.iter().filter(|_| with_partitions).map(|it| OffsetAge {
                topic: it.topic.to_string(),
                partition: it.partition,
                offset: it.committed,
                seconds: it.seconds,
            });
            GroupLag {
                group: group.to_string(),
                records: sum.records,
                seconds: sum.max_seconds,
                catch_up_seconds: sum.catch_up_seconds(),
                partitions: partitions.collect(),
                history: history.clone().unwrap_or_default(),
            }
        };
        lags.chunk_by(|one, other| one.group == other.group).map(of_group).collect()
    }

    /// The same by group and topic.
    pub(crate) async fn by_topic(self: &Arc<Self>, shows: impl Fn(&PartitionLag) -> bool) -> Vec<TopicLag> {
        let lags = self.measure(None).await;
        let sum = |lags: &[PartitionLag]| TopicLag {
            group: lags[0].group.to_string(),
            topic: lags[0].topic.to_string(),
            records: lags.iter().map(|it| it.records).sum(),
            seconds: lags.iter().map(|it| it.seconds).fold(0.0, f64::max),
        };
        let topics = lags.chunk_by(|one, other| (&one.group, &one.topic) == (&other.group, &other.topic));
        topics.filter(|lags| shows(&lags[0])).map(sum).collect()
    }

    /// Groups and topics in which the next records would be skipped. It walks all committed offsets.
    pub(crate) fn offsets_after_end(&self) -> Vec<(String, String)> {
        let found = self.committed(None).into_iter().filter_map(|(group, topic, partition, committed)| {
            let replica = self.partitions.get(topic, partition)?;
            (committed > replica.last_log_end().0).then(|| (group.to_string(), replica.topic.to_string()))
        });
        BTreeSet::from_iter(found).into_iter().take(MOST_TOPICS).collect()
    }

    /// Renews the report until `shutdown`.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let renewing = async {
            let mut interval = INTERVAL;
            loop {
                tokio::time::sleep(interval).await;
                if !self.coordination.has_groups() && self.newest.load().groups.is_empty() {
                    continue;
                }
                let (preparing, began) = (self.preparing().await, Instant::now());
                let lags = self.measure(None).await;
                let Some(mut report) = task::blocking(|| summarize(lags)).await else { return };
                let mut trends = self.trends.lock().await;
                trends.retain(|group, _| report.groups.contains_key(group));
                for (group, sum) in &mut report.groups {
                    sum.speed = trends.entry(Arc::clone(group)).or_default().add(began, sum.waiting);
                }
                self.newest.store(Arc::new(LagReport { preparing, ..report }));
                interval = (began.elapsed() * REST).clamp(INTERVAL, LONGEST_INTERVAL);
            }
        };
        shutdown.run_until_cancelled(renewing).await;
    }

    async fn preparing(&self) -> BTreeSet<String> {
        let states = vec![GroupState::PreparingRebalance.name().to_owned()];
        let types = vec![GroupType::Classic.name().to_owned()];
        self.coordination.list(states, types).await.into_iter().flatten().map(|it| it.group).collect()
    }

    /// The lags of one group or of all, ordered by group.
    async fn measure(self: &Arc<Self>, group: Option<String>) -> Vec<PartitionLag> {
        let (lags, mut known) = (Arc::clone(self), Arc::clone(&self.timestamps).lock_owned().await);
        tokio::task::spawn_blocking(move || lags.read(group.as_deref(), &mut known)).await.unwrap_or_default()
    }

    /// Reads a few bytes of each partition in which a group is behind and has moved.
    fn read(&self, only: Option<&str>, known: &mut Timestamps) -> Vec<PartitionLag> {
        let mut used = Timestamps::new();
        let lags = self.committed(only).into_iter().filter_map(|(group, topic, partition, committed)| {
            let replica = self.partitions.get(topic, partition)?;
            let offsets = replica.checkpointed()?;
            let (start, end) = (offsets.log_start.0, offsets.high_watermark.0);
            let (records, key) =
                (records_behind(committed, start, end), (topic, partition, committed.max(start)));
            let time = match records {
                0 => None,
                _ => replica
                    .remote_time(Offset(committed))
                    .or(known.get(&key).or(used.get(&key)).copied())
                    .or_else(|| replica.read_local(TimeRead::new(Offset(committed)))),
            };
            used.extend(time.map(|time| (key, time)));
            let age_ms = time.filter(|time| *time >= 0).map_or(0, |time| (clock::unix_ms() - time).max(0));
            let (topic, seconds) = (Arc::clone(&replica.topic), age_ms as f64 / 1000.0);
            Some(PartitionLag {
                group,
                topic,
                partition,
                committed,
                end,
                records,
                has_records: time.is_some(),
                seconds,
            })
        });
        let lags = lags.collect();
        if only.is_none() {
            *known = used;
        }
        lags
    }

    /// Copies group, topic, partition and offset of the commits for partitions led here. No replica is locked meanwhile:
    /// its disk may hang, and Raft waits for the lock of the groups.
    fn committed(&self, only: Option<&str>) -> Vec<(Arc<str>, Uuid, i32, i64)> {
        let (image, groups) = (self.partitions.view().image(), self.coordination.known());
        let (mut found, mut name) = (Vec::new(), Arc::<str>::from(""));
        for (group, topic, _, index, committed) in groups.all_offsets() {
            let topic = Uuid(topic.0);
            let is_led = || image.partition(topic, index).is_some_and(|it| it.leader == Some(self.broker));
            // Some clients commit -1 for "no offset".
            if only.is_none_or(|only| only == group) && committed.offset >= 0 && is_led() {
                if *name != *group {
                    name = group.into();
                }
                found.push((Arc::clone(&name), topic, index, committed.offset));
            }
        }
        found
    }
}

/// Sums up all lags, and keeps the highest ones.
fn summarize(mut partitions: Vec<PartitionLag>) -> LagReport {
    let (mut groups, mut topics) = (BTreeMap::<_, LagSum>::new(), Vec::new());
    for lags in partitions.chunk_by(|one, other| (&one.group, &one.topic) == (&other.group, &other.topic)) {
        let (of_group, mut of_topic) =
            (groups.entry(Arc::clone(&lags[0].group)).or_default(), LagSum::default());
        for lag in lags {
            of_group.add(lag);
            of_topic.add(lag);
        }
        topics.push(([&lags[0].group, &lags[0].topic].map(Arc::clone), of_topic));
    }
    topics.sort_by_key(|(_, sum)| Reverse(sum.records));
    topics.truncate(MOST_TOPICS);
    let omitted = partitions.len().saturating_sub(MOST_PARTITIONS);
    partitions.sort_by_key(|lag| Reverse(lag.records));
    partitions.truncate(MOST_PARTITIONS);
    partitions.shrink_to_fit();
    LagReport { groups, topics, partitions, omitted, preparing: BTreeSet::new() }
}

/// Records that a group has not consumed. Those that retention has removed cannot be consumed any more.
fn records_behind(committed: i64, start: i64, end: i64) -> i64 {
    (end - committed.max(start)).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_are_left_out_count_for_their_group() {
        let lag = |partition, records, seconds| {
            let (group, topic) = ("g".into(), "t".into());
            PartitionLag {
                group,
                topic,
                partition,
                committed: 0,
                end: records,
                records,
                has_records: true,
                seconds,
            }
        };
        let young = (1..=MOST_PARTITIONS as i32).map(|partition| lag(partition, 2, 1.0));
        let report = summarize([lag(0, 1, 900.0)].into_iter().chain(young).collect());
        assert_eq!((report.omitted, report.partitions[0].partition), (1, 1));
        let sum = report.groups["g"];
        assert_eq!((sum.records, sum.max_seconds), (2 * MOST_PARTITIONS as i64 + 1, 900.0));
        assert_eq!(report.topics[0].1, sum);
        assert_eq!(sum.catch_up_seconds(), None);
        assert_eq!(LagSum { speed: sum.records as f64 / 4.0, ..sum }.catch_up_seconds(), Some(4.0));
    }

    #[test]
    fn lag_counts_what_is_there_to_be_consumed() {
        for (committed, want) in [(40, 60), (10, 90), (5, 90), (100, 0), (120, 0)] {
            assert_eq!(records_behind(committed, 10, 100), want, "{committed}");
        }
    }
}
