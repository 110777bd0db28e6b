//! What is stored: a record per group, per committed offset, and per offset of an open transaction.
//!
//! `g/<group id>` holds a `Group`; `o/<group id>/<topic id, 16 bytes><partition, 4 bytes big-endian>` an
//! `Offset`; `t/`, the same and the producer id in 8 bytes big-endian, a `PendingOffset`. The end of an offset's key
//! has a fixed length, so a group id may hold any character. `l/` and the same as after `o/` holds `LostPositions`.
//!
//! A consumer group has `c/<group id>` in place of `g/`, and two pairs for each member: `m/` and `p/`, followed by the
//! length of the group id in 4 bytes big-endian, the group id and the member id. A share group has the same, and
//! `s/<group id>/<topic id>` for each of its topics. `q` holds the `ShareQuorum`. A streams group has the pairs of a
//! consumer group, `a/<group id>` for its application, and `d/<group id>` for the description of its topology.
//!
//! `u/<log index, 8 bytes big-endian>` holds `EarlierOffsets`, which outlive their group. So do the `ExpiredOffsets` under
//! `e/<group id>`. `n/<topic id>` holds the number of a topic's partitions.

use bytes::Bytes;
use milena_levels::{NotWhole, whole};
use milena_state_machine::{Changes, Replicated};

use crate::groups::Groups;
use crate::offsets::committed::Committed;
use crate::offsets::pending::PendingOffset;
use crate::stored;
use crate::topic::TopicId;

pub(crate) const MEMBER_PROFILE: &[u8] = b"m/";
pub(crate) const MEMBER_PARTITIONS: &[u8] = b"p/";

pub(crate) const APPLICATION: &[u8] = b"a/";
pub(crate) const DESCRIPTION: &[u8] = b"d/";

pub(crate) const SHARE_QUORUM: &[u8] = b"q";
const SHARE_TOPIC: &[u8] = b"s/";
const EARLIER: &[u8] = b"u/";
const LOST: &[u8] = b"l/";
pub(crate) const EXPIRED: &[u8] = b"e/";
pub(crate) const PARTITION_COUNT: &[u8] = b"n/";

const TAIL: usize = 1 + 16 + 4;
const PENDING_TAIL: usize = TAIL + 8;

/// The stored pairs are not what this crate wrote.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum RestoreError {
    /// Neither a group's key nor an offset's.
    #[error("unknown key {0:?} among the stored groups")]
    UnknownKey(Vec<u8>),
    /// The value does not decode.
    #[error("value of key {key:?} does not decode: {source}")]
    Malformed {
        key: Vec<u8>,
        /// What is wrong with the value.
        source: NotWhole,
    },
    /// This many groups have stored offsets but no record of their own.
    #[error("offsets of {0} groups are stored without their groups")]
    OrphanedOffsets(usize),
}

/// The new value of one part of the state.
#[derive(Debug)]
pub struct Record(Subject);

#[derive(Debug)]
enum Subject {
    Group(String, Part),
    ShareQuorum(stored::ShareQuorum),
    Earlier(u64, stored::EarlierOffsets),
    Expired(String, stored::ExpiredOffsets),
    PartitionCount(TopicId, stored::SubscribedTopic),
}

#[derive(Debug)]
enum Part {
    Group(stored::Group),
    Header(stored::ConsumerGroupHeader),
    Member(Box<stored::MemberChange>),
    Application(Box<stored::StreamsApplication>),
    Description(stored::TopologyDescription),
    ShareTopic(TopicId, stored::ShareTopic),
    Offset(TopicId, i32, stored::Offset),
    Pending(TopicId, i32, i64, stored::PendingOffset),
    Lost(TopicId, i32, stored::LostPositions),
}

impl Replicated for Groups {
    type Record = Record;
    type Error = RestoreError;

    fn replay(&mut self, Record(subject): Record, changes: &mut Changes) {
        let (group, part) = match subject {
            Subject::Group(group, part) => (group, part),
            Subject::Earlier(index, earlier) => return self.earlier.put(index, earlier, changes),
            Subject::Expired(group, it) => return self.expired.set(&group, Some(it), changes),
            Subject::PartitionCount(id, it) => {
                return self.set_partition_count(id, Some(it.partitions), changes);
            }
            Subject::ShareQuorum(quorum) => return self.set_share_quorum(quorum, changes),
        };
        let entry = self.entries.get_or_create(&group);
        match part {
            Part::Group(record) => entry.set(&group, record, changes),
            Part::Header(header) => entry.store_header(&group, header, changes),
            Part::Member(member) => entry.members(&group, changes).store_member(&group, &member, changes),
            Part::Application(it) => entry.members(&group, changes).store_application(&group, *it, changes),
            Part::Description(it) => {
                entry.members(&group, changes).store_description(&group, Some(it), changes)
            }
            Part::ShareTopic(topic_id, topic) => {
                entry.set_share_topic(&group, topic_id, Some(topic), changes)
            }
            Part::Offset(topic_id, partition, stored) => {
                let topic = stored.topic.clone();
                let committed = Committed::from_stored(stored);
                entry.put_offset(&group, topic_id, &topic, partition, committed, changes);
            }
            Part::Lost(topic_id, partition, it) => {
                entry.set_lost(&group, (topic_id, partition), Some(it), changes)
            }
            Part::Pending(topic_id, partition, producer_id, stored) => {
                let pending = PendingOffset::from_stored(stored);
                entry.put_pending(&group, (topic_id, partition, producer_id), pending, changes);
            }
        }
    }

