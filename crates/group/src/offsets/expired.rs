//! The offsets of expired groups. Nothing lists them, but a client that asks for one by its partition gets it back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use milena_state_machine::Changes;
use prost::Message;

use crate::CONSUMER_PROTOCOL_TYPE;
use crate::command::Command;
use crate::groups::records::EXPIRED;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::offsets::copied::NEVER;
use crate::offsets::messages::OffsetToCommit;
use crate::stored::command::Kind;
use crate::stored::{self, ExpiredOffsets, ExpiredTopic, NewPartitions};
use crate::topic::{TopicId, by_topic};

/// Most groups, and most bytes of their ids and offsets as they are stored.
pub(crate) const LIMITS: (usize, usize) = (50_000, 16 << 20);

/// The offsets of one group, unpacked.
type Offsets = BTreeMap<(TopicId, i32), OffsetToCommit>;

/// A clone takes constant time.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ExpiredGroups {
    by_id: OrdMap<Arc<str>, Arc<ExpiredOffsets>>,
    /// In the order in which they are forgotten: first those that have never committed, then the oldest.
    by_rank: OrdSet<(bool, u64, Arc<str>)>,
    bytes: usize,
}

impl Command {
    /// Gives a group its expired offsets in these topics back. Those that it has by then stay.
    pub fn revive_offsets(group: String, topics: impl IntoIterator<Item = TopicId>, time_ms: i64) -> Self {
        let topic_ids = topics.into_iter().map(TopicId::to_stored).collect();
        Self(Kind::ReviveOffsets(stored::ReviveOffsets { group, time_ms, topic_ids }))
    }
}

impl Groups {
    /// Whether the group has an expired offset in a partition, which it can get back.
    pub fn can_revive(&self, group: &str, id: TopicId, partition: i32) -> bool {
        self.expired.offset(group, id, partition).is_some()
            && self.membership(group).is_none_or(|it| it.can_expire())
    }

    /// The number of groups with expired offsets.
    pub fn expired_count(&self) -> usize {
        self.expired.by_id.len()
    }

    pub(crate) fn revive_offsets(
        &mut self,
        command: &stored::ReviveOffsets,
        changes: &mut Changes,
    ) -> Answer {
        let (group, time_ms) = (&command.group, command.time_ms);
        if self.membership(group).is_some_and(|it| !it.can_expire()) {
            return Answer::Noted;
        }
        let (mut revived, mut had_members, mut is_start) = (Vec::new(), false, false);
        // A question at a standby must not count as a use of the group there.
        let expire_time_ms = NEVER.filter(|_| !self.expired.has_own(group));
        self.expired.change(group, changes, |head, all| {
            (had_members, is_start) = (head.had_members, !head.has_commits);
            let is_named = |id: &TopicId| command.topic_ids.iter().any(|it| **it == id.0);
            revived.extend(all.extract_if(.., |(id, _), _| is_named(id)).map(|(_, it)| it));
        });
        if !revived.is_empty() && !self.entries.contains_key(group) {
            let protocol_type = had_members.then(|| CONSUMER_PROTOCOL_TYPE.to_owned());
            let record = stored::Group { phase_time_ms: time_ms, protocol_type, ..Default::default() };
            self.entries.get_or_create(group).set(group, record, changes);
        }
        let Some(entry) = self.entries.get_mut(group) else { return Answer::Noted };
        for OffsetToCommit { topic_id, topic, partition, offset, leader_epoch, metadata } in revived {
            if entry.committed(topic_id, partition).is_none() {
                let it = Committed {
                    leader_epoch,
                    metadata,
                    is_start,
                    expire_time_ms,
                    ..Committed::plain(offset, time_ms)
                };
                entry.put_offset(group, topic_id, &topic, partition, it, changes);
            }
        }
        Answer::Noted
    }
}

impl ExpiredGroups {
    pub fn contains(&self, group: &str) -> bool {
        self.by_id.contains_key(group)
    }

    pub fn get(&self, group: &str) -> Option<&ExpiredOffsets> {
        self.by_id.get(group).map(Arc::as_ref)
    }

