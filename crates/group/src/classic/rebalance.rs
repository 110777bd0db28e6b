//! The rebalance of a classic group: how it forms its next generation.

use std::sync::Arc;

use bytes::Bytes;

use crate::classic::live::{ClassicState, InitialDelay, LiveClassicGroup, Member, Purpose};
use crate::coordinator::step::Step;
use crate::coordinator::timers::Timer;
use crate::effect::Reply;
use crate::refusal::Refusal;
use crate::stored;
use crate::stored::command::Kind;

/// Clients may set a rebalance time-out of 0. This minimum keeps a repeated wait from becoming a busy loop.
const SHORTEST_WAIT_MS: u64 = 1_000;

impl Step<'_> {
    /// Starts a rebalance after a change of members, or completes the current one if all members have joined.
    pub fn rebalance_or_complete_join(&mut self, group: &mut LiveClassicGroup) {
        match group.state {
            ClassicState::PreparingRebalance => self.maybe_complete_join(group),
            ClassicState::Empty | ClassicState::CompletingRebalance | ClassicState::Stable => {
                self.prepare_rebalance(group);
            }
        }
    }

    /// Completes the join phase if all members have joined. The first rebalance of a group waits for its initial delay.
    pub fn maybe_complete_join(&mut self, group: &mut LiveClassicGroup) {
        let waits_for_none = group.state == ClassicState::PreparingRebalance && group.has_all_joined();
        if waits_for_none && group.initial.is_none() {
            self.complete_join(group);
        }
    }

    pub fn prepare_rebalance(&mut self, group: &mut LiveClassicGroup) {
        if group.state == ClassicState::CompletingRebalance {
            self.abandon_syncs(group);
        }
        group.pending_syncs.clear();
        group.deadline.stop();
        if group.state == ClassicState::Empty {
            let delay_ms = self.initial_delay_ms();
            let remaining_ms = group.rebalance_timeout_ms().saturating_sub(delay_ms);
            group.initial = Some(InitialDelay { delay_ms, remaining_ms, extended: false });
            group.state = ClassicState::PreparingRebalance;
            self.set_group_deadline(group, delay_ms);
            return;
        }
        group.state = ClassicState::PreparingRebalance;
        if group.has_all_joined() {
            self.complete_join(group);
        } else {
            let timeout_ms = group.rebalance_timeout_ms();
            self.set_group_deadline(group, timeout_ms);
        }
    }

    pub fn set_group_deadline(&mut self, group: &mut LiveClassicGroup, after_ms: u64) {
        let at = self.now.monotonic_ms.saturating_add(after_ms);
        let id = &group.id;
        self.term.timers.set(&mut group.deadline, at, || Timer::Group(Arc::clone(id)));
    }

    fn initial_delay_ms(&self) -> u64 {
        u64::try_from(self.term.settings.initial_rebalance_delay_ms).unwrap_or(0)
    }

    /// The generation will get no assignment, so the members that wait for one must rejoin.
    fn abandon_syncs(&mut self, group: &mut LiveClassicGroup) {
        for member in group.members.values_mut() {
            member.assignment.clear();
            if let Some(request) = member.awaiting_sync.take() {
                self.refuse(request, Refusal::RebalanceInProgress);
                self.extend_session(&group.id, member);
            }
        }
    }

    /// Handles the end of the join phase, or of the initial delay before it.
    pub fn join_phase_over(&mut self, group: &mut LiveClassicGroup) {
        let longest_ms = self.initial_delay_ms();
        if let Some(initial) = group.initial
            && initial.extended
            && initial.remaining_ms.min(longest_ms) > 0
        {
            let delay_ms = initial.remaining_ms.min(longest_ms);
            let remaining_ms = initial.remaining_ms.saturating_sub(initial.delay_ms);
            group.initial = Some(InitialDelay { delay_ms, remaining_ms, extended: false });
            return self.set_group_deadline(group, delay_ms);
        }
        self.complete_join(group);
    }

    /// Forms the next generation from the members that have joined. Static members stay until their session ends.
    pub fn complete_join(&mut self, group: &mut LiveClassicGroup) {
        group.deadline.stop();
        let gone: Vec<Arc<str>> = group
            .members
            .values()
            .filter(|it| it.awaiting_join.is_none() && it.instance_id.is_none())
            .map(|it| Arc::clone(&it.id))
            .collect();
        for member_id in gone {
            self.remove_member(group, &member_id);
        }
        if group.members.is_empty() {
            self.empty(group);
        } else if group.elect_joined_leader() {
            self.form_generation(group);
        } else {
            // Only static members are left, and none has rejoined. They stay until their sessions expire.
            let timeout_ms = group.rebalance_timeout_ms().max(SHORTEST_WAIT_MS);
            self.set_group_deadline(group, timeout_ms);
        }
    }

    fn empty(&mut self, group: &mut LiveClassicGroup) {
        let empty = stored::EmptyGroup {
            group: group.id.to_string(),
            revision: group.revision,
            time_ms: self.now.unix_ms,
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
        };
        self.propose_for(group, Purpose::Emptying, Kind::EmptyGroup(empty));
    }

    fn form_generation(&mut self, group: &mut LiveClassicGroup) {
        let generation = group.generation.saturating_add(1);
        // All members have a protocol in common, because a member without one was refused.
        let protocol_name = group.select_protocol().unwrap_or_default();
        // The command leaves out the assignments of the previous generation. No member gets them any more, and they
        // would double the size of a large group in the log. DescribeGroups shows them until the next ones are stored,
        // as in Kafka.
        let member = |it: &Member| stored::Member { assignment: Bytes::new(), ..it.to_stored() };
        let form = stored::FormGeneration {
            group: group.id.to_string(),
            revision: group.revision,
            time_ms: self.now.unix_ms,
            generation,
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            protocol_name: protocol_name.clone(),
            leader: group.leader.as_deref().unwrap_or_default().to_owned(),
            members: group.members.values().map(member).collect(),
        };
        let purpose = Purpose::Generation { generation, protocol_name };
        self.propose_for(group, purpose, Kind::FormGeneration(form));
    }

    /// The generation is in the log, so its members get their JoinGroup responses.
    pub fn generation_formed(
        &mut self,
        group: &mut LiveClassicGroup,
        generation: i32,
        protocol_name: String,
    ) {
        group.generation = generation;
        group.protocol_name = Some(protocol_name);
        group.state = ClassicState::CompletingRebalance;
        group.initial = None;
        group.pending_syncs = group.members.keys().cloned().collect();
        let members: Vec<Arc<str>> = group.members.keys().cloned().collect();
        for member_id in members {
            let joined = group.formed(&member_id);
            let Some(member) = group.members.get_mut(&member_id) else { continue };
            member.is_new = false;
            member.knows_its_id = true;
            let request = member.awaiting_join.take();
            self.extend_session(&group.id, member);
            if let Some(request) = request {
                self.reply(request, Reply::Join(Ok(joined)));
            }
        }
        let timeout_ms = group.rebalance_timeout_ms();
        self.set_group_deadline(group, timeout_ms);
    }

    /// Removes the members that have not sent SyncGroup in time.
    pub fn sync_phase_over(&mut self, group: &mut LiveClassicGroup) {
        let missing = std::mem::take(&mut group.pending_syncs);
        if missing.is_empty() {
            return;
        }
        for member_id in missing {
            self.remove_member(group, &member_id);
        }
        self.prepare_rebalance(group);
    }
}

impl LiveClassicGroup {
    /// Resets the group after its last member. Member ids that were handed out stay valid.
    pub fn becomes_empty(&mut self) {
        self.state = ClassicState::Empty;
        self.initial = None;
        self.protocol_name = None;
        self.leader = None;
        if self.revision == 0 {
            self.protocol_type = None;
        }
    }
}
