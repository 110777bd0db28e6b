//! How far consumer groups are behind in the partitions that this broker leads.
//!
//! Every broker knows all committed offsets, and only the leader reports a partition. So each lag is reported once, and
//! sums over all brokers are complete.

mod measurement;
mod missed;
mod selection;
mod trend;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use milena_coordinators::groups::Coordination;
use milena_group::{GroupState, GroupType, Groups};
use milena_host::Instant;
use milena_metadata::BrokerId;
use milena_replica_manager::partitions::Partitions;
use milena_reports::{GroupLag, OffsetAge, StorageReport, TopicLag};
use milena_server_common::clock;
use milena_server_common::task;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use measurement::{Measurement, Timestamps};
use missed::Missed;
pub(crate) use selection::MOST_GROUPS;
use selection::Usage;
use trend::Trend;

/// Shortest interval between two reports.
const INTERVAL: Duration = Duration::from_secs(5);
/// The interval is at least this many times as long as the last report took, up to [`LONGEST_INTERVAL`].
const REST: u32 = 20;
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);
/// After each look at the groups for a fetch that is out of range, the pause before the next grows by this. That bounds
/// the looks of an interval, and leaves none out unless refusals come without end.
const REFUSAL_PAUSE: Duration = Duration::from_micros(500);
/// Partitions of groups that are reported one by one: those with the highest lag.
const MOST_PARTITIONS: usize = 4_000;
/// As [`MOST_PARTITIONS`], for topics of groups.
const MOST_TOPICS: usize = 1_000;
/// A group is at risk from this share of a retention on, while the share grows.
const RISKY_SHARE: f64 = 0.5;
/// The unit in which trends hold such a share.
const MILLION: f64 = 1e6;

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
    /// Offsets that the group has not consumed, also those that are deleted.
    pub(crate) records: i64,
    /// Whether there is more among them than transaction markers.
    has_records: bool,
    /// Age of the first record; 0 without one.
    pub(crate) seconds: f64,
    /// How near that record is to its removal, from 0 to 1 and beyond.
    retention_used: f64,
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
    /// The highest of the partitions.
    retention_used: f64,
    /// Time until retention overtakes the group at its present pace; `None` unless it is at risk.
    pub(crate) loss_seconds: Option<f64>,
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

    fn of(lags: &[PartitionLag]) -> Self {
        let of_one = |lag: &PartitionLag| Self {
            records: lag.records,
            max_records: lag.records,
            max_seconds: lag.seconds,
            waiting: if lag.has_records { lag.records } else { 0 },
            retention_used: lag.retention_used,
            ..Self::default()
        };
        lags.iter().map(of_one).fold(Self::default(), Self::plus)
    }

    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records + other.records,
            max_records: self.max_records.max(other.max_records),
            max_seconds: self.max_seconds.max(other.max_seconds),
            waiting: self.waiting + other.waiting,
            speed: self.speed + other.speed,
            retention_used: self.retention_used.max(other.retention_used),
            loss_seconds: None,
        }
    }
}

/// What metrics report. The lists begin with the highest lag.
#[derive(Debug, Default)]
pub(crate) struct LagReport {
    /// When the next measurement should begin, unless there are no groups.
    due: Option<Instant>,
    pub(crate) groups: BTreeMap<Arc<str>, LagSum>,
    /// By group and topic.
    pub(crate) topics: Vec<([Arc<str>; 2], LagSum)>,
    pub(crate) partitions: Vec<PartitionLag>,
    /// Partitions that are left out of the list above.
    pub(crate) omitted: usize,
    /// Groups that are left out of all lists, and their lag.
    pub(crate) omitted_groups: usize,
    pub(crate) omitted_records: i64,
    /// Topics of the listed groups that are left out of theirs.
    pub(crate) omitted_topics: usize,
    /// Groups that wait for members to join; only the coordinator knows them.
    pub(crate) preparing: BTreeSet<String>,
    /// By group: the records that it has missed here, and whether it is or lately was behind a log start.
    pub(crate) missed: BTreeMap<Arc<str>, (i64, bool)>,
}