    fn read(key: &[u8], value: Bytes) -> Result<Vec<Record>, RestoreError> {
        let malformed = |source| RestoreError::Malformed { key: key.to_vec(), source };
        let (group, part) = match Key::parse(key).ok_or_else(|| RestoreError::UnknownKey(key.to_vec()))? {
            Key::Group(group) => (group, Part::Group(whole(&*value).map_err(malformed)?)),
            Key::Header(group) => (group, Part::Header(whole(&*value).map_err(malformed)?)),
            Key::Application(group) => {
                (group, Part::Application(Box::new(whole(&*value).map_err(malformed)?)))
            }
            Key::Description(group) => (group, Part::Description(whole(&*value).map_err(malformed)?)),
            Key::Member(group, member_id) => {
                let mut member =
                    stored::MemberChange { member_id: member_id.to_owned(), ..Default::default() };
                match key.starts_with(MEMBER_PROFILE) {
                    true => member.profile = Some(whole(&*value).map_err(malformed)?),
                    false => member.partitions = Some(whole(&*value).map_err(malformed)?),
                }
                (group, Part::Member(Box::new(member)))
            }
            Key::ShareTopic(group, topic_id) => {
                (group, Part::ShareTopic(topic_id, whole(&*value).map_err(malformed)?))
            }
            Key::Earlier(index) => {
                return Ok(vec![Record(Subject::Earlier(index, whole(&*value).map_err(malformed)?))]);
            }
            Key::Expired(group) => {
                return Ok(vec![Record(Subject::Expired(
                    group.to_owned(),
                    whole(&*value).map_err(malformed)?,
                ))]);
            }
            Key::PartitionCount(id) => {
                return Ok(vec![Record(Subject::PartitionCount(id, whole(&*value).map_err(malformed)?))]);
            }
            Key::ShareQuorum => {
                return Ok(vec![Record(Subject::ShareQuorum(whole(&*value).map_err(malformed)?))]);
            }
            Key::Offset(group, topic_id, partition) => {
                (group, Part::Offset(topic_id, partition, whole(&*value).map_err(malformed)?))
            }
            Key::Lost(group, topic_id, partition) => {
                (group, Part::Lost(topic_id, partition, whole(&*value).map_err(malformed)?))
            }
            Key::Pending(group, topic_id, partition, producer_id) => {
                (group, Part::Pending(topic_id, partition, producer_id, whole(&*value).map_err(malformed)?))
            }
        };
        Ok(vec![Record(Subject::Group(group.to_owned(), part))])
    }
}