    /// Whether the group has offsets here that are no mirror's copies.
    pub fn has_own(&self, group: &str) -> bool {
        self.get(group).is_some_and(|it| !it.is_copy)
    }

    /// The topics of the offsets that are a mirror's copies, some of them more than once.
    pub fn copied_topics(&self) -> impl Iterator<Item = TopicId> {
        self.by_id.values().filter(|it| it.is_copy).flat_map(|it| it.topics.iter().map(ExpiredTopic::id))
    }

    /// The groups with offsets in these topics no longer follow a source.
    pub fn release_copies(&mut self, topics: &BTreeSet<TopicId>, changes: &mut Changes) {
        for group in self.with_topic(|id| topics.contains(&id)) {
            let own = self.get(&group).map(|it| ExpiredOffsets { is_copy: false, ..it.clone() });
            self.set(&group, own, changes);
        }
    }

    pub fn offset(&self, group: &str, id: TopicId, partition: i32) -> Option<i64> {
        let topic = self.by_id.get(group)?.topic(id)?;
        topic.offsets.get(topic.partitions.binary_search(&partition).ok()?).copied()
    }

    /// The ids after `after`, in their order.
    pub fn after<'a>(&'a self, after: Option<&str>) -> impl Iterator<Item = &'a str> + use<'a> {
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(Arc::<str>::from(id)));
        self.by_id.range::<_, Arc<str>>((from, Bound::Unbounded)).map(|(id, _)| &**id)
    }

    /// Some of them more than once.
    pub fn topic_ids(&self) -> impl Iterator<Item = TopicId> {
        self.by_id.values().flat_map(|it| it.topics.iter().map(ExpiredTopic::id))
    }

    /// The groups that have a selected topic.
    pub fn with_topic(&self, selects: impl Fn(TopicId) -> bool) -> Vec<Arc<str>> {
        let found = self.by_id.iter().filter(|(_, it)| it.topics.iter().any(|it| selects(it.id())));
        found.map(|(id, _)| Arc::clone(id)).collect()
    }

    /// The topics that have grown, and that the group has read as a subscriber.
    pub fn read_among<'a>(&self, group: &str, topics: &'a [NewPartitions]) -> Vec<&'a NewPartitions> {
        let Some(kept) = self.by_id.get(group).filter(|it| it.had_members) else { return Vec::new() };
        topics.iter().filter(|it| it.first > 0 && kept.topic(it.id()).is_some()).collect()
    }

    pub fn add_partitions(&mut self, group: &str, topics: &[NewPartitions], changes: &mut Changes) {
        let read = self.read_among(group, topics);
        self.change(group, changes, |_, all| {
            for (new, partition) in
                read.into_iter().flat_map(|it| (it.first..it.count).map(move |at| (it, at)))
            {
                let start = || unpacked((new.id(), &new.topic, partition), 0, -1, "");
                all.entry((new.id(), partition)).or_insert_with(start);
            }
        });
    }

    /// Takes the offsets that `entry` is about to lose. Negative ones are no positions, and end the kept ones.
    pub fn add(
        &mut self,
        group: &str,
        (entry, places): (&StoredGroup, &[(TopicId, i32)]),
        index: u64,
        changes: &mut Changes,
    ) {
        if places.is_empty() {
            return;
        }
        let mut kept = self.get(group).cloned().unwrap_or_default();
        let mut all = kept.unpack();
        for &(id, partition) in places {
            let (Some(topic), Some(it)) = (entry.offsets.get(&id), entry.committed(id, partition)) else {
                continue;
            };
            all.insert(
                (id, partition),
                unpacked((id, &topic.name, partition), it.offset, it.leader_epoch, &it.metadata),
            );
        }
        all.retain(|_, it| it.offset >= 0);
        (kept.index, kept.is_copy) = (index, false);
        kept.had_members |= entry.membership.had_consumers();
        kept.has_commits |= entry.has_commits();
        self.set(group, kept.with(all), changes);
    }

    /// Changes the offsets of a group, if it has any.
    pub fn change(
        &mut self,
        group: &str,
        changes: &mut Changes,
        change: impl FnOnce(&ExpiredOffsets, &mut Offsets),
    ) {
        let Some(kept) = self.by_id.get(group).cloned() else { return };
        let mut all = kept.unpack();
        change(&kept, &mut all);
        self.set(group, kept.with(all), changes);
    }

    /// Forgets the groups beyond the limits. Returns them with their offsets as text.
    pub fn limit(&mut self, (groups, bytes): (usize, usize), changes: &mut Changes) -> Vec<(String, String)> {
        let mut forgotten = Vec::new();
        while (self.by_id.len() > groups || self.bytes > bytes)
            && let Some((.., group)) = self.by_rank.get_min().cloned()
        {
            let offsets = self.by_id[&group].unpack().into_values();
            let offsets =
                Vec::from_iter(offsets.map(|it| format!("{}-{}={}", it.topic, it.partition, it.offset)));
            forgotten.push((group.to_string(), offsets.join(" ")));
            self.set(&group, None, changes);
        }
        forgotten
    }

    pub fn set(&mut self, group: &str, next: Option<ExpiredOffsets>, changes: &mut Changes) {
        if self.get(group) == next.as_ref() {
            return;
        }
        let id = Arc::<str>::from(group);
        changes
            .set([EXPIRED, group.as_bytes()].concat(), || next.as_ref().map(|it| it.encode_to_vec().into()));
        if let Some(before) = self.by_id.remove(group) {
            self.by_rank.remove(&(before.has_commits, before.index, Arc::clone(&id)));
            self.bytes -= group.len() + before.encoded_len();
        }
        if let Some(next) = next {
            self.by_rank.insert((next.has_commits, next.index, Arc::clone(&id)));
            self.bytes += group.len() + next.encoded_len();
            self.by_id.insert(id, Arc::new(next));
        }
    }
}

