//! How far groups are behind. Milena's brokers report it; for other clusters it is computed from offsets and records.
//! The coordinator reports the lag of a share group, and its age comes from records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use milena_admin::share_offsets::{self, InFlight};
use milena_admin::{TopicPartition, group_offsets, reports, time};
use milena_reports::{GroupLag, ReportQuery, TopicLag};

use crate::http::PageResult;
use crate::records::fetch;
use crate::visit::Visit;

/// A group counts as behind once its oldest unread record has this age.
const BEHIND_SECONDS: f64 = 60.0;
/// Most records that are fetched for their time: those of the highest lags.
const DATED: usize = 100;
/// Groups that are asked for at once.
pub(crate) const GROUPS_AT_ONCE: usize = 50;
/// Longest wait for the list of groups, which needs an answer of every broker.
pub(crate) const LISTED_WITHIN: Duration = Duration::from_secs(2);

/// The lag in one or more partitions, ordered by age.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Behind {
    /// Age of the oldest unread record, if it is known.
    pub age_ms: Option<i64>,
    pub records: i64,
}

impl Behind {
    pub fn add(&mut self, other: Self) {
        *self = Self { age_ms: self.age_ms.max(other.age_ms), records: self.records + other.records };
    }

    pub fn seconds(self) -> Option<f64> {
        self.age_ms.map(|it| it as f64 / 1000.0)
    }

    pub fn is_serious(self) -> bool {
        self.seconds().is_some_and(|it| it >= BEHIND_SECONDS)
    }
}

/// Lags by group and topic. Partitions without a leader are missing.
pub(crate) type Lags = BTreeMap<(String, String), Behind>;

/// A committed offset, or the start offset of a share group.
pub(crate) struct GroupPosition {
    pub group: String,
    pub partition: TopicPartition,
    pub committed: i64,
    /// Offset of the oldest record in the lag.
    oldest: i64,
    /// `None` if the leader does not answer.
    pub end: Option<i64>,
    pub behind: Behind,
    /// Only in a share group whose brokers report it.
    pub in_flight: Option<InFlight>,
}

/// Of all groups, in one topic or in all.
pub(crate) async fn all(visit: &Visit<'_>, topic: Option<&str>) -> PageResult<Lags> {
    let (lags, shared) = tokio::join!(of_consumers(visit, topic), of_share_groups(visit, topic));
    let mut lags = lags?;
    lags.extend(shared);
    Ok(lags)
}

/// Empty while the groups cannot be listed, so that a page still shows the lags that brokers report.
async fn of_share_groups(visit: &Visit<'_>, topic: Option<&str>) -> Lags {
    if !visit.silent().is_empty() {
        return Lags::new();
    }
    let listed = tokio::time::timeout(LISTED_WITHIN, share_offsets::groups(visit.client)).await;
    let mut positions = Vec::new();
    for groups in listed.ok().and_then(Result::ok).unwrap_or_default().chunks(GROUPS_AT_ONCE) {
        let answers = join_all(groups.iter().map(|it| started(visit, it))).await;
        positions.extend(answers.into_iter().flatten().flatten());
    }
    positions.retain(|it| topic.is_none_or(|name| name == it.partition.topic));
    date_shared(visit, &mut positions).await;
    let mut lags = Lags::new();
    for it in positions {
        lags.entry((it.group, it.partition.topic)).or_default().add(it.behind);
    }
    lags
}

/// The positions of one share group. Partitions without a start offset or a known lag are missing.
pub(crate) async fn of_share_group(visit: &Visit<'_>, group: &str) -> PageResult<Vec<GroupPosition>> {
    let mut positions = started(visit, group).await?;
    date_shared(visit, &mut positions).await;
    Ok(positions)
}

async fn started(visit: &Visit<'_>, group: &str) -> PageResult<Vec<GroupPosition>> {
    let offsets = share_offsets::describe(visit.client, group).await?.into_iter();
    let positions = offsets.filter_map(|(partition, it)| {
        let it = it.ok()?;
        Some(GroupPosition {
            group: group.to_owned(),
            partition,
            committed: it.start?,
            oldest: it.start?,
            end: None,
            behind: Behind { age_ms: None, records: it.lag? },
            in_flight: it.in_flight,
        })
    });
    Ok(positions.collect())
}