impl Groups {
    /// Restores the state from its stored pairs.
    ///
    /// # Errors
    /// If a pair cannot be read, or a group is missing that has offsets.
    pub fn restore(pairs: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Self, RestoreError> {
        let (mut groups, mut stored) = (Self::default(), 0);
        let pairs = pairs
            .into_iter()
            .inspect(|(key, _)| stored += usize::from(key.starts_with(b"g/") || key.starts_with(b"c/")));
        groups.replay_stored(pairs)?;
        match groups.entries.len() - stored {
            0 => Ok(groups),
            missing => Err(RestoreError::OrphanedOffsets(missing)),
        }
    }
}

enum Key<'a> {
    Group(&'a str),
    Header(&'a str),
    Application(&'a str),
    Description(&'a str),
    Member(&'a str, &'a str),
    ShareTopic(&'a str, TopicId),
    ShareQuorum,
    Earlier(u64),
    Expired(&'a str),
    PartitionCount(TopicId),
    Offset(&'a str, TopicId, i32),
    Pending(&'a str, TopicId, i32, i64),
    Lost(&'a str, TopicId, i32),
}

impl<'a> Key<'a> {
    fn parse(key: &'a [u8]) -> Option<Self> {
        if let Some(group) = key.strip_prefix(b"g/") {
            return std::str::from_utf8(group).ok().map(Self::Group);
        }
        if let Some(group) = key.strip_prefix(b"c/") {
            return std::str::from_utf8(group).ok().map(Self::Header);
        }
        if let Some(rest) = key.strip_prefix(MEMBER_PROFILE).or_else(|| key.strip_prefix(MEMBER_PARTITIONS)) {
            let (length, ids) = rest.split_first_chunk()?;
            let (group, member_id) =
                std::str::from_utf8(ids).ok()?.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            return Some(Self::Member(group, member_id));
        }
        if let Some(group) = key.strip_prefix(APPLICATION) {
            return std::str::from_utf8(group).ok().map(Self::Application);
        }
        if let Some(group) = key.strip_prefix(DESCRIPTION) {
            return std::str::from_utf8(group).ok().map(Self::Description);
        }
        if let Some(index) = key.strip_prefix(EARLIER) {
            return Some(Self::Earlier(u64::from_be_bytes(index.try_into().ok()?)));
        }
        if let Some(group) = key.strip_prefix(EXPIRED) {
            return std::str::from_utf8(group).ok().map(Self::Expired);
        }
        if let Some(id) = key.strip_prefix(PARTITION_COUNT) {
            return TopicId::from_stored(id).map(Self::PartitionCount);
        }
        if key == SHARE_QUORUM {
            return Some(Self::ShareQuorum);
        }
        if let Some(rest) = key.strip_prefix(SHARE_TOPIC) {
            let (group, topic_id) = rest.split_last_chunk()?;
            return Some(Self::ShareTopic(
                std::str::from_utf8(group.strip_suffix(b"/")?).ok()?,
                TopicId(*topic_id),
            ));
        }
        if let Some(rest) = key.strip_prefix(b"t/") {
            let (group, tail) = rest.split_at_checked(rest.len().checked_sub(PENDING_TAIL)?)?;
            let (place, producer_id) = tail.split_at_checked(TAIL)?;
            let (topic_id, partition) = parse_place(place)?;
            let producer_id = i64::from_be_bytes(producer_id.try_into().ok()?);
            return Some(Self::Pending(std::str::from_utf8(group).ok()?, topic_id, partition, producer_id));
        }
        let rest = key.strip_prefix(b"o/").or_else(|| key.strip_prefix(LOST))?;
        let (group, tail) = rest.split_at_checked(rest.len().checked_sub(TAIL)?)?;
        let (topic_id, partition) = parse_place(tail)?;
        let kind = if key.starts_with(LOST) { Self::Lost } else { Self::Offset };
        Some(kind(std::str::from_utf8(group).ok()?, topic_id, partition))
    }
}

/// The group whose committed offset is stored under this key; `None` for any other pair.
pub fn group_of_offset(key: &[u8]) -> Option<&str> {
    match Key::parse(key)? {
        Key::Offset(group, ..) => Some(group),
        Key::Group(_) | Key::Header(_) | Key::Member(..) | Key::Pending(..) | Key::Earlier(_) => None,
        Key::ShareTopic(..) | Key::ShareQuorum | Key::Application(_) | Key::Description(_) => None,
        Key::Lost(..) | Key::Expired(_) | Key::PartitionCount(_) => None,
    }
}

/// The classic group that is stored under this key; `None` for any other pair.
pub fn classic_group_of(key: &[u8]) -> Option<&str> {
    let Key::Group(group) = Key::parse(key)? else { return None };
    Some(group)
}

/// Whether the pair under this key says where a share group starts, or is the [`ShareQuorum`](super::ShareQuorum).
pub fn is_about_share_starts(key: &[u8]) -> bool {
    key.starts_with(SHARE_TOPIC) || key == SHARE_QUORUM
}

/// A slash, topic id and partition.
fn parse_place(bytes: &[u8]) -> Option<(TopicId, i32)> {
    let (topic_id, partition) = bytes.strip_prefix(b"/")?.split_at_checked(16)?;
    Some((TopicId(topic_id.try_into().ok()?), i32::from_be_bytes(partition.try_into().ok()?)))
}

pub(crate) fn group_key(group: &str) -> Vec<u8> {
    [b"g/", group.as_bytes()].concat()
}

pub(crate) fn earlier_key(index: u64) -> Vec<u8> {
    [EARLIER, &index.to_be_bytes()].concat()
}

pub(crate) fn header_key(group: &str) -> Vec<u8> {
    [b"c/", group.as_bytes()].concat()
}

pub(crate) fn member_key(prefix: &[u8], group: &str, member_id: &str) -> Vec<u8> {
    [prefix, &(group.len() as u32).to_be_bytes(), group.as_bytes(), member_id.as_bytes()].concat()
}

pub(crate) fn share_topic_key(group: &str, topic_id: TopicId) -> Vec<u8> {
    [SHARE_TOPIC, group.as_bytes(), b"/", &topic_id.0].concat()
}

pub(crate) fn offset_key(group: &str, topic_id: TopicId, partition: i32) -> Vec<u8> {
    place_key(b"o/", group, topic_id, partition)
}

pub(crate) fn lost_key(group: &str, topic_id: TopicId, partition: i32) -> Vec<u8> {
    place_key(LOST, group, topic_id, partition)
}

pub(crate) fn pending_key(group: &str, topic_id: TopicId, partition: i32, producer_id: i64) -> Vec<u8> {
    let mut key = place_key(b"t/", group, topic_id, partition);
    key.extend_from_slice(&producer_id.to_be_bytes());
    key
}

fn place_key(prefix: &[u8], group: &str, topic_id: TopicId, partition: i32) -> Vec<u8> {
    let mut key = Vec::with_capacity(prefix.len() + group.len() + PENDING_TAIL);
    key.extend_from_slice(prefix);
    key.extend_from_slice(group.as_bytes());
    key.push(b'/');
    key.extend_from_slice(&topic_id.0);
    key.extend_from_slice(&partition.to_be_bytes());
    key
}
