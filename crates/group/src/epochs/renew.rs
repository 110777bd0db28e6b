//! Heartbeats of members whose assignment is stable: nearly all heartbeats of a large group. They only renew a session.

use crate::coordinator::step::Step;
use crate::coordinator::timers::MemberTimeout;
use crate::epochs::members::timer;
use crate::epochs::messages::BareHeartbeat;
use crate::epochs::requests::EpochGroups;
use crate::fence::MemberLookup;

impl EpochGroups {
    /// Returns the heartbeat interval if the group has not changed since this member reached its target.
    pub fn renew(&mut self, step: &mut Step<'_>, heartbeat: BareHeartbeat<'_>) -> Option<i32> {
        let BareHeartbeat { group: id, member_id, member_epoch, instance_id } = heartbeat;
        let group = self.live.get_mut(id)?;
        let header = &group.state.header;
        let is_unchanged = group.is_stored()
            && header.revision == step.groups.revision(id)
            && !(group.has_uncertain_proposal || group.must_check_topics || group.state.is_assigning())
            && group.converting.is_none();
        let is_same_member = member_epoch == header.assignment_epoch
            && instance_id.is_none_or(|it| group.state.holds(member_id, it));
        if !(is_unchanged && is_same_member) {
            return None;
        }
        let revision = header.revision;
        step.refresh_timings(group);
        let session = group.sessions.get_mut(member_id).filter(|it| it.at_rest == Some(revision))?;
        let at = step.after(group.timings.session_timeout_ms);
        step.term
            .timers
            .set(&mut session.deadline, at, || timer(&group.id, member_id, MemberTimeout::Session));
        Some(step.heartbeat_interval_ms(group, true))
    }
}
