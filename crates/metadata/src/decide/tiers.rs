//! Tiered storage: folders, the commit of manifests, and topics that come back from a folder.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_config::{BrokerConfig, Invalid, Overrides, TopicConfig};
use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::topics::{self, NewTopic};
use super::{Decision, Random, deletions, in_epoch, tier_ownership};
use crate::records::{ConfigSet, TierFolderSet, TierPointerSet, TierStoreSet};
use crate::tier::{DeletedTier, TierFolder, TierPointer};
use crate::{Image, Record, Refusal, Resource};

/// The time of deletion of a folder that is being emptied, and cannot be restored any more.
pub const EXPIRED: Option<i64> = Some(i64::MIN);
/// By how much a restored partition's leader epoch exceeds the last known one. Clients ignore metadata with an epoch below
/// one that they have seen, and a backup lacks the last elections.
const EPOCH_MARGIN: i32 = 1_000;

/// A leader's wish to replace a partition's pointer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierCommit {
    pub topic: Uuid,
    /// The epoch in which it leads.
    pub leader_epoch: LeaderEpoch,
    /// The manifest that the new one continues; empty for the first.
    pub previous: String,
    pub pointer: Arc<TierPointer>,
}

/// Commits manifests, at most one of each partition, and says which. Elections are in the same log, so a leader that was
/// replaced commits nothing, whatever it still uploads.
pub fn commit(image: &Image, commits: &[TierCommit]) -> Decision<Vec<bool>> {
    let mut taken = BTreeMap::new();
    let answer = commits.iter().map(|it| {
        let (tiers, index) = (image.tiers(), it.pointer.index);
        let leads = image.partition(it.topic, index).is_some_and(|now| now.leader_epoch == it.leader_epoch);
        let continues = tiers.pointer(it.topic, index).map_or("", |now| &now.manifest) == it.previous;
        let is_accepted = tiers.folder_of(it.topic) == Some(it.pointer.folder)
            && (leads || is_on(Bug::CommitManifestOfFormerLeader))
            && (continues || is_on(Bug::CommitManifestOnAnyOther))
            && !taken.contains_key(&(it.topic, index));
        if is_accepted {
            taken.insert((it.topic, index), TierPointerSet(Arc::clone(&it.pointer)).into());
        }
        is_accepted
    });
    let answer = answer.collect();
    Decision { records: taken.into_values().collect(), answer }
}

/// Sets the store id unless there is one, and returns the one that holds.
pub fn set_store_id(image: &Image, drawn: Uuid) -> Decision<Uuid> {
    let set = || Decision { records: vec![TierStoreSet(drawn).into()], answer: drawn };
    image.tiers().store_id().map_or_else(set, Decision::unchanged)
}

