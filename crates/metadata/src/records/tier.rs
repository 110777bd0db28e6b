//! Tiered storage. Stored as `s/i` for the store id, `s/f` and the id of a folder, and `s/p` with folder and partition.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_records::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, encoded, proto, uuid};
use crate::tier::{DeletedTier, ObjectSummary, TierFolder, TierPointer, TierTransaction};

/// The cluster has drawn its store id. It draws another if it is a copy, or if the store was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierStoreSet(pub Uuid);

impl Kind for TierStoreSet {
    type Message = Vec<u8>;

    fn to_message(&self) -> Vec<u8> {
        self.0.0.to_vec()
    }

    fn from_message(id: Vec<u8>) -> Result<Self, DecodeError> {
        uuid(&id).map(Self)
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.tiers.store_id = Some(self.0);
        changes.put(b"s/i".to_vec(), self.to_message());
    }
}

/// A folder is new, deleted or restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierFolderSet(pub TierFolder);

impl Kind for TierFolderSet {
    type Message = proto::TierFolder;

    fn to_message(&self) -> proto::TierFolder {
        let deleted = self.0.deleted.clone().map(|it| {
            let DeletedTier { name, since_ms, partitions, replication_factor, leader_epoch, configs } = it;
            proto::DeletedTier { name, since_ms, partitions, replication_factor, leader_epoch, configs }
        });
        proto::TierFolder { id: self.0.id.0.to_vec(), topic: self.0.topic.0.to_vec(), deleted }
    }

    fn from_message(it: proto::TierFolder) -> Result<Self, DecodeError> {
        let deleted = it.deleted.map(|it| {
            let proto::DeletedTier { name, since_ms, partitions, replication_factor, leader_epoch, configs } =
                it;
            DeletedTier { name, since_ms, partitions, replication_factor, leader_epoch, configs }
        });
        Ok(Self(TierFolder { id: uuid(&it.id)?, topic: uuid(&it.topic)?, deleted }))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let (tiers, folder) = (&mut image.tiers, &self.0);
        let before = tiers.folders.insert(folder.id, Arc::new(folder.clone()));
        if let Some(before) = before.filter(|it| it.deleted.is_none()) {
            tiers.of_topics.remove(&before.topic);
        }
        if folder.deleted.is_none() {
            tiers.of_topics.insert(folder.topic, folder.id);
        }
        changes.set(folder_key(folder.id), || Some(encoded(&self.to_message())));
    }
}

/// A deleted folder has been emptied. Its pointers go with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierFolderRemoved(pub Uuid);

impl Kind for TierFolderRemoved {
    type Message = Vec<u8>;

    fn to_message(&self) -> Vec<u8> {
        self.0.0.to_vec()
    }

    fn from_message(id: Vec<u8>) -> Result<Self, DecodeError> {
        uuid(&id).map(Self)
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        for index in Vec::from_iter(image.tiers.pointers_in(self.0).map(|it| it.index)) {
            image.tiers.pointers.remove(&(self.0, index));
            changes.remove(pointer_key(self.0, index));
        }
        image.tiers.folders.remove(&self.0);
        changes.remove(folder_key(self.0));
    }
}

/// A partition has a new manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierPointerSet(pub Arc<TierPointer>);

impl TierPointerSet {
    /// The pointer as its manifest holds it.
    pub fn encode(&self) -> Bytes {
        encoded(&self.to_message())
    }

    /// Reads [`TierPointerSet::encode`]'s bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::from_message(whole(bytes)?)
    }
}

impl Kind for TierPointerSet {
    type Message = proto::TierPointer;

    fn to_message(&self) -> proto::TierPointer {
        let it = &*self.0;
        let epochs =
            it.epochs.iter().map(|(epoch, start)| proto::TierEpoch { epoch: epoch.0, start: start.0 });
        let unmarked = it.unmarked.iter().map(|it| proto::TierTransaction {
            producer_id: it.producer_id.0,
            producer_epoch: it.producer_epoch.0.into(),
            first_offset: it.first_offset.0,
            is_aborted: it.is_aborted,
        });
        proto::TierPointer {
            folder: it.folder.0.to_vec(),
            index: it.index,
            owner: it.owner.0.to_vec(),
            manifest: it.manifest.clone(),
            start: it.start.0,
            end: it.end.0,
            last_epoch: it.last_epoch.0,
            epochs: epochs.collect(),
            unmarked: unmarked.collect(),
            bytes: it.bytes,
            objects: it.objects,
            first_end: it.first.end.0,
            first_bytes: it.first.bytes,
            first_time_ms: it.first.time_ms,
            uploaded_ms: it.uploaded_ms,
        }
    }

    fn from_message(it: proto::TierPointer) -> Result<Self, DecodeError> {
        let unmarked = it.unmarked.iter().map(|it| TierTransaction {
            producer_id: ProducerId(it.producer_id),
            producer_epoch: ProducerEpoch(it.producer_epoch as i16),
            first_offset: Offset(it.first_offset),
            is_aborted: it.is_aborted,
        });
        Ok(Self(Arc::new(TierPointer {
            folder: uuid(&it.folder)?,
            index: it.index,
            owner: uuid(&it.owner)?,
            manifest: it.manifest,
            start: Offset(it.start),
            end: Offset(it.end),
            last_epoch: LeaderEpoch(it.last_epoch),
            epochs: it.epochs.iter().map(|it| (LeaderEpoch(it.epoch), Offset(it.start))).collect(),
            unmarked: unmarked.collect(),
            bytes: it.bytes,
            objects: it.objects,
            first: ObjectSummary {
                end: Offset(it.first_end),
                bytes: it.first_bytes,
                time_ms: it.first_time_ms,
            },
            uploaded_ms: it.uploaded_ms,
        })))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.tiers.pointers.insert((self.0.folder, self.0.index), Arc::clone(&self.0));
        changes.set(pointer_key(self.0.folder, self.0.index), || Some(self.encode()));
    }
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![match key {
        b"i" => TierStoreSet(uuid(value)?).into(),
        [b'f', ..] => TierFolderSet::from_message(whole(&**value)?)?.into(),
        [b'p', ..] => TierPointerSet::decode(value)?.into(),
        _ => return Err(DecodeError::Missing("key")),
    }])
}

fn folder_key(id: Uuid) -> Vec<u8> {
    [b"s/f", &id.0[..]].concat()
}

fn pointer_key(folder: Uuid, index: i32) -> Vec<u8> {
    [b"s/p", &folder.0[..], &index.to_be_bytes()].concat()
}
