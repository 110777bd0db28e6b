//! Routes requests and timers to their group, and proposes the group's decisions.
//!
//! A request is decided at once, on a copy of its group. Each group has one entry in flight at a time; the decisions made
//! meanwhile become the next entry. A response waits until the decisions before it are committed. If an entry fails, the
//! copy is dropped and the clients retry.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

use crate::classic::requests::ClassicGroups;
use crate::coordinator::step::{PendingRequest, ProposalOwner, Step};
use crate::coordinator::timers::{Deadline, EpochTimer, Timer};
use crate::effect::{Effect, Reply};
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::messages::HeartbeatRefused;
use crate::epochs::subscriptions::TopicsHash;
use crate::event::{Event, RequestId};
use crate::refusal::Refusal;
use crate::stored::command::Kind;
use crate::{GroupType, stored};

/// Pause after a failed proposal.
const RETRY_MS: u64 = 500;
/// Shortest time between two searches for changed topics.
const TOPIC_CHECK_INTERVAL_MS: u64 = 250;
/// Groups that are loaded or checked in one millisecond, so that clients are served in between.
const GROUPS_PER_MS: u64 = 10;

/// Consumer groups, share groups and streams groups with members, or with decisions in flight.
#[derive(Debug, Default)]
pub(crate) struct EpochGroups {
    pub live: BTreeMap<Arc<str>, Box<LiveEpochGroup>>,
    /// Requests that have waited for a group to change its type. They are handled as if they had just arrived.
    pub resumed: VecDeque<Event>,
    /// When the catalog was last searched for changed topics, and its hash then.
    topics_checked: Option<(u64, TopicsHash)>,
    topics_deadline: Deadline,
}

impl EpochGroups {
    /// Schedules the loading of all groups at the start of a term, a few at a time. A request loads its group at once.
    pub fn new(step: &mut Step<'_>) -> Self {
        let groups = step
            .groups
            .memberships()
            .filter(|(_, it)| it.group_type() != GroupType::Classic && !it.is_empty());
        for (count, (id, _)) in (0..).zip(groups) {
            let at = step.now.monotonic_ms + count / GROUPS_PER_MS;
            step.term
                .timers
                .set(&mut Deadline::default(), at, || Timer::Epochs(id.into(), EpochTimer::Group));
        }
        Self::default()
    }

    /// Loads the group if it has members. Returns whether it is a group with epochs, or is about to become one.
    pub fn load(&mut self, step: &mut Step<'_>, classic: &mut ClassicGroups, id: &str) -> bool {
        let Some(group) = self.open(step, classic, id) else { return false };
        self.settle(step, group);
        true
    }

    /// Whether a group with epochs has this id, and has members or decisions in flight.
    pub fn is_live(&self, id: &str) -> bool {
        self.live.contains_key(id)
    }

    /// Handles a request about the members of a group with epochs. Returns any other event.
    pub fn take(&mut self, step: &mut Step<'_>, classic: &mut ClassicGroups, event: Event) -> Option<Event> {
        let (request, id) = match &event {
            Event::ConsumerHeartbeat(request, it) => (*request, &it.group),
            Event::ShareHeartbeat(request, it) => (*request, &it.group),
            Event::StreamsHeartbeat(request, it) => (*request, &it.group),
            Event::DescriptionUpdate(request, it) => (*request, &it.group),
            Event::Join(request, it) => (*request, &it.group),
            Event::Sync(request, it) => (*request, &it.group),
            Event::Heartbeat(request, it) => (*request, &it.group),
            Event::Leave(request, it) => (*request, &it.group),
            Event::DeleteGroup(request, it) => (*request, &it.group),
            _ => return Some(event),
        };
        let Some(mut group) = self.open(step, classic, id) else { return Some(event) };
        if step.admit(request, pending(&event, &group.id)) {
            group.state.rules().decide(step, &mut group, request, event);
        }
        self.settle(step, group);
        None
    }