impl ExpiredOffsets {
    fn topic(&self, id: TopicId) -> Option<&ExpiredTopic> {
        self.topics.get(self.topics.binary_search_by_key(&id, ExpiredTopic::id).ok()?)
    }

    pub(super) fn unpack(&self) -> Offsets {
        let mut all = Offsets::new();
        for it in &self.topics {
            let offsets = it.partitions.iter().zip(&it.offsets).zip(&it.leader_epochs);
            for (at, ((&partition, &offset), &leader_epoch)) in offsets.enumerate() {
                let (place, metadata) =
                    ((it.id(), &*it.topic, partition), it.metadata.get(at).map_or("", String::as_str));
                all.insert((it.id(), partition), unpacked(place, offset, leader_epoch, metadata));
            }
        }
        all
    }

    /// The same with other offsets; `None` without any.
    pub(super) fn with(&self, all: Offsets) -> Option<Self> {
        let pack = |(id, all): (TopicId, Vec<OffsetToCommit>)| {
            let has_metadata = all.iter().any(|it| !it.metadata.is_empty());
            ExpiredTopic {
                topic_id: id.to_stored(),
                topic: all[0].topic.clone(),
                partitions: all.iter().map(|it| it.partition).collect(),
                offsets: all.iter().map(|it| it.offset).collect(),
                leader_epochs: all.iter().map(|it| it.leader_epoch).collect(),
                metadata: if has_metadata {
                    all.iter().map(|it| it.metadata.clone()).collect()
                } else {
                    Vec::new()
                },
            }
        };
        let mut topics =
            Vec::from_iter(by_topic(all.into_values().map(|it| (it.topic_id, it))).into_iter().map(pack));
        topics.shrink_to_fit();
        (!topics.is_empty()).then_some(Self { topics, ..*self })
    }
}

impl ExpiredTopic {
    fn id(&self) -> TopicId {
        TopicId::from_stored(&self.topic_id).unwrap_or_default()
    }
}

pub(super) fn unpacked(
    (topic_id, topic, partition): (TopicId, &str, i32),
    offset: i64,
    leader_epoch: i32,
    metadata: &str,
) -> OffsetToCommit {
    OffsetToCommit {
        topic_id,
        topic: topic.to_owned(),
        partition,
        offset,
        leader_epoch,
        metadata: metadata.to_owned(),
    }
}
