//! How far the Raft group `schemas` is with its formation. Stored as `g/`.

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::registry::RegistryStage;
use crate::stored::{DecodeError, encoded, proto};

/// The stage of the schema registry has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryStageSet(pub RegistryStage);

impl Kind for RegistryStageSet {
    type Message = proto::RegistryStage;

    fn to_message(&self) -> proto::RegistryStage {
        let RegistryStage { opens_ports, founders, is_formed, reserved_ids } = self.0.clone();
        proto::RegistryStage { opens_ports, founders, is_formed, reserved_ids }
    }

    fn from_message(it: proto::RegistryStage) -> Result<Self, DecodeError> {
        Ok(Self(RegistryStage {
            opens_ports: it.opens_ports,
            founders: it.founders,
            is_formed: it.is_formed,
            reserved_ids: it.reserved_ids,
        }))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.registry = self.0.clone();
        changes.put(b"g/".to_vec(), encoded(&self.to_message()));
    }
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    match key {
        [] => Ok(vec![RegistryStageSet::from_message(whole(&**value)?)?.into()]),
        _ => Err(DecodeError::Missing("key")),
    }
}