/// Keeps the newest report. Metrics do not compute one themselves, as that reads from the disk, which may hang.
pub struct GroupLags {
    broker: BrokerId,
    coordination: Coordination,
    partitions: Arc<Partitions>,
    newest: ArcSwap<LagReport>,
    /// By group: of its lag, and of its share of a retention.
    trends: Mutex<BTreeMap<Arc<str>, [Trend; 2]>>,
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

    /// `None` if the measurements have stopped, as on a disk that hangs.
    pub(crate) fn newest(&self) -> Option<Arc<LagReport>> {
        Some(self.newest.load_full()).filter(|it| it.due.is_none_or(|due| due.elapsed() < LONGEST_INTERVAL))
    }

    /// The present lag of all groups, or of one with its partitions. Only the topics count for which `shows` is true.
    pub(crate) async fn now(
        self: &Arc<Self>,
        group: Option<String>,
        shows: impl Fn(&PartitionLag) -> bool,
    ) -> Vec<GroupLag> {
        let Some(group) = group else {
            let mut topics = self.topics().await;
            topics.retain(|(first, _)| shows(first));
            let of_group = |topics: &[(PartitionLag, LagSum)]| {
                self.group_lag(
                    &topics[0].0.group,
                    topics.iter().fold(LagSum::default(), |sum, it| sum.plus(it.1)),
                )
            };
            return topics.chunk_by(|one, other| one.0.group == other.0.group).map(of_group).collect();
        };
        let measure = self.measure(move |groups, measurement, known| {
            groups.view(&group).map(|it| measurement.lags(it, known))
        });
        let mut lags = measure.await.flatten().unwrap_or_default();
        let measured = lags.len();
        lags.retain(shows);
        let Some(group) = lags.first().map(|it| &it.group) else { return Vec::new() };
        // The history is that of all the group's topics.
        let history = match lags.len() == measured {
            true => self.trends.lock().await.get(group).map(|it| it[0].history(Instant::now())),
            false => None,
        };
        let partitions = lags.iter().map(|it| OffsetAge {
            topic: it.topic.to_string(),
            partition: it.partition,
            offset: it.committed,
            seconds: it.seconds,
        });
        let whole = self.group_lag(group, LagSum::of(&lags));
        vec![GroupLag { partitions: partitions.collect(), history: history.unwrap_or_default(), ..whole }]
    }

    /// As [`Self::now`], by group and topic.
    pub(crate) async fn by_topic(self: &Arc<Self>, shows: impl Fn(&PartitionLag) -> bool) -> Vec<TopicLag> {
        let shown = self.topics().await.into_iter().filter(|(first, _)| shows(first));
        let lags = shown.map(|(first, sum)| TopicLag {
            group: first.group.to_string(),
            topic: first.topic.to_string(),
            records: sum.records,
            seconds: sum.max_seconds,
        });
        lags.collect()
    }

    /// Groups and topics in which the next records would be skipped. It walks all committed offsets.
    pub(crate) fn offsets_after_end(&self) -> Vec<(String, String)> {
        let (groups, mut measurement) =
            (self.coordination.snapshot(), Measurement::new(self.broker, &self.partitions));
        let found = groups.views().flat_map(|group| {
            let topics = BTreeSet::from_iter(measurement.topics_after_end(group));
            topics.into_iter().map(move |topic| (group.id().to_owned(), topic.to_string()))
        });
        found.take(MOST_TOPICS).collect()
    }

    /// Adds the groups that have missed records or are about to, by the newest report.
    pub(crate) fn add_losses(&self, storage: &mut StorageReport) {
        let report = self.newest.load();
        let missed = report.missed.iter().filter(|(_, (_, is_recent))| *is_recent);
        storage.missed_records =
            missed.take(MOST_TOPICS).map(|(group, it)| (group.to_string(), it.0)).collect();
        let at_risk =
            report.groups.iter().filter_map(|(group, it)| Some((group.to_string(), it.loss_seconds? as u64)));
        storage.seconds_until_loss = at_risk.take(MOST_TOPICS).collect();
    }

