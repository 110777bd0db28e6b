//! Follows what the source has changed: topics, partitions, leader epochs, settings and ACLs. It never copies the
//! deletion of a topic.

use std::collections::{BTreeMap, BTreeSet};

use milena_config::{BrokerConfig, Overrides};
use milena_security::Acl;
use milena_wire::Uuid;

use super::{epoch_above, in_state, kept_above, mirror_set, settings};
use crate::decide::partitions::{self, MorePartitions};
use crate::decide::topics::{self, MAX_PARTITIONS, NewTopic};
use crate::decide::{Decision, Random};
use crate::mirror::{Mirror, MirrorFault, MirrorState, MirroredTopic};
use crate::records::{AclAdded, AclRemoved, ConfigSet, MirroredTopicSet};
use crate::{Image, Record, Refusal, Resource, Topic};

/// A topic of the source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceTopic {
    /// Its name.
    pub name: String,
    /// Its id; zero if the source has no topic ids.
    pub id: Uuid,
    /// The leader epoch of each partition; -1 where it is unknown.
    pub leader_epochs: Vec<i32>,
    /// The [chosen](settings::choose) settings; `None` if they could not be read.
    pub overrides: Option<Overrides>,
}

/// The topics of a source that a mirror selects.
#[derive(Debug, Clone, Default)]
pub struct SourceTopics {
    /// Those that it describes.
    pub topics: Vec<SourceTopic>,
    /// Those that it is known to have deleted.
    pub deleted: BTreeSet<String>,
}

/// Topics of the source that are not followed, each with the reason.
pub type LeftOut = Vec<(String, String)>;

/// Makes the topics of a mirror like those of its source. One decision creates a bounded number of partitions; the caller
/// repeats it until it has no records.
pub fn follow_topics(
    image: &Image,
    config: &BrokerConfig,
    (mirror, source): (&Mirror, &SourceTopics),
    now_ms: i64,
    random: Random<'_>,
) -> Decision<LeftOut> {
    let entries: BTreeMap<_, _> = image.mirrors().topics_of(&mirror.name).map(|it| (&it.name, it)).collect();
    let (mut next, mut decision) = (image.clone(), Decision::unchanged(LeftOut::new()));
    for theirs in &source.topics {
        if decision.records.len() >= MAX_PARTITIONS {
            break;
        }
        let records = match entries.get(&theirs.name).map(|entry| (entry, image.topic_by_id(entry.id))) {
            None if mirror.state == MirrorState::Promoted => continue,
            None => create(&next, config, mirror, theirs, now_ms, random),
            Some((entry, Some(ours))) if entry.state != MirrorState::Promoted => {
                update(&next, config, (entry, ours), theirs, now_ms, random)
            }
            Some(_) => continue,
        };
        match records {
            Ok(records) => {
                next = next.with(image.index(), &records);
                decision.records.extend(records);
            }
            Err(reason) => decision.answer.push((theirs.name.clone(), reason)),
        }
    }
    let deleted = source.deleted.iter().filter_map(|name| entries.get(name));
    for entry in deleted.filter(|it| it.state.is_copying() && image.topic_by_id(it.id).is_some()) {
        let state = MirrorState::Failed(MirrorFault::Deleted);
        decision.records.push(in_state(entry, state, "the source has deleted the topic", now_ms));
    }
    decision
}

/// Adds the source's ACLs, and removes those that were copied and that the source has deleted. An entry that was here
/// before is never removed.
pub fn follow_acls(image: &Image, mirror: &str, source: &BTreeSet<Acl>) -> Decision<()> {
    let Some(mirror) = image.mirrors().get(mirror).filter(|it| it.copies_acls) else {
        return Decision::unchanged(());
    };
    let added: Vec<&Acl> = source.iter().filter(|acl| !image.acls().contains(acl)).collect();
    let removed = mirror.copied_acls.difference(source).filter(|acl| image.acls().contains(acl));
    let mut records: Vec<Record> = removed.map(|acl| AclRemoved(acl.clone()).into()).collect();
    records.extend(added.iter().map(|acl| Record::from(AclAdded((*acl).clone()))));
    let copied_acls: BTreeSet<Acl> = mirror.copied_acls.intersection(source).chain(added).cloned().collect();
    if copied_acls != mirror.copied_acls {
        records.push(mirror_set(Mirror { copied_acls, ..Mirror::clone(mirror) }));
    }
    Decision { records, answer: () }
}

