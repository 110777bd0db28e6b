//! The ids that clients know renamed topics by. Stored as `y/` and the topic's stored id.

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, encoded, proto, uuid};

/// A topic has a new id for clients; see [`Image::to_public`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicIdSet {
    /// The topic's stored id.
    pub id: Uuid,
    /// Its id in requests and responses.
    pub public_id: Uuid,
}

impl PublicIdSet {
    /// The record of a topic that has had another name.
    pub fn of(image: &Image, id: Uuid) -> Option<Record> {
        Some(Self { id, public_id: *image.exchanged_ids.get(&id)? }.into())
    }
}

impl Kind for PublicIdSet {
    type Message = proto::PublicId;

    fn to_message(&self) -> proto::PublicId {
        proto::PublicId { id: self.id.0.to_vec(), public_id: self.public_id.0.to_vec() }
    }

    fn from_message(it: proto::PublicId) -> Result<Self, DecodeError> {
        Ok(Self { id: uuid(&it.id)?, public_id: uuid(&it.public_id)? })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        if image.stored_topic(self.id).is_some() {
            forget(image, self.id, changes);
            image.exchanged_ids.extend([(self.id, self.public_id), (self.public_id, self.id)]);
            changes.set(key(self.id), || Some(encoded(&self.to_message())));
        }
    }
}

pub(super) fn forget(image: &mut Image, id: Uuid, changes: &mut Changes) {
    if let Some(public_id) = image.exchanged_ids.remove(&id) {
        image.exchanged_ids.remove(&public_id);
        changes.remove(key(id));
    }
}

fn key(id: Uuid) -> Vec<u8> {
    [b"y/", &id.0[..]].concat()
}

pub(super) fn read(_key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![PublicIdSet::from_message(whole(&**value)?)?.into()])
}