    /// Renews the report until `shutdown`.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let renewing = async {
            let (mut interval, mut missed, mut before) =
                (INTERVAL, Missed::default(), self.coordination.snapshot());
            loop {
                let at_refusals = self.groups_at_refusals(interval).await;
                if !self.coordination.has_groups() && self.newest.load().groups.is_empty() {
                    before = self.coordination.snapshot();
                    continue;
                }
                let (preparing, began) = (self.preparing().await, Instant::now());
                let measure = self.measure(move |groups, measurement, known| {
                    let report = report(groups, measurement, known);
                    measurement.count_missed((&before, &at_refusals, groups), &mut missed);
                    (
                        LagReport { missed: missed.totals(clock::monotonic_ms()), ..report },
                        missed,
                        groups.clone(),
                    )
                });
                let Some(measured) = measure.await else { return };
                let mut report;
                (report, missed, before) = measured;
                let mut trends = self.trends.lock().await;
                trends.retain(|group, _| report.groups.contains_key(group));
                for (group, sum) in &mut report.groups {
                    let [lag, share] = trends.entry(Arc::clone(group)).or_default();
                    sum.speed = lag.add(began, sum.waiting);
                    let used = (sum.retention_used * MILLION) as i64;
                    share.add(began, used);
                    let growth = share.growth(began, used) / MILLION;
                    let is_at_risk = sum.retention_used >= RISKY_SHARE && growth > 0.0;
                    sum.loss_seconds = is_at_risk.then(|| (1.0 - sum.retention_used).max(0.0) / growth);
                }
                interval = (began.elapsed() * REST).clamp(INTERVAL, LONGEST_INTERVAL);
                let due = (!report.groups.is_empty()).then(|| Instant::now() + interval);
                self.newest.store(Arc::new(LagReport { due, preparing, ..report }));
            }
        };
        shutdown.run_until_cancelled(renewing).await;
    }

    /// Waits for `interval`. Returns the groups as they were when fetches were out of range: a group can commit, be
    /// overtaken and jump to the end between two measurements.
    async fn groups_at_refusals(&self, interval: Duration) -> Vec<Groups> {
        let mut found = Vec::new();
        let collect = async {
            loop {
                self.partitions.listings.refused.notified().await;
                found.push(self.coordination.snapshot());
                tokio::time::sleep(REFUSAL_PAUSE * found.len() as u32).await;
            }
        };
        let _ = tokio::time::timeout(interval, collect).await;
        found
    }

    async fn preparing(&self) -> BTreeSet<String> {
        let states = vec![GroupState::PreparingRebalance.name().to_owned()];
        let types = vec![GroupType::Classic.name().to_owned()];
        self.coordination.list(states, types).await.into_iter().flatten().map(|it| it.group).collect()
    }

    fn group_lag(&self, group: &str, sum: LagSum) -> GroupLag {
        let speed = self.newest.load().groups.get(group).map_or(0.0, |it| it.speed);
        GroupLag {
            group: group.to_owned(),
            records: sum.records,
            seconds: sum.max_seconds,
            catch_up_seconds: LagSum { speed, ..sum }.catch_up_seconds(),
            partitions: Vec::new(),
            history: Vec::new(),
        }
    }

    /// For each topic of each group, its first partition and the sum of all. Ordered by group.
    async fn topics(self: &Arc<Self>) -> Vec<(PartitionLag, LagSum)> {
        let measure = self.measure(|groups, measurement, known| {
            let mut topics = Vec::new();
            for group in groups.views() {
                topics.extend(
                    by_topic(&measurement.lags(group, known)).map(|it| (it[0].clone(), LagSum::of(it))),
                );
            }
            topics
        });
        measure.await.unwrap_or_default()
    }

    /// Runs `read` on a thread that may wait for the disk; `None` if the broker stops.
    async fn measure<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&Groups, &mut Measurement<'_>, &mut Timestamps) -> T + Send + 'static,
    ) -> Option<T> {
        let (this, mut known) = (Arc::clone(self), Arc::clone(&self.timestamps).lock_owned().await);
        task::blocking(move || {
            read(
                &this.coordination.snapshot(),
                &mut Measurement::new(this.broker, &this.partitions),
                &mut known,
            )
        })
        .await
    }
}

