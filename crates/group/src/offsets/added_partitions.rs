//! Lets groups read new partitions from their first record: those that are added to a topic which a group reads or has
//! read, and those of a new topic to which its members subscribe, or whose deleted namesake it has read. Members keep
//! their positions by a topic's name, so they are removed in the last case.
//!
//! The state has the number of partitions of each topic. The coordinator compares it with the metadata, gives the groups
//! their starts a few at a time, and then stores the new number. So the next coordinator finishes what this one has begun.

use milena_state_machine::Changes;
use prost::Message;

use crate::classic::consumer_protocol::read_assignment;
use crate::classic::messages::Leave;
use crate::coordinator::step::{ProposalOwner, Step};
use crate::coordinator::timers::{Deadline, Timer};
use crate::effect::{Effect, GroupChange};
use crate::event::{Event, RequestId};
use crate::groups::kinds::Membership;
use crate::groups::records::PARTITION_COUNT;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::stored::command::Kind;
use crate::stored::{self, NewPartitions};
use crate::topic::TopicId;
use crate::{GroupState, GroupType};

/// Has a number once all topics that the cluster had at the time have one. Any other topic is new.
const ALL_TOPICS: TopicId = TopicId([0; 16]);
/// Most topics in one round.
const TOPICS_PER_ROUND: usize = 1_000;
/// Groups that are checked in one step.
const GROUPS_PER_SLICE: usize = 2_000;
/// Offsets that are added in one step, at least those of one group.
const OFFSETS_PER_SLICE: i32 = 5_000;
/// Bytes of group ids in one command.
const BYTES_PER_SLICE: usize = 256 << 10;
/// After a look at the topics, the next one waits a millisecond for so many of them.
const TOPICS_PER_MS: usize = 200;
const RETRY_MS: u64 = 50;

/// The progress of a round.
#[derive(Debug, Default)]
pub(crate) struct AddedPartitions {
    deadline: Deadline,
    /// Empty between two rounds.
    topics: Vec<NewPartitions>,
    /// The last group of the slice before.
    after: Option<String>,
    is_proposing: bool,
    /// Whether the topics may have changed since the last look.
    is_due: bool,
    next_look_ms: u64,
    /// The removals of members that the coordinator has yet to begin, and the number of all.
    removals: Vec<Leave>,
    removed: u64,
}

impl AddedPartitions {
    /// No client waits for these requests. Their ids count down, and those of clients up.
    pub fn next_removal(&mut self) -> Option<Event> {
        let leave = self.removals.pop()?;
        self.removed += 1;
        Some(Event::Leave(RequestId(u64::MAX - self.removed), leave))
    }
}

