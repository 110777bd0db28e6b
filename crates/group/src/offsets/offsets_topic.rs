//! Committed offsets and classic groups as Kafka keeps them: records of the topic `__consumer_offsets`.
//!
//! Programs that watch consumer groups read this topic. This file defines its records, the partition of each group, and
//! the records that a partition lacks; the broker that leads the partition appends them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::{Committed, Groups, TopicId, stored};

/// Version of a committed offset's key. It also tells such records from those about members.
const KEY_VERSION: i16 = 1;
/// Version of the key of a classic group with its members.
const MEMBERS_KEY_VERSION: i16 = 2;
/// A larger record of a group has no members, as the topic would refuse it.
const MEMBERS_BYTES: usize = 512 << 10;
/// Version of both kinds of values. Kafka 4.1 and later write 4 for offsets, which adds a topic id; every program reads 3.
const VALUE_VERSION: i16 = 3;

/// A record of the topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetRecord {
    /// The group, and for an offset its topic and partition.
    pub key: Vec<u8>,
    /// The committed offset, or the members; `None` once it is deleted.
    pub value: Option<Vec<u8>>,
}

/// The content of one partition of the topic: the newest value of each key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetRecords(BTreeMap<Vec<u8>, Vec<u8>>);

impl OffsetRecords {
    /// Takes note of a record that is in the partition.
    pub fn note(&mut self, record: OffsetRecord) {
        match record.value {
            Some(value) => self.0.insert(record.key, value),
            None => self.0.remove(&record.key),
        };
    }

    /// The records that the partition needs to show the committed offsets and the members of `group`.
    pub fn missing(&self, groups: &Groups, group: &str) -> Vec<OffsetRecord> {
        self.missing_by(groups, group, |_, name| Some(name))
    }

    /// As [`Self::missing`], with the names that topics have now. Offsets of a topic without one are not shown.
    pub fn missing_by<'a>(
        &self,
        groups: &'a Groups,
        group: &str,
        name_of: impl Fn(TopicId, &'a str) -> Option<&'a str>,
    ) -> Vec<OffsetRecord> {
        let keys = group_key(KEY_VERSION, group).zip(group_key(MEMBERS_KEY_VERSION, group));
        let Some((prefix, members_key)) = keys else { return Vec::new() };
        let mut committed: BTreeMap<Vec<u8>, &Committed> = BTreeMap::new();
        for (id, topic, partition, offset) in groups.offsets(group) {
            let Some(key) = name_of(id, topic).and_then(|topic| offset_key(&prefix, topic, partition)) else {
                continue;
            };
            // A topic that was deleted and made again has offsets of both for a moment.
            let known = committed.entry(key).or_insert(offset);
            if known.commit_time_ms < offset.commit_time_ms {
                *known = offset;
            }
        }
        let written = self.0.range::<[u8], _>((Bound::Included(&*prefix), Bound::Unbounded));
        let gone = written
            .map(|(key, _)| key)
            .take_while(|key| key.starts_with(&prefix))
            .filter(|key| !committed.contains_key(*key))
            .map(|key| OffsetRecord { key: key.clone(), value: None })
            .collect::<Vec<_>>();
        let members = match groups.record(group) {
            // As in Kafka, the record is of the last rebalance that was completed.
            Some(record) if record.phase() == stored::Phase::Completing => self.0.get(&members_key).cloned(),
            record => record.and_then(members_value),
        };
        // Burrow forgets a group only at this tombstone, also one that never had members.
        let is_empty = committed.is_empty() && groups.view(group).is_none_or(|it| it.members() == 0);
        let has_ended = members.is_none() && is_empty && !gone.is_empty();
        let is_due = has_ended || members.as_ref() != self.0.get(&members_key);
        let members = is_due.then_some(OffsetRecord { key: members_key, value: members });
        let put = committed.into_iter().filter_map(|(key, offset)| {
            let value = offset_value(offset)?;
            (self.0.get(&key) != Some(&value)).then_some(OffsetRecord { key, value: Some(value) })
        });
        gone.into_iter().chain(put).chain(members).collect()
    }

