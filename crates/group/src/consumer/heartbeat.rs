//! ConsumerGroupHeartbeat: a member joins, changes its subscription, acknowledges, stays alive, or leaves.

use milena_bug_switches::{Bug, is_on};

use crate::GroupType;
use crate::consumer::messages::ConsumerHeartbeat;
use crate::coordinator::step::Step;
use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::messages::{HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH, MemberUpdate, PAUSE_EPOCH, fenced};
use crate::fence::{MemberLookup, check_member};
use crate::refusal::Refusal;
use crate::stored::MemberProfile;

/// An assignment that the member has not reported back after this time is sent again. A client that repeats a request
/// unchanged after a lost response would otherwise never get it.
pub(crate) const REPEAT_ASSIGNMENT_MS: u64 = 5_000;

impl Step<'_> {
    /// A refusal changes nothing.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        group: &mut LiveEpochGroup,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        let id = &heartbeat.member_id;
        let is_static = || group.state.member(id).is_some_and(|it| it.profile.instance_id.is_some());
        heartbeat.check(&self.term.settings.consumer_assignors, is_static)?;
        let (replaces, profile) = match heartbeat.member_epoch {
            LEAVE_EPOCH | PAUSE_EPOCH => return self.consumer_leaves(group, heartbeat),
            JOIN_EPOCH => (
                replaced(&group.state, id, heartbeat.instance_id.as_deref())?,
                Some(heartbeat.profile(&MemberProfile::default()).unwrap_or_default()),
            ),
            _ => (None, heartbeat.profile(&unfenced(&group.state, heartbeat)?.profile)),
        };
        if let Some(profile) = profile {
            self.add_or_update_member(group, id, replaces.as_deref(), profile)?;
            group.patterns.extend(heartbeat.pattern.clone().map(|it| (it.text().to_owned(), it)));
        }
        self.renew_session(group, id);
        let has_changed = self.reconcile(group, id, heartbeat.owned.as_ref());
        self.member_update(group, heartbeat, has_changed).ok_or_else(|| Refusal::UnknownMemberId.into())
    }

    fn member_update(
        &mut self,
        group: &mut LiveEpochGroup,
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
        let may_have_former_id = heartbeat.member_epoch < group.state.epoch_of(member)
            && self.has_renamed_topic(ownership.assigned.keys());
        let sends_assignment =
            has_changed || may_have_former_id || heartbeat.is_full() || is_overdue || has_missed_answer;
        if is_acknowledged || sends_assignment {
            *unacknowledged = (!is_acknowledged).then_some(now);
        }
        let is_at_target = ownership.is_at_target();
        session.at_rest = revision.filter(|_| is_at_target && unacknowledged.is_none());
        let update = MemberUpdate {
            member_id: id.to_owned(),
            member_epoch: group.state.epoch_of(member),
            heartbeat_interval_ms: self.heartbeat_interval_ms(group, is_at_target),
            assignment: sends_assignment.then(|| ownership.assigned.keys().copied().collect()),
        };
        match ownership.revoking.is_empty() {
            true => group.stop_rebalance_timer(id),
            false => self.start_rebalance_timer(group, id),
        }
        Some(update)
    }

    fn consumer_leaves(
        &mut self,
        group: &mut LiveEpochGroup,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        let (id, member_epoch) = (&heartbeat.member_id, heartbeat.member_epoch);
        let member = known(&group.state, heartbeat)?;
        if member_epoch == PAUSE_EPOCH {
            group.set_ownership(id, member.ownership.clone().paused());
            group.stop_rebalance_timer(id);
        } else {
            self.remove_from_group(group, id);
        }
        Ok(MemberUpdate::left(id, member_epoch))
    }
}

/// The member whose place a joining static member takes.
///
/// A join with the holder's own member id comes from the same member, after a lost response or after it was fenced.
pub(crate) fn replaced(
    group: &EpochGroup,
    member_id: &str,
    instance_id: Option<&str>,
) -> Result<Option<String>, HeartbeatRefused> {
    let Some(instance) = instance_id else { return Ok(None) };
    let Some(holder) = group.static_member(instance) else { return Ok(None) };
    match group.member(holder) {
        _ if holder == member_id && !is_on(Bug::RefuseStaticRejoin) => Ok(None),
        Some(it) if !it.ownership.is_paused && !it.is_classic() => Err(Refusal::UnreleasedInstanceId.because(format!(
            "group.instance.id {instance:.250} is in use by member {holder:.250} at {}; close that consumer, or wait until \
             its session has ended",
            it.profile.client_host
        ))),
        _ => Ok(Some(holder.to_owned())),
    }
}

fn known<'a>(group: &'a EpochGroup, heartbeat: &ConsumerHeartbeat) -> Result<&'a EpochMember, Refusal> {
    if let Some(instance) = &heartbeat.instance_id {
        check_member(group, &heartbeat.member_id, Some(instance))?;
    }
    group.member(&heartbeat.member_id).filter(|it| !it.is_classic()).ok_or(Refusal::UnknownMemberId)
}

/// The member, if its epoch is acceptable. An earlier epoch means that answers were lost, which is harmless if the member
/// reports only partitions of its own.
fn unfenced<'a>(
    group: &'a EpochGroup,
    heartbeat: &ConsumerHeartbeat,
) -> Result<&'a EpochMember, HeartbeatRefused> {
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
    Err(fenced(GroupType::Consumer, sent, epoch))
}
