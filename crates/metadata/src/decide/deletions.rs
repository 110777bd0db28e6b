//! Removes topics, restores them, and erases them; see [`crate::deletion`]. No other decision takes a topic away.

use std::collections::{BTreeMap, BTreeSet};

use milena_config::BrokerConfig;
use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::mirrors::removal;
use super::tiers::EXPIRED;
use super::topics::{self, DeletedTopic, TopicToDelete};
use super::{Decision, Random, in_epoch, protection, replacements};
use crate::deletion::{Deletion, OwedMarker};
use crate::records::{PublicIdSet, TierFolderSet, TopicDeleted, TopicHidden, TopicRestored};
use crate::tier::{DeletedTier, TierFolder};
use crate::{Image, PublicTopicId, Record, Refusal, Topic};

/// Hidden partitions for each of `milena.undo.max.topics`. They take memory, and time in every failover.
const PARTITIONS_PER_TOPIC: usize = 10;

/// What becomes of the records of a topic that is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// They stay for the undo, if the cluster has one.
    Keep {
        /// In milliseconds since 1970.
        now_ms: i64,
    },
    /// They must stay, because a restored topic takes the name.
    Replace {
        /// In milliseconds since 1970.
        now_ms: i64,
    },
    /// They are gone for good.
    Erase,
}

/// Takes a topic away from its clients, unless it is protected.
pub fn remove(
    image: &Image,
    config: &BrokerConfig,
    topic: &Topic,
    how: Removal,
) -> Result<Vec<Record>, Refusal> {
    protection::check_deletion(image, config, &topic.name)?;
    match (how, can_hide(image, config, topic)) {
        (Removal::Keep { now_ms }, true) => Ok(hide(image, topic, now_ms, false).collect()),
        (Removal::Replace { now_ms }, true) => Ok(hide(image, topic, now_ms, true).collect()),
        (Removal::Replace { .. }, false) => Err(Refusal::NotReplaceable(topic.name.to_string())),
        (Removal::Keep { .. }, false) | (Removal::Erase, _) => Ok(vec![TopicDeleted { id: topic.id }.into()]),
    }
}

/// As [`topics::delete`], but hides the topics where that is possible. Older ones give way to them.
pub fn delete(
    image: &Image,
    config: &BrokerConfig,
    wanted: &[TopicToDelete],
    now_ms: i64,
) -> Result<Decision<Vec<DeletedTopic>>, Refusal> {
    let answer = topics::delete(image, config, wanted)?.answer;
    let deleted = Vec::from_iter(
        answer
            .iter()
            .filter(|it| it.outcome.is_ok())
            .filter_map(|it| image.public_topic(PublicTopicId(it.id))),
    );
    let older = Vec::from_iter(image.deletions().into_iter().map(|(_, topic)| topic));
    let candidates = older.iter().chain(deleted.iter().filter(|it| can_hide(image, config, it)));
    let kept = within_bounds(config, candidates.copied());
    let mut records = erase(image, older.iter().map(|it| it.id).filter(|id| !kept.contains(id))).records;
    for topic in deleted {
        let how = if kept.contains(&topic.id) { Removal::Keep { now_ms } } else { Removal::Erase };
        records.extend(remove(image, config, topic, how)?);
    }
    Ok(Decision { records, answer })
}

/// Brings a hidden topic back as `name`. It has one public id for each name.
pub fn restore(image: &Image, id: Uuid, name: &str, random: Random<'_>) -> Result<Decision<()>, Refusal> {
    let deletion = image.deletion(id).filter(|it| is_restorable(image, it));
    let (deletion, topic) = deletion.zip(image.stored_topic(id)).ok_or(Refusal::NotRestorable)?;
    if crate::names::is_internal(name) {
        return Err(Refusal::ProhibitedTopic(name.to_owned()));
    }
    topics::check_name(image, name, &BTreeMap::new())?;
    if let Some(copy) = image.mirrors().unpromoted(id).filter(|it| it.name != name && !removal::has_left(it))
    {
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
        let public_id = id_for_name(image, deletion, name).unwrap_or_else(|| topics::topic_id(random));
        records.push(PublicIdSet { id, public_id }.into());
    }
    records.extend(next_epochs(topic, image.deleted_epochs.first_of(name)));
    records.extend(replacements::note_for(image, deletion, name));
    records.extend(
        deletion.folder.map(|it| TierFolderSet(TierFolder { id: it, topic: id, deleted: None }).into()),
    );
    records.extend(removal::promote_restored(&image.with(image.index(), &records), id));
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
        if !config.delete_topic_enable() {
            return Err(Refusal::DeletionDisabled);
        }
        records = remove(image, config, present, Removal::Replace { now_ms })?;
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
pub fn oldest(image: &Image, needed: u64, bytes: impl Fn(&Topic) -> Option<u64>) -> Vec<Uuid> {
    let sizes = Vec::from_iter(image.deletions().into_iter().filter_map(|(_, it)| Some((it.id, bytes(it)?))));
    let mut surplus = sizes.iter().map(|it| it.1).fold(0, u64::saturating_add).checked_sub(needed);
    let mut chosen = Vec::new();
    // From the newest on, a topic stays if the rest is enough.
    for (id, bytes) in sizes.into_iter().rev() {
        match surplus.and_then(|it| it.checked_sub(bytes)) {
            Some(left) => surplus = Some(left),
            None => chosen.insert(0, id),
        }
    }
    chosen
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

/// The public id of a hidden topic under another name; `None` if a mirror has given that id to another topic.
///
/// It is the present id, combined with the hashes of both names by exclusive or. So a name that returns gets its id back,
/// and no former name is stored. The hash must be the same in every release.
fn id_for_name(image: &Image, deletion: &Deletion, name: &str) -> Option<Uuid> {
    const ODD: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
    let number = |id: Uuid| u128::from_be_bytes(id.0);
    let mix = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul(ODD).rotate_left(64);
    let hash = |name: &str| name.bytes().fold(number(deletion.id), mix);
    // The first byte stays, so that the id's text does not begin with a dash.
    let difference = (hash(&deletion.name) ^ hash(name)) >> 8;
    let id = Uuid((number(image.to_public(deletion.id).0) ^ difference).to_be_bytes());
    let is_free = image.stored_topic(id).is_none() && !image.exchanged_ids.contains_key(&id);
    (id == deletion.id || is_free).then_some(id)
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
