//! Routes requests and timers to their classic group. They are deferred while the group has a proposal in flight.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::classic::join::check_join;
use crate::classic::live::{ClassicState, Deferred, LiveClassicGroup};
use crate::classic::messages::{Heartbeat, Join, JoinRefused};
use crate::coordinator::step::{PendingRequest, Step};
use crate::coordinator::timers::{Timer, Timers};
use crate::effect::{Effect, Reply};
use crate::event::RequestId;
use crate::offsets::expiry::Subscription;
use crate::refusal::Refusal;

/// The classic groups with members or pending requests. For all others the applied record is the whole state.
///
/// Those are empty, unless a command took effect after its proposal was given up. Such a group is loaded by its next
/// request, or by the search for expired offsets.
#[derive(Debug, Default)]
pub(crate) struct ClassicGroups(pub BTreeMap<Arc<str>, LiveClassicGroup>);

impl ClassicGroups {
    pub fn get(&self, id: &str) -> Option<&LiveClassicGroup> {
        self.0.get(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &LiveClassicGroup> {
        self.0.values()
    }

    /// The group, if it has members or pending requests.
    pub fn find(&mut self, step: &mut Step<'_>, id: &str) -> Option<&mut LiveClassicGroup> {
        if !self.0.contains_key(id) && step.groups.record(id).is_some_and(|it| !it.members.is_empty()) {
            let group = self.open(step, id);
            self.close(group, &mut step.term.timers);
        }
        self.0.get_mut(id)
    }

    /// Takes the group out to work on it; [`ClassicGroups::close`] puts it back.
    pub fn open(&mut self, step: &mut Step<'_>, id: &str) -> LiveClassicGroup {
        self.0.remove(id).unwrap_or_else(|| match step.groups.record(id) {
            Some(record) => {
                let mut group = LiveClassicGroup::from_record(id, record);
                step.restart_sessions(&mut group);
                group
            }
            None => LiveClassicGroup::empty(id),
        })
    }

    pub fn close(&mut self, group: LiveClassicGroup, timers: &mut Timers) {
        if group.is_idle() {
            timers.forget(group.deadline, Timer::Group(group.id));
        } else {
            self.0.insert(Arc::clone(&group.id), group);
        }
    }
}

impl Step<'_> {
    pub fn on_join(&mut self, live: &mut ClassicGroups, request: RequestId, join: Join) {
        if let Err(refusal) = check_join(&join, &self.term.settings) {
            let reply = Reply::Join(Err(JoinRefused { refusal, member_id: join.member_id }));
            return self.effects.push(Effect::Reply(request, reply));
        }
        let id = join.group.clone();
        let pending =
            PendingRequest::Join { group: Arc::from(id.as_str()), member_id: join.member_id.clone() };
        if self.admit(request, pending) {
            self.enqueue(live, &id, Deferred::Join(request, join));
        }
    }

    pub fn on_heartbeat(&mut self, live: &mut ClassicGroups, request: RequestId, heartbeat: &Heartbeat) {
        let outcome = match live.find(self, &heartbeat.group) {
            Some(group) => self.heartbeat(group, heartbeat),
            None if heartbeat.group.is_empty() => Err(Refusal::InvalidGroupId),
            None => Err(Refusal::UnknownMemberId),
        };
        self.effects.push(Effect::Reply(request, Reply::Heartbeat(outcome)));
    }

    /// Queues a request that may change the group. An empty group id is refused.
    pub fn on_change(
        &mut self,
        live: &mut ClassicGroups,
        request: RequestId,
        pending: PendingRequest,
        id: &str,
        change: Deferred,
    ) {
        if id.is_empty() {
            let reply = pending.refused(Refusal::InvalidGroupId);
            self.effects.push(Effect::Reply(request, reply));
        } else if self.admit(request, pending) {
            self.enqueue(live, id, change);
        }
    }

    pub fn on_disconnected(&mut self, live: &mut ClassicGroups, requests: Vec<RequestId>) {
        for request in requests {
            // A proposed or deferred change continues, as in Kafka. Only its response is dropped.
            match self.term.waiting.remove(&request) {
                Some(PendingRequest::Join { group, .. }) if live.0.contains_key(&group) => {
                    let mut group = live.open(self, &group);
                    group.deferred.retain(|it| !matches!(it, Deferred::Join(id, _) if *id == request));
                    if group.in_flight.is_none() {
                        self.join_abandoned(&mut group, request);
                    }
                    self.settle(live, group);
                }
                Some(PendingRequest::Sync { group }) => {
                    if let Some(group) = live.0.get_mut(&group) {
                        self.sync_abandoned(group, request);
                    }
                }
                _ => {}
            }
        }
    }

    /// Lets the topic's subscribers rejoin. A leader of librdkafka that has left the missing topic out of its assignment
    /// may never notice its return.
    pub fn on_topic_restored(&mut self, live: &mut ClassicGroups, name: &str) {
        for id in Vec::from_iter(live.0.keys().cloned()) {
            let subscription = self.groups.record(&id).map(|it| it.protected_topics());
            if matches!(subscription, Some(Ok(Subscription::Topics(names))) if names.contains(name)) {
                self.enqueue(live, &id, Deferred::Rebalance);
            }
        }
    }

    pub fn on_group_timer(&mut self, live: &mut ClassicGroups, id: &Arc<str>) {
        let Some(group) = live.0.get_mut(id) else { return };
        let timer = || Timer::Group(Arc::clone(id));
        if self.term.timers.has_expired(&mut group.deadline, self.now.monotonic_ms, timer) {
            self.enqueue(live, id, Deferred::GroupTimer);
        }
    }

    pub fn on_session_timer(&mut self, live: &mut ClassicGroups, id: &Arc<str>, member_id: Arc<str>) {
        let Some(group) = live.0.get_mut(id) else { return };
        let deadline = match group.members.get_mut(&member_id) {
            Some(member) => Some(&mut member.deadline),
            None => group.pending_joins.get_mut(&member_id),
        };
        let Some(deadline) = deadline else { return };
        let timer = || Timer::Member(Arc::clone(id), Arc::clone(&member_id));
        if self.term.timers.has_expired(deadline, self.now.monotonic_ms, timer) {
            self.enqueue(live, id, Deferred::MemberTimer(member_id));
        }
    }

    /// Performs the change now, or after the outcome of the group's proposal in flight.
    pub fn enqueue(&mut self, live: &mut ClassicGroups, id: &str, change: Deferred) {
        let mut group = live.open(self, id);
        group.deferred.push_back(change);
        self.settle(live, group);
    }

    /// Performs deferred changes until one makes a proposal, and puts the group back.
    pub fn settle(&mut self, live: &mut ClassicGroups, mut group: LiveClassicGroup) {
        while group.in_flight.is_none()
            && let Some(change) = group.deferred.pop_front()
        {
            self.perform(&mut group, change);
        }
        live.close(group, &mut self.term.timers);
    }

    fn perform(&mut self, group: &mut LiveClassicGroup, change: Deferred) {
        let now = self.now.monotonic_ms;
        match change {
            Deferred::Join(request, join) => self.join(group, request, join),
            Deferred::Sync(request, sync) => self.sync(group, request, sync),
            Deferred::Leave(request, leave) => self.leave(group, request, leave),
            Deferred::Delete(request) => self.delete_group(group, request),
            Deferred::Rebalance if group.state == ClassicState::Empty => {}
            Deferred::Rebalance => self.rebalance_or_complete_join(group),
            Deferred::GroupTimer if !group.deadline.is_due(now) => {}
            Deferred::GroupTimer => match group.state {
                ClassicState::Empty => {}
                ClassicState::PreparingRebalance => self.join_phase_over(group),
                ClassicState::CompletingRebalance | ClassicState::Stable => self.sync_phase_over(group),
            },
            Deferred::MemberTimer(member_id) => {
                let deadline = match group.members.get(&member_id) {
                    Some(member) => Some(&member.deadline),
                    None => group.pending_joins.get(&member_id),
                };
                if deadline.is_some_and(|it| it.is_due(now)) {
                    self.session_over(group, &member_id);
                }
            }
        }
    }
}