impl Step<'_> {
    pub fn look_for_added_partitions(&mut self) {
        self.term.added.is_due = self.term.catalog.keeps_positions();
        if self.term.added.is_due && self.term.added.topics.is_empty() && !self.term.added.is_proposing {
            self.schedule_added_partitions(self.term.added.next_look_ms);
        }
    }

    /// After a failure the round begins again.
    pub fn added_partitions_decided(&mut self, is_applied: bool) {
        let (added, now) = (&mut self.term.added, self.now.monotonic_ms);
        added.is_proposing = false;
        if !is_applied {
            (added.topics, added.after, added.is_due) = (Vec::new(), None, true);
            added.next_look_ms = now + RETRY_MS;
        }
        let at = if added.topics.is_empty() { added.next_look_ms } else { now };
        self.schedule_added_partitions(at);
    }

    pub fn on_added_partitions_timer(&mut self) {
        let (term, now) = (&mut *self.term, self.now.monotonic_ms);
        if !term.timers.has_expired(&mut term.added.deadline, now, || Timer::AddedPartitions) {
            return;
        }
        if term.added.topics.is_empty() && std::mem::take(&mut term.added.is_due) {
            self.begin_round();
        }
        if self.term.added.topics.is_empty() {
            return;
        }
        let (groups, last) =
            self.groups.next_slice(&self.term.added.topics, self.term.added.after.as_deref());
        let (added, is_last) = (&mut self.term.added, last.is_none());
        added.after = last;
        if groups.is_empty() && !is_last {
            return self.schedule_added_partitions(now + 1);
        }
        let mut earlier = if groups.is_empty() { Vec::new() } else { self.term.catalog.hidden_topics() };
        earlier.retain(|(_, name)| added.topics.iter().any(|it| it.first == 0 && it.topic == *name));
        for (group, entry) in groups.iter().filter_map(|it| Some((it, self.groups.entries.get(it)?))) {
            if let Some(topic) = entry.stale_topic(&added.topics).or_else(|| entry.assigned_among(&earlier)) {
                added.removals.push(entry.removal(group));
                self.effects
                    .push(Effect::Report(group.clone(), GroupChange::TopicCreatedAgain(topic.to_owned())));
            }
        }
        for new in &mut added.topics {
            new.follows_deleted |= earlier.iter().any(|(_, name)| new.topic == *name);
        }
        let topics = if is_last { std::mem::take(&mut added.topics) } else { added.topics.clone() };
        added.is_proposing = true;
        let command = stored::AddPartitions { topics, groups, is_last };
        self.propose(ProposalOwner::AddedPartitions, Kind::AddPartitions(command));
    }

    fn begin_round(&mut self) {
        let (counts, catalog, added) =
            (&self.groups.partition_counts, &self.term.catalog, &mut self.term.added);
        let (knows_all, mut seen) = (counts.contains_key(&ALL_TOPICS), 0);
        let new = catalog.topics().inspect(|_| seen += 1).filter_map(|it| {
            let first = match counts.get(&it.id) {
                Some(known) if *known >= it.partitions => return None,
                Some(known) => *known,
                None if knows_all && !catalog.is_copy(it.id) => 0,
                None => it.partitions,
            };
            Some(NewPartitions {
                topic_id: it.id.to_stored(),
                topic: it.name.to_owned(),
                first,
                count: it.partitions,
                follows_deleted: false,
            })
        });
        added.topics = new.take(TOPICS_PER_ROUND).collect();
        added.is_due = added.topics.len() == TOPICS_PER_ROUND;
        added.next_look_ms = self.now.monotonic_ms + (seen / TOPICS_PER_MS) as u64;
        if !knows_all && !added.is_due {
            added.topics.push(NewPartitions { topic_id: ALL_TOPICS.to_stored(), ..Default::default() });
        }
    }

    fn schedule_added_partitions(&mut self, at: u64) {
        let at = at.max(self.now.monotonic_ms);
        self.term.timers.set(&mut self.term.added.deadline, at, || Timer::AddedPartitions);
    }
}

impl Groups {
    /// Whether the coordinator may yet give the group a start in a partition that exists.
    pub fn awaits_start(&self, group: &str, id: TopicId, partition: i32) -> bool {
        let counts = &self.partition_counts;
        partition >= counts.get(&id).copied().unwrap_or(0)
            && counts.contains_key(&ALL_TOPICS)
            && self.position(group, id, partition).is_none()
    }

    pub(crate) fn counted_topics(&self) -> impl Iterator<Item = TopicId> {
        self.partition_counts.keys().copied().filter(|id| *id != ALL_TOPICS)
    }

    pub(crate) fn set_partition_count(&mut self, id: TopicId, count: Option<i32>, changes: &mut Changes) {
        let before = match count {
            Some(count) => self.partition_counts.insert(id, count),
            None => self.partition_counts.remove(&id),
        };
        if before != count {
            let stored = |partitions| {
                stored::SubscribedTopic { partitions, ..Default::default() }.encode_to_vec().into()
            };
            changes.set([PARTITION_COUNT, &id.0].concat(), || count.map(stored));
        }
    }

    pub(crate) fn add_partitions(
        &mut self,
        index: u64,
        command: &stored::AddPartitions,
        changes: &mut Changes,
    ) -> Answer {
        for group in &command.groups {
            self.expired.add_partitions(group, &command.topics, changes);
            let Some(entry) = self.entries.get_mut(group) else { continue };
            for new in entry.read_among(&command.topics) {
                // They expire with the group's other offsets.
                let others = entry.offsets.get(&new.id()).into_iter().flat_map(|it| it.partitions.values());
                let time_ms = others.map(|it| it.commit_time_ms).max().unwrap_or(entry.membership.time_ms());
                let (has_namesake, keeps_positions) = (entry.has_namesake(new), entry.may_keep_positions());
                let is_stale = keeps_positions && (has_namesake || new.follows_deleted);
                // Some members keep their positions when they join again. A refused commit makes them fetch their offsets.
                let replaced =
                    is_stale.then(|| stored::ReplacedPositions { index, last: -1, ..Default::default() });
                for partition in new.first..new.count {
                    // A removed member may commit its former position like a tool.
                    if (has_namesake || is_stale) && entry.committed(new.id(), partition).is_none() {
                        let lost = stored::LostPositions {
                            index,
                            had_members: true,
                            replaced,
                            ..Default::default()
                        };
                        entry.set_lost(group, (new.id(), partition), Some(lost), changes);
                    }
                    entry.put_start(group, (new.id(), &new.topic, partition), (0, time_ms), changes);
                }
            }
        }
        for new in command.topics.iter().filter(|_| command.is_last) {
            self.set_partition_count(new.id(), Some(new.count), changes);
        }
        Answer::Noted
    }

