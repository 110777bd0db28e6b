//! Heartbeats of members at rest: nearly all heartbeats of a large group. They only renew a session.

use super::ConsumerGroups;
use super::members::timer;
use crate::consumer::BareHeartbeat;
use crate::coordinator::desk::Turn;
use crate::coordinator::timers::MemberTimeout;
use crate::fence::Roster;

impl ConsumerGroups {
    /// Returns the heartbeat interval if the group is as it was when this member last had nothing to hear.
    pub fn renew(&mut self, turn: &mut Turn<'_>, heartbeat: BareHeartbeat<'_>) -> Option<i32> {
        let BareHeartbeat { group: id, member_id, member_epoch, instance_id } = heartbeat;
        let group = self.live.get_mut(id)?;
        let header = &group.state.header;
        let is_unchanged = group.is_stored()
            && header.revision == turn.groups.revision(id)
            && !(group.is_in_doubt || group.must_check_topics || group.state.is_assigning())
            && group.converting.is_none();
        let is_same_member = member_epoch == header.assignment_epoch
            && instance_id.is_none_or(|it| group.state.holds(member_id, it));
        if !(is_unchanged && is_same_member) {
            return None;
        }
        let revision = header.revision;
        turn.refresh_timings(group);
        let session = group.sessions.get_mut(member_id).filter(|it| it.at_rest == Some(revision))?;
        let at = turn.after(group.timings.session_timeout_ms);
        turn.desk.timers.set(&mut session.alarm, at, || timer(&group.id, member_id, MemberTimeout::Session));
        Some(turn.heartbeat_interval_ms(group, true))
    }
}
