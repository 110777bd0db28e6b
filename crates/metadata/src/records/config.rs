//! Settings. Stored together for each resource, as `c/`, the code of the resource's type in one byte, and its name.

use std::sync::Arc;

use bytes::Bytes;
use milena_config::{Overrides, budgets, kind, tables};
use milena_levels::{Ability, Level, whole};
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::decide::protection;
use crate::stored::{DecodeError, encoded, proto, text};
use crate::{Image, Resource};

/// A setting was overridden, or its override removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSet {
    /// The resource that has the setting.
    pub resource: Resource,
    /// Name of the setting.
    pub name: String,
    /// The text, or none for "removed".
    pub value: Option<String>,
}

impl Kind for ConfigSet {
    type Message = proto::ConfigSet;

    fn ability(&self) -> Option<Ability> {
        let value = self.value.as_ref()?;
        match self.resource {
            _ if self.name == milena_config::DEFAULT_MIN_ISR => Some(Ability::DefaultMinIsr),
            _ if self.name == protection::SETTING || self.name.starts_with("milena.undo.") => {
                Some(Ability::Undo)
            }
            // An earlier release cannot read such a number.
            _ if kind::with_suffix(value).is_some() && tables::is_double(&self.name) => Some(Ability::Import),
            // An earlier release would refuse every further change of the group's settings.
            Resource::Group(_)
                if self.name == "streams.assignment.interval.ms"
                    || milena_config::GroupConfig::is_streams_setting_of_4_4(&self.name) =>
            {
                Some(Ability::StreamsGroups)
            }
            Resource::Group(_) if self.name == "consumer.assignment.interval.ms" => {
                Some(Ability::ConsumerGroups)
            }
            Resource::Group(_) if self.name == "share.assignment.interval.ms" => Some(Ability::ShareGroups),
            Resource::Group(_) if self.name.starts_with("milena.share.") => Some(Ability::ShareQueues),
            _ if self.name == "remote.storage.enable" => {
                value.trim().eq_ignore_ascii_case("true").then_some(Ability::TieredStorage)
            }
            Resource::Topic(_)
                if ["milena.tier.", "remote.copy.lag."].iter().any(|it| self.name.starts_with(it)) =>
            {
                Some(Ability::TieredStorage)
            }
            Resource::Topic(_) if milena_config::SchemaRules::has_setting(&self.name) => {
                Some(Ability::Schemas)
            }
            _ if self.name == "max.decompressed.message.bytes" => Some(Ability::Kafka44),
            Resource::Group(_) if self.name.ends_with(".assignor.offload.enable") => Some(Ability::Kafka44),
            _ if self.name.starts_with("errors.deadletterqueue.") => Some(Ability::ShareGroups),
            _ => self.name.starts_with("milena.balance.").then_some(Ability::Balancing),
        }
    }

    fn level(&self) -> Level {
        match self.value {
            Some(_) if self.name.starts_with(budgets::PREFIX) => Level::TEAMS,
            Some(_) if self.name == "internal.segment.bytes" => Level::FOUNDINGS,
            _ => self.ability().map_or(Level::FIRST, Ability::level),
        }
    }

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