    /// As [`Self::missing_by`], of all groups that belong in the partition.
    pub fn missing_of_all(&self, groups: &Groups, belongs: impl Fn(&str) -> bool) -> Vec<OffsetRecord> {
        self.groups(groups, belongs).into_iter().flat_map(|group| self.missing(groups, group)).collect()
    }

    /// The groups that belong in the partition, or have records there.
    pub fn groups<'a>(&'a self, groups: &'a Groups, belongs: impl Fn(&str) -> bool) -> BTreeSet<&'a str> {
        let known = groups.memberships().map(|(group, _)| group).filter(|group| belongs(group));
        let written = self.0.keys().filter_map(|key| group_of(key));
        known.chain(written).collect()
    }
}

/// The partition of `group` in a topic with this number of partitions.
pub fn offsets_partition(group: &str, partitions: i32) -> i32 {
    java_hash(group).checked_abs().unwrap_or(0) % partitions.max(1)
}

/// What Java's `String.hashCode` gives.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

/// The beginning of a group's keys of this version; `None` for a name that is too long for the format.
fn group_key(version: i16, group: &str) -> Option<Vec<u8>> {
    let mut key = version.to_be_bytes().to_vec();
    put_text(&mut key, group)?;
    Some(key)
}

fn offset_key(group_key: &[u8], topic: &str, partition: i32) -> Option<Vec<u8>> {
    let mut key = group_key.to_vec();
    put_text(&mut key, topic)?;
    key.extend(partition.to_be_bytes());
    Some(key)
}

fn offset_value(offset: &Committed) -> Option<Vec<u8>> {
    let mut value = VALUE_VERSION.to_be_bytes().to_vec();
    value.extend(offset.offset.to_be_bytes());
    value.extend(offset.leader_epoch.to_be_bytes());
    put_text(&mut value, &offset.metadata)?;
    value.extend(offset.commit_time_ms.to_be_bytes());
    Some(value)
}

/// `None` for a group that never had members.
fn members_value(group: &stored::Group) -> Option<Vec<u8>> {
    let mut value = VALUE_VERSION.to_be_bytes().to_vec();
    put_text(&mut value, group.protocol_type.as_ref()?)?;
    value.extend(group.generation.to_be_bytes());
    put_optional_text(&mut value, group.protocol_name.as_deref())?;
    put_optional_text(&mut value, group.leader.as_deref())?;
    value.extend(group.phase_time_ms.to_be_bytes());
    let mut members = (group.members.len() as i32).to_be_bytes().to_vec();
    let fits = group
        .members
        .iter()
        .all(|it| put_member(&mut members, group, it).is_some() && members.len() <= MEMBERS_BYTES);
    value.extend(if fits { &members[..] } else { &[0; 4] });
    Some(value)
}

fn put_member(out: &mut Vec<u8>, group: &stored::Group, member: &stored::Member) -> Option<()> {
    put_text(out, &member.member_id)?;
    put_optional_text(out, member.instance_id.as_deref())?;
    put_text(out, &member.client_id)?;
    put_text(out, &member.client_host)?;
    out.extend(member.rebalance_timeout_ms.to_be_bytes());
    out.extend(member.session_timeout_ms.to_be_bytes());
    let protocol = member.protocols.iter().find(|it| Some(&it.name) == group.protocol_name.as_ref());
    for bytes in [protocol.map_or(&[][..], |it| &it.metadata), &member.assignment] {
        out.extend((bytes.len() as i32).to_be_bytes());
        out.extend(bytes);
    }
    Some(())
}

fn put_optional_text(out: &mut Vec<u8>, text: Option<&str>) -> Option<()> {
    match text {
        Some(text) => put_text(out, text)?,
        None => out.extend((-1i16).to_be_bytes()),
    }
    Some(())
}

fn put_text(out: &mut Vec<u8>, text: &str) -> Option<()> {
    out.extend(i16::try_from(text.len()).ok()?.to_be_bytes());
    out.extend(text.as_bytes());
    Some(())
}