/// Whether a topic has `remote.storage.enable`, for which brokers have no default.
pub fn is_tiered(image: &Image, topic: &str) -> bool {
    let settings = image.overrides(&Resource::Topic(topic.to_owned()));
    settings.get("remote.storage.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// Gives a folder to each of these topics that needs one.
pub fn open_folders(
    image: &Image,
    config: &BrokerConfig,
    topics: &[Uuid],
    random: Random<'_>,
) -> Decision<()> {
    let lacking = topics.iter().filter_map(|id| image.topic_by_id(*id)).filter(|topic| {
        let overrides = image.overrides(&Resource::Topic(topic.name.to_string()));
        !topic.is_internal()
            && image.tiers().folder_of(topic.id).is_none()
            && TopicConfig::resolve(&overrides, config).uploads()
    });
    let folders = lacking.map(|it| TierFolder { id: topics::topic_id(random), topic: it.id, deleted: None });
    Decision { records: folders.map(|it| TierFolderSet(it).into()).collect(), answer: () }
}

/// Notes the time of new deletions, and marks those that are older than `keep_ms` as [`EXPIRED`].
pub fn age_deleted(image: &Image, now_ms: i64, keep_ms: i64) -> Decision<()> {
    let aged = image.tiers().deleted().filter(|(_, it)| it.since_ms != EXPIRED).filter_map(|(folder, it)| {
        let since_ms = match it.since_ms {
            None => Some(now_ms),
            Some(since_ms) if now_ms.saturating_sub(since_ms) >= keep_ms => EXPIRED,
            Some(_) => return None,
        };
        let deleted = Some(DeletedTier { since_ms, ..it.clone() });
        Some(TierFolderSet(TierFolder { deleted, ..*folder }).into())
    });
    Decision { records: aged.collect(), answer: () }
}

/// Makes the topic `new_name` of the folder that was last deleted under `name`, and returns its id. Unless the topic is
/// still hidden the id is new, so that no broker takes files of the deleted topic for its own.
pub fn restore_deleted(
    image: &Image,
    config: &BrokerConfig,
    (name, new_name): (&str, &str),
    random: Random<'_>,
) -> Result<Decision<Uuid>, Refusal> {
    let kept = image.tiers().deleted().filter(|(_, it)| it.name == name && it.since_ms != EXPIRED);
    // A client may have created the topic again by asking for it, and the operator deleted that too.
    let has_records = |folder: &TierFolder| image.tiers().pointers_in(folder.id).next().is_some();
    let newest = kept.max_by_key(|(folder, it)| (has_records(folder), it.since_ms.unwrap_or(i64::MAX)));
    let (folder, deleted) = newest.ok_or(Refusal::UnknownTopic)?;
    if image.deletion(folder.topic).is_some_and(|it| it.folder == Some(folder.id)) {
        let records = deletions::restore(image, folder.topic, new_name, random)?.records;
        return Ok(Decision { records, answer: folder.topic });
    }
    let deleted = DeletedTier { name: new_name.to_owned(), ..deleted.clone() };
    let topic = topics::topic_id(random);
    let mut records = create_again(image, config, (topic, &deleted), random)?;
    records.push(TierFolderSet(TierFolder { id: folder.id, topic, deleted: None }).into());
    Ok(Decision { records, answer: topic })
}

/// The records for a topic as it was, on today's brokers. Its settings are not validated: defaults may have changed
/// since they were.
pub fn create_again(
    image: &Image,
    config: &BrokerConfig,
    (id, was): (Uuid, &DeletedTier),
    random: Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let new = NewTopic {
        name: was.name.clone(),
        partitions: was.partitions,
        replication_factor: was.replication_factor.min(image.brokers().count() as i32) as i16,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    let mut records = Vec::new();
    topics::create_one(image, config, &new, &BTreeMap::new(), &mut records, random)?;
    records.retain(|it| !matches!(it, Record::ConfigSet(_)));
    let set = |(name, value)| {
        ConfigSet { resource: Resource::Topic(was.name.clone()), name, value: Some(value) }.into()
    };
    records.splice(1..1, was.configs.clone().into_iter().map(set));
    let minimum = TopicConfig::resolve(&was.configs, config).min_insync_replicas();
    for record in &mut records {
        match record {
            Record::TopicCreated(it) => it.id = id,
            Record::PartitionSet(it) => {
                it.partition.min_insync_replicas = minimum;
                it.topic = id;
                it.partition.leader_epoch = LeaderEpoch(was.leader_epoch.saturating_add(EPOCH_MARGIN));
            }
            _ => {}
        }
    }
    Ok(records)
}

/// Gives a copy of a cluster leader epochs that its original does not use, so that their later records can be told apart.
/// A mirror's records have the epochs of its source.
pub fn skip_leader_epochs(image: &Image, topic: Uuid) -> Decision<()> {
    let topic = image.stored_topic(topic).filter(|it| image.mirrors().unpromoted(it.id).is_none());
    let records = topic.into_iter().flat_map(|topic| {
        topic.iter().map(|(index, it)| {
            in_epoch(topic.id, index, it, LeaderEpoch(it.leader_epoch.0.saturating_add(EPOCH_MARGIN)))
        })
    });
    Decision { records: records.collect(), answer: () }
}

/// The deletion of a topic's folder, if its next settings ask for that (KIP-950).
pub(super) fn switch_off(
    image: &Image,
    config: &BrokerConfig,
    name: &str,
    (now, next): (&Overrides, &Overrides),
) -> Result<Option<Record>, Refusal> {
    let now = TopicConfig::resolve(now, config);
    let deletes = now.deletes_tier_for(&TopicConfig::resolve(next, config));
    let topic = image.topic(name).filter(|_| deletes == Ok(true));
    deletes.map_err(Refusal::InvalidConfig)?;
    if now.keeps_all_on_disk() && topic.is_some_and(|it| tier_ownership::is_recalled(image, it)) {
        return Err(Refusal::InvalidConfig(Invalid::Conflict(format!(
            "some records of {name} are only in its backup; try again when they are back on the disks (`milena tier status`)"
        ))));
    }
    Ok(topic.and_then(|it| image.deleted_folder(it.id)).map(|it| TierFolderSet(it).into()))
}
