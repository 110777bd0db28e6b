//! Dedicated controllers. Stored as `d/` and the node's id in four bytes.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::stored::{DecodeError, encoded, proto, uuid};
use crate::{BrokerId, DedicatedController, Image};

/// A dedicated controller registered, or its registration changed.
pub type ControllerRegistered = DedicatedController;

impl Kind for ControllerRegistered {
    type Message = proto::Controller;

    fn to_message(&self) -> proto::Controller {
        proto::Controller {
            id: self.id.0,
            directory: self.directory.0.to_vec(),
            peer_address: self.peer_address.clone(),
        }
    }

    fn from_message(it: proto::Controller) -> Result<Self, DecodeError> {
        Ok(Self { id: BrokerId(it.id), directory: uuid(&it.directory)?, peer_address: it.peer_address })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.controllers.insert(self.id, Arc::new(self.clone()));
        changes.set(key(self.id), || Some(encoded(&self.to_message())));
    }
}

/// A node is no longer a dedicated controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerUnregistered {
    pub id: BrokerId,
}

impl Kind for ControllerUnregistered {
    type Message = i32;

    fn to_message(&self) -> i32 {
        self.id.0
    }

    fn from_message(id: i32) -> Result<Self, DecodeError> {
        Ok(Self { id: BrokerId(id) })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.controllers.remove(&self.id);
        changes.remove(key(self.id));
    }
}

fn key(id: BrokerId) -> Vec<u8> {
    [b"d/", &id.0.to_be_bytes()[..]].concat()
}

pub(super) fn read(_key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![DedicatedController::from_message(whole(&**value)?)?.into()])
}
