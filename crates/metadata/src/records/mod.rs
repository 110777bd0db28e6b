//! Every kind of record of the cluster's metadata.
//!
//! A record states a result ("the ISR is now 1, 2"), not an intention, so that applying it needs no decision. Records
//! are decided on by [`crate::decide`] and committed in the Raft log, several in one [`Command`](crate::Command). The
//! store and snapshots hold the latest record of each key, as a pair of key and value.
//!
//! A new kind of record is a message in `proto/metadata.proto` and a [`Kind`] in this folder.

mod acl;
mod broker;
mod cluster;
mod config;
mod controller;
mod delegation_token;
mod deletion;
mod feature;
mod mirror;
mod mirror_acl;
mod mirror_point;
mod mirror_setting;
mod note;
mod partition;
mod public_id;
mod quota;
mod registry;
mod tier;
mod tier_ownership;
mod topic;
mod user;

pub use feature::{
    ADDRESS_RANGES, ELR_VERSION, GROUP_VERSION, METADATA_4_4, METADATA_VERSION, SHARE_VERSION,
    STREAMS_VERSION,
};
pub use note::IMPORT_STAGE;

use bytes::Bytes;
use milena_levels::Level;
use milena_state_machine::Changes;

use crate::Image;
use crate::stored::{DecodeError, proto};

/// The behaviour of one kind of record.
pub(crate) trait Kind: Sized {
    /// Its message in the log.
    type Message;

    /// The level from which it may be written. A new kind of record, or a new field in an existing one, needs a new one.
    fn level(&self) -> Level {
        Level::FIRST
    }

    fn to_message(&self) -> Self::Message;
    fn from_message(message: Self::Message) -> Result<Self, DecodeError>;

    /// Receives the log index at which the record was committed.
    fn committed(&mut self, _index: u64) {}

    /// Applies the record to the image, and adds the pairs that hold it to `changes`. It cannot refuse: a record about
    /// something that does not exist does nothing. Decisions on the same image never produce one.
    fn replay(&self, image: &mut Image, changes: &mut Changes);
}

/// The variant of a kind in the log. It has the kind's name unless another one follows.
macro_rules! change {
    ($kind:ident, $($message:tt)+) => { proto::record::Change::$kind($($message)+) };
    ($kind:ident $stored:ident, $($message:tt)+) => { proto::record::Change::$stored($($message)+) };
}

/// Defines [`Record`]. Each line is a file of this folder: the first bytes of its keys in the store, and its kinds.
macro_rules! records {
    ($($file:ident $prefix:literal: $($kind:ident $(as $stored:ident)?),+;)+) => {
        $($(pub use $file::$kind;)+)+

        /// One change of the cluster's metadata.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Record {
            $($(#[doc = concat!("See [`", stringify!($kind), "`].")] $kind($kind),)+)+
        }

        impl Record {
            #[cfg(test)]
            pub(crate) const KINDS: &[&str] = &[$($(stringify!($kind),)+)+];

            pub(crate) fn level(&self) -> Level {
                match self {
                    $($(Self::$kind(it) => it.level(),)+)+
                }
            }

            pub(crate) fn to_message(&self) -> proto::Record {
                let change = match self {
                    $($(Self::$kind(it) => change!($kind $($stored)?, it.to_message()),)+)+
                };
                proto::Record { change: Some(change) }
            }

            pub(crate) fn from_message(message: proto::Record) -> Result<Self, DecodeError> {
                Ok(match message.change.ok_or(DecodeError::Missing("change"))? {
                    $($(change!($kind $($stored)?, it) => Self::$kind(Kind::from_message(it)?),)+)+
                })
            }

            /// As [`Kind::committed`].
            pub(crate) fn committed(&mut self, index: u64) {
                match self {
                    $($(Self::$kind(it) => it.committed(index),)+)+
                }
            }

            /// As [`Kind::replay`].
            pub(crate) fn replay(&self, image: &mut Image, changes: &mut Changes) {
                match self {
                    $($(Self::$kind(it) => it.replay(image, changes),)+)+
                }
            }

            /// Decodes the records of a stored pair.
            pub(crate) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Self>, DecodeError> {
                $(if let Some(key) = key.strip_prefix($prefix) {
                    return $file::read(key, value);
                })+
                Err(DecodeError::Missing("key"))
            }
        }

        $($(impl From<$kind> for Record {
            fn from(record: $kind) -> Self {
                Self::$kind(record)
            }
        })+)+
    };
}

records! {
    acl b"a/": AclAdded, AclRemoved;
    broker b"b/": BrokerRegistered, BrokerChanged, BrokerUnregistered;
    cluster b"m/": ClusterFormatted, ProducerIdsAllocated, ClusterSecretSet;
    config b"c/": ConfigSet;
    controller b"d/": ControllerRegistered, ControllerUnregistered;
    delegation_token b"k/": DelegationTokenSet, DelegationTokenRemoved;
    deletion b"x/": TopicHidden, TopicRestored;
    feature b"f/": FeatureSet;
    note b"i/": NoteSet as ImportNoteSet;
    mirror_acl b"ra/": MirroredAclSet;
    mirror_point b"rp/": MirrorPointSet;
    mirror_setting b"rs/": MirroredSettingSet;
    mirror b"r/": MirrorSet, MirrorRemoved, MirroredTopicSet, MirroredPartitionSet, ProducerIdsMoved;
    public_id b"y/": PublicIdSet;
    quota b"q/": QuotaSet;
    registry b"g/": RegistryStageSet;
    tier b"s/": TierStoreSet, TierFolderSet, TierFolderRemoved, TierPointerSet;
    tier_ownership b"w/": TierOwnershipSet;
    topic b"t/": TopicCreated, TopicDeleted, PartitionSet;
    user b"u/": ScramCredentialSet;
}
