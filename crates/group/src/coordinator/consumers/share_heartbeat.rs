//! ShareGroupHeartbeat: a member joins, changes its subscription, stays alive, or leaves. It gives nothing up, so it has its
//! target with the next answer.

use super::live::LiveConsumerGroup;
use super::wrong_type;
use crate::GroupType;
use crate::consumer::{ConsumerGroup, HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH, MemberUpdate};
use crate::coordinator::LiveGroups;
use crate::coordinator::desk::Turn;
use crate::refusal::Refusal;
use crate::share::{ShareHeartbeat, first_header};
use crate::stored::MemberProfile;

impl Turn<'_> {
    /// The share group that this heartbeat would create, where there is no group or a classic one.
    pub(super) fn first_share_group(
        &mut self,
        classic: &mut LiveGroups,
        heartbeat: &ShareHeartbeat,
    ) -> Result<Box<LiveConsumerGroup>, HeartbeatRefused> {
        heartbeat.check()?;
        let id = &heartbeat.group;
        if self.groups.contains(id) || classic.find(self, id).is_some() {
            return Err(wrong_type(id, GroupType::Classic, GroupType::Share));
        }
        if heartbeat.member_epoch != JOIN_EPOCH {
            return Err(Refusal::GroupIdNotFound.because("there is no share group with this id"));
        }
        Ok(LiveConsumerGroup::new(id, ConsumerGroup::new(first_header()), self.now.monotonic_ms))
    }

    /// A refusal changes nothing. Any earlier epoch is accepted: it only means that answers were lost.
    pub(super) fn share_heartbeat(
        &mut self,
        group: &mut LiveConsumerGroup,
        heartbeat: &ShareHeartbeat,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        heartbeat.check()?;
        let (id, sent) = (&heartbeat.member_id, heartbeat.member_epoch);
        let profile = match (sent, group.state.member(id)) {
            (JOIN_EPOCH, _) => heartbeat.profile(&MemberProfile::default()),
            (_, None) => return Err(Refusal::UnknownMemberId.into()),
            (LEAVE_EPOCH, Some(_)) => {
                self.dismiss(group, id);
                return Ok(MemberUpdate::left(id, sent));
            }
            (_, Some(member)) if sent > group.state.epoch_of(member) => {
                return Err(
                    Refusal::FencedMemberEpoch.because(format!("the group has no epoch {sent}; join again"))
                );
            }
            (_, Some(member)) => heartbeat.profile(&member.profile),
        };
        if let Some(profile) = profile {
            self.enter(group, id, None, profile)?;
        }
        self.renew_session(group, id);
        self.update_target(group);
        let member = group.state.member(id).ok_or(Refusal::UnknownMemberId)?;
        let tells = heartbeat.topics.is_some() || sent < member.ownership.unchanged_since;
        Ok(MemberUpdate {
            member_id: id.clone(),
            member_epoch: group.state.epoch_of(member),
            heartbeat_interval_ms: self.heartbeat_interval_ms(group, true),
            assignment: tells.then(|| member.ownership.target.clone()),
        })
    }
}
