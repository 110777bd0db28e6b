//! How a share group differs from the other groups with epochs.
//!
//! Its members have a target and own no partition, so they are always at the assignment epoch.

use crate::assign::{SubscribedTopics, simple};
use crate::coordinator::step::Step;
use crate::effect::Reply;
use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::live::{Decisions, LiveEpochGroup};
use crate::epochs::messages::wrong_type;
use crate::epochs::ownership::Ownership;
use crate::epochs::rules::EpochRules;
use crate::epochs::target::Retargeted;
use crate::event::{Event, RequestId};
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::topic::PartitionSet;
use crate::{GroupState, GroupType};

pub(crate) struct ShareRules;

impl EpochRules for ShareRules {
    fn group_type(&self) -> GroupType {
        GroupType::Share
    }

    fn max_members(&self, settings: &Settings) -> usize {
        settings.max_share_group_size
    }

    fn large_subscription_advice(&self) -> &'static str {
        "name fewer topics"
    }

    fn state(&self, _group: &EpochGroup) -> GroupState {
        GroupState::Stable
    }

    fn assign(&self, step: &Step<'_>, group: &mut LiveEpochGroup) -> Retargeted {
        step.assign_subscribed(group, simple::assign)
    }

    fn retargeted(&self, group: &EpochGroup, _member: &EpochMember, target: PartitionSet) -> Ownership {
        // The member is sent its partitions until it reports the epoch of the next target.
        Ownership { target: target.into(), ..Ownership::at(group.header.assignment_epoch.saturating_add(1)) }
    }

    fn record_target(&self, decisions: &mut Decisions, subscriptions: Vec<SubscribedTopics>) {
        // An entry may hold two targets. Partitions that only the second has were added to the topic.
        for (topic, partitions) in subscriptions.into_iter().flatten() {
            decisions.subscribed.entry(topic).or_insert(partitions);
        }
    }

    fn decide(&self, step: &mut Step<'_>, group: &mut LiveEpochGroup, request: RequestId, event: Event) {
        let reply = match event {
            Event::ShareHeartbeat(_, it) => Reply::ConsumerHeartbeat(step.share_heartbeat(group, &it)),
            Event::DeleteGroup(..) if !group.state.is_empty() => {
                Reply::DeleteGroup(Err(Refusal::NonEmptyGroup))
            }
            Event::DeleteGroup(_, it) => return step.propose_deletion(request, it.group),
            Event::ConsumerHeartbeat(..) => {
                let refused = wrong_type(&group.id, GroupType::Share, GroupType::Consumer);
                return step.reply(request, Reply::ConsumerHeartbeat(Err(refused)));
            }
            Event::StreamsHeartbeat(..) => {
                Reply::StreamsHeartbeat(Err(wrong_type(&group.id, GroupType::Share, GroupType::Streams)))
            }
            Event::DescriptionUpdate(_, it) => Reply::DescriptionUpdate(Err(it.without_group())),
            Event::Join(..) => return step.refuse(request, Refusal::InconsistentGroupProtocol),
            _ => return step.refuse(request, Refusal::UnknownMemberId),
        };
        step.reply_when_decided(group, request, reply);
    }
}
