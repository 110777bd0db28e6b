//! Deletions that can be undone. Stored as `x/` and the topic's id; the topic itself is stored under its hidden name.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::{Kind, Record, topic};
use crate::deletion::{Deletion, OwedMarker};
use crate::stored::{DecodeError, encoded, proto, uuid};
use crate::{Image, names};

/// A topic is deleted for clients and keeps its logs, or the markers that they lack have changed. Its folder in tiered
/// storage is marked as deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicHidden(pub Deletion);

impl Kind for TopicHidden {
    type Message = proto::TopicHidden;

    fn to_message(&self) -> proto::TopicHidden {
        let Deletion { id, name, time_ms, sequence, folder, is_replaced, has_lost_replicas, markers } =
            self.0.clone();
        let markers = markers.into_iter().map(|it| proto::OwedMarker {
            partition: it.partition,
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            coordinator_epoch: it.coordinator_epoch,
            is_committed: it.is_committed,
            transaction_version: it.transaction_version,
        });
        let (id, folder) = (id.0.to_vec(), folder.map(|it| it.0.to_vec()));
        proto::TopicHidden {
            id,
            name,
            time_ms,
            sequence,
            folder,
            is_replaced,
            has_lost_replicas,
            markers: markers.collect(),
        }
    }

    fn from_message(it: proto::TopicHidden) -> Result<Self, DecodeError> {
        let proto::TopicHidden {
            id,
            name,
            time_ms,
            sequence,
            folder,
            is_replaced,
            has_lost_replicas,
            markers,
        } = it;
        let markers = markers.into_iter().map(|it| OwedMarker {
            partition: it.partition,
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            coordinator_epoch: it.coordinator_epoch,
            is_committed: it.is_committed,
            transaction_version: it.transaction_version,
        });
        let (id, folder) = (uuid(&id)?, folder.as_deref().map(uuid).transpose()?);
        Ok(Self(Deletion {
            id,
            name,
            time_ms,
            sequence,
            folder,
            is_replaced,
            has_lost_replicas,
            markers: markers.collect(),
        }))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let id = self.0.id;
        let Some(topic) = image.stored_topic(id) else { return };
        if !names::is_hidden(&topic.name) {
            topic::rename(image, id, &names::hidden(&self.0.name, id), changes);
        }
        image.deletions.insert(id, Arc::new(self.0.clone()));
        changes.set(key(id), || Some(encoded(&self.to_message())));
    }
}

/// A hidden topic exists again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicRestored {
    pub id: Uuid,
    /// Its name from now on.
    pub name: String,
}

impl Kind for TopicRestored {
    type Message = proto::TopicCreated;

    fn to_message(&self) -> proto::TopicCreated {
        proto::TopicCreated { id: self.id.0.to_vec(), name: self.name.clone() }
    }

    fn from_message(it: proto::TopicCreated) -> Result<Self, DecodeError> {
        Ok(Self { id: uuid(&it.id)?, name: it.name })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        topic::rename(image, self.id, &self.name, changes);
    }
}

pub(super) fn key(id: Uuid) -> Vec<u8> {
    [b"x/", &id.0[..]].concat()
}

pub(super) fn read(_key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![TopicHidden::from_message(whole(&**value)?)?.into()])
}
