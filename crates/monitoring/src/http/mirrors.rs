//! Metrics of mirrors. Leaders report the lag of their partitions, and the coordinator what holds for a whole mirror, so
//! that sums over all brokers are correct. A value that is not known has no sample.

use std::collections::BTreeMap;

use milena_metadata::Image;
use milena_metadata::mirror::MirrorState;
use milena_mirror_manager::{LATE_RECORDS, MirrorManager};
use milena_reports::mirrors::MirrorProgress;

use super::exposition::{Kind, Page};

/// Most topics of one mirror that have series; those with the longest lag.
const MAX_TOPICS: usize = 1_000;
/// Each has a series even without a topic, so that an alert on it ends.
const STATES: [&str; 5] = ["mirroring", "paused", "failed", "promoting", "promoted"];

/// The name of a mirror, and what this broker knows about it.
type Known<'a> = (&'a str, MirrorProgress);

/// The partitions of one topic that this broker leads.
#[derive(Default)]
struct TopicLag {
    records: Option<f64>,
    seconds: Option<f64>,
}

type OfLag = fn(&TopicLag) -> Option<f64>;

pub(super) fn render(page: &mut Page, manager: &MirrorManager, image: &Image) {
    let all: Vec<Known<'_>> =
        image.mirrors().all().map(|it| (it.name.as_str(), manager.progress(&it.name))).collect();
    if all.is_empty() {
        return;
    }
    lags(page, &all);
    let help = "Bytes that this broker has copied from the source.";
    each(page, ("milena_mirror_copied_bytes_total", Kind::Counter, help), &all, &|(_, it)| {
        Some(it.copied_bytes as f64)
    });
    let help = "Partitions led here that should be copied, and have no recent answer of the source.";
    each(page, ("milena_mirror_stalled_partitions", Kind::Gauge, help), &all, &|(_, it)| {
        let entry = |name: &str| image.mirrors().topic(image.topic(name)?.id);
        let silent = it.partitions.iter().filter(|it| !it.is_current);
        Some(silent.filter(|it| entry(&it.topic).is_some_and(|it| it.state.is_copying())).count() as f64)
    });
    let supervised: Vec<_> = all.into_iter().filter(|(_, it)| it.supervision.is_some()).collect();
    let help = "1 if a consistent failover is possible now, and would lose only a short lag.";
    each(page, ("milena_mirror_failover_ready", Kind::Gauge, help), &supervised, &|(mirror, _)| {
        manager.is_ready(mirror).map(f64::from)
    });
    whole_mirrors(page, &supervised, image);
}

fn lags(page: &mut Page, all: &[Known<'_>]) {
    let mut series = Vec::new();
    for (mirror, progress) in all {
        let mut topics = BTreeMap::<&str, TopicLag>::new();
        for it in progress.partitions.iter().filter(|it| !it.is_promoted) {
            let sum = topics.entry(&it.topic).or_default();
            sum.records =
                sum.records.into_iter().chain(it.lag_records().map(|it| it as f64)).reduce(|a, b| a + b);
            sum.seconds = sum.seconds.into_iter().chain(it.lag_seconds).reduce(f64::max);
        }
        let mut topics = Vec::from_iter(topics);
        topics.sort_by(|a, b| b.1.seconds.unwrap_or(0.0).total_cmp(&a.1.seconds.unwrap_or(0.0)));
        series.extend(topics.into_iter().take(MAX_TOPICS).map(|(topic, lag)| (mirror, topic, lag)));
    }
    let families: [(&str, &str, OfLag); 2] = [
        ("milena_mirror_lag_records", "Records of the source that are not here, by its last answer.", |it| {
            it.records
        }),
        (
            "milena_mirror_lag_seconds",
            "Age of the newest end of the source that the copy has reached.",
            |it| it.seconds,
        ),
    ];
    for (name, help, of) in families {
        let mut family = page.family(name, Kind::Gauge, help);
        for (mirror, topic, lag) in &series {
            of(lag)
                .into_iter()
                .for_each(|value| family.sample(&[("mirror", mirror), ("topic", topic)], value));
        }
    }
}

fn whole_mirrors(page: &mut Page, all: &[Known<'_>], image: &Image) {
    let mut family = page.family("milena_mirror_topics", Kind::Gauge, "Topics of the mirror in each state.");
    for (mirror, _) in all {
        for state in STATES {
            let count =
                image.mirrored_topics(mirror).filter(|(entry, _)| entry.state.name() == state).count();
            family.sample(&[("mirror", mirror), ("state", &state)], count);
        }
    }
    let help = "Offsets that the source deleted before they were copied, until an operator accepts the loss.";
    each(page, ("milena_mirror_lost_records", Kind::Gauge, help), all, &|(mirror, _)| {
        let topics = image.mirrored_topics(mirror).filter(|(entry, _)| entry.state != MirrorState::Promoted);
        let notes = topics
            .flat_map(|(_, topic)| topic.iter().map(|(index, _)| image.mirrors().partition(topic.id, index)));
        Some(notes.map(|it| it.lost.iter().map(|lost| lost.end - lost.start).sum::<i64>()).sum::<i64>() as f64)
    });
    let help = "Promoted topics to which producers have still written at the source.";
    each(page, ("milena_mirror_topics_with_late_records", Kind::Gauge, help), all, &|(mirror, _)| {
        Some(
            image.mirrored_topics(mirror).filter(|(entry, _)| entry.reason.starts_with(LATE_RECORDS)).count()
                as f64,
        )
    });
    let help = "Age of the copied offsets of groups.";
    each(page, ("milena_mirror_offsets_age_seconds", Kind::Gauge, help), all, &|(_, it)| {
        it.supervision.as_ref()?.offsets_age_seconds
    });
    let help = "For how long the source's topics and groups could not be read; 0 while they can.";
    each(page, ("milena_mirror_source_error_seconds", Kind::Gauge, help), all, &|(_, it)| {
        Some(it.supervision.as_ref()?.error_seconds)
    });
}

/// A family with a sample for each mirror.
fn each(
    page: &mut Page,
    (name, kind, help): (&str, Kind, &str),
    all: &[Known<'_>],
    of: &dyn Fn(&Known<'_>) -> Option<f64>,
) {
    let mut family = page.family(name, kind, help);
    for known in all {
        of(known).into_iter().for_each(|value| family.sample(&[("mirror", &known.0)], value));
    }
}