    /// The next groups that read one of the topics, and the last id that was checked; `None` after all groups.
    fn next_slice(&self, topics: &[NewPartitions], after: Option<&str>) -> (Vec<String>, Option<String>) {
        let (mut groups, mut offsets, mut bytes) = (Vec::new(), 0_i32, 0);
        let has_grown = topics.iter().any(|it| (1..it.count).contains(&it.first));
        let (present, expired) = (self.entries.after(after).map(|it| it.0), self.expired.after(after));
        let expired = expired.take(if has_grown { GROUPS_PER_SLICE } else { 0 });
        let mut ids = Vec::from_iter(present.take(GROUPS_PER_SLICE).chain(expired));
        ids.sort_unstable();
        ids.dedup();
        for (seen, id) in (1..).zip(ids) {
            let mut read = self.entries.get(id).map(|it| it.read_among(topics)).unwrap_or_default();
            read.extend(self.expired.read_among(id, topics));
            if !read.is_empty() {
                offsets = read.iter().fold(offsets, |sum, it| sum.saturating_add(it.count - it.first));
                bytes += id.len();
                groups.push(id.to_owned());
            }
            if seen == GROUPS_PER_SLICE || offsets >= OFFSETS_PER_SLICE || bytes >= BYTES_PER_SLICE {
                return (groups, Some(id.to_owned()));
            }
        }
        (groups, None)
    }
}

impl StoredGroup {
    /// A group that only assigns partitions reads none but those.
    fn read_among<'a>(&self, topics: &'a [NewPartitions]) -> Vec<&'a NewPartitions> {
        if !self.membership.had_consumers() {
            return Vec::new();
        }
        let subscription = self.known_subscription();
        let has_read = |it: &NewPartitions| {
            (it.first > 0 && self.offsets.get(&it.id()).is_some()) || self.has_namesake(it)
        };
        let new = topics.iter().filter(|it| it.first < it.count);
        new.filter(|it| has_read(it) || subscription.includes(it.id(), &it.topic)).collect()
    }

    /// Whether the topic is new, and the group has offsets in an earlier one of its name.
    fn has_namesake(&self, new: &NewPartitions) -> bool {
        new.first == 0 && self.offsets.iter().any(|(id, it)| it.name == new.topic && *id != new.id())
    }

    /// Whether members may go on at their positions in a deleted topic. Kafka Streams ends without its input.
    fn may_keep_positions(&self) -> bool {
        matches!(self.membership.group_type(), GroupType::Classic | GroupType::Consumer)
            && !self.membership.is_empty()
    }

    /// A new topic for which the members must be removed. Those of a classic group that is not stable join again anyway.
    fn stale_topic<'a>(&self, topics: &'a [NewPartitions]) -> Option<&'a str> {
        let is_joining = self.membership.group_type() == GroupType::Classic
            && self.membership.state() != GroupState::Stable;
        let keep_positions = self.may_keep_positions() && !is_joining;
        let mut new = topics.iter().filter(|it| keep_positions && it.count > 0 && self.has_namesake(it));
        new.find(|it| self.offsets.iter().any(|(id, old)| old.name == it.topic && self.reads(*id, &old.name)))
            .map(|it| &*it.topic)
    }

    /// One of these deleted topics of which a member still has a partition. It may have a position there and no offset.
    fn assigned_among<'a>(&self, topics: &[(TopicId, &'a str)]) -> Option<&'a str> {
        let is_assigned = |(id, name): &&(TopicId, &str)| match &self.membership {
            Membership::Classic(record) if self.membership.state() == GroupState::Stable => {
                let mut assigned =
                    record.members.iter().filter_map(|it| read_assignment(&it.assignment)).flatten();
                assigned.any(|(topic, partitions)| topic == *name && !partitions.is_empty())
            }
            Membership::Consumer(group) => {
                group.members().any(|(_, it)| it.ownership.owned().any(|it| it.0 == *id))
            }
            _ => false,
        };
        topics.iter().find(is_assigned).map(|it| it.1)
    }
}

impl NewPartitions {
    pub(crate) fn id(&self) -> TopicId {
        TopicId::from_stored(&self.topic_id).unwrap_or_default()
    }
}
