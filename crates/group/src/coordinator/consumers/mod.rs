//! The coordinator of consumer groups (KIP-848) and share groups (KIP-932): which requests are theirs, and how their
//! decisions reach the log. The two differ in their heartbeats and assignors.
//!
//! A request is decided at once, on a copy of its group. One entry per group is on its way at a time; all that is decided
//! meanwhile becomes the next entry. An answer waits until the decisions before it are committed. If an entry fails, the
//! copy is dropped and the clients ask again.

mod classic_members;
mod conversion;
mod describe;
mod heartbeat;
mod live;
mod members;
mod rest;
mod share_heartbeat;
mod target;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use milena_bugs::{Bug, is_on};

pub use describe::{ConsumerDescription, DescribedConsumer};

use super::LiveGroups;
use super::desk::{Target, Turn, Waiter};
use super::timers::{Alarm, ConsumerTimer, Timer};
use crate::GroupType;
use crate::consumer::{ConsumerHeartbeat, HeartbeatRefused, MemberUpdate, TopicsHash};
use crate::effect::{Effect, Reply};
use crate::event::{Event, RequestId};
use crate::refusal::Refusal;
use crate::share::ShareHeartbeat;
use crate::stored::{self, command::Kind};
use live::LiveConsumerGroup;

/// Pause after a failed proposal.
const RETRY_MS: u64 = 500;
/// Shortest time between two searches for changed topics.
const TOPIC_CHECK_INTERVAL_MS: u64 = 250;
/// Groups that are loaded or checked in one millisecond, so that clients are served in between.
const GROUPS_PER_MS: u64 = 10;

/// Consumer groups and share groups with members, or with decisions on the way.
#[derive(Debug, Default)]
pub(super) struct ConsumerGroups {
    live: BTreeMap<Arc<str>, Box<LiveConsumerGroup>>,
    /// Requests that have waited for a group to change its type. They are handled as if they had just arrived.
    pub resumed: VecDeque<Event>,
    /// When the catalog was last searched for changed topics, and its hash then.
    topics_checked: Option<(u64, TopicsHash)>,
    topics_alarm: Alarm,
}

impl ConsumerGroups {
    /// At the start of a term. Each group is loaded with its first request or within moments, a few at a time.
    pub fn new(turn: &mut Turn<'_>) -> Self {
        let groups = turn
            .groups
            .memberships()
            .filter(|(_, it)| it.group_type() != GroupType::Classic && !it.is_empty());
        for (count, (id, _)) in (0..).zip(groups) {
            let at = turn.now.monotonic_ms + count / GROUPS_PER_MS;
            turn.desk
                .timers
                .set(&mut Alarm::default(), at, || Timer::Consumer(id.into(), ConsumerTimer::Group));
        }
        Self::default()
    }

    /// Whether this is a consumer group, or is about to become one. One with members is live afterwards.
    pub fn attend(&mut self, turn: &mut Turn<'_>, classic: &mut LiveGroups, id: &str) -> bool {
        let Some(group) = self.open(turn, classic, id) else { return false };
        self.settle(turn, group);
        true
    }

    /// Whether a consumer group of this id has members, or decisions on the way.
    pub fn is_live(&self, id: &str) -> bool {
        self.live.contains_key(id)
    }

    /// Handles a request about the members of a consumer group. Any other event is given back.
    pub fn take(&mut self, turn: &mut Turn<'_>, classic: &mut LiveGroups, event: Event) -> Option<Event> {
        let (request, id) = match &event {
            Event::ConsumerHeartbeat(request, it) => (*request, &it.group),
            Event::ShareHeartbeat(request, it) => (*request, &it.group),
            Event::Join(request, it) => (*request, &it.group),
            Event::Sync(request, it) => (*request, &it.group),
            Event::Heartbeat(request, it) => (*request, &it.group),
            Event::Leave(request, it) => (*request, &it.group),
            Event::DeleteGroup(request, it) => (*request, &it.group),
            _ => return Some(event),
        };
        let Some(mut group) = self.open(turn, classic, id) else { return Some(event) };
        if turn.admit(request, waiter(&event, &group.id)) {
            turn.decide(&mut group, request, event);
        }
        self.settle(turn, group);
        None
    }

