//! The start offsets of share groups, and the formation of the Raft group `share`.

use std::collections::{BTreeMap, BTreeSet};

use milena_state_machine::Changes;
use prost::Message;

use crate::assign::SubscribedTopics;
use crate::coordinator::step::{PendingRequest, ProposalOwner, Step};
use crate::event::RequestId;
use crate::groups::kinds::Membership;
use crate::groups::records::{SHARE_QUORUM, share_topic_key};
use crate::groups::{Answer, Groups, StoredGroup};
use crate::refusal::Refusal;
use crate::share::describe::ShareDescription;
use crate::share::group::{ShareGroup, ShareStart, first_header};
use crate::share::messages::ChangeShareOffsets;
use crate::stored;
use crate::stored::command::Kind;
use crate::topic::TopicId;

/// The progress of forming the Raft group `share`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareQuorum {
    /// No share group has had a topic yet.
    Unneeded,
    /// It needs founders.
    Needed,
    /// These nodes are to form it.
    Forming(Vec<u64>),
    /// It has had a leader.
    Formed,
}

impl Groups {
    /// ShareGroupDescribe; `None` for an unknown group or one of another type.
    pub fn describe_share_group(&self, group: &str) -> Option<ShareDescription> {
        self.entries.get(group)?.share_group().map(ShareGroup::describe)
    }

    /// Whether a share group takes another cluster's start offsets: no member has read the topic here.
    pub(crate) fn takes_share_starts(&self, group: &str, topic: TopicId) -> bool {
        let is_unused = |it: &ShareGroup| {
            it.members.is_empty() && it.topics.get(&topic).is_none_or(|it| it.state_epoch == 0)
        };
        self.entries.get(group).is_none_or(|it| it.share_group().is_some_and(is_unused))
    }

    /// The topics in which a share group has a start.
    pub fn share_topics(&self, group: &str) -> Vec<TopicId> {
        self.entries.get(group).into_iter().flat_map(StoredGroup::share_topic_ids).collect()
    }

    /// Where a share group starts in a partition; `None` if it has neither subscribed to the topic nor got an offset.
    pub fn share_start(&self, group: &str, topic_id: TopicId, partition: i32) -> Option<ShareStart> {
        self.entries.get(group)?.share_group()?.topics.get(&topic_id)?.start(partition)
    }

    /// The count of a topic's partitions, up to the last one in which a share group was given an offset.
    pub fn partitions_with_share_offsets(&self, group: &str, topic: TopicId) -> i32 {
        let topic = self.entries.get(group).and_then(|it| it.share_group()?.topics.get(&topic));
        topic.and_then(|it| it.chosen.last()).map_or(0, |it| it.partition + 1)
    }

    /// The progress of forming the Raft group `share`.
    pub fn share_quorum(&self) -> ShareQuorum {
        match &self.share_quorum {
            Some(it) if it.is_formed => ShareQuorum::Formed,
            Some(it) => ShareQuorum::Forming(it.founders.clone()),
            None if self.entries.values().any(|it| it.share_topic_ids().next().is_some()) => {
                ShareQuorum::Needed
            }
            None => ShareQuorum::Unneeded,
        }
    }

    /// Leaves out the partitions that were added since the group got offsets, so that it reads them from their beginning.
    pub(crate) fn leave_out_added_partitions(&self, group: &str, subscribed: &mut SubscribedTopics) {
        let Some(group) = self.entries.get(group).and_then(StoredGroup::share_group) else { return };
        for (topic, partitions) in subscribed {
            let known = group.topics.get(topic).and_then(stored::ShareTopic::known_partitions);
            *partitions = known.unwrap_or(i32::MAX).min(*partitions);
        }
    }

    pub(crate) fn form_share_quorum(
        &mut self,
        command: &stored::ShareQuorum,
        changes: &mut Changes,
    ) -> Answer {
        if command.is_formed || self.share_quorum.is_none() {
            self.set_share_quorum(command.clone(), changes);
        }
        Answer::Noted
    }

    pub(crate) fn set_share_quorum(&mut self, quorum: stored::ShareQuorum, changes: &mut Changes) {
        changes.put(SHARE_QUORUM, quorum.encode_to_vec());
        self.share_quorum = Some(quorum);
    }

