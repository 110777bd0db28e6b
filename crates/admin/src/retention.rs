//! How many records a change of settings will delete.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::{Client, Error};
use milena_config::tables;
use milena_reports::{HostReport, ReportQuery};

use crate::configs::{self, Change, Entry, Kind, Source};
use crate::offsets::{self, at};
use crate::topics::{self, TopicDescription};
use crate::{TopicPartition, counted, live_brokers, log_dirs, reports, some_of, time};

/// The settings of a topic that delete records, with the names of their defaults.
const SETTINGS: [(&str, &str); 3] = [
    ("cleanup.policy", "log.cleanup.policy"),
    ("retention.ms", "log.retention.ms"),
    ("retention.bytes", "log.retention.bytes"),
];

/// What a topic keeps. A negative limit is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limits {
    ms: i64,
    bytes: i64,
    compacts: bool,
}

/// A warning about `changes` of a topic or of brokers; `None` if they delete no record that is there.
pub async fn warning(client: &Client, kind: Kind, name: &str, changes: &[Change]) -> Option<String> {
    let is_relevant = |it: &Change| SETTINGS.iter().any(|names| it.name() == key(kind, *names));
    if !matches!(kind, Kind::Topic | Kind::Broker) || !changes.iter().any(is_relevant) {
        return None;
    }
    match losses(client, kind, name, changes).await {
        Ok(losses) if losses.is_empty() => None,
        Ok(losses) => Some(format!("this change will delete {}", some_of(losses))),
        Err(error) => Some(format!("this change may delete records; their number is not known: {error}")),
    }
}

/// The words for each topic that loses records.
async fn losses(client: &Client, kind: Kind, name: &str, changes: &[Change]) -> Result<Vec<String>, Error> {
    let topics = match kind {
        Kind::Topic => topics::describe(client, &[name.to_owned()], i32::MAX)
            .await?
            .into_iter()
            .flatten()
            .collect::<Vec<_>>(),
        _ => topics::describe_all(client).await?,
    };
    let names = Vec::from_iter(topics.iter().map(|it| it.name.clone()));
    let defaults = match changes.iter().any(|it| matches!(it, Change::Unset(_))) {
        true => configs::of_any_broker(client).await?,
        false => Vec::new(),
    };
    // Without the right to this report, or on another kind of broker, there are none.
    let brokers = live_brokers(client);
    let mut hosts = reports::ask::<HostReport>(client, &brokers, &ReportQuery::Host).await.into_values();
    let omitted = hosts.find_map(Result::ok).unwrap_or_default().storage.omitted_settings;
    let mut losses = Vec::new();
    for (topic, entries) in topics.iter().zip(configs::describe(client, Kind::Topic, &names, false).await?) {
        let entries = entries?;
        let kept = omitted.iter().filter(|it| it.0 == topic.name).filter_map(|it| it.1.split_once('='));
        let kept = Vec::from_iter(kept);
        let still_kept =
            Vec::from_iter(kept.iter().copied().filter(|it| !ends(it.0, &entries, (kind, changes))));
        let now = limits(&entries, &kept, (kind, &[]), &defaults);
        let next = limits(&entries, &still_kept, (kind, changes), &defaults);
        // The broker refuses a value that cannot be read.
        let Some((now, next)) = now.zip(next).filter(|(now, next)| now != next) else { continue };
        let (deleted, all) = count(client, topic, now, next).await?;
        let of = format!("{} of topic {}", counted(all as usize, "record"), topic.name);
        if deleted > 0 {
            losses.push(format!("up to {deleted} of the {of}"));
        } else if next.compacts && !now.compacts && all > 0 {
            losses.push(format!("all but the latest of each key among the {of}"));
        }
    }
    Ok(losses)
}

