//! ShareGroupHeartbeat: a member joins, changes its subscription, stays alive, or leaves. It revokes no partition, so
//! it gets its target in the next response.

use crate::GroupType;
use crate::classic::requests::ClassicGroups;
use crate::coordinator::step::Step;
use crate::epochs::group::EpochGroup;
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::messages::{HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH, MemberUpdate, wrong_type};
use crate::refusal::Refusal;
use crate::share::group::first_header;
use crate::share::messages::ShareHeartbeat;
use crate::stored::MemberProfile;

impl Step<'_> {
    /// The share group that this heartbeat would create, where there is no group or a classic one.
    pub(crate) fn first_share_group(
        &mut self,
        classic: &mut ClassicGroups,
        heartbeat: &ShareHeartbeat,
    ) -> Result<Box<LiveEpochGroup>, HeartbeatRefused> {
        heartbeat.check()?;
        let id = &heartbeat.group;
        if self.groups.contains(id) || classic.find(self, id).is_some() {
            return Err(wrong_type(id, GroupType::Classic, GroupType::Share));
        }
        if heartbeat.member_epoch != JOIN_EPOCH {
            return Err(Refusal::GroupIdNotFound.because("there is no share group with this id"));
        }
        Ok(LiveEpochGroup::new(id, EpochGroup::new(first_header()), self.now.monotonic_ms))
    }

    /// A refusal changes nothing. Any earlier epoch is accepted: it only means that answers were lost.
    pub(crate) fn share_heartbeat(
        &mut self,
        group: &mut LiveEpochGroup,
        heartbeat: &ShareHeartbeat,
    ) -> Result<MemberUpdate, HeartbeatRefused> {
        heartbeat.check()?;
        let (id, sent) = (&heartbeat.member_id, heartbeat.member_epoch);
        let profile = match (sent, group.state.member(id)) {
            (JOIN_EPOCH, _) => heartbeat.profile(&MemberProfile::default()),
            (_, None) => return Err(Refusal::UnknownMemberId.into()),
            (LEAVE_EPOCH, Some(_)) => {
                self.remove_from_group(group, id);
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
            self.add_or_update_member(group, id, None, profile)?;
        }
        self.renew_session(group, id);
        self.update_target(group);
        let member = group.state.member(id).ok_or(Refusal::UnknownMemberId)?;
        let may_have_former_id =
            sent < group.state.epoch_of(member) && self.has_renamed_topic(member.ownership.target.iter());
        let sends_assignment =
            heartbeat.topics.is_some() || may_have_former_id || sent < member.ownership.unchanged_since;
        Ok(MemberUpdate {
            member_id: id.clone(),
            member_epoch: group.state.epoch_of(member),
            heartbeat_interval_ms: self.heartbeat_interval_ms(group, true),
            assignment: sends_assignment.then(|| member.ownership.target.to_set()),
        })
    }
}
