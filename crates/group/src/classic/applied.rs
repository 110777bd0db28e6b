//! Applies the commands about generations and assignments of classic groups.

use milena_bug_switches::{Bug, is_on};
use milena_state_machine::Changes;

use crate::CONSUMER_PROTOCOL_TYPE;
use crate::classic::live::ClassicState;
use crate::fence::MemberLookup;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::expiry::Subscription;
use crate::refusal::Refusal;
use crate::stored::{self, Phase};

impl Groups {
    pub(crate) fn form_generation(
        &mut self,
        index: u64,
        command: &stored::FormGeneration,
        changes: &mut Changes,
    ) -> Answer {
        let (revision, generation) = self.revision_and_generation(&command.group);
        if revision != command.revision || command.generation <= generation {
            return Answer::Stale;
        }
        let mut members = command.members.clone();
        members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
        let record = stored::Group {
            phase: Phase::Completing.into(),
            phase_time_ms: command.time_ms,
            generation: command.generation,
            protocol_type: Some(command.protocol_type.clone()),
            protocol_name: Some(command.protocol_name.clone()),
            leader: Some(command.leader.clone()),
            members,
            revision: index,
            must_rebalance: false,
        };
        let entry = self.entries.get_or_create(&command.group);
        entry.set(&command.group, record, changes);
        Answer::Membership { revision: index }
    }

    pub(crate) fn store_assignment(
        &mut self,
        index: u64,
        command: &stored::StoreAssignment,
        changes: &mut Changes,
    ) -> Answer {
        let Some((entry, mut record)) = self.at_revision(&command.group, command.revision) else {
            return Answer::Stale;
        };
        for member in &mut record.members {
            member.assignment.clear();
        }
        for it in &command.assignments {
            if let Ok(at) = record.position(&it.member_id) {
                record.members[at].assignment = it.assignment.clone();
            }
        }
        record.set_phase(Phase::Stable);
        record.phase_time_ms = command.time_ms;
        record.revision = index;
        entry.set(&command.group, record, changes);
        Answer::Membership { revision: index }
    }

    pub(crate) fn replace_member(
        &mut self,
        index: u64,
        command: &stored::ReplaceMember,
        changes: &mut Changes,
    ) -> Answer {
        let Some((entry, mut record)) = self.at_revision(&command.group, command.revision) else {
            return Answer::Stale;
        };
        let (Ok(at), Some(member)) = (record.position(&command.old_member_id), &command.member) else {
            return Answer::Stale;
        };
        record.members.remove(at);
        let at = record.position(&member.member_id).unwrap_or_else(|free| free);
        record.members.insert(at, member.clone());
        if record.leader.as_deref() == Some(command.old_member_id.as_str()) {
            record.leader = Some(member.member_id.clone());
        }
        record.revision = index;
        entry.set(&command.group, record, changes);
        Answer::Membership { revision: index }
    }

    pub(crate) fn empty_group(
        &mut self,
        index: u64,
        command: &stored::EmptyGroup,
        changes: &mut Changes,
    ) -> Answer {
        let (revision, _) = self.revision_and_generation(&command.group);
        if revision != command.revision {
            return Answer::Stale;
        }
        let mut record = self.record(&command.group).cloned().unwrap_or_default();
        let entry = self.entries.get_or_create(&command.group);
        record.must_rebalance = false;
        record.set_phase(Phase::Empty);
        record.phase_time_ms = command.time_ms;
        record.generation = record.generation.saturating_add(1);
        record.protocol_type = Some(command.protocol_type.clone());
        record.protocol_name = None;
        record.leader = None;
        record.members.clear();
        record.revision = index;
        entry.set(&command.group, record, changes);
        Answer::Membership { revision: index }
    }

    fn revision_and_generation(&self, group: &str) -> (u64, i32) {
        (self.revision(group), self.record(group).map_or(0, |record| record.generation))
    }

    fn at_revision(&mut self, group: &str, revision: u64) -> Option<(&mut StoredGroup, stored::Group)> {
        let record = self.record(group).filter(|record| record.revision == revision)?.clone();
        Some((self.entries.get_mut(group)?, record))
    }
}

impl stored::Group {
    /// The index of the member, or the index at which it would be inserted.
    pub(crate) fn position(&self, member_id: &str) -> Result<usize, usize> {
        self.members.binary_search_by(|member| member.member_id.as_str().cmp(member_id))
    }

    /// The applied state; PreparingRebalance is applied only with the conversion of a consumer group.
    pub(crate) fn state(&self) -> ClassicState {
        match self.phase() {
            Phase::Empty => ClassicState::Empty,
            Phase::Completing => ClassicState::CompletingRebalance,
            Phase::Stable if self.must_rebalance => ClassicState::PreparingRebalance,
            Phase::Stable => ClassicState::Stable,
        }
    }
}

impl MemberLookup for stored::Group {
    fn has_member(&self, member_id: &str) -> bool {
        self.position(member_id).is_ok()
    }

    fn static_member(&self, instance_id: &str) -> Option<&str> {
        let mut members = self.members.iter();
        members.find(|it| it.instance_id.as_deref() == Some(instance_id)).map(|it| it.member_id.as_str())
    }

    fn holds(&self, member_id: &str, instance_id: &str) -> bool {
        // Searches the sorted ids. Otherwise each commit of a large static group would scan all members.
        let Ok(at) = self.position(member_id) else { return false };
        self.members[at].instance_id.as_deref() == Some(instance_id)
    }
}

impl stored::Group {
    /// The topics whose offsets OffsetDelete must keep. It is refused altogether if the members are not consumers.
    pub(crate) fn protected_topics(&self) -> Result<Subscription, Refusal> {
        if self.phase() == Phase::Empty {
            return Ok(Subscription::none());
        }
        if self.protocol_type.as_deref() != Some(CONSUMER_PROTOCOL_TYPE) {
            return Err(Refusal::NonEmptyGroup);
        }
        Ok(Subscription::of(self))
    }

    /// See [`Membership::expiry_rule`](crate::groups::kinds::Membership::expiry_rule).
    pub(crate) fn expiry_rule(&self) -> Option<(i64, Subscription)> {
        match (&self.protocol_type, self.state()) {
            _ if is_on(Bug::ExpireOffsetsInUse) => Some((i64::MIN, Subscription::none())),
            // The coordinator cannot tell whether a simple consumer still runs.
            (None, _) => Some((i64::MIN, Subscription::none())),
            (Some(_), ClassicState::Empty) => Some((self.phase_time_ms, Subscription::none())),
            (Some(it), ClassicState::Stable) if it == CONSUMER_PROTOCOL_TYPE => {
                match Subscription::of(self) {
                    Subscription::Unknown => None,
                    subscription => Some((i64::MIN, subscription)),
                }
            }
            // Connect and similar groups keep their offsets while they have members. So does any group in a rebalance.
            _ => None,
        }
    }
}
