//! Groups and offsets that are taken over from an Apache Kafka. They enter the log as the pairs that store them.
//!
//! Members are not taken over: their connections are gone, so they join again.

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;
use prost::Message;

use crate::command::DecodeError;
use crate::groups::Groups;
use crate::groups::records::{group_key, header_key, offset_key, pending_key};
use crate::offsets::committed::Committed;
use crate::share::messages::ChangeShareOffsets;
use crate::stored;
use crate::topic::TopicId;

/// The revision of a group that had members before the import. Every later change has a higher log index.
const FIRST_REVISION: u64 = 1;

/// One entry of the `coordination` log with a part of an import. Applying it twice changes nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ImportCommand(stored::ImportCommand);

/// The partition that an imported offset is for.
#[derive(Debug, Clone, Copy)]
pub struct ImportedPartition<'a> {
    pub topic_id: TopicId,
    pub topic: &'a str,
    pub partition: i32,
}

impl ImportCommand {
    /// The command that ends the import.
    pub fn last() -> Self {
        Self(stored::ImportCommand { is_last: true, ..Default::default() })
    }

    /// Adds a classic group without members. One that only has offsets has no `protocol_type`. The retention of its
    /// offsets begins at `now_ms`.
    pub fn add_classic_group(
        &mut self,
        group: &str,
        protocol_type: Option<&str>,
        generation: i32,
        now_ms: i64,
    ) {
        let record = stored::Group {
            phase_time_ms: now_ms,
            generation,
            protocol_type: protocol_type.map(str::to_owned),
            revision: if protocol_type.is_some() { FIRST_REVISION } else { 0 },
            ..Default::default()
        };
        self.add_pair(group_key(group), record.encode_to_vec());
    }

    /// Adds a group of the consumer protocol without members.
    pub fn add_consumer_group(&mut self, group: &str, epoch: i32, now_ms: i64) {
        let header = stored::ConsumerGroupHeader {
            revision: FIRST_REVISION,
            time_ms: now_ms,
            group_epoch: epoch,
            assignment_epoch: epoch,
            ..Default::default()
        };
        self.add_pair(header_key(group), header.encode_to_vec());
    }

    /// Adds a share group, or start offsets to one.
    pub fn add_share_group(&mut self, group: &str, starts: Vec<(TopicId, i32, i64)>, now_ms: i64) {
        let change = ChangeShareOffsets {
            group: group.to_owned(),
            creates_group: true,
            altered: starts,
            deleted: Vec::new(),
        };
        self.0.share_offsets.push(change.into_stored(now_ms));
    }

    /// Adds a committed offset of a group that was added before.
    pub fn add_offset(&mut self, group: &str, of: ImportedPartition<'_>, committed: &Committed) {
        let value = committed.to_stored(of.topic).encode_to_vec();
        self.add_pair(offset_key(group, of.topic_id, of.partition), value);
    }

    /// Adds an offset whose transaction has no marker yet. Of several for one partition, the highest `rank` counts.
    pub fn add_pending_offset(
        &mut self,
        group: &str,
        of: ImportedPartition<'_>,
        committed: &Committed,
        (producer_id, producer_epoch): (i64, i16),
        rank: u64,
    ) {
        let offset = Some(committed.to_stored(of.topic));
        let pending = stored::PendingOffset { offset, producer_epoch: producer_epoch.into(), index: rank };
        self.add_pair(pending_key(group, of.topic_id, of.partition, producer_id), pending.encode_to_vec());
    }

    /// Adds a pair of the store.
    pub fn add_pair(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.0.pairs.push(stored::StoredPair { key: key.into(), value: value.into() });
    }

    /// The pairs, of groups and of transactions.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], Bytes)> {
        self.0.pairs.iter().map(|pair| (&pair.key[..], Bytes::copy_from_slice(&pair.value)))
    }

    /// Whether it ends the import.
    pub fn is_last(&self) -> bool {
        self.0.is_last
    }

    /// Splits it into commands of about `bytes` each, to be applied in this order.
    pub fn split(self, bytes: usize) -> Vec<Self> {
        let (mut parts, mut size) = (Vec::<Self>::new(), bytes);
        let mut part_for = |parts: &mut Vec<Self>, len: usize| {
            if size + len > bytes {
                parts.push(Self::default());
                size = 0;
            }
            size += len;
            parts.len() - 1
        };
        for pair in self.0.pairs {
            let at = part_for(&mut parts, pair.encoded_len().max(1));
            parts[at].0.pairs.push(pair);
        }
        for change in self.0.share_offsets {
            let at = part_for(&mut parts, change.encoded_len().max(1));
            parts[at].0.share_offsets.push(change);
        }
        parts
    }

    /// Bytes for the Raft log.
    pub fn encode(&self) -> Vec<u8> {
        self.0.encode_to_vec()
    }

    /// Reads what [`ImportCommand::encode`] wrote.
    pub fn decode(bytes: impl bytes::Buf) -> Result<Self, DecodeError> {
        Ok(Self(whole(bytes)?))
    }
}

impl Groups {
    /// Applies the share groups of the command at log position `index`. The caller replays its pairs.
    pub fn import_share_groups(&mut self, index: u64, command: &ImportCommand, changes: &mut Changes) {
        for change in &command.0.share_offsets {
            // Refused only for start offsets that a deleted share group has left, where another group has its id now.
            let _ = self.change_share_offsets(index, change, changes);
        }
    }

    /// Group, producer id and producer epoch of all pending offsets, each once.
    pub fn pending_producers(&self) -> Vec<(String, i64, i16)> {
        let mut found = Vec::new();
        for (group, entry) in self.entries.iter() {
            let of_group =
                entry.pending.iter().map(|((.., id), it)| (group.to_owned(), *id, it.producer_epoch()));
            found.extend(of_group);
        }
        found.sort();
        found.dedup();
        found
    }
}
