//! ConsumerGroupHeartbeat: a member joins, changes its subscription, acknowledges, stays alive, or leaves.

use milena_bugs::{Bug, is_on};

use super::live::LiveConsumerGroup;
use crate::consumer::{
    ConsumerGroup, ConsumerHeartbeat, ConsumerMember, HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH,
    MemberUpdate, PAUSE_EPOCH,
};
use crate::coordinator::desk::Turn;
use crate::fence::{Roster, check_member};
use crate::refusal::Refusal;
use crate::stored::MemberProfile;

/// Shortest heartbeat interval of a member that waits for partitions or gives some up.
const WAITING_INTERVAL_MS: usize = 250;
/// Heartbeats per millisecond of one group whose members all wait.
const WAITING_RATE: usize = 4;
/// Shortest heartbeat interval of any other member.
const RESTING_INTERVAL_MS: usize = 1_000;
/// In a busy cluster, heartbeats are asked for at multiples of this time. Waking a thread costs more than a heartbeat.
const GATHER_MS: u64 = 20;
/// For this long after a new target, another one is likely.
const UNSETTLED_MS: u64 = 10_000;
/// An assignment that the member has not reported back after this time is sent again. A client that repeats a request
/// unchanged after a lost answer would otherwise never hear of it.
const REPEAT_ASSIGNMENT_MS: u64 = 5_000;

impl Turn<'_> {
    /// A refusal changes nothing.
    pub(super) fn consumer_heartbeat(
        &mut self,
        group: &mut LiveConsumerGroup,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        let id = &heartbeat.member_id;
        let is_static = || group.state.member(id).is_some_and(|it| it.profile.instance_id.is_some());
        heartbeat.check(&self.desk.settings.consumer_assignors, is_static)?;
        let (replaces, profile) = match heartbeat.member_epoch {
            LEAVE_EPOCH | PAUSE_EPOCH => return self.consumer_leaves(group, heartbeat),
            JOIN_EPOCH => (
                replaced(&group.state, heartbeat)?,
                Some(heartbeat.profile(&MemberProfile::default()).unwrap_or_default()),
            ),
            _ => (None, heartbeat.profile(&unfenced(&group.state, heartbeat)?.profile)),
        };
        if let Some(profile) = profile {
            self.enter(group, id, replaces.as_deref(), profile)?;
            group.patterns.extend(heartbeat.pattern.clone().map(|it| (it.text().to_owned(), it)));
        }
        self.renew_session(group, id);
        let has_changed = self.reconcile(group, id, heartbeat.owned.as_ref());
        self.member_update(group, heartbeat, has_changed).ok_or_else(|| Refusal::UnknownMemberId.into())
    }

    fn member_update(
        &mut self,
        group: &mut LiveConsumerGroup,
        heartbeat: &ConsumerHeartbeat,
        has_changed: bool,
    ) -> Option<MemberUpdate> {
        let (id, now) = (heartbeat.member_id.as_str(), self.now.monotonic_ms);
        let revision = group.is_stored().then_some(group.state.header.revision);
        let (member, session) = (group.state.member(id)?, group.sessions.get_mut(id)?);
        let (ownership, unacknowledged) = (&member.ownership, &mut session.unacknowledged_since);
        let is_acknowledged = heartbeat.owned.as_ref().is_some_and(|it| ownership.assigned.keys().eq(it));
        let is_overdue =
            !is_acknowledged && unacknowledged.is_some_and(|at| now >= at + REPEAT_ASSIGNMENT_MS);
        let has_missed_answer = heartbeat.member_epoch < ownership.unchanged_since && !is_acknowledged;
        let tells = has_changed || heartbeat.is_full() || is_overdue || has_missed_answer;
        if is_acknowledged || tells {
            *unacknowledged = (!is_acknowledged).then_some(now);
        }
        let is_at_target = ownership.is_at_target();
        session.at_rest = revision.filter(|_| is_at_target && unacknowledged.is_none());
        let update = MemberUpdate {
            member_id: id.to_owned(),
            member_epoch: group.state.epoch_of(member),
            heartbeat_interval_ms: self.heartbeat_interval_ms(group, is_at_target),
            assignment: tells.then(|| ownership.assigned.keys().copied().collect()),
        };
        match ownership.revoking.is_empty() {
            true => group.stop_rebalance_timer(id),
            false => self.start_rebalance_timer(group, id),
        }
        Some(update)
    }

    /// A member hears of a change only in an answer, so the interval is as short as the load allows: at rest, one
    /// heartbeat per millisecond over all groups.
    pub(super) fn heartbeat_interval_ms(&self, group: &LiveConsumerGroup, is_at_target: bool) -> i32 {
        let is_unsettled = group.assigned_at.is_some_and(|at| self.now.monotonic_ms < at + UNSETTLED_MS);
        let wanted = match () {
            () if group.state.is_assigning() || !is_at_target => {
                WAITING_INTERVAL_MS.max(group.state.len() / WAITING_RATE)
            }
            () if group.timings.is_interval_set => usize::MAX,
            () if is_unsettled => RESTING_INTERVAL_MS.max(group.state.len()),
            () => RESTING_INTERVAL_MS.max(self.desk.consumer_members),
        };
        let interval_ms = group.timings.heartbeat_interval_ms.min(wanted.try_into().unwrap_or(i32::MAX));
        if group.timings.is_interval_set || interval_ms as usize <= RESTING_INTERVAL_MS {
            return interval_ms;
        }
        interval_ms - ((self.now.monotonic_ms + interval_ms as u64) % GATHER_MS) as i32
    }

    fn consumer_leaves(
        &mut self,
        group: &mut LiveConsumerGroup,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        let (id, member_epoch) = (&heartbeat.member_id, heartbeat.member_epoch);
        let member = known(&group.state, heartbeat)?;
        if member_epoch == PAUSE_EPOCH {
            group.set_ownership(id, member.ownership.clone().paused());
            group.stop_rebalance_timer(id);
        } else {
            self.dismiss(group, id);
        }
        Ok(MemberUpdate::left(id, member_epoch))
    }
}

