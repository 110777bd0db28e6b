//! Heartbeat, LeaveGroup, and the sessions of the members of classic groups.

use std::sync::Arc;

use crate::classic::live::{ClassicState, LiveClassicGroup, Member};
use crate::classic::messages::{Heartbeat, Leave, LeavingMember, LeftMember};
use crate::coordinator::step::Step;
use crate::coordinator::timers::Timer;
use crate::effect::Reply;
use crate::event::RequestId;
use crate::fence::check_member;
use crate::refusal::Refusal;

impl Step<'_> {
    /// A heartbeat only extends the session, so it is answered at once, even while a proposal is in flight.
    pub fn heartbeat(&mut self, group: &mut LiveClassicGroup, heartbeat: &Heartbeat) -> Result<(), Refusal> {
        check_member(group, &heartbeat.member_id, heartbeat.instance_id.as_deref())?;
        if heartbeat.generation != group.generation {
            return Err(Refusal::IllegalGeneration);
        }
        let state = group.state;
        if let Some(member) = group.members.get_mut(heartbeat.member_id.as_str()) {
            self.extend_session(&group.id, member);
        }
        match state {
            ClassicState::Empty => Err(Refusal::UnknownMemberId),
            ClassicState::PreparingRebalance => Err(Refusal::RebalanceInProgress),
            ClassicState::CompletingRebalance | ClassicState::Stable => Ok(()),
        }
    }

    pub fn leave(&mut self, group: &mut LiveClassicGroup, request: RequestId, leave: Leave) {
        let mut any_left = false;
        let mut left = Vec::with_capacity(leave.members.len());
        for LeavingMember { member_id, instance_id } in leave.members {
            let outcome = self.leave_one(group, &member_id, instance_id.as_deref());
            any_left |= outcome.is_ok();
            left.push(LeftMember { member_id, instance_id, outcome });
        }
        if any_left {
            match group.state {
                ClassicState::Stable | ClassicState::CompletingRebalance => self.prepare_rebalance(group),
                ClassicState::PreparingRebalance => self.maybe_complete_join(group),
                ClassicState::Empty => {}
            }
        }
        // The response waits for the log, so that a client finds the group empty after the last member has left.
        self.reply_when_stored(group, request, Reply::Leave(Ok(left)));
    }

    fn leave_one(
        &mut self,
        group: &mut LiveClassicGroup,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), Refusal> {
        if member_id.is_empty() {
            // An administrator names a static member by its instance alone.
            let holder = instance_id.and_then(|it| group.statics.get(it)).cloned();
            let holder = holder.ok_or(Refusal::UnknownMemberId)?;
            self.evict(group, &holder);
            return Ok(());
        }
        if self.remove_pending(group, member_id) {
            return Ok(());
        }
        check_member(group, member_id, instance_id)?;
        self.evict(group, member_id);
        Ok(())
    }

    /// Removes a member. Its waiting request gets UNKNOWN_MEMBER_ID, so it may join again.
    fn evict(&mut self, group: &mut LiveClassicGroup, member_id: &str) {
        let Some(member) = self.remove_member(group, member_id) else { return };
        if let Some(request) = member.awaiting_join {
            self.refuse_join(request, Refusal::UnknownMemberId, "");
        }
        if let Some(request) = member.awaiting_sync {
            self.refuse(request, Refusal::UnknownMemberId);
        }
    }

    /// A session has run out, or a member id was not used in time.
    pub fn session_over(&mut self, group: &mut LiveClassicGroup, member_id: &str) {
        if self.remove_pending(group, member_id) {
            return self.complete_if_all_joined(group);
        }
        let Some(member) = group.members.get(member_id) else { return };
        if member.is_session_suspended() {
            return;
        }
        self.evict(group, member_id);
        match group.state {
            ClassicState::Stable | ClassicState::CompletingRebalance => self.prepare_rebalance(group),
            ClassicState::PreparingRebalance | ClassicState::Empty => self.complete_if_all_joined(group),
        }
    }

    /// If the rebalance waited only for a member that is gone, it completes at once, even during the initial delay.
    fn complete_if_all_joined(&mut self, group: &mut LiveClassicGroup) {
        if group.state == ClassicState::PreparingRebalance && group.has_all_joined() {
            self.complete_join(group);
        }
    }

    /// Gives every member a full session, because the time of its last heartbeat is unknown.
    pub fn restart_sessions(&mut self, group: &mut LiveClassicGroup) {
        for member in group.members.values_mut() {
            self.extend_session(&group.id, member);
        }
        if matches!(group.state, ClassicState::PreparingRebalance | ClassicState::CompletingRebalance) {
            let timeout_ms = group.rebalance_timeout_ms();
            self.set_group_deadline(group, timeout_ms);
        }
    }

    /// Restarts the member's session time-out.
    pub fn extend_session(&mut self, group: &Arc<str>, member: &mut Member) {
        let timeout_ms = u64::try_from(member.session_timeout_ms).unwrap_or(0);
        self.set_session(group, member, timeout_ms);
    }

    pub fn set_session(&mut self, group: &Arc<str>, member: &mut Member, timeout_ms: u64) {
        let at = self.now.monotonic_ms.saturating_add(timeout_ms);
        let id = &member.id;
        self.term.timers.set(&mut member.deadline, at, || Timer::Member(Arc::clone(group), Arc::clone(id)));
    }

    /// Removes a member and its timer. If it was the leader, the member with the first id becomes the leader.
    pub fn remove_member(&mut self, group: &mut LiveClassicGroup, member_id: &str) -> Option<Member> {
        group.pending_syncs.remove(member_id);
        let member = group.members.remove(member_id)?;
        if let Some(instance) = &member.instance_id {
            group.statics.remove(instance);
        }
        if group.is_leader(member_id) {
            group.leader = group.members.keys().next().cloned();
        }
        let timer = Timer::Member(Arc::clone(&group.id), Arc::clone(&member.id));
        self.term.timers.forget(member.deadline, timer);
        Some(member)
    }

    /// Takes all members out of the group, and refuses their waiting requests.
    pub fn remove_all_members(&mut self, group: &mut LiveClassicGroup, refusal: Refusal) {
        let members: Vec<Arc<str>> = group.members.keys().cloned().collect();
        for member_id in members {
            let Some(member) = self.remove_member(group, &member_id) else { continue };
            for request in member.awaiting_join.into_iter().chain(member.awaiting_sync) {
                self.refuse(request, refusal);
            }
        }
    }

    /// Withdraws a member id that was handed out and not yet used. Returns whether there was one.
    pub fn remove_pending(&mut self, group: &mut LiveClassicGroup, member_id: &str) -> bool {
        let Some((id, deadline)) = group.pending_joins.remove_entry(member_id) else { return false };
        self.term.timers.forget(deadline, Timer::Member(Arc::clone(&group.id), id));
        self.term.pending_members -= 1;
        true
    }

    /// The connection of a parked JoinGroup has closed. A member that knows its id stays, because it may return under
    /// that id. Any other dynamic member is removed.
    pub fn join_abandoned(&mut self, group: &mut LiveClassicGroup, request: RequestId) {
        let abandoned = |it: &&Member| it.awaiting_join == Some(request) && !it.knows_its_id;
        let Some(member) = group.members.values().find(abandoned) else { return };
        if member.instance_id.is_some() {
            return;
        }
        let member_id = Arc::clone(&member.id);
        self.evict(group, &member_id);
        self.maybe_complete_join(group);
    }

    /// The connection of a parked sync is closed: its member's session runs again.
    pub fn sync_abandoned(&mut self, group: &mut LiveClassicGroup, request: RequestId) {
        let Some(member) = group.members.values_mut().find(|it| it.awaiting_sync == Some(request)) else {
            return;
        };
        member.awaiting_sync = None;
        self.extend_session(&group.id, member);
    }
}
