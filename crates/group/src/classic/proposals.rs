//! Proposals of a classic group, and their outcomes. A group has at most one in flight.

use std::sync::Arc;

use crate::classic::live::{ClassicState, InFlight, LiveClassicGroup, Purpose};
use crate::classic::requests::ClassicGroups;
use crate::coordinator::step::{ProposalOwner, Step};
use crate::effect::Reply;
use crate::event::RequestId;
use crate::groups::Answer;
use crate::refusal::Refusal;
use crate::stored;
use crate::stored::command::Kind;

impl Step<'_> {
    /// Proposes a change of the group; until its outcome is known the group's other changes wait.
    pub fn propose_for(&mut self, group: &mut LiveClassicGroup, purpose: Purpose, kind: Kind) {
        assert!(group.in_flight.is_none(), "group {} has a proposal in flight", group.id);
        self.propose(ProposalOwner::ClassicGroup(Arc::clone(&group.id)), kind);
        group.in_flight = Some(InFlight { purpose, replies: Vec::new() });
    }

    /// Answers when the group's proposal is committed, or now if there is none.
    pub fn reply_when_stored(&mut self, group: &mut LiveClassicGroup, request: RequestId, reply: Reply) {
        match &mut group.in_flight {
            Some(in_flight) => in_flight.replies.push((request, reply)),
            None => self.reply(request, reply),
        }
    }

    pub fn on_classic_committed(&mut self, live: &mut ClassicGroups, id: &str, answer: Answer) {
        let mut group = live.open(self, id);
        match (group.in_flight.take(), answer) {
            (Some(in_flight), Answer::Membership { revision }) => {
                self.stored(&mut group, in_flight, revision)
            }
            (Some(InFlight { purpose: Purpose::Deletion(request), .. }), Answer::GroupDeleted(it)) => {
                self.group_deleted(&mut group, request, it);
            }
            (in_flight, Answer::Stale) => {
                self.reload(&mut group, in_flight, Refusal::CoordinatorNotAvailable)
            }
            (_, answer) => unreachable!("answer {answer:?} to a change of group {id}"),
        }
        self.settle(live, group);
    }

    pub fn on_classic_failed(&mut self, live: &mut ClassicGroups, id: &str, refusal: Refusal) {
        let mut group = live.open(self, id);
        let in_flight = group.in_flight.take();
        self.reload(&mut group, in_flight, refusal);
        self.settle(live, group);
    }

    /// Deletes a group without members, with its offsets.
    pub fn delete_group(&mut self, group: &mut LiveClassicGroup, request: RequestId) {
        let is_known = self.groups.contains(&group.id) || self.groups.expired.contains(&group.id);
        if !is_known && group.pending_joins.is_empty() && group.state == ClassicState::Empty {
            return self.refuse(request, Refusal::GroupIdNotFound);
        }
        if group.state != ClassicState::Empty {
            return self.refuse(request, Refusal::NonEmptyGroup);
        }
        let delete = stored::DeleteGroup { group: group.id.to_string() };
        self.propose_for(group, Purpose::Deletion(request), Kind::DeleteGroup(delete));
    }

    /// Handles the outcome of a proposed deletion.
    pub fn group_deleted(
        &mut self,
        group: &mut LiveClassicGroup,
        request: RequestId,
        outcome: Result<(), Refusal>,
    ) {
        let pending: Vec<_> = group.pending_joins.keys().cloned().collect();
        let outcome = match outcome {
            // The group is not in the log: it has only handed out member ids.
            Err(Refusal::GroupIdNotFound) if !pending.is_empty() => Ok(()),
            other => other,
        };
        if outcome.is_ok() {
            for member_id in pending {
                self.remove_pending(group, &member_id);
            }
            group.revision = 0;
            group.generation = 0;
            group.becomes_empty();
        }
        self.reply(request, Reply::DeleteGroup(outcome));
    }

    fn stored(&mut self, group: &mut LiveClassicGroup, in_flight: InFlight, revision: u64) {
        group.revision = revision;
        match in_flight.purpose {
            Purpose::Generation { generation, protocol_name } => {
                self.generation_formed(group, generation, protocol_name);
            }
            Purpose::Assignment(assignments) => self.assignment_stored(group, assignments),
            Purpose::Emptying => {
                group.generation = group.generation.saturating_add(1);
                group.becomes_empty();
            }
            Purpose::Replacement | Purpose::Deletion(_) => {}
        }
        for (request, reply) in in_flight.replies {
            self.reply(request, reply);
        }
    }

    /// Reloads the group from the applied state after a proposal with an unknown or unexpected outcome. The waiting
    /// requests are refused, and their clients retry.
    fn reload(&mut self, group: &mut LiveClassicGroup, in_flight: Option<InFlight>, refusal: Refusal) {
        if let Some(InFlight { purpose, replies, .. }) = in_flight {
            for (request, _) in replies {
                self.refuse(request, refusal);
            }
            if let Purpose::Deletion(request) = purpose {
                self.refuse(request, refusal);
            }
        }
        self.remove_all_members(group, refusal);
        let record = self.groups.record(&group.id).cloned().unwrap_or_default();
        let mut fresh = LiveClassicGroup::from_record(&group.id, &record);
        fresh.deferred = std::mem::take(&mut group.deferred);
        fresh.pending_joins = std::mem::take(&mut group.pending_joins);
        fresh.deadline = group.deadline;
        fresh.deadline.stop();
        self.restart_sessions(&mut fresh);
        *group = fresh;
    }
}