/// Finds the ends and the ages. Unlike [`count`] it keeps the lags, which leave out finished records.
async fn date_shared(visit: &Visit<'_>, positions: &mut [GroupPosition]) {
    if positions.is_empty() {
        return;
    }
    bound(visit, positions).await;
    date(visit, positions).await;
}

async fn of_consumers(visit: &Visit<'_>, topic: Option<&str>) -> PageResult<Lags> {
    let (mut lags, is_wanted) = (Lags::new(), |name: &str| topic.is_none_or(|it| it == name));
    let reports = reports::ask::<Vec<TopicLag>>(visit.client, &visit.live, &ReportQuery::TopicLags).await;
    if reports.values().all(Result::is_ok) {
        for it in reports.into_values().flatten().flatten().filter(|it| is_wanted(&it.topic)) {
            lags.entry((it.group, it.topic))
                .or_default()
                .add(Behind { age_ms: Some((it.seconds * 1000.0) as i64), records: it.records });
        }
        return Ok(lags);
    }
    let mut positions = Vec::new();
    for groups in visit.site.options.groups.list(visit.client).await?.chunks(GROUPS_AT_ONCE) {
        // A viewer who may list a group need not be allowed to describe it.
        let answers = join_all(groups.iter().map(|it| committed(visit, &it.id))).await;
        positions.extend(answers.into_iter().flatten().flatten().filter(|it| is_wanted(&it.partition.topic)));
    }
    count(visit, &mut positions).await;
    date(visit, &mut positions).await;
    for it in positions.into_iter().filter(|it| it.end.is_some()) {
        lags.entry((it.group, it.partition.topic)).or_default().add(it.behind);
    }
    Ok(lags)
}

/// The positions of one group, and what its brokers report if they do.
pub(crate) async fn of_group(
    visit: &Visit<'_>,
    group: &str,
) -> PageResult<(Vec<GroupPosition>, Option<GroupLag>)> {
    let mut positions = committed(visit, group).await?;
    count(visit, &mut positions).await;
    let Some(report) = reports::lags(visit.client, Some(group)).await.and_then(|mut it| it.remove(group))
    else {
        date(visit, &mut positions).await;
        return Ok((positions, None));
    };
    let ages: BTreeMap<_, _> = report
        .partitions
        .iter()
        .map(|it| (TopicPartition::new(&*it.topic, it.partition), (it.seconds * 1000.0) as i64))
        .collect();
    positions.iter_mut().for_each(|it| it.behind.age_ms = ages.get(&it.partition).copied());
    Ok((positions, Some(report)))
}

async fn committed(visit: &Visit<'_>, group: &str) -> PageResult<Vec<GroupPosition>> {
    let offsets = group_offsets::committed(visit.client, group).await?.into_iter();
    Ok(offsets
        .map(|(partition, it)| GroupPosition {
            group: group.to_owned(),
            partition,
            committed: it.offset,
            oldest: it.offset,
            end: None,
            behind: Behind::default(),
            in_flight: None,
        })
        .collect())
}

async fn count(visit: &Visit<'_>, positions: &mut [GroupPosition]) {
    bound(visit, positions).await;
    positions
        .iter_mut()
        .for_each(|it| it.behind.records = it.end.map_or(0, |end| (end - it.committed).max(0)));
}

/// Finds the end of each partition, and the oldest record that its log still holds.
async fn bound(visit: &Visit<'_>, positions: &mut [GroupPosition]) {
    let partitions: BTreeSet<_> = positions.iter().map(|it| it.partition.clone()).collect();
    let bounds = visit.bounds(&Vec::from_iter(partitions)).await;
    for it in positions {
        if let Some(&(start, end)) = bounds.get(&it.partition) {
            (it.end, it.oldest) = (Some(end), it.committed.clamp(start, end));
        }
    }
}

/// Takes the age of each lag from its first record.
async fn date(visit: &Visit<'_>, positions: &mut [GroupPosition]) {
    positions.sort_by_key(|it| Reverse(it.behind.records));
    let lagging = positions.partition_point(|it| it.behind.records > 0).min(DATED);
    for some in positions[..lagging].chunks_mut(8) {
        let dating = some.iter_mut().filter(|it| it.end.is_some()).map(async |it| {
            let written = fetch::time_of(visit.client, &it.partition, it.oldest).await;
            it.behind.age_ms = written.map(|at| (time::now_ms() - at).max(0));
        });
        join_all(dating).await;
    }
}
