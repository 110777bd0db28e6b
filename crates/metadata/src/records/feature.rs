//! Finalized features. Stored as `f/` and the feature's name, with its level in two bytes.

use bytes::Bytes;
use milena_levels::Level;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, number, proto, text};

/// The feature that tells clients which release of Kafka a cluster is like.
pub const METADATA_VERSION: &str = "metadata.version";
/// Its first level of Kafka 4.4. The brokers of such a cluster match ranges of addresses in ACLs (KIP-1276).
pub const METADATA_4_4: i16 = 31;
/// The feature that enables the consumer protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// Name of the feature of eligible leader replicas (KIP-966). Elections use them at any level.
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// The feature that enables share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";
/// The feature that enables streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Below this level, a range of addresses in an ACL is plain text and matches no client.
pub const ADDRESS_RANGES: Level = Level(9);

/// The finalized level of a feature has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureSet {
    /// Which.
    pub name: String,
    /// Its level; 0 takes it off the list.
    pub level: i16,
}

impl Kind for FeatureSet {
    type Message = proto::FeatureSet;

    fn to_message(&self) -> proto::FeatureSet {
        proto::FeatureSet { name: self.name.clone(), level: self.level.into() }
    }

    fn from_message(it: proto::FeatureSet) -> Result<Self, DecodeError> {
        let level = i16::try_from(it.level).map_err(|_| DecodeError::Missing("feature level"))?;
        Ok(Self { name: it.name, level })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let key = [b"f/", self.name.as_bytes()].concat();
        match self.level {
            0 => {
                image.features.remove(self.name.as_str());
                changes.remove(key);
            }
            level => {
                image.features.insert(self.name.as_str().into(), level);
                changes.put(key, level.to_be_bytes().to_vec());
            }
        }
        image.acls.match_ranges(image.level() >= ADDRESS_RANGES);
    }
}

impl Record {
    /// The cluster's level from this record on, if the record changes it.
    pub(crate) fn raises_to(&self) -> Option<Level> {
        match self {
            Self::FeatureSet(it) if it.name == milena_levels::FEATURE => Some(Level::of_feature(it.level)),
            _ => None,
        }
    }
}

pub(super) fn read(name: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![FeatureSet { name: text(name)?, level: i16::from_be_bytes(number(value)?) }.into()])
}
