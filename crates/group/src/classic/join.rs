//! JoinGroup: whether a member may join, which id it gets, and whether the group must rebalance.

use std::sync::Arc;

use prost::Message;

use crate::classic::live::{ClassicState, LiveClassicGroup, Member, Purpose, member_bytes};
use crate::classic::messages::{Join, JoinRefused, Joined};
use crate::coordinator::step::Step;
use crate::coordinator::timers::{Deadline, Timer};
use crate::effect::Reply;
use crate::event::RequestId;
use crate::fence::check_member;
use crate::refusal::Refusal;
use crate::stored;
use crate::stored::command::Kind;

/// The checks of a JoinGroup that do not depend on its group.
pub(crate) fn check_join(join: &Join, settings: &crate::Settings) -> Result<(), Refusal> {
    if join.group.is_empty() {
        return Err(Refusal::InvalidGroupId);
    }
    let bounds = settings.min_session_timeout_ms..=settings.max_session_timeout_ms;
    if !bounds.contains(&join.session_timeout_ms) {
        return Err(Refusal::InvalidSessionTimeout);
    }
    Ok(())
}

impl Step<'_> {
    pub fn join(&mut self, group: &mut LiveClassicGroup, request: RequestId, join: Join) {
        if !self.accepts(group, &join.member_id) {
            self.remove_pending(group, &join.member_id);
            self.remove_member(group, &join.member_id);
            self.refuse_join(request, Refusal::GroupMaxSizeReached, "");
            // The rebalance may have waited only for this member.
            self.maybe_complete_join(group);
        } else if self.exceeds_entry_size(group, &join) {
            self.refuse(request, Refusal::GroupMaxSizeReached);
        } else if !group.supports(&join.protocol_type, &join.protocols) {
            self.refuse(request, Refusal::InconsistentGroupProtocol);
        } else if join.member_id.is_empty() {
            self.join_unknown(group, request, join);
        } else if group.pending_joins.contains_key(join.member_id.as_str()) {
            self.join_pending(group, request, join);
        } else {
            self.rejoin(group, request, join);
        }
    }

    /// Refuses a JoinGroup, with `member_id` in the response instead of the request's.
    pub fn refuse_join(&mut self, request: RequestId, refusal: Refusal, member_id: &str) {
        self.reply(request, Reply::Join(Err(JoinRefused { refusal, member_id: member_id.to_owned() })));
    }

    /// Whether `group.max.size` leaves room.
    fn accepts(&self, group: &LiveClassicGroup, member_id: &str) -> bool {
        let most = self.term.settings.max_group_size;
        if group.members.len() < most {
            return true;
        }
        let is_awaiting = |it: &Member| it.awaiting_join.is_some();
        match group.state {
            ClassicState::Empty => true,
            // Only members that have rejoined count. If the limit was lowered, the last ones to rejoin are removed.
            ClassicState::PreparingRebalance => {
                group.members.get(member_id).is_some_and(is_awaiting)
                    || group.members.values().filter(|it| is_awaiting(it)).count() < most
            }
            ClassicState::CompletingRebalance | ClassicState::Stable => group.members.contains_key(member_id),
        }
    }

    /// Whether the members of the next generation would exceed the size of a log entry. During a rebalance only the
    /// members that have rejoined count, as for `group.max.size`, and static members, which stay anyway.
    fn exceeds_entry_size(&self, group: &LiveClassicGroup, join: &Join) -> bool {
        let is_itself = |it: &Member| {
            *it.id == *join.member_id || it.instance_id.is_some() && it.instance_id == join.instance_id
        };
        let stays = |it: &Member| {
            group.state != ClassicState::PreparingRebalance
                || it.awaiting_join.is_some()
                || it.instance_id.is_some()
        };
        let others = group.members.values().filter(|it| stays(it) && !is_itself(it));
        let (client, instance) = (&join.client_id, join.instance_id.as_deref().unwrap_or_default());
        // A new member id contains the client id or the instance id.
        let names =
            [&join.member_id, client, instance, &join.fresh_uuid, client, instance, &join.client_host];
        let bytes = others.map(Member::stored_bytes).sum::<usize>() + member_bytes(&names, &join.protocols);
        bytes > self.term.settings.max_entry_bytes
    }

    fn join_unknown(&mut self, group: &mut LiveClassicGroup, request: RequestId, join: Join) {
        let member_id: Arc<str> = join.fresh_member_id().into();
        let holder = join.instance_id.as_ref().and_then(|it| group.statics.get(it)).cloned();
        if let Some(holder) = holder {
            self.join_in_place_of(group, &holder, member_id, request, join);
        } else if join.instance_id.is_none() && join.requires_known_member_id {
            self.give_member_id(group, member_id, request, &join);
        } else {
            self.add_member(group, member_id, request, join, false);
        }
    }

    /// MEMBER_ID_REQUIRED: a client that gives up before the rebalance ends leaves no member behind
    /// (KIP-394).
    fn give_member_id(
        &mut self,
        group: &mut LiveClassicGroup,
        member_id: Arc<str>,
        request: RequestId,
        join: &Join,
    ) {
        if self.term.pending_members >= self.term.settings.max_pending_members {
            return self.refuse(request, Refusal::Busy);
        }
        let timeout_ms = u64::try_from(join.session_timeout_ms).unwrap_or(0);
        let at = self.now.monotonic_ms.saturating_add(timeout_ms);
        let mut deadline = Deadline::default();
        let timer = || Timer::Member(Arc::clone(&group.id), Arc::clone(&member_id));
        self.term.timers.set(&mut deadline, at, timer);
        self.term.pending_members += 1;
        self.refuse_join(request, Refusal::MemberIdRequired, &member_id);
        group.pending_joins.insert(member_id, deadline);
    }

    fn join_pending(&mut self, group: &mut LiveClassicGroup, request: RequestId, join: Join) {
        if join.instance_id.is_some() {
            // Ids are given out to dynamic members only.
            return self.refuse(request, Refusal::UnknownMemberId);
        }
        self.remove_pending(group, &join.member_id);
        let member_id = Arc::from(join.member_id.as_str());
        self.add_member(group, member_id, request, join, true);
    }

    fn add_member(
        &mut self,
        group: &mut LiveClassicGroup,
        member_id: Arc<str>,
        request: RequestId,
        join: Join,
        knows_its_id: bool,
    ) {
        if let Some(initial) = &mut group.initial {
            initial.extended = true;
        }
        if group.members.is_empty() {
            group.protocol_type = Some(join.protocol_type.clone());
        }
        group.leader.get_or_insert_with(|| Arc::clone(&member_id));
        if let Some(instance) = &join.instance_id {
            group.statics.insert(instance.clone(), Arc::clone(&member_id));
        }
        let mut member = Member {
            id: Arc::clone(&member_id),
            rebalance_timeout_ms: join.rebalance_timeout_ms.unwrap_or(join.session_timeout_ms),
            instance_id: join.instance_id,
            client_id: join.client_id,
            client_host: join.client_host,
            session_timeout_ms: join.session_timeout_ms,
            protocols: join.protocols,
            assignment: bytes::Bytes::new(),
            awaiting_join: Some(request),
            awaiting_sync: None,
            is_new: true,
            knows_its_id,
            deadline: Deadline::default(),
        };
        // The session time-out does not apply, because the member sends no heartbeats while it waits for the response.
        // But it needs a limit: the client may have given up and retried under another id.
        self.set_session(&group.id, &mut member, self.term.settings.new_member_join_timeout_ms);
        group.members.insert(member_id, member);
        self.rebalance_or_complete_join(group);
    }

    fn rejoin(&mut self, group: &mut LiveClassicGroup, request: RequestId, join: Join) {
        if let Err(refusal) = check_member(group, &join.member_id, join.instance_id.as_deref()) {
            return self.refuse(request, refusal);
        }
        let Some(member) = group.members.get(join.member_id.as_str()) else { return };
        let is_unchanged = member.protocols == join.protocols;
        let needs_rebalance = match group.state {
            ClassicState::PreparingRebalance => true,
            // The member may have missed the response to its JoinGroup.
            ClassicState::CompletingRebalance => !is_unchanged,
            // A leader that joins asks for a new assignment, for reasons that its metadata need not show.
            ClassicState::Stable => group.is_leader(&join.member_id) || !is_unchanged,
            ClassicState::Empty => return self.refuse(request, Refusal::UnknownMemberId),
        };
        if needs_rebalance {
            self.update_member(group, request, join);
            self.rebalance_or_complete_join(group);
        } else {
            let with_members =
                group.state == ClassicState::CompletingRebalance && group.is_leader(&join.member_id);
            let joined = current_generation(group, &join.member_id, with_members);
            if let Some(member) = group.members.get_mut(join.member_id.as_str()) {
                self.extend_session(&group.id, member);
            }
            self.reply(request, Reply::Join(Ok(joined)));
        }
    }

    /// Updates the member's time-outs and protocols, and parks its request.
    fn update_member(&mut self, group: &mut LiveClassicGroup, request: RequestId, join: Join) {
        let Some(member) = group.members.get_mut(join.member_id.as_str()) else { return };
        member.rebalance_timeout_ms = join.rebalance_timeout_ms.unwrap_or(join.session_timeout_ms);
        member.session_timeout_ms = join.session_timeout_ms;
        member.protocols = join.protocols;
        if let Some(earlier) = member.awaiting_join.replace(request) {
            self.refuse(earlier, Refusal::RebalanceInProgress);
        }
    }

    /// A static member without its id: a restarted process takes the place of the former one (KIP-345).
    fn join_in_place_of(
        &mut self,
        group: &mut LiveClassicGroup,
        holder: &Arc<str>,
        member_id: Arc<str>,
        request: RequestId,
        mut join: Join,
    ) {
        let was_leader = group.leader.clone();
        let Some(former) = group.members.remove(holder) else { return };
        let timer = Timer::Member(Arc::clone(&group.id), Arc::clone(holder));
        self.term.timers.forget(former.deadline, timer);
        // Two processes use one instance id. The newer one wins, and the waiting requests of the older one are fenced.
        if let Some(earlier) = former.awaiting_join {
            self.refuse_join(earlier, Refusal::FencedInstanceId, holder);
        }
        if let Some(earlier) = former.awaiting_sync {
            self.refuse(earlier, Refusal::FencedInstanceId);
        }
        group.pending_syncs.remove(holder);
        if let Some(instance) = &former.instance_id {
            group.statics.insert(instance.clone(), Arc::clone(&member_id));
        }
        if group.is_leader(holder) {
            group.leader = Some(Arc::clone(&member_id));
        }
        let mut member = Member {
            id: Arc::clone(&member_id),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
            knows_its_id: true,
            deadline: Deadline::default(),
            rebalance_timeout_ms: join.rebalance_timeout_ms.unwrap_or(join.session_timeout_ms),
            session_timeout_ms: join.session_timeout_ms,
            protocols: std::mem::take(&mut join.protocols),
            ..former
        };
        self.extend_session(&group.id, &mut member);
        let stored = member.to_stored();
        group.members.insert(Arc::clone(&member_id), member);

        let is_storable = stored.encoded_len() <= self.term.settings.max_entry_bytes;
        if group.state == ClassicState::Stable
            && group.select_protocol() == group.protocol_name
            && is_storable
        {
            // The assignment is still valid, so the other members need no rebalance.
            let replace = stored::ReplaceMember {
                group: group.id.to_string(),
                revision: group.revision,
                old_member_id: holder.to_string(),
                member: Some(stored),
            };
            self.propose_for(group, Purpose::Replacement, Kind::ReplaceMember(replace));
            let joined = replaced(group, &member_id, was_leader, join.supports_skip_assignment);
            return self.reply_when_stored(group, request, Reply::Join(Ok(joined)));
        }
        if let Some(member) = group.members.get_mut(&member_id) {
            member.awaiting_join = Some(request);
        }
        // In CompletingRebalance the leader may already assign to the old member id, so a new rebalance is needed.
        self.rebalance_or_complete_join(group);
    }
}

fn current_generation(group: &LiveClassicGroup, member_id: &str, with_members: bool) -> Joined {
    Joined {
        generation: group.generation,
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol_name.clone(),
        leader: group.leader.as_deref().unwrap_or_default().to_owned(),
        skip_assignment: false,
        member_id: member_id.to_owned(),
        members: if with_members { group.joined_members() } else { Vec::new() },
    }
}

/// The response to a static member that has returned. An older client cannot be asked to skip the assignment. It gets
/// its own former id as the leader's, so that it does not compute one.
fn replaced(
    group: &LiveClassicGroup,
    member_id: &str,
    was_leader: Option<Arc<str>>,
    can_skip: bool,
) -> Joined {
    let is_leader = group.is_leader(member_id);
    let joined = current_generation(group, member_id, can_skip && is_leader);
    if can_skip {
        return Joined { skip_assignment: is_leader, ..joined };
    }
    Joined { leader: was_leader.as_deref().unwrap_or_default().to_owned(), ..joined }
}

impl LiveClassicGroup {
    /// The answer to a member's join once its generation is formed.
    pub fn formed(&self, member_id: &str) -> Joined {
        current_generation(self, member_id, self.is_leader(member_id))
    }
}
