//! Topics. Stored as `t/` and the topic's id; its partitions follow it in the order of keys.

use std::sync::Arc;

use bytes::Bytes;
use imbl::Vector;
use milena_config::Overrides;
use milena_levels::whole;
use milena_state_machine::Changes;
use milena_wire::Uuid;

pub use super::partition::PartitionSet;
use super::{ConfigSet, Kind, Record, TierFolderSet, config, deletion, mirror, partition, public_id};
use crate::stored::{DecodeError, encoded, proto, uuid};
use crate::{Image, Resource, Topic, names};

/// A topic exists, as yet without partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCreated {
    /// Its id, new for every creation.
    pub id: Uuid,
    pub name: String,
}

impl Kind for TopicCreated {
    type Message = proto::TopicCreated;

    fn to_message(&self) -> proto::TopicCreated {
        proto::TopicCreated { id: self.id.0.to_vec(), name: self.name.clone() }
    }

    fn from_message(it: proto::TopicCreated) -> Result<Self, DecodeError> {
        Ok(Self { id: uuid(&it.id)?, name: it.name })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let name: Arc<str> = self.name.as_str().into();
        insert(image, Topic { name, id: self.id, partitions: Vector::new() }, changes);
    }
}

/// A topic, its partitions and its settings are gone. Its folder in tiered storage is marked as deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDeleted {
    pub id: Uuid,
}

impl Kind for TopicDeleted {
    type Message = Vec<u8>;

    fn to_message(&self) -> Vec<u8> {
        self.id.0.to_vec()
    }

    fn from_message(id: Vec<u8>) -> Result<Self, DecodeError> {
        Ok(Self { id: uuid(&id)? })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let Some((topic, _)) = remove(image, self.id, changes) else { return };
        changes.remove(key(topic.id));
        public_id::forget(image, topic.id, changes);
        for (index, _) in topic.iter() {
            changes.remove(partition::key(topic.id, index));
            mirror::forget_partition(image, topic.id, index, changes);
        }
    }
}

/// Gives a topic and its settings another name.
pub(super) fn rename(image: &mut Image, id: Uuid, name: &str, changes: &mut Changes) {
    let Some((topic, settings)) = remove(image, id, changes) else { return };
    insert(image, Topic { name: name.into(), ..topic }, changes);
    let resource = Resource::Topic(name.to_owned());
    for (name, value) in Arc::unwrap_or_clone(settings) {
        ConfigSet { resource: resource.clone(), name, value: Some(value) }.replay(image, changes);
    }
}

fn insert(image: &mut Image, topic: Topic, changes: &mut Changes) {
    if !names::is_hidden(&topic.name) {
        image.collisions.insert(names::unified(&topic.name).into(), topic.name.clone());
        image.names.insert(topic.name.clone(), topic.id);
    }
    changes.set(key(topic.id), || Some(encoded(&proto::Topic { name: topic.name.to_string() })));
    image.topics.insert(topic.id.0, topic);
}

/// Frees the name of a topic, and returns it with its settings. Its own pairs stay in the store.
fn remove(image: &mut Image, id: Uuid, changes: &mut Changes) -> Option<(Topic, Arc<Overrides>)> {
    if let Some(folder) = image.deleted_folder(id) {
        TierFolderSet(folder).replay(image, changes);
    }
    if image.deletions.remove(&id).is_some() {
        changes.remove(deletion::key(id));
    }
    let topic = image.topics.remove(&id.0)?;
    image.deleted_epochs.add(&topic);
    image.names.remove(&topic.name);
    image.collisions.remove(names::unified(&topic.name).as_str());
    let settings = Resource::Topic(topic.name.to_string());
    changes.remove(config::key(&settings));
    Some((topic, image.configs.remove(&settings).unwrap_or_default()))
}

pub(super) fn key(id: Uuid) -> Vec<u8> {
    [b"t/", &id.0[..]].concat()
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    let (id, rest) = key.split_at_checked(16).ok_or(DecodeError::Missing("id of 16 bytes"))?;
    let id = uuid(id)?;
    Ok(vec![match rest {
        [] => TopicCreated { id, name: whole::<proto::Topic>(&**value)?.name }.into(),
        index => partition::read(id, index, value)?.into(),
    }])
}