    pub(crate) fn change_share_offsets(
        &mut self,
        index: u64,
        command: &stored::ChangeShareOffsets,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let id = &command.group;
        if command.creates_group && !self.contains(id) {
            let header =
                stored::ConsumerGroupHeader { revision: index, time_ms: command.time_ms, ..first_header() };
            self.entries.get_or_create(id).store_header(id, header, changes);
        }
        let entry = self.entries.get_mut(id).ok_or(Refusal::GroupIdNotFound)?;
        let group = entry.share_group().ok_or(Refusal::GroupIdNotFound)?;
        if !group.members.is_empty() {
            return Err(Refusal::NonEmptyGroup);
        }
        let mut altered = BTreeMap::new();
        for it in &command.topics {
            let Some(topic_id) = TopicId::from_stored(&it.topic_id) else { continue };
            let mut topic = group.topics.get(&topic_id).cloned().unwrap_or_default();
            topic.first_partitions = topic.known_partitions().unwrap_or(it.partitions);
            altered.insert(topic_id, topic);
        }
        for it in &command.altered {
            let Some(topic_id) = TopicId::from_stored(&it.topic_id) else { continue };
            let topic = altered
                .entry(topic_id)
                .or_insert_with(|| group.topics.get(&topic_id).cloned().unwrap_or_default());
            topic.choose(stored::ChosenStart {
                partition: it.partition,
                offset: it.offset,
                state_epoch: index,
            });
        }
        for (topic_id, topic) in altered {
            entry.set_share_topic(id, topic_id, Some(topic), changes);
        }
        for topic_id in command.deleted_topic_ids.iter().filter_map(|it| TopicId::from_stored(it)) {
            entry.set_share_topic(id, topic_id, None, changes);
        }
        Ok(())
    }
}

impl StoredGroup {
    pub(crate) fn share_topic_ids(&self) -> impl Iterator<Item = TopicId> {
        self.share_group().into_iter().flat_map(|it| it.topics.keys().copied())
    }

    /// Gives the group a start in the topics to which it subscribes for the first time.
    pub(crate) fn subscribe(
        &mut self,
        id: &str,
        index: u64,
        topics: &[stored::SubscribedTopic],
        changes: &mut Changes,
    ) {
        for it in topics {
            let Some(topic_id) = TopicId::from_stored(&it.topic_id) else { continue };
            let known = self.share_group().and_then(|group| group.topics.get(&topic_id));
            if known.is_none_or(|it| it.state_epoch == 0) {
                let chosen = known.map(|it| it.chosen.clone()).unwrap_or_default();
                let topic =
                    stored::ShareTopic { state_epoch: index, first_partitions: it.partitions, chosen };
                self.set_share_topic(id, topic_id, Some(topic), changes);
            }
        }
    }

    /// Does nothing to a group of another type.
    pub(crate) fn set_share_topic(
        &mut self,
        id: &str,
        topic_id: TopicId,
        topic: Option<stored::ShareTopic>,
        changes: &mut Changes,
    ) {
        let Membership::Share(group) = &mut self.membership else { return };
        match topic {
            Some(topic) => {
                changes.put(share_topic_key(id, topic_id), topic.encode_to_vec());
                group.topics.insert(topic_id, topic);
            }
            None if group.topics.remove(&topic_id).is_some() => changes.remove(share_topic_key(id, topic_id)),
            None => {}
        }
    }

    pub(crate) fn share_group(&self) -> Option<&ShareGroup> {
        let Membership::Share(group) = &self.membership else { return None };
        Some(group)
    }
}

impl Step<'_> {
    /// The log decides whether the group has members. `is_classic`: classic members are joining a group of this id.
    pub fn change_share_offsets(&mut self, request: RequestId, change: ChangeShareOffsets, is_classic: bool) {
        if !self.admit(request, PendingRequest::ShareOffsets) {
            return;
        }
        match () {
            () if change.group.is_empty() => self.refuse(request, Refusal::InvalidGroupId),
            () if is_classic => self.refuse(request, Refusal::GroupIdNotFound),
            () => {
                let (catalog, ids) =
                    (&self.term.catalog, BTreeSet::from_iter(change.altered.iter().map(|it| it.0)));
                let mut command = change.into_stored(self.now.unix_ms);
                command.topics.extend(ids.into_iter().filter_map(|id| {
                    let partitions = catalog.topic(catalog.topic_name(id)?)?.partitions;
                    Some(stored::SubscribedTopic { topic_id: id.to_stored(), partitions })
                }));
                self.propose(ProposalOwner::ShareOffsets(request), Kind::ChangeShareOffsets(command));
            }
        }
    }
}