/// The member whose place a joining static member takes.
///
/// A join under the holder's own member id is that member again, after a lost answer or after it was fenced.
fn replaced(group: &ConsumerGroup, join: &ConsumerHeartbeat) -> Result<Option<String>, HeartbeatRefused> {
    let Some(instance) = &join.instance_id else { return Ok(None) };
    let Some(holder) = group.static_member(instance) else { return Ok(None) };
    match group.member(holder) {
        _ if holder == join.member_id && !is_on(Bug::RefuseStaticRejoin) => Ok(None),
        Some(it) if !it.ownership.is_paused && !it.is_classic() => Err(Refusal::UnreleasedInstanceId.because(format!(
            "group.instance.id {instance:.250} is in use by member {holder:.250} at {}; close that consumer, or wait until \
             its session has ended",
            it.profile.client_host
        ))),
        _ => Ok(Some(holder.to_owned())),
    }
}

fn known<'a>(group: &'a ConsumerGroup, heartbeat: &ConsumerHeartbeat) -> Result<&'a ConsumerMember, Refusal> {
    if let Some(instance) = &heartbeat.instance_id {
        check_member(group, &heartbeat.member_id, Some(instance))?;
    }
    group.member(&heartbeat.member_id).filter(|it| !it.is_classic()).ok_or(Refusal::UnknownMemberId)
}

/// The member, if its epoch is acceptable. An earlier epoch means that answers were lost, which is harmless if the member
/// reports only partitions of its own.
fn unfenced<'a>(
    group: &'a ConsumerGroup,
    heartbeat: &ConsumerHeartbeat,
) -> Result<&'a ConsumerMember, HeartbeatRefused> {
    let (member, sent) = (known(group, heartbeat)?, heartbeat.member_epoch);
    if group.check_epoch(member, sent).is_ok() {
        return Ok(member);
    }
    let owns = |it| member.ownership.owned_since(it).is_some();
    let epoch = group.epoch_of(member);
    if sent < epoch
        && heartbeat.owned.as_ref().is_some_and(|it| it.iter().all(owns))
        && !is_on(Bug::FenceMemberAfterLostResponse)
    {
        return Ok(member);
    }
    let message =
        format!("the member sent epoch {sent} and has epoch {epoch}; give up all partitions and join again");
    Err(Refusal::FencedMemberEpoch.because(message))
}