    /// Keeps a new group if its first member may `join` it. The request has been admitted.
    pub fn create<T>(
        &mut self,
        step: &mut Step<'_>,
        classic: &mut ClassicGroups,
        request: RequestId,
        group: Result<Box<LiveEpochGroup>, HeartbeatRefused>,
        reply: fn(Result<T, HeartbeatRefused>) -> Reply,
        join: impl FnOnce(&mut Step<'_>, &mut LiveEpochGroup) -> Result<T, HeartbeatRefused>,
    ) {
        let mut group = match group {
            Ok(group) => group,
            Err(refused) => return step.reply(request, reply(Err(refused))),
        };
        step.start_sessions(&mut group);
        match join(step, &mut group) {
            Ok(update) => {
                step.retire_classic(classic, &group.id);
                step.reply_when_decided(&mut group, request, reply(Ok(update)));
                self.settle(step, group);
            }
            Err(refused) => {
                step.stop_timers(&mut group);
                step.reply(request, reply(Err(refused)));
            }
        }
    }

    /// Handles the outcome of the group's proposal: its new revision, or a refusal.
    pub fn decided(
        &mut self,
        step: &mut Step<'_>,
        classic: &mut ClassicGroups,
        id: &str,
        outcome: Result<u64, Refusal>,
    ) {
        let Some(mut group) = self.live.remove(id) else { return };
        let decisions = *group.in_flight.take().unwrap_or_default();
        let revision = match outcome {
            Ok(revision) => revision,
            Err(refusal) => {
                let later = group.next.take().unwrap_or_default().replies;
                let converting = group.converting.take().into_iter().flatten().map(|it| it.0);
                for request in decisions.replies.into_iter().chain(later).map(|it| it.0).chain(converting) {
                    step.refuse(request, refusal);
                }
                return self.reload(step, classic, group);
            }
        };
        (group.state.header.revision, group.has_uncertain_proposal) = (revision, false);
        if let Some(applied) = step.groups.epoch_group(id) {
            decisions.members.iter().for_each(|member_id| group.state.reuse_member(applied, member_id));
            group.state.reuse_application(applied);
        }
        decisions.replies.into_iter().for_each(|(request, reply)| step.reply(request, reply));
        step.effects.extend(decisions.reports.into_iter().map(|it| Effect::Report(id.to_owned(), it)));
        if decisions.classic.is_none() {
            return self.settle(step, group);
        }
        for (request, event) in group.converting.take().into_iter().flatten() {
            if step.term.waiting.remove(&request).is_some() {
                self.resumed.push_back(event);
            }
        }
        step.retire_classic(classic, id);
        self.reload(step, classic, group);
    }

    /// Schedules a check of the subscribed topics after the catalog has changed.
    pub fn catalog_changed(&mut self, step: &mut Step<'_>) {
        if self.live.is_empty() {
            self.topics_checked = None;
        } else {
            let earliest = self.topics_checked.map_or(0, |(at, _)| at + TOPIC_CHECK_INTERVAL_MS);
            step.term
                .timers
                .set(&mut self.topics_deadline, earliest.max(step.now.monotonic_ms), || Timer::Topics);
        }
    }

    /// Lets each group check its topics soon. Most changes of metadata are about replicas, and need no such check.
    pub fn check_topics(&mut self, step: &mut Step<'_>) {
        let (now, hash) = (step.now.monotonic_ms, TopicsHash::of_catalog(&*step.term.catalog));
        self.topics_deadline = Deadline::default();
        let has_changed = self.topics_checked.replace((now, hash)).is_none_or(|(_, before)| before != hash);
        // A target that was computed between two checks may contain a topic that is deleted by now.
        let is_recent = |at: u64| now <= at + 2 * TOPIC_CHECK_INTERVAL_MS;
        let due = self.live.values_mut().filter(|it| !it.must_check_topics);
        for (count, group) in (0..).zip(due.filter(|it| has_changed || it.assigned_at.is_some_and(is_recent)))
        {
            group.must_check_topics = true;
            step.wake_at(group, now + count / GROUPS_PER_MS);
        }
    }

    pub fn on_timer(
        &mut self,
        step: &mut Step<'_>,
        classic: &mut ClassicGroups,
        id: &str,
        timer: EpochTimer,
    ) {
        let Some(mut group) = self.open(step, classic, id) else { return };
        match timer {
            EpochTimer::Group => group.deadline = Deadline::default(),
            EpochTimer::Member(member_id, timeout) => step.member_timer(&mut group, &member_id, timeout),
        }
        self.settle(step, group);
    }

    /// Takes the group out to work on it; `settle` puts it back. `None` if it is classic or does not exist.
    fn open(
        &mut self,
        step: &mut Step<'_>,
        classic: &mut ClassicGroups,
        id: &str,
    ) -> Option<Box<LiveEpochGroup>> {
        if let Some(mut group) = self.live.remove(id) {
            if !group.is_stored() || group.state.header.revision == step.groups.revision(id) {
                step.refresh_timings(&mut group);
                return Some(group);
            }
            // A proposal that was given up has taken effect.
            step.stop_timers(&mut group);
            classic.find(step, id);
        }
        let state = step.groups.epoch_group(id)?.clone();
        step.retire_classic(classic, id);
        let mut group = LiveEpochGroup::new(id, state, step.now.monotonic_ms);
        group.must_check_topics = true;
        step.start_sessions(&mut group);
        Some(group)
    }

    /// Drops the copy, and continues with the applied group.
    fn reload(&mut self, step: &mut Step<'_>, classic: &mut ClassicGroups, mut old: Box<LiveEpochGroup>) {
        step.stop_timers(&mut old);
        let Some(mut group) = self.open(step, classic, &old.id) else {
            classic.find(step, &old.id);
            return;
        };
        (group.has_uncertain_proposal, group.retry_at) = (true, step.now.monotonic_ms + RETRY_MS);
        self.settle(step, group);
    }

    /// Makes the changes that are due, proposes the decisions, and puts the group back.
    fn settle(&mut self, step: &mut Step<'_>, mut group: Box<LiveEpochGroup>) {
        group.state.rules().before_proposal(step, &mut group);
        step.update_target(&mut group);
        if group.in_flight.is_none() {
            step.propose_decisions(&mut group);
        }
        if group.state.is_empty() && group.is_stored() {
            step.stop_timers(&mut group);
        } else {
            self.live.insert(Arc::clone(&group.id), group);
        }
    }
}

fn pending(event: &Event, group: &Arc<str>) -> PendingRequest {
    match event {
        Event::Join(_, join) => {
            PendingRequest::Join { group: Arc::clone(group), member_id: join.member_id.clone() }
        }
        Event::Sync(..) => PendingRequest::Sync { group: Arc::clone(group) },
        Event::Heartbeat(..) => PendingRequest::Heartbeat,
        Event::Leave(..) => PendingRequest::Leave,
        Event::DeleteGroup(..) => PendingRequest::DeleteGroup,
        Event::StreamsHeartbeat(..) => PendingRequest::StreamsHeartbeat,
        Event::DescriptionUpdate(..) => PendingRequest::DescriptionUpdate,
        _ => PendingRequest::ConsumerHeartbeat,
    }
}

impl Step<'_> {
    /// Answers when all decisions so far are committed.
    pub fn reply_when_decided(&mut self, group: &mut LiveEpochGroup, request: RequestId, reply: Reply) {
        if group.has_uncertain_proposal && group.is_stored() {
            group.decisions();
        }
        match group
            .next
            .as_mut()
            .or(group.in_flight.as_mut())
            .filter(|_| !is_on(Bug::AnswerHeartbeatBeforeCommit))
        {
            Some(decisions) => decisions.replies.push((request, reply)),
            None => self.reply(request, reply),
        }
    }

    pub fn propose_deletion(&mut self, request: RequestId, group: String) {
        self.propose(ProposalOwner::DeleteGroup(request), Kind::DeleteGroup(stored::DeleteGroup { group }));
    }

    fn propose_decisions(&mut self, group: &mut LiveEpochGroup) {
        let Some(mut decisions) = group.next.take() else { return };
        self.groups.leave_out_added_partitions(&group.id, &mut decisions.subscribed);
        group.state.header.time_ms = self.now.unix_ms;
        let command = match decisions.classic.clone() {
            Some(record) => Kind::ConvertToClassic(stored::ConvertToClassic {
                group: group.id.to_string(),
                record: Some(stored::Group { revision: group.state.header.revision, ..record }),
            }),
            None => {
                Kind::ChangeConsumerGroup(group.difference(self.groups.epoch_group(&group.id), &decisions))
            }
        };
        self.propose(ProposalOwner::EpochGroup(Arc::clone(&group.id)), command);
        group.in_flight = Some(decisions);
    }
}
