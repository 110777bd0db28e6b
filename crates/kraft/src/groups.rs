//! The topic `__consumer_offsets`: groups and their committed offsets.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_records::{BatchHeader, ControlRecord, Record, TransactionResult};
use milena_wire::Uuid;

use crate::batch::{for_each_record, required};
use crate::codec::{Reader, Writer, messages};
use crate::{Entry, Error, Fault};

pub const TOPIC: &str = "__consumer_offsets";

// Types of records: the number with which a key begins.
const LEGACY_OFFSET: i16 = 0;
const OFFSET: i16 = 1;
const CLASSIC_GROUP: i16 = 2;
const CONSUMER_GROUP: i16 = 3;
const SHARE_GROUP: i16 = 11;
const SHARE_GROUP_PARTITIONS: i16 = 15;
const STREAMS_GROUP: i16 = 17;

/// What one partition of the topic holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    /// The groups that have a record. A group that only commits offsets has none.
    pub groups: BTreeMap<String, Group>,
    pub offsets: BTreeMap<OffsetKey, Committed>,
    /// Offsets of transactions that have no marker yet, by producer id.
    pub pending: BTreeMap<i64, Pending>,
}

/// A group, without its members: their connections end with the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Group {
    /// A group of JoinGroup and SyncGroup.
    Classic {
        /// Such as `consumer` or `connect`.
        protocol_type: String,
        generation: i32,
        /// When its state last changed, in milliseconds since 1970; -1 if unknown.
        state_time_ms: i64,
        /// How many members it had.
        members: usize,
    },
    /// A group of ConsumerGroupHeartbeat.
    Consumer {
        /// Group epoch.
        epoch: i32,
    },
    /// A share group.
    Share {
        /// Group epoch.
        epoch: i32,
    },
    /// A streams group.
    Streams {
        /// Group epoch.
        epoch: i32,
    },
}

/// Whose offset in which partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    pub group: String,
    pub topic: String,
    pub partition: i32,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub offset: i64,
    /// Leader epoch of the record before it, or -1.
    pub leader_epoch: i32,
    /// The client's text.
    pub metadata: String,
    /// Milliseconds since 1970.
    pub commit_time_ms: i64,
    /// Set by clients that name a retention time.
    pub expire_time_ms: Option<i64>,
    /// Id of the topic at the commit, from 4.1 on.
    pub topic_id: Option<Uuid>,
    /// Offset of its record in `__consumer_offsets`. Not written.
    pub record_offset: i64,
}

/// The offsets of one open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    pub producer_epoch: i16,
    /// What a commit of the transaction sets.
    pub offsets: BTreeMap<OffsetKey, Committed>,
}

/// Reads one partition of the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupsFold(Groups);

impl GroupsFold {
    /// Takes the next whole batch.
    ///
    /// # Errors
    /// If the batch is damaged or has an unknown record. The fold is of no use afterwards.
    pub fn apply(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), Error> {
        for_each_record(header, batch, |record| {
            if header.is_control() { self.marker(header, record) } else { self.record(header, record) }
        })
    }

    /// The content of the partition.
    pub fn finish(mut self) -> Groups {
        for pending in self.0.pending.values_mut() {
            pending.offsets.retain(|key, offset| is_newest(&self.0.offsets, key, offset));
        }
        self.0.pending.retain(|_, pending| !pending.offsets.is_empty());
        self.0
    }

    fn marker(&mut self, header: &BatchHeader, record: Record<'_>) -> Result<(), Fault> {
        let result = match ControlRecord::parse(record.key, record.value) {
            Some(ControlRecord::EndTransaction { result, .. }) => result,
            Some(ControlRecord::Other(key)) => {
                return Err(Fault::UnknownRecord { family: "control", key: key.into() });
            }
            None => return Err(Fault::Damaged("a transaction marker is too short".to_owned())),
        };
        let pending = self.0.pending.remove(&header.producer_id.0).unwrap_or_default();
        for (key, offset) in pending.offsets {
            if result == TransactionResult::Commit && is_newest(&self.0.offsets, &key, &offset) {
                self.0.offsets.insert(key, offset);
            }
        }
        Ok(())
    }

