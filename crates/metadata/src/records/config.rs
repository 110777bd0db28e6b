//! Settings. Stored together for each resource, as `c/`, the code of the resource's type in one byte, and its name.

use std::sync::Arc;

use bytes::Bytes;
use milena_config::Overrides;
use milena_levels::whole;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::stored::{DecodeError, encoded, proto, text};
use crate::{Image, Resource};

/// A setting was overridden, or its override removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSet {
    /// The resource that has the setting.
    pub resource: Resource,
    pub name: String,
    /// The text, or none for "removed".
    pub value: Option<String>,
}

impl Kind for ConfigSet {
    type Message = proto::ConfigSet;

    fn to_message(&self) -> proto::ConfigSet {
        proto::ConfigSet {
            resource_type: self.resource.code().into(),
            resource_name: self.resource.name().to_owned(),
            name: self.name.clone(),
            value: self.value.clone(),
        }
    }

    fn from_message(it: proto::ConfigSet) -> Result<Self, DecodeError> {
        let code = i8::try_from(it.resource_type).map_err(|_| DecodeError::Missing("resource type"))?;
        Ok(Self { resource: resource(code, it.resource_name)?, name: it.name, value: it.value })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let mut overrides = image.overrides(&self.resource);
        let map = Arc::make_mut(&mut overrides);
        match &self.value {
            Some(value) => map.insert(self.name.clone(), value.clone()),
            None => map.remove(&self.name),
        };
        if map.is_empty() {
            image.configs.remove(&self.resource);
        } else {
            image.configs.insert(self.resource.clone(), overrides.clone());
        }
        changes.set(key(&self.resource), || {
            let values = Overrides::clone(&overrides);
            (!values.is_empty()).then(|| encoded(&proto::Configs { values }))
        });
    }
}

pub(super) fn key(resource: &Resource) -> Vec<u8> {
    [b"c/", &resource.code().to_be_bytes()[..], resource.name().as_bytes()].concat()
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    let (code, name) = key.split_first().ok_or(DecodeError::Missing("resource type"))?;
    let resource = resource(i8::from_be_bytes([*code]), text(name)?)?;
    let values = whole::<proto::Configs>(&**value)?.values.into_iter();
    Ok(values
        .map(|(name, value)| ConfigSet { resource: resource.clone(), name, value: Some(value) }.into())
        .collect())
}

fn resource(code: i8, name: String) -> Result<Resource, DecodeError> {
    Resource::from_code(code, name).ok_or(DecodeError::Missing("resource type"))
}