fn create(
    image: &Image,
    config: &BrokerConfig,
    mirror: &Mirror,
    theirs: &SourceTopic,
    now_ms: i64,
    random: Random<'_>,
) -> Result<Vec<Record>, String> {
    if image.topic(&theirs.name).is_some() {
        return Err("this cluster has a topic of that name; it is copied once that is deleted".to_owned());
    }
    let overrides = theirs.overrides.clone();
    let overrides = overrides.ok_or("its settings cannot be read; the mirror needs DescribeConfigs on it")?;
    let new = NewTopic {
        name: theirs.name.clone(),
        partitions: theirs.leader_epochs.len() as i32,
        replication_factor: mirror.replication_factor,
        assignments: Vec::new(),
        configs: overrides.into_iter().map(|(name, value)| (name, Some(value))).collect(),
    };
    if theirs.leader_epochs.len() > MAX_PARTITIONS {
        return Err(Refusal::TooManyPartitions.to_string());
    }
    let mut records = Vec::new();
    let created = topics::create_one(image, config, &new, &BTreeMap::new(), &mut records, random);
    let drawn = created.map_err(|refusal| refusal.to_string())?.id;
    let was_used = image.topic_by_id(theirs.id).is_some() || image.mirrors().topic(theirs.id).is_some();
    let id = if theirs.id == Uuid::ZERO || was_used { drawn } else { theirs.id };
    records.iter_mut().for_each(|record| adopt(record, id, theirs));
    let (name, state) = (theirs.name.clone(), mirror.state);
    let (mirror, reason) = (mirror.name.clone(), String::new());
    let entry = MirroredTopic { id, name, mirror, source_id: theirs.id, state, since_ms: now_ms, reason };
    records.push(MirroredTopicSet(entry).into());
    Ok(records)
}

fn update(
    image: &Image,
    config: &BrokerConfig,
    (entry, ours): (&MirroredTopic, &Topic),
    theirs: &SourceTopic,
    now_ms: i64,
    random: Random<'_>,
) -> Result<Vec<Record>, String> {
    let has_ids = entry.source_id != Uuid::ZERO && theirs.id != Uuid::ZERO;
    let was_deleted = entry.state == MirrorState::Failed(MirrorFault::Deleted);
    if (has_ids && theirs.id != entry.source_id) || (was_deleted && !has_ids) {
        let state = MirrorState::Failed(MirrorFault::Replaced);
        let reason = format!("the source has created the topic anew, with the id {}", theirs.id);
        return Ok((entry.state != state)
            .then(|| in_state(entry, state, &reason, now_ms))
            .into_iter()
            .collect());
    }
    let mut records = Vec::new();
    if was_deleted {
        // It is the same topic, which a broker of the source had not known for a while.
        records.push(in_state(entry, MirrorState::Mirroring, "", now_ms));
    } else if !entry.state.is_copying() {
        return Ok(records);
    }
    let epochs = ours.iter().zip(&theirs.leader_epochs);
    records.extend(epochs.filter_map(|((index, it), source)| kept_above(ours.id, index, it, *source)));
    if theirs.leader_epochs.len() > ours.partitions.len() {
        let count = theirs.leader_epochs.len() as i32;
        let (more, mut added) =
            (MorePartitions { name: entry.name.clone(), count, assignments: None }, Vec::new());
        partitions::create_one(image, config, &more, &mut added, random)
            .map_err(|refusal| format!("its new partitions cannot be added: {refusal}"))?;
        added.iter_mut().for_each(|record| adopt(record, ours.id, theirs));
        records.extend(added);
    }
    if let Some(wanted) = &theirs.overrides {
        let resource = Resource::Topic(entry.name.clone());
        let now = image.overrides(&resource);
        let removed = settings::copied(&now).filter(|(name, _)| !wanted.contains_key(*name));
        let set = settings::copied(wanted).filter(|(name, value)| now.get(*name) != Some(value));
        let changes =
            removed.map(|(name, _)| (name, None)).chain(set.map(|(name, it)| (name, Some(it.clone()))));
        records.extend(changes.map(|(name, value)| {
            Record::from(ConfigSet { resource: resource.clone(), name: name.clone(), value })
        }));
    }
    Ok(records)
}

/// Gives a new topic or partition the id of the copy, and a leader epoch above the source's.
fn adopt(record: &mut Record, id: Uuid, theirs: &SourceTopic) {
    match record {
        Record::TopicCreated(it) => it.id = id,
        Record::PartitionSet(it) => {
            it.topic = id;
            it.partition.leader_epoch = epoch_above(theirs.leader_epochs[it.index as usize]);
        }
        _ => {}
    }
}