    fn record(&mut self, header: &BatchHeader, record: Record<'_>) -> Result<(), Fault> {
        let mut key = Reader::new(required(record.key, "key")?);
        let kind: i16 = key.get()?;
        match kind {
            LEGACY_OFFSET | OFFSET => {
                let OffsetCommitKey { group, topic, partition } = key.whole("OffsetCommitKey")?;
                let offset =
                    record.value.map(|value| Committed::decode(value, record.offset.0)).transpose()?;
                self.offset(header, OffsetKey { group, topic, partition }, offset);
            }
            CLASSIC_GROUP | CONSUMER_GROUP | SHARE_GROUP | STREAMS_GROUP => {
                let id: String = key.whole("the key of a group")?;
                match record.value {
                    Some(value) => drop(self.0.groups.insert(id, Group::decode(kind, value)?)),
                    // A group that changed its type has a tombstone of the old type.
                    None if self.0.groups.get(&id).is_some_and(|group| group.kind() == kind) => {
                        self.0.groups.remove(&id);
                    }
                    None => {}
                }
            }
            // Members, subscriptions, assignments and topologies: a group makes them anew when its members return.
            4..=10 | 12..=16 | 18..=23 => {}
            _ => return Err(Fault::UnknownRecord { family: TOPIC, key: kind.into() }),
        }
        Ok(())
    }

    fn offset(&mut self, header: &BatchHeader, key: OffsetKey, offset: Option<Committed>) {
        match offset {
            Some(offset) if header.is_transactional() => {
                let pending = self.0.pending.entry(header.producer_id.0).or_default();
                pending.producer_epoch = header.producer_epoch.0;
                pending.offsets.insert(key, offset);
            }
            Some(offset) => drop(self.0.offsets.insert(key, offset)),
            None => {
                self.0.offsets.remove(&key);
                self.0.pending.values_mut().for_each(|pending| drop(pending.offsets.remove(&key)));
            }
        }
    }
}

/// Whether no commit of the same key lies behind `offset` in the log. The place of a record decides, not of its marker.
fn is_newest(offsets: &BTreeMap<OffsetKey, Committed>, key: &OffsetKey, offset: &Committed) -> bool {
    offsets.get(key).is_none_or(|other| other.record_offset < offset.record_offset)
}

impl Committed {
    /// The record of this offset, in a version that every release reads. `None` if a string has 32 KiB or more.
    pub fn to_entry(&self, key: &OffsetKey) -> Option<Entry> {
        let OffsetKey { group, topic, partition } = key.clone();
        let value = OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            commit_time_ms: self.commit_time_ms,
            expire_time_ms: self.expire_time_ms.unwrap_or(-1),
            topic_id: Uuid::ZERO,
        };
        let key = Writer::numbered(OFFSET, false, &OffsetCommitKey { group, topic, partition })?;
        let version = if self.expire_time_ms.is_some() { 1 } else { 3 };
        Some(Entry { key: Some(key), value: Writer::numbered(version, false, &value)? })
    }

    fn decode(value: &[u8], record_offset: i64) -> Result<Self, Fault> {
        let it: OffsetCommitValue = Reader::value(value, "OffsetCommitValue", 4, 4)?;
        Ok(Self {
            offset: it.offset,
            leader_epoch: it.leader_epoch,
            metadata: it.metadata,
            commit_time_ms: it.commit_time_ms,
            expire_time_ms: Some(it.expire_time_ms).filter(|&time| time != -1),
            topic_id: Some(it.topic_id).filter(|id| !id.is_zero()),
            record_offset,
        })
    }
}

