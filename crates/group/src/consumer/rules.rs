//! How a consumer group differs from the other groups with epochs.

use crate::coordinator::step::Step;
use crate::effect::Reply;
use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::messages::wrong_type;
use crate::epochs::ownership::Ownership;
use crate::epochs::rules::EpochRules;
use crate::epochs::target::Retargeted;
use crate::event::{Event, RequestId};
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::topic::PartitionSet;
use crate::{GroupState, GroupType};

pub(crate) struct ConsumerRules;

impl EpochRules for ConsumerRules {
    fn group_type(&self) -> GroupType {
        GroupType::Consumer
    }

    fn max_members(&self, settings: &Settings) -> usize {
        settings.max_consumer_group_size
    }

    fn large_subscription_advice(&self) -> &'static str {
        "use a regular expression"
    }

    fn state(&self, group: &EpochGroup) -> GroupState {
        let is_reconciled = |it: &EpochMember| {
            it.ownership.is_at_target() && group.epoch_of(it) == group.header.assignment_epoch
        };
        match () {
            () if group.is_assigning() => GroupState::Assigning,
            () if group.members().all(|(_, it)| is_reconciled(it)) => GroupState::Stable,
            () => GroupState::Reconciling,
        }
    }

    fn assign(&self, step: &Step<'_>, group: &mut LiveEpochGroup) -> Retargeted {
        let assignor = group.state.assignor(&step.term.settings.consumer_assignors);
        step.assign_subscribed(group, |subscriptions, members| assignor.assign(subscriptions, members))
    }

    fn retargeted(&self, group: &EpochGroup, member: &EpochMember, target: PartitionSet) -> Ownership {
        member.ownership.with_target(target, group.epoch_of(member))
    }

    fn decide(&self, step: &mut Step<'_>, group: &mut LiveEpochGroup, request: RequestId, event: Event) {
        if let Event::ShareHeartbeat(..) = event {
            let refused = wrong_type(&group.id, GroupType::Consumer, GroupType::Share);
            return step.reply(request, Reply::ConsumerHeartbeat(Err(refused)));
        }
        if let Event::Join(_, join) = &event
            && let Err(refusal) = step.prepare_for_classic_join(group, join)
        {
            return step.refuse(request, refusal);
        }
        if let Some(waiting) = &mut group.converting {
            return waiting.push((request, event));
        }
        let reply = match event {
            Event::ConsumerHeartbeat(_, it) => Reply::ConsumerHeartbeat(step.consumer_heartbeat(group, &it)),
            Event::StreamsHeartbeat(_, it) => Reply::StreamsHeartbeat(step.join_as_streams_group(group, &it)),
            Event::DescriptionUpdate(_, it) => Reply::DescriptionUpdate(Err(it.without_group())),
            Event::Join(_, it) => Reply::Join(step.classic_join(group, &it)),
            Event::Sync(_, it) => Reply::Sync(step.classic_sync(group, &it)),
            Event::Heartbeat(_, it) => Reply::Heartbeat(step.classic_heartbeat(group, &it)),
            Event::Leave(_, it) => Reply::Leave(Ok(step.classic_leave(group, it))),
            Event::DeleteGroup(..) if !group.state.is_empty() => {
                Reply::DeleteGroup(Err(Refusal::NonEmptyGroup))
            }
            Event::DeleteGroup(_, it) => return step.propose_deletion(request, it.group),
            other => unreachable!("{other:?} is not about members"),
        };
        step.downgrade_if_due(group);
        step.reply_when_decided(group, request, reply);
    }

    fn before_proposal(&self, step: &mut Step<'_>, group: &mut LiveEpochGroup) {
        step.downgrade_if_due(group);
    }
}
