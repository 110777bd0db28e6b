//! Deletions that can be undone: hides topics, restores them, and erases them. See [`crate::deletion`].

use std::collections::{BTreeMap, BTreeSet};

use milena_config::BrokerConfig;
use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::mirrors::in_epoch;
use super::tiers::EXPIRED;
use super::topics::{self, DeletedTopic, TopicToDelete};
use super::{Decision, Random};
use crate::deletion::{Deletion, OwedMarker};
use crate::records::{PublicIdSet, TierFolderSet, TopicDeleted, TopicHidden, TopicRestored};
use crate::tier::{DeletedTier, TierFolder};
use crate::{Image, Record, Refusal, Topic};

/// Hidden partitions for each of `milena.undo.max.topics`. They take memory, and time in every failover.
const PARTITIONS_PER_TOPIC: usize = 10;

/// As [`topics::delete`], but hides the topics where that is possible. Older ones give way to them.
pub fn delete(
    image: &Image,
    config: &BrokerConfig,
    wanted: &[TopicToDelete],
    now_ms: i64,
) -> Result<Decision<Vec<DeletedTopic>>, Refusal> {
    let answer = topics::delete(image, config, wanted)?.answer;
    let deleted = Vec::from_iter(
        answer.iter().filter(|it| it.outcome.is_ok()).filter_map(|it| image.topic_by_public_id(it.id)),
    );
    let older = Vec::from_iter(image.deletions().into_iter().map(|(_, topic)| topic));
    let candidates = older.iter().chain(deleted.iter().filter(|it| can_hide(image, config, it)));
    let kept = within_bounds(config, candidates.copied());
    let mut records = erase(image, older.iter().map(|it| it.id).filter(|id| !kept.contains(id))).records;
    for topic in deleted {
        match kept.contains(&topic.id) {
            true => records.extend(hide(image, topic, now_ms, false)),
            false => records.push(TopicDeleted { id: topic.id }.into()),
        }
    }
    Ok(Decision { records, answer })
}

/// Brings a hidden topic back as `name`. With another name it gets a new public id.
pub fn restore(image: &Image, id: Uuid, name: &str, random: Random<'_>) -> Result<Decision<()>, Refusal> {
    let deletion = image.deletion(id).filter(|it| is_restorable(image, it));
    let (deletion, topic) = deletion.zip(image.stored_topic(id)).ok_or(Refusal::NotRestorable)?;
    if crate::names::is_internal(name) {
        return Err(Refusal::ProhibitedTopic(name.to_owned()));
    }
    topics::check_name(image, name, &BTreeMap::new())?;
    if let Some(copy) = image.mirrors().unpromoted(id).filter(|it| it.name != name) {
        return Err(Refusal::InvalidTopicName(format!(
            "A copy of the mirror {} returns only under its own name.",
            copy.mirror
        )));
    }
    // A producer's next transaction could get in front of the marker.
    if let Some(&OwedMarker { partition, .. }) = deletion.markers.first() {
        let replicas = topic.partition(partition).into_iter().flat_map(|it| &it.replicas).map(|id| id.0);
        return Err(Refusal::OwesMarker {
            topic: deletion.name.clone(),
            partition,
            replicas: replicas.collect(),
        });
    }
    let mut records = vec![TopicRestored { id, name: name.to_owned() }.into()];
    if name != deletion.name {
        records.push(PublicIdSet { id, public_id: topics::topic_id(random) }.into());
    }
    records.extend(next_epochs(topic, image.deleted_epochs.first_of(name)));
    records.extend(
        deletion.folder.map(|it| TierFolderSet(TierFolder { id: it, topic: id, deleted: None }).into()),
    );
    Ok(Decision { records, answer: () })
}

/// As [`restore`], and hides a topic that has the name. Between two commands a client would create that again.
pub fn replace(
    image: &Image,
    config: &BrokerConfig,
    (id, name): (Uuid, &str),
    now_ms: i64,
    random: Random<'_>,
) -> Result<Decision<()>, Refusal> {
    let mut records = Vec::new();
    if let Some(present) = image.topic(name) {
        let deleted =
            topics::delete(image, config, &[TopicToDelete { name: Some(name.to_owned()), id: Uuid::ZERO }])?;
        deleted.answer.into_iter().try_for_each(|it| it.outcome)?;
        if !can_hide(image, config, present) {
            return Err(Refusal::NotReplaceable(name.to_owned()));
        }
        records.extend(hide(image, present, now_ms, true));
    }
    records.extend(restore(&image.with(image.index(), &records), id, name, random)?.records);
    Ok(Decision { records, answer: () })
}

/// Erases the logs of those topics that are hidden, and returns their former names.
pub fn erase(image: &Image, ids: impl IntoIterator<Item = Uuid>) -> Decision<Vec<String>> {
    let hidden = ids.into_iter().filter_map(|id| image.deletion(id));
    let (records, answer) =
        hidden.map(|it| (Record::from(TopicDeleted { id: it.id }), it.name.clone())).unzip();
    Decision { records, answer }
}