/// The offsets that `next` deletes sooner than `now`, and all offsets.
async fn count(
    client: &Client,
    topic: &TopicDescription,
    now: Limits,
    next: Limits,
) -> Result<(i64, i64), Error> {
    let partitions =
        Vec::from_iter(topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index)));
    let starts = offsets::all_at(client, &partitions, at::EARLIEST).await?;
    let ends = offsets::all_at(client, &partitions, at::LATEST).await?;
    let shrinks = |now: i64, next: i64| next >= 0 && !(0..=next).contains(&now);
    let (mut young, mut sizes) = (BTreeMap::new(), BTreeMap::new());
    if shrinks(now.ms, next.ms) {
        young = offsets::all_at(client, &partitions, time::now_ms().saturating_sub(next.ms).max(0)).await?;
    }
    let leaders = BTreeSet::from_iter(topic.partitions.iter().filter_map(|it| it.leader));
    for broker in leaders.into_iter().filter(|_| shrinks(now.bytes, next.bytes)) {
        sizes.extend(log_dirs::sizes(client, broker, Some(topic)).await?);
    }
    let deleted = |it: &TopicPartition| {
        let (start, end) = (starts[it], ends[it]);
        // Without a young record the answer is -1.
        let by_age = young.get(it).map_or(0, |young| if *young < 0 { end } else { *young } - start);
        let excess = sizes
            .get(it)
            .filter(|it| **it > next.bytes)
            .map_or(0.0, |it| 1.0 - next.bytes as f64 / *it as f64);
        by_age.max(((end - start) as f64 * excess).ceil() as i64)
    };
    Ok((partitions.iter().map(deleted).sum(), partitions.iter().map(|it| ends[it] - starts[it]).sum()))
}

/// Whether the former value of an omitted setting ends: if that setting is named, and a policy also at a new limit.
fn ends(omitted: &str, entries: &[Entry], (kind, changes): (Kind, &[Change])) -> bool {
    SETTINGS.iter().any(|names| {
        let is_present =
            |new: &str| entries.iter().any(|it| it.name == names.0 && it.value.as_deref() == Some(new));
        let is_new_limit =
            |it: &Change| matches!(it, Change::Set(_, new) if !new.starts_with('-') && !is_present(new));
        let mut named = changes.iter().filter(|it| it.name() == key(kind, *names));
        named.any(|it| names.0 == omitted || (omitted == SETTINGS[0].0 && is_new_limit(it)))
    })
}

/// The limits of a topic with these `entries` and `kept` former values, after changes of its own settings or of those of brokers.
fn limits(
    entries: &[Entry],
    kept: &[(&str, &str)],
    (kind, changes): (Kind, &[Change]),
    defaults: &[Entry],
) -> Option<Limits> {
    let [policy, ms, bytes] = SETTINGS.map(|names| {
        let entry = entries.iter().find(|it| it.name == names.0)?;
        let applying = changes.iter().filter(|it| {
            it.name() == key(kind, names) && (kind == Kind::Topic || entry.source != Source::TOPIC)
        });
        let former = kept.iter().find(|it| it.0 == names.0).map(|it| it.1.to_owned());
        applying.into_iter().try_fold(former.or_else(|| entry.value.clone())?, |value, change| match change {
            Change::Set(_, new) => Some(new.clone()),
            Change::Unset(_) => inherited(names.0, defaults, kind == Kind::Topic),
            Change::Append(_, more) => Some(format!("{value},{more}")),
            Change::Subtract(_, less) => {
                Some(Vec::from_iter(value.split(',').filter(|it| !less.contains(it.trim()))).join(","))
            }
        })
    });
    let policy = policy?;
    let limit =
        |text: Option<String>| if policy.contains("delete") { text?.trim().parse().ok() } else { Some(-1) };
    Some(Limits { ms: limit(ms)?, bytes: limit(bytes)?, compacts: policy.contains("compact") })
}

/// The value of a topic's setting by these settings of a broker, with or without those that were set at run time.
pub fn inherited(name: &str, broker: &[Entry], is_dynamic: bool) -> Option<String> {
    let value = |name: &str| {
        let sources = broker.iter().find(|it| it.name == name)?.synonyms.iter();
        let is_static = |it: Source| ![Source::DYNAMIC_BROKER, Source::DYNAMIC_DEFAULT_BROKER].contains(&it);
        sources
            .filter(|it| it.name == name && (is_dynamic || is_static(it.source)))
            .find_map(|it| it.value.clone())
    };
    let row = tables::topic(name)?;
    let converted = row.synonyms().iter().find_map(|it| {
        let text = value(it.name)?;
        Some(text.parse().map_or(text, |number| it.unit.convert(number).to_string()))
    });
    converted.or(row.default.map(str::to_owned))
}

fn key(kind: Kind, (of_topic, of_broker): (&'static str, &'static str)) -> &'static str {
    if kind == Kind::Topic { of_topic } else { of_broker }
}
