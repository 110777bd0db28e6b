//! What differs between the types of groups whose members send heartbeats with epochs.

use crate::assign::SubscribedTopics;
use crate::coordinator::step::Step;
use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::live::{Decisions, LiveEpochGroup};
use crate::epochs::ownership::Ownership;
use crate::epochs::target::Retargeted;
use crate::event::{Event, RequestId};
use crate::settings::Settings;
use crate::topic::PartitionSet;
use crate::{GroupState, GroupType};

/// The rules of one type of group. [`rules_of`](crate::groups::kinds::rules_of) finds those of a group.
pub(crate) trait EpochRules {
    fn group_type(&self) -> GroupType;

    fn max_members(&self, settings: &Settings) -> usize;

    /// What the user should do about a subscription that is too large to be stored.
    fn large_subscription_advice(&self) -> &'static str;

    /// The state of a group that has members.
    fn state(&self, group: &EpochGroup) -> GroupState;

    /// Raises the group epoch if the topics differ from those of the target.
    fn check_topics(&self, step: &Step<'_>, group: &mut LiveEpochGroup) {
        step.check_subscribed_topics(group);
    }

    /// Computes a new target.
    fn assign(&self, step: &Step<'_>, group: &mut LiveEpochGroup) -> Retargeted;

    /// The partitions of a member that gets another target.
    fn retargeted(&self, group: &EpochGroup, member: &EpochMember, target: PartitionSet) -> Ownership;

    /// Adds to the next entry what this type stores about the topics of a new target.
    fn record_target(&self, _decisions: &mut Decisions, _subscriptions: Vec<SubscribedTopics>) {}

    /// Handles an admitted request for the group. The request may be one that is meant for another type of group.
    fn decide(&self, step: &mut Step<'_>, group: &mut LiveEpochGroup, request: RequestId, event: Event);

    /// Makes the changes that need no request. It is called before the group's decisions are proposed.
    fn before_proposal(&self, _turn: &mut Step<'_>, _group: &mut LiveEpochGroup) {}
}