/// Erases all deleted topics of this name, also in tiered storage. Returns whether there were any.
pub fn purge(image: &Image, name: &str) -> Decision<bool> {
    let mut records =
        erase(image, image.deletions.values().filter(|it| it.name == name).map(|it| it.id)).records;
    for (folder, it) in image.tiers().deleted().filter(|(_, it)| it.name == name && it.since_ms != EXPIRED) {
        let deleted = Some(DeletedTier { since_ms: EXPIRED, ..it.clone() });
        records.push(TierFolderSet(TierFolder { deleted, ..*folder }).into());
    }
    Decision { answer: !records.is_empty(), records }
}

/// The hidden topics whose time is over, or which the settings have no place for.
pub fn expired(image: &Image, config: &BrokerConfig, now_ms: i64) -> Vec<Uuid> {
    let all = image.deletions();
    let is_due =
        |it: &Deletion| config.undo_ms() == 0 || now_ms >= it.expires_ms(config) || !is_restorable(image, it);
    let kept = within_bounds(config, all.iter().filter(|it| !is_due(it.0)).map(|it| it.1));
    all.iter().map(|it| it.0.id).filter(|id| !kept.contains(id)).collect()
}

/// The oldest hidden topics that together free `needed` bytes of a disk. `bytes` is `None` for one that has nothing there.
pub fn oldest(image: &Image, mut needed: u64, bytes: impl Fn(&Topic) -> Option<u64>) -> Vec<Uuid> {
    let sizes = image.deletions().into_iter().filter_map(|(_, topic)| Some((topic.id, bytes(topic)?)));
    let chosen = sizes.take_while(|(_, bytes)| {
        let is_needed = needed > 0;
        needed = needed.saturating_sub(*bytes);
        is_needed
    });
    chosen.map(|(id, _)| id).collect()
}

/// Notes markers as owed or as written. Those of topics that are not hidden are left out.
pub fn note_markers(image: &Image, markers: &[(Uuid, OwedMarker)], are_owed: bool) -> Vec<Record> {
    let mut changed = BTreeMap::new();
    for (id, marker) in markers.iter().filter(|(id, it)| image.stored_partition(*id, it.partition).is_some())
    {
        if let Some(deletion) = image.deletion(*id).filter(|it| it.markers.contains(marker) != are_owed) {
            let owed = &mut changed.entry(id).or_insert_with(|| deletion.clone()).markers;
            owed.retain(|it| it != marker);
            owed.extend(are_owed.then_some(*marker));
        }
    }
    changed.into_values().map(|it| TopicHidden(it).into()).collect()
}

/// Internal topics are only copies of what the Raft groups have.
fn can_hide(image: &Image, config: &BrokerConfig, topic: &Topic) -> bool {
    image.undo_ms(config).is_ok() && !topic.is_internal()
}

fn hide<'a>(
    image: &Image,
    topic: &'a Topic,
    time_ms: i64,
    is_replaced: bool,
) -> impl Iterator<Item = Record> + use<'a> {
    let (id, name, folder) = (topic.id, topic.name.to_string(), image.tiers().folder_of(topic.id));
    let deletion = Deletion {
        id,
        name,
        time_ms,
        sequence: image.index(),
        folder,
        is_replaced,
        has_lost_replicas: false,
        markers: Vec::new(),
    };
    [TopicHidden(deletion).into()].into_iter().chain(next_epochs(topic, LeaderEpoch(0)))
}

/// Brokers open a renamed log anew, so its followers must report their positions again.
fn next_epochs(topic: &Topic, above: LeaderEpoch) -> impl Iterator<Item = Record> {
    topic.iter().map(move |(index, it)| {
        in_epoch(topic.id, index, it, LeaderEpoch(it.leader_epoch.max(above).0.saturating_add(1)))
    })
}

/// The last of these topics, as many as may be hidden; at least one.
fn within_bounds<'a>(
    config: &BrokerConfig,
    topics: impl DoubleEndedIterator<Item = &'a Topic>,
) -> BTreeSet<Uuid> {
    let (most, mut partitions) = (config.undo_max_topics() as usize, 0);
    let kept = topics.rev().take(most).take_while(|topic| {
        let has_place = partitions < most * PARTITIONS_PER_TOPIC;
        partitions += topic.partitions.len();
        has_place
    });
    kept.map(|it| it.id).collect()
}

/// A topic needs its objects in the store. A copy needs its mirror, or nothing could promote it.
fn is_restorable(image: &Image, deletion: &Deletion) -> bool {
    let deleted = |folder| image.tiers.folders.get(&folder)?.deleted.as_ref();
    deletion.folder.is_none_or(|it| deleted(it).is_some_and(|it| it.since_ms != EXPIRED))
        && image.mirrors().unpromoted(deletion.id).is_none_or(|it| !it.mirror.is_empty())
}