impl Group {
    /// The record of this group without members. `None` if a string has 32 KiB or more.
    pub fn to_entry(&self, id: &str) -> Option<Entry> {
        let value = match *self {
            Self::Classic { ref protocol_type, generation, state_time_ms, .. } => {
                let protocol_type = protocol_type.clone();
                let value =
                    GroupMetadataValue { protocol_type, generation, state_time_ms, ..Default::default() };
                Writer::numbered(3, false, &value)
            }
            Self::Consumer { epoch } => Writer::numbered(0, true, &ConsumerGroupValue { epoch }),
            Self::Share { epoch } | Self::Streams { epoch } => {
                Writer::numbered(0, true, &HashedGroupValue { epoch, metadata_hash: 0 })
            }
        };
        Some(Entry { key: Some(Writer::numbered(self.kind(), false, &id.to_owned())?), value: value? })
    }

    fn kind(&self) -> i16 {
        match self {
            Self::Classic { .. } => CLASSIC_GROUP,
            Self::Consumer { .. } => CONSUMER_GROUP,
            Self::Share { .. } => SHARE_GROUP,
            Self::Streams { .. } => STREAMS_GROUP,
        }
    }

    fn decode(kind: i16, value: &[u8]) -> Result<Self, Fault> {
        // The epoch comes first. Previews of share and streams groups differ in what follows it.
        let epoch = |record| {
            let mut reader = Reader::new(value);
            let version: i16 = reader.get()?;
            reader.in_version(record, version.into(), 0, 0)?.get::<i32>()
        };
        Ok(match kind {
            CONSUMER_GROUP => Self::Consumer { epoch: epoch("ConsumerGroupMetadataValue")? },
            SHARE_GROUP => Self::Share { epoch: epoch("ShareGroupMetadataValue")? },
            STREAMS_GROUP => Self::Streams { epoch: epoch("StreamsGroupMetadataValue")? },
            _ => {
                let GroupMetadataValue { protocol_type, generation, state_time_ms, members, .. } =
                    Reader::value(value, "GroupMetadataValue", 4, 4)?;
                Self::Classic { protocol_type, generation, state_time_ms, members: members.len() }
            }
        })
    }
}

/// The record which says that a share group has a state for these partitions, given by topic id and topic name.
/// Without it the coordinator lets the group begin anew. `None` if a string has 32 KiB or more.
pub fn share_partitions_entry(group: &str, topics: BTreeMap<(Uuid, String), Vec<i32>>) -> Option<Entry> {
    let initialized = topics.into_iter().map(|((id, name), partitions)| ShareTopic { id, name, partitions });
    let value = SharePartitionsValue { initialized: initialized.collect(), ..Default::default() };
    let key = Writer::numbered(SHARE_GROUP_PARTITIONS, false, &group.to_owned())?;
    Some(Entry { key: Some(key), value: Writer::numbered(0, true, &value)? })
}

messages! {
    struct OffsetCommitKey { group: String, topic: String, partition: i32 }
    struct OffsetCommitValue {
        offset: i64,
        leader_epoch: i32 [3..] = -1,
        metadata: String,
        commit_time_ms: i64,
        expire_time_ms: i64 [1] = -1,
    } + tagged {
        0 => topic_id: Uuid [4..],
    }
    struct GroupMetadataValue {
        protocol_type: String,
        generation: i32,
        protocol: Option<String>,
        leader: Option<String>,
        state_time_ms: i64 [2..] = -1,
        members: Vec<Member>,
    }
    struct Member {
        id: String,
        instance_id: Option<String> [3..],
        client_id: String,
        client_host: String,
        rebalance_timeout_ms: i32 [1..],
        session_timeout_ms: i32,
        subscription: Vec<u8>,
        assignment: Vec<u8>,
    }
    struct ConsumerGroupValue { epoch: i32 }
    struct HashedGroupValue { epoch: i32, metadata_hash: i64 }
    struct SharePartitionsValue {
        initializing: Vec<ShareTopic>,
        initialized: Vec<ShareTopic>,
        deleting: Vec<DeletedTopic>,
    }
    struct ShareTopic { id: Uuid, name: String, partitions: Vec<i32> }
    struct DeletedTopic { id: Uuid, name: String }
}