    /// A heartbeat for a group that does not exist, or is a classic one.
    pub fn found(
        &mut self,
        turn: &mut Turn<'_>,
        classic: &mut LiveGroups,
        request: RequestId,
        heartbeat: &ConsumerHeartbeat,
    ) {
        let group = turn.first_consumer_group(classic, heartbeat);
        self.begin(turn, classic, request, group, |turn, group| turn.consumer_heartbeat(group, heartbeat));
    }

    /// The same for a share consumer.
    pub fn found_share_group(
        &mut self,
        turn: &mut Turn<'_>,
        classic: &mut LiveGroups,
        request: RequestId,
        heartbeat: &ShareHeartbeat,
    ) {
        let group = turn.first_share_group(classic, heartbeat);
        self.begin(turn, classic, request, group, |turn, group| turn.share_heartbeat(group, heartbeat));
    }

    /// Keeps a new group if its first member may `join` it.
    fn begin(
        &mut self,
        turn: &mut Turn<'_>,
        classic: &mut LiveGroups,
        request: RequestId,
        group: Result<Box<LiveConsumerGroup>, HeartbeatRefused>,
        join: impl FnOnce(&mut Turn<'_>, &mut LiveConsumerGroup) -> Result<MemberUpdate, HeartbeatRefused>,
    ) {
        if !turn.admit(request, Waiter::ConsumerHeartbeat) {
            return;
        }
        let mut group = match group {
            Ok(group) => group,
            Err(refused) => return turn.reply(request, Reply::ConsumerHeartbeat(Err(refused))),
        };
        turn.start_sessions(&mut group);
        match join(turn, &mut group) {
            Ok(update) => {
                turn.retire_classic(classic, &group.id);
                turn.reply_when_decided(&mut group, request, Reply::ConsumerHeartbeat(Ok(update)));
                self.settle(turn, group);
            }
            Err(refused) => {
                turn.stop_timers(&mut group);
                turn.reply(request, Reply::ConsumerHeartbeat(Err(refused)));
            }
        }
    }

    /// The group's proposal has given it this revision, or has come to nothing.
    pub fn decided(
        &mut self,
        turn: &mut Turn<'_>,
        classic: &mut LiveGroups,
        id: &str,
        outcome: Result<u64, Refusal>,
    ) {
        let Some(mut group) = self.live.remove(id) else { return };
        let decisions = group.in_flight.take().unwrap_or_default();
        let revision = match outcome {
            Ok(revision) => revision,
            Err(refusal) => {
                let later = group.next.take().unwrap_or_default().replies;
                let converting = group.converting.take().into_iter().flatten().map(|it| it.0);
                for request in decisions.replies.into_iter().chain(later).map(|it| it.0).chain(converting) {
                    turn.refuse(request, refusal);
                }
                return self.reload(turn, classic, group);
            }
        };
        (group.state.header.revision, group.is_in_doubt) = (revision, false);
        if let Some(applied) = turn.groups.assigned_members(id) {
            decisions.members.iter().for_each(|member_id| group.state.reuse_member(applied, member_id));
        }
        decisions.replies.into_iter().for_each(|(request, reply)| turn.reply(request, reply));
        turn.effects.extend(decisions.reports.into_iter().map(|it| Effect::Report(id.to_owned(), it)));
        if decisions.classic.is_none() {
            return self.settle(turn, group);
        }
        for (request, event) in group.converting.take().into_iter().flatten() {
            if turn.desk.waiting.remove(&request).is_some() {
                self.resumed.push_back(event);
            }
        }
        turn.retire_classic(classic, id);
        self.reload(turn, classic, group);
    }

    /// The catalog is another one.
    pub fn catalog_changed(&mut self, turn: &mut Turn<'_>) {
        if self.live.is_empty() {
            self.topics_checked = None;
        } else {
            let earliest = self.topics_checked.map_or(0, |(at, _)| at + TOPIC_CHECK_INTERVAL_MS);
            turn.desk
                .timers
                .set(&mut self.topics_alarm, earliest.max(turn.now.monotonic_ms), || Timer::Topics);
        }
    }

    /// Lets each group check its topics soon. Most changes of metadata are about replicas, and end here.
    pub fn check_topics(&mut self, turn: &mut Turn<'_>) {
        let (now, hash) = (turn.now.monotonic_ms, TopicsHash::of_catalog(&*turn.desk.catalog));
        self.topics_alarm = Alarm::default();
        let has_changed = self.topics_checked.replace((now, hash)).is_none_or(|(_, before)| before != hash);
        // A target from between the two searches may have a topic that is gone again.
        let is_recent = |at: u64| now <= at + 2 * TOPIC_CHECK_INTERVAL_MS;
        let due = self.live.values_mut().filter(|it| !it.must_check_topics);
        for (count, group) in (0..).zip(due.filter(|it| has_changed || it.assigned_at.is_some_and(is_recent)))
        {
            group.must_check_topics = true;
            turn.wake_at(group, now + count / GROUPS_PER_MS);
        }
    }

    pub fn ring(&mut self, turn: &mut Turn<'_>, classic: &mut LiveGroups, id: &str, timer: ConsumerTimer) {
        let Some(mut group) = self.open(turn, classic, id) else { return };
        match timer {
            ConsumerTimer::Group => group.alarm = Alarm::default(),
            ConsumerTimer::Member(member_id, timeout) => turn.member_timer(&mut group, &member_id, timeout),
        }
        self.settle(turn, group);
    }

    /// Takes the group out to work on it; `settle` puts it back. `None` if it is classic or does not exist.
    fn open(
        &mut self,
        turn: &mut Turn<'_>,
        classic: &mut LiveGroups,
        id: &str,
    ) -> Option<Box<LiveConsumerGroup>> {
        if let Some(mut group) = self.live.remove(id) {
            if !group.is_stored() || group.state.header.revision == turn.groups.revision(id) {
                turn.refresh_timings(&mut group);
                return Some(group);
            }
            // A proposal that was given up has taken effect.
            turn.stop_timers(&mut group);
            classic.find(turn, id);
        }
        let state = turn.groups.assigned_members(id)?.clone();
        turn.retire_classic(classic, id);
        let mut group = LiveConsumerGroup::new(id, state, turn.now.monotonic_ms);
        group.must_check_topics = true;
        turn.start_sessions(&mut group);
        Some(group)
    }

    /// Drops the copy, and goes on with the group that the log has.
    fn reload(&mut self, turn: &mut Turn<'_>, classic: &mut LiveGroups, mut old: Box<LiveConsumerGroup>) {
        turn.stop_timers(&mut old);
        let Some(mut group) = self.open(turn, classic, &old.id) else {
            classic.find(turn, &old.id);
            return;
        };
        (group.is_in_doubt, group.retry_at) = (true, turn.now.monotonic_ms + RETRY_MS);
        self.settle(turn, group);
    }

    /// Does what is due, proposes what is decided, and puts the group back.
    fn settle(&mut self, turn: &mut Turn<'_>, mut group: Box<LiveConsumerGroup>) {
        turn.downgrade_if_due(&mut group);
        turn.update_target(&mut group);
        if group.in_flight.is_none() {
            turn.propose_decisions(&mut group);
        }
        if group.state.is_empty() && group.is_stored() {
            turn.stop_timers(&mut group);
        } else {
            self.live.insert(Arc::clone(&group.id), group);
        }
    }
}

fn waiter(event: &Event, group: &Arc<str>) -> Waiter {
    match event {
        Event::Join(_, join) => Waiter::Join { group: Arc::clone(group), member_id: join.member_id.clone() },
        Event::Sync(..) => Waiter::Sync { group: Arc::clone(group) },
        Event::Heartbeat(..) => Waiter::Heartbeat,
        Event::Leave(..) => Waiter::Leave,
        Event::DeleteGroup(..) => Waiter::DeleteGroup,
        _ => Waiter::ConsumerHeartbeat,
    }
}

/// The refusal of a request that is meant for a group of another type. A share group never changes its type.
fn of_other_type(group_type: GroupType, event: &Event, group: &Arc<str>) -> Option<Reply> {
    let not_found = |wanted| Reply::ConsumerHeartbeat(Err(wrong_type(group, group_type, wanted)));
    match (group_type == GroupType::Share, event) {
        (false, Event::ShareHeartbeat(..)) => Some(not_found(GroupType::Share)),
        (false, _) | (true, Event::ShareHeartbeat(..) | Event::DeleteGroup(..)) => None,
        (true, Event::ConsumerHeartbeat(..)) => Some(not_found(GroupType::Consumer)),
        (true, Event::Join(..)) => Some(waiter(event, group).refused(Refusal::InconsistentGroupProtocol)),
        (true, _) => Some(waiter(event, group).refused(Refusal::UnknownMemberId)),
    }
}

fn wrong_type(group: &str, found: GroupType, wanted: GroupType) -> HeartbeatRefused {
    let (found, wanted) = (found.name(), wanted.name());
    Refusal::GroupIdNotFound.because(format!(
        "Group {group:.250} is not a {wanted} group. It is a {found} group; use another group.id, or delete it first"
    ))
}

impl Turn<'_> {
    fn decide(&mut self, group: &mut LiveConsumerGroup, request: RequestId, event: Event) {
        if let Some(reply) = of_other_type(group.state.group_type(), &event, &group.id) {
            return self.reply(request, reply);
        }
        if let Event::Join(_, join) = &event
            && let Err(refusal) = self.prepare_for_classic_join(group, join)
        {
            return self.refuse(request, refusal);
        }
        if let Some(waiting) = &mut group.converting {
            return waiting.push((request, event));
        }
        let reply = match event {
            Event::ConsumerHeartbeat(_, it) => Reply::ConsumerHeartbeat(self.consumer_heartbeat(group, &it)),
            Event::ShareHeartbeat(_, it) => Reply::ConsumerHeartbeat(self.share_heartbeat(group, &it)),
            Event::Join(_, it) => Reply::Join(self.classic_join(group, &it)),
            Event::Sync(_, it) => Reply::Sync(self.classic_sync(group, &it)),
            Event::Heartbeat(_, it) => Reply::Heartbeat(self.classic_heartbeat(group, &it)),
            Event::Leave(_, it) => Reply::Leave(Ok(self.classic_leave(group, it))),
            Event::DeleteGroup(..) if !group.state.is_empty() => {
                Reply::DeleteGroup(Err(Refusal::NonEmptyGroup))
            }
            Event::DeleteGroup(_, it) => {
                let delete = Kind::DeleteGroup(stored::DeleteGroup { group: it.group });
                return self.propose(Target::DeleteGroup(request), delete);
            }
            other => unreachable!("{other:?} is not about members"),
        };
        self.downgrade_if_due(group);
        self.reply_when_decided(group, request, reply);
    }

    /// Answers when all decisions so far are committed.
    fn reply_when_decided(&mut self, group: &mut LiveConsumerGroup, request: RequestId, reply: Reply) {
        if group.is_in_doubt && group.is_stored() {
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

    fn propose_decisions(&mut self, group: &mut LiveConsumerGroup) {
        let Some(decisions) = group.next.take() else { return };
        group.state.header.time_ms = self.now.unix_ms;
        let command = match decisions.classic.clone() {
            Some(record) => Kind::ConvertToClassic(stored::ConvertToClassic {
                group: group.id.to_string(),
                record: Some(stored::Group { revision: group.state.header.revision, ..record }),
            }),
            None => Kind::ChangeConsumerGroup(
                group.difference(self.groups.assigned_members(&group.id), &decisions),
            ),
        };
        self.propose(Target::ConsumerGroup(Arc::clone(&group.id)), command);
        group.in_flight = Some(decisions);
    }
}
