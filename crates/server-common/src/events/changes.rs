//! Puts one command of the metadata log into words. Records state results, so causes are concluded from what else the
//! command changes. Partitions that change in the same way share one event.

use std::collections::BTreeMap;

use milena_config::tables;
use milena_metadata::records::{BrokerChanged, ConfigSet};
use milena_metadata::{BrokerId, Image, Partition, Record, Resource, names};
use milena_reports::TimelineEvent;
use milena_wire::Uuid;

/// Partitions that an event names.
const NAMED: usize = 10;
/// Most ranges of partitions that it lists beside them.
const RANGES: usize = 10_000;

/// How the event begins that ends the undo of a topic.
pub(super) const ERASURE: &str = "deleted topic";

/// Kind, message and cause of an event.
type Wording = (&'static str, String, Option<String>);

/// The events of `records`, which were applied to `before`; without their time.
pub(super) fn describe(before: &Image, records: &[Record]) -> Vec<TimelineEvent> {
    let event = |(kind, message, cause): Wording| TimelineEvent {
        kind: kind.to_owned(),
        message,
        cause,
        ..Default::default()
    };
    let hides = records.iter().any(|it| matches!(it, Record::TopicHidden(_)));
    let single = records.iter().filter_map(|record| match record {
        Record::TopicDeleted(it) if hides => pushed_out(before, it.id),
        _ => of_record(before, record).map(|(kind, message)| (kind, message, None)),
    });
    let mut events: Vec<_> = single.map(event).collect();
    let leaving: BTreeMap<_, _> = records.iter().filter_map(leaving_broker).collect();
    // A command may change a partition more than once.
    let (mut latest, mut shared) = (BTreeMap::new(), BTreeMap::<Wording, Vec<(&str, i32)>>::new());
    for record in records {
        let Record::PartitionSet(set) = record else { continue };
        let Some(topic) = before.topic_by_id(set.topic) else { continue };
        let old = latest.insert((set.topic, set.index), &set.partition);
        let wordings = match old.or(topic.partition(set.index).map(|it| &**it)) {
            Some(old) => of_partition(old, &set.partition, &leaving),
            None => vec![("topic", format!("partitions added to topic {}", topic.name), None)],
        };
        for wording in wordings {
            shared.entry(wording).or_default().push((&topic.name, set.index));
        }
    }
    events.extend(shared.into_iter().map(|(wording, partitions)| {
        let names: Vec<_> =
            partitions.iter().take(NAMED).map(|(topic, index)| format!("{topic}-{index}")).collect();
        let count = partitions.len();
        TimelineEvent {
            details: [("count".to_owned(), count.to_string()), ("partitions".to_owned(), names.join(","))]
                .into(),
            partition_ranges: if count > NAMED { ranges(partitions) } else { BTreeMap::new() },
            ..event(wording)
        }
    }));
    events
}

/// A topic that is erased by the command that hides others.
fn pushed_out(before: &Image, id: Uuid) -> Option<Wording> {
    let name = before.deletion(id).map_or(&*before.stored_topic(id)?.name, |it| &it.name);
    let cause = (!names::is_internal(name)).then_some("later deletions have reached milena.undo.max.topics");
    Some(("topic", format!("{ERASURE} {name} erased"), cause.map(str::to_owned)))
}

fn ranges(mut partitions: Vec<(&str, i32)>) -> BTreeMap<String, Vec<[i32; 2]>> {
    partitions.sort_unstable();
    let mut ranges = BTreeMap::<String, Vec<[i32; 2]>>::new();
    for run in partitions.chunk_by(|one, next| one.0 == next.0 && next.1 - one.1 <= 1).take(RANGES) {
        ranges.entry(run[0].0.to_owned()).or_default().push([run[0].1, run[run.len() - 1].1]);
    }
    ranges
}

/// Kind and message for a record that is not about a partition. Records with secrets are named, never printed.
fn of_record(before: &Image, record: &Record) -> Option<(&'static str, String)> {
    Some(match record {
        Record::BrokerRegistered(it) => ("broker", format!("broker {} registered", it.id)),
        Record::BrokerUnregistered(it) => ("broker", format!("broker {} unregistered", it.id)),
        Record::BrokerChanged(it) => {
            ("fencing", format!("broker {} {}", it.id, absence(it).unwrap_or("is unfenced")))
        }
        Record::TopicCreated(it) => ("topic", format!("topic {} created", it.name)),
        Record::TopicDeleted(it) => match before.deletion(it.id) {
            Some(it) => ("topic", format!("{ERASURE} {} erased", it.name)),
            None => ("topic", format!("topic {} deleted", before.topic_by_id(it.id)?.name)),
        },
        Record::TopicHidden(it) => ("topic", format!("topic {} deleted", before.topic_by_id(it.0.id)?.name)),
        Record::TopicRestored(it) => {
            ("topic", format!("topic {} restored as {}", before.deletion(it.id)?.name, it.name))
        }
        Record::ConfigSet(ConfigSet { resource: Resource::Topic(name), .. }) if names::is_hidden(name) => {
            return None;
        }
        Record::ConfigSet(it) => ("setting", setting(before, it)),
        Record::FeatureSet(it) => ("setting", format!("feature {} set to level {}", it.name, it.level)),
        Record::QuotaSet(it) => {
            let change = it.limit.map_or("removed".to_owned(), |limit| format!("set to {}", limit.get()));
            ("setting", format!("quota {} of {} {change}", it.kind.name(), it.entity))
        }
        Record::MirrorSet(it) if before.mirrors().get(&it.0.name).is_none() => {
            ("mirror", format!("mirror {} of {} created", it.0.name, it.0.bootstrap))
        }
        Record::MirrorRemoved(it) => ("mirror", format!("mirror {} deleted", it.name)),
        Record::MirroredTopicSet(it) if !it.0.mirror.is_empty() => {
            let (topic, colon) = (&it.0, if it.0.reason.is_empty() { "" } else { ": " });
            let state = topic.state.name();
            (
                "mirror",
                format!("topic {} of mirror {} is {state}{colon}{}", topic.name, topic.mirror, topic.reason),
            )
        }
        Record::AclAdded(it) => ("security", format!("ACL added: {}", it.0)),
        Record::AclRemoved(it) => ("security", format!("ACL removed: {}", it.0)),
        Record::ScramCredentialSet(it) => {
            let change = if it.credential.is_some() { "set" } else { "removed" };
            ("security", format!("{} password of user {} {change}", it.hash.mechanism(), it.user))
        }
        _ => return None,
    })
}

fn absence(change: &BrokerChanged) -> Option<&'static str> {
    change.fenced.then_some("is fenced").or(change.in_controlled_shutdown.then_some("is shutting down"))
}

