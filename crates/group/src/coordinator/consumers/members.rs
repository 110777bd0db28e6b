//! What the members of consumer groups and share groups have in common: joining, changing, leaving, and their timers.

use std::sync::Arc;

use prost::Message;

use super::live::{LiveConsumerGroup, MemberSession};
use crate::consumer::{ConsumerMember, HeartbeatRefused, Ownership, ResolvedSubscriptions};
use crate::coordinator::desk::Turn;
use crate::coordinator::timers::{Alarm, ConsumerTimer, MemberTimeout, Timer};
use crate::effect::GroupChange;
use crate::refusal::Refusal;
use crate::stored::MemberProfile;
use crate::topic::PartitionSet;

/// New profiles fill at most this part of an entry; the rest is for partitions.
const PROFILES_PART: usize = 4;

impl Turn<'_> {
    /// Adds a member or changes its profile. A static member takes the place of the member that it `replaces`.
    pub(super) fn enter(
        &mut self,
        group: &mut LiveConsumerGroup,
        id: &str,
        replaces: Option<&str>,
        profile: MemberProfile,
    ) -> Result<(), HeartbeatRefused> {
        let before = group.state.member(replaces.unwrap_or(id)).cloned();
        self.check_room(group, before.is_none(), id.len() + profile.encoded_len())?;
        let (profile, epoch) = (Arc::new(profile), group.state.header.assignment_epoch);
        let offered = &self.desk.settings.consumer_assignors;
        let Some(before) = before else {
            // A member without a subscription changes the target only by its vote for an assignor.
            let is_bystander =
                profile.topics.is_empty() && profile.regex.is_empty() && !group.state.is_empty();
            let assignor = is_bystander.then(|| group.state.assignor(offered));
            group.put(id, ConsumerMember { profile, ownership: Ownership::at(epoch) });
            if assignor.is_none_or(|it| it != group.state.assignor(offered)) {
                group.raise_epoch("a member joined");
            }
            return Ok(());
        };
        let old = &before.profile;
        let assignor = (old.assignor != profile.assignor).then(|| group.state.assignor(offered));
        let mut ownership = before.ownership.clone();
        if (&old.topics, &old.regex, &old.principal) != (&profile.topics, &profile.regex, &profile.principal)
        {
            // The next target may be a second away; topics that the member has dropped go at once.
            let resolved =
                ResolvedSubscriptions::of([&*profile].into_iter(), &mut group.patterns, &*self.desk.catalog);
            let kept = ownership.target.iter().filter(|it| resolved.distinct[0].contains_key(&it.0));
            ownership = group.state.retargeted(&before, kept.copied().collect());
            group.raise_epoch("a subscription changed");
        }
        // Permissions may depend on the address.
        group.must_check_topics |= !profile.regex.is_empty() && old.client_host != profile.client_host;
        ownership.is_paused = false;
        if let Some(former) = replaces {
            self.dismiss(group, id);
            self.forget_member(group, former);
        }
        group.put(id, ConsumerMember { profile, ownership });
        if assignor.is_some_and(|it| it != group.state.assignor(&self.desk.settings.consumer_assignors)) {
            group.raise_epoch("the assignor changed");
        }
        Ok(())
    }

    fn check_room(
        &self,
        group: &LiveConsumerGroup,
        is_new: bool,
        bytes: usize,
    ) -> Result<(), HeartbeatRefused> {
        let (settings, is_share_group) = (&self.desk.settings, group.state.is_share_group());
        let most =
            if is_share_group { settings.max_share_group_size } else { settings.max_consumer_group_size };
        let most_bytes = settings.max_entry_bytes / PROFILES_PART;
        if is_new && group.state.len() >= most {
            let setting = format!("group.{}.max.size", group.state.group_type().name());
            let message = format!("the group has reached its limit of {most} members; raise {setting}");
            return Err(Refusal::GroupMaxSizeReached.because(message));
        }
        if bytes > most_bytes {
            let remedy = if is_share_group { "name fewer topics" } else { "use a regular expression" };
            let message =
                format!("the subscription takes {bytes} bytes, at most {most_bytes} are stored; {remedy}");
            return Err(Refusal::GroupMaxSizeReached.because(message));
        }
        // The profiles of a group that has just been converted are within the limit of classic groups.
        let waiting = group.next.as_ref().filter(|_| group.in_flight.is_some());
        if waiting.is_some_and(|it| it.profile_bytes + bytes > most_bytes) {
            Err(Refusal::Busy.into())
        } else {
            Ok(())
        }
    }

    /// Lets the member take its next step towards the target. Returns whether its assignment has changed.
    pub(super) fn reconcile(
        &mut self,
        group: &mut LiveConsumerGroup,
        id: &str,
        reported: Option<&PartitionSet>,
    ) -> bool {
        self.update_target(group);
        let state = &group.state;
        let Some(ConsumerMember { ownership, .. }) = state.member(id) else { return false };
        let is_free = |it: &_| state.owner(it).is_none();
        let Some(next) = ownership.reconciled(reported, state.header.assignment_epoch, is_free) else {
            return false;
        };
        let has_changed = !next.assigned.keys().eq(ownership.assigned.keys());
        group.set_ownership(id, next);
        group.stop_rebalance_timer(id);
        has_changed
    }

    /// Removes a member; its partitions are free at once.
    pub(super) fn dismiss(&mut self, group: &mut LiveConsumerGroup, id: &str) {
        if self.forget_member(group, id) {
            group.raise_epoch("a member left");
        }
    }

    fn forget_member(&mut self, group: &mut LiveConsumerGroup, id: &str) -> bool {
        if let Some((id, session)) = group.sessions.remove_entry(id) {
            self.end_session(&group.id, &id, &session);
        }
        let was_member = group.state.remove(id).is_some();
        if was_member {
            group.decisions().members.insert(id.into());
        }
        was_member
    }

    pub(super) fn refresh_timings(&self, group: &mut LiveConsumerGroup) {
        let index = self.desk.catalog.index();
        if group.timings_index.replace(index) != Some(index) {
            group.timings = self.desk.catalog.timings(&group.id, group.state.group_type());
        }
    }

    /// A full session for every member: this coordinator does not know when they were last heard.
    pub(super) fn start_sessions(&mut self, group: &mut LiveConsumerGroup) {
        self.refresh_timings(group);
        let members: Vec<_> = group.state.members().map(|(id, _)| Arc::clone(id)).collect();
        members.iter().for_each(|id| self.renew_session(group, id));
    }

    pub(super) fn renew_session(&mut self, group: &mut LiveConsumerGroup, id: &str) {
        let Some(member) = group.state.member(id) else { return };
        let classic = member.profile.classic.as_ref();
        let at = self.after(classic.map_or(group.timings.session_timeout_ms, |it| it.session_timeout_ms));
        let session = match group.sessions.get_mut(id) {
            Some(session) => session,
            None => {
                self.desk.consumer_members += 1;
                group.sessions.entry(id.into()).or_default()
            }
        };
        self.desk.timers.set(&mut session.alarm, at, || timer(&group.id, id, MemberTimeout::Session));
    }

    /// Starts the member's rebalance timeout, unless it runs.
    pub(super) fn start_rebalance_timer(&mut self, group: &mut LiveConsumerGroup, id: &str) {
        if let (Some(member), Some(session)) = (group.state.member(id), group.sessions.get_mut(id))
            && !session.rebalance_alarm.is_set()
        {
            let at = self.after(member.profile.rebalance_timeout_ms);
            self.desk
                .timers
                .set(&mut session.rebalance_alarm, at, || timer(&group.id, id, MemberTimeout::Rebalance));
        }
    }

    pub(super) fn member_timer(&mut self, group: &mut LiveConsumerGroup, id: &str, timeout: MemberTimeout) {
        let Some(session) = group.sessions.get_mut(id) else { return };
        let (alarm, cause) = match timeout {
            MemberTimeout::Session => (&mut session.alarm, "no heartbeat within the session timeout"),
            MemberTimeout::Rebalance => {
                (&mut session.rebalance_alarm, "partitions not given up within the rebalance timeout")
            }
        };
        let has_expired =
            self.desk.timers.rings(alarm, self.now.monotonic_ms, || timer(&group.id, id, timeout));
        if has_expired && group.converting.is_none() {
            let client_id = group.state.member(id).map(|it| it.profile.client_id.clone()).unwrap_or_default();
            self.dismiss(group, id);
            group.decisions().reports.push(GroupChange::MemberExpired {
                member_id: id.to_owned(),
                client_id,
                cause,
            });
        }
    }

    /// The group is looked at again at this time at the latest.
    pub(super) fn wake_at(&mut self, group: &mut LiveConsumerGroup, at: u64) {
        self.desk
            .timers
            .set(&mut group.alarm, at, || Timer::Consumer(Arc::clone(&group.id), ConsumerTimer::Group));
    }

    /// The group is about to be dropped.
    pub(super) fn stop_timers(&mut self, group: &mut LiveConsumerGroup) {
        for (id, session) in std::mem::take(&mut group.sessions) {
            self.end_session(&group.id, &id, &session);
        }
        let alarm: Alarm = std::mem::take(&mut group.alarm);
        self.desk.timers.forget(alarm, Timer::Consumer(Arc::clone(&group.id), ConsumerTimer::Group));
    }

    fn end_session(&mut self, group: &Arc<str>, id: &str, session: &MemberSession) {
        self.desk.consumer_members -= 1;
        self.desk.timers.forget(session.alarm, timer(group, id, MemberTimeout::Session));
        self.desk.timers.forget(session.rebalance_alarm, timer(group, id, MemberTimeout::Rebalance));
    }

    pub(super) fn after(&self, timeout_ms: i32) -> u64 {
        self.now.monotonic_ms.saturating_add(u64::try_from(timeout_ms).unwrap_or(0))
    }
}

impl LiveConsumerGroup {
    pub fn stop_rebalance_timer(&mut self, id: &str) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.rebalance_alarm.stop();
        }
    }
}

pub(super) fn timer(group: &Arc<str>, member_id: &str, timeout: MemberTimeout) -> Timer {
    Timer::Consumer(Arc::clone(group), ConsumerTimer::Member(member_id.into(), timeout))
}