/// The group in a key.
fn group_of(key: &[u8]) -> Option<&str> {
    let rest =
        [KEY_VERSION, MEMBERS_KEY_VERSION].iter().find_map(|it| key.strip_prefix(&it.to_be_bytes()))?;
    let (length, rest) = rest.split_first_chunk::<2>()?;
    let group = rest.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)?;
    std::str::from_utf8(group).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stored::{self, command::Kind};
    use crate::{Command, TopicId};

    /// State in which these groups have committed `(topic, partition, offset)`.
    fn groups_with(offsets: &[(&str, &str, i32, i64)]) -> Groups {
        let mut groups = Groups::default();
        let items = offsets.iter().map(|(group, topic, partition, offset)| stored::CommitItem {
            group: (*group).to_owned(),
            generation: -1,
            offsets: vec![stored::OffsetToCommit {
                topic_id: TopicId([topic.len() as u8; 16]).to_stored(),
                topic: (*topic).to_owned(),
                partition: *partition,
                offset: *offset,
                leader_epoch: 0,
                metadata: "meta".to_owned(),
            }],
            ..Default::default()
        });
        let batch = stored::CommitBatch { leader_time_ms: 1_797_979_629_436, items: items.collect() };
        groups.apply(1, &Command(Kind::CommitBatch(batch)), &mut milena_state_machine::Changes::ignored());
        groups
    }

    #[test]
    fn records_are_those_of_kafka() {
        let groups = groups_with(&[("my-group", "offs", 0, 3)]);
        let records = OffsetRecords::default().missing(&groups, "my-group");
        // The key as Apache Kafka 4.3.1 wrote it, the value in the version before.
        let key = b"\0\x01\0\x08my-group\0\x04offs\0\0\0\0".to_vec();
        let value = b"\0\x03\0\0\0\0\0\0\0\x03\0\0\0\0\0\x04meta\0\0\x01\xa2\x9f\xef\xe7\x7c".to_vec();
        assert_eq!(records, [OffsetRecord { key, value: Some(value) }]);
    }

    #[test]
    fn partition_lacks_what_has_changed_and_nothing_else() {
        let before = groups_with(&[("g", "a", 0, 1), ("g", "a", 1, 1), ("g", "bb", 0, 1), ("gg", "a", 0, 1)]);
        let mut written = OffsetRecords::default();
        let all = written.missing_of_all(&before, |_| true);
        assert_eq!(all.len(), 4);
        all.into_iter().for_each(|record| written.note(record));
        assert_eq!(written.missing_of_all(&before, |_| true), []);

        let after = groups_with(&[("g", "a", 0, 1), ("g", "a", 1, 2), ("h", "a", 0, 1)]);
        let missing = written.missing(&after, "g");
        let summary: Vec<_> = missing.iter().map(|it| (it.key.last().copied(), it.value.is_some())).collect();
        assert_eq!(summary, [(Some(0), false), (Some(1), true)], "bb-0 is gone, a-1 has moved");
        missing.into_iter().for_each(|record| written.note(record));
        let rest = written.missing_of_all(&after, |group| group != "h");
        let summary: Vec<_> = rest.iter().map(|it| (group_of(&it.key), it.value.is_some())).collect();
        assert_eq!(
            summary,
            [(Some("gg"), false); 2],
            "its offset and the group are gone; h belongs elsewhere"
        );
        assert_eq!(rest[1].key, b"\0\x02\0\x02gg");
    }

    #[test]
    fn group_that_is_too_large_for_a_record_is_shown_without_members() {
        let member = stored::Member { assignment: vec![0; MEMBERS_BYTES / 3].into(), ..Default::default() };
        let value = |count| {
            let members = vec![member.clone(); count];
            members_value(&stored::Group {
                protocol_type: Some("consumer".into()),
                members,
                ..Default::default()
            })
        };
        assert!(value(2).unwrap().len() > MEMBERS_BYTES / 2);
        assert_eq!(value(3), value(0));
    }

    #[test]
    fn groups_are_in_the_partitions_of_kafka() {
        // Where Apache Kafka 4.3.1 wrote the offsets of the first two. The hash of the third is the smallest integer, which
        // has no positive counterpart.
        for (group, partition) in [("my-group", 12), ("sub-group", 40), ("polygenelubricants", 0)] {
            assert_eq!(offsets_partition(group, 50), partition, "{group}");
        }
    }
}