/// The broker that a record takes out of service, and how.
fn leaving_broker(record: &Record) -> Option<(BrokerId, &'static str)> {
    match record {
        Record::BrokerChanged(it) => Some((it.id, absence(it)?)),
        Record::BrokerRegistered(it) => Some((it.id, "has restarted")),
        Record::BrokerUnregistered(it) => Some((it.id, "is unregistered")),
        _ => None,
    }
}

fn setting(before: &Image, set: &ConfigSet) -> String {
    let owner = match &set.resource {
        Resource::Topic(name) => format!("topic {name}"),
        Resource::Broker(id) if id.is_empty() => "all brokers".to_owned(),
        Resource::Broker(id) => format!("broker {id}"),
        Resource::Group(name) => format!("group {name}"),
        Resource::ClientMetrics(name) => format!("client metrics {name}"),
    };
    let old = shown_value(set, before.overrides(&set.resource).get(&set.name));
    format!("{} of {owner} changed from {old} to {}", set.name, shown_value(set, set.value.as_ref()))
}

/// A value of the setting that `set` changes, as logs may show it.
pub(crate) fn shown_value(set: &ConfigSet, value: Option<&String>) -> String {
    // An unknown setting may be a secret, and an address may contain one.
    let is_public = !matches!(set.resource, Resource::Broker(_))
        || tables::broker(&set.name).is_some_and(|(_, _, row)| !row.is_sensitive());
    match value {
        None => "the default".to_owned(),
        Some(value) if is_public && !value.contains(['@', '?']) => value.clone(),
        Some(_) => "a hidden value".to_owned(),
    }
}

fn of_partition(old: &Partition, new: &Partition, leaving: &BTreeMap<BrokerId, &str>) -> Vec<Wording> {
    let why_gone = |id: BrokerId| match leaving.get(&id) {
        Some(how) => Some(format!("broker {id} {how}")),
        None if !new.replicas.contains(&id) => Some("the replica was reassigned".to_owned()),
        None => new.is_lost(id).then(|| format!("the log on broker {id} has failed")),
    };
    let mut wordings = Vec::new();
    if old.leader != new.leader {
        let name = |leader: Option<BrokerId>| leader.map_or("none".to_owned(), |id| format!("broker {id}"));
        let cause = match old.leader.and_then(why_gone) {
            _ if new.is_elected_uncleanly(old) => {
                "unclean election: acknowledged records may be lost".to_owned()
            }
            Some(cause) => cause,
            None if old.leader.is_none() => "an eligible replica is available again".to_owned(),
            None if old.leader.is_some_and(|id| !new.isr.contains(&id)) => {
                "the leader left the ISR".to_owned()
            }
            None if new.has_preferred_leader() => "election of the preferred replica".to_owned(),
            None => "the leadership was handed over".to_owned(),
        };
        let message = format!("leader changed from {} to {}", name(old.leader), name(new.leader));
        wordings.push(("election", message, Some(cause)));
    }
    for id in old.isr.iter().filter(|id| !new.isr.contains(id)) {
        // A leader only removes followers, and stays the leader.
        let lagged = (old.leader == new.leader).then(|| "it did not keep up with the leader".to_owned());
        wordings.push(("isr", format!("broker {id} left the ISR"), why_gone(*id).or(lagged)));
    }
    for id in new.isr.iter().filter(|id| !old.isr.contains(id)) {
        let cause = if new.leader == Some(*id) { "it was elected" } else { "it has caught up" };
        wordings.push(("isr", format!("broker {id} joined the ISR"), Some(cause.to_owned())));
    }
    if (&old.replicas, &old.adding, &old.removing) != (&new.replicas, &new.adding, &new.removing) {
        let target: Vec<_> =
            new.replicas.iter().filter(|id| !new.removing.contains(id)).map(BrokerId::to_string).collect();
        let state = if new.is_reassigning() { "are moving to" } else { "are now on" };
        wordings.push(("reassignment", format!("replicas {state} brokers {}", target.join(",")), None));
    }
    wordings
}