/// Chooses the groups by their lag in records, and reads the logs only for those.
fn report(groups: &Groups, measurement: &mut Measurement<'_>, known: &mut Timestamps) -> LagReport {
    let now_ms = clock::unix_ms();
    let mut candidates = Vec::from_iter(groups.views().filter_map(|it| measurement.candidate(it, now_ms)));
    let (chosen, omitted) = selection::choose(&mut candidates, MOST_GROUPS);
    // Leaked groups have the highest lags, and would take all places of partitions and topics.
    let used = chosen.iter().filter(|it| it.usage != Usage::Idle && !omitted.is_empty());
    let lags = chosen.iter().map(|it| measurement.lags(it.group, known));
    let report = summarize(lags, &used.map(|it| it.group.id()).collect());
    *known = std::mem::take(&mut measurement.timestamps);
    LagReport {
        omitted: report.omitted + omitted.iter().map(|it| it.partitions).sum::<usize>(),
        omitted_groups: omitted.len(),
        omitted_records: omitted.iter().fold(0, |sum, it| it.records.saturating_add(sum)),
        ..report
    }
}

/// Sums up the lags of each group. Keeps those of the `preferred` groups, and then the highest ones.
fn summarize(groups: impl Iterator<Item = Vec<PartitionLag>>, preferred: &BTreeSet<&str>) -> LagReport {
    let keep_highest = |report: &mut LagReport| {
        let rank = |group: &str, records| Reverse((preferred.contains(group), records));
        report.omitted_topics += report.topics.len().saturating_sub(MOST_TOPICS);
        report.topics.sort_by_cached_key(|([group, _], sum)| rank(group, sum.records));
        report.topics.truncate(MOST_TOPICS);
        report.omitted += report.partitions.len().saturating_sub(MOST_PARTITIONS);
        report.partitions.sort_by_cached_key(|lag| rank(&lag.group, lag.records));
        report.partitions.truncate(MOST_PARTITIONS);
    };
    let mut report = LagReport::default();
    for lags in groups {
        report.groups.extend(lags.first().map(|it| (Arc::clone(&it.group), LagSum::of(&lags))));
        let topics = by_topic(&lags).map(|it| ([&it[0].group, &it[0].topic].map(Arc::clone), LagSum::of(it)));
        report.topics.extend(topics);
        report.partitions.extend(lags);
        if report.partitions.len() > 2 * MOST_PARTITIONS {
            keep_highest(&mut report);
        }
    }
    keep_highest(&mut report);
    report.partitions.shrink_to_fit();
    report
}

/// The runs of lags that have the same group and topic.
fn by_topic(lags: &[PartitionLag]) -> impl Iterator<Item = &[PartitionLag]> {
    lags.chunk_by(|one, other| (&one.group, &one.topic) == (&other.group, &other.topic))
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
                retention_used: 0.0,
                seconds,
            }
        };
        let young = (1..=MOST_PARTITIONS as i32).map(|partition| lag(partition, 2, 1.0));
        let lags = [lag(0, 1, 900.0)].into_iter().chain(young).collect();
        let report = summarize([lags].into_iter(), &BTreeSet::new());
        assert_eq!((report.omitted, report.partitions[0].partition), (1, 1));
        let sum = report.groups["g"];
        assert_eq!((sum.records, sum.max_seconds), (2 * MOST_PARTITIONS as i64 + 1, 900.0));
        assert_eq!(report.topics[0].1, sum);
        assert_eq!(sum.catch_up_seconds(), None);
        assert_eq!(LagSum { speed: sum.records as f64 / 4.0, ..sum }.catch_up_seconds(), Some(4.0));
    }
}
