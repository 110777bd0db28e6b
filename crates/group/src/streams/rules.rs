//! How a streams group differs from the other groups with epochs.

use std::sync::Arc;

use crate::consumer::rules::ConsumerRules;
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
use crate::streams::assignor::{Thread, assign};
use crate::streams::tasks::task;
use crate::topic::PartitionSet;
use crate::{GroupState, GroupType};

pub(crate) struct StreamsRules;

impl EpochRules for StreamsRules {
    fn group_type(&self) -> GroupType {
        GroupType::Streams
    }

    fn max_members(&self, settings: &Settings) -> usize {
        settings.max_streams_group_size
    }

    fn large_subscription_advice(&self) -> &'static str {
        "set fewer client tags"
    }

    fn state(&self, group: &EpochGroup) -> GroupState {
        if group.application().fault.is_some() { GroupState::NotReady } else { ConsumerRules.state(group) }
    }

    fn check_topics(&self, step: &Step<'_>, group: &mut LiveEpochGroup) {
        if let Some(cause) = step.follow_catalog(group) {
            group.raise_epoch(cause);
        }
    }

    fn assign(&self, _step: &Step<'_>, group: &mut LiveEpochGroup) -> Retargeted {
        let (state, application) = (&group.state, group.state.application());
        let tasks = application.subtopologies.iter().enumerate().flat_map(|(at, it)| {
            let standbys = if it.changelogs.is_empty() { 0 } else { application.standby_replicas as usize };
            (0..application.task_count(it)).map(move |index| (task(at, index), standbys))
        });
        let threads = state.members().filter(|(_, it)| state.has_topology(it)).map(|(id, it)| Thread {
            process_id: it.process_id(),
            tags: application.rack_tags.iter().map(|key| it.tag(key)).collect(),
            former: it.ownership.target_tasks(),
            offsets: group
                .sessions
                .get(id)
                .and_then(|it| it.task_offsets.as_ref())
                .map_or(&[], |it| &it.positions),
        });
        let mut targets = assign(&Vec::from_iter(tasks), &Vec::from_iter(threads)).into_iter();
        let changed = state.members().filter_map(|(id, it)| {
            let target = if state.has_topology(it) { targets.next()? } else { Default::default() };
            (target != it.ownership.target_tasks())
                .then(|| (Arc::clone(id), it.ownership.with_target_tasks(target, state.epoch_of(it))))
        });
        changed.collect()
    }

    fn retargeted(&self, group: &EpochGroup, member: &EpochMember, target: PartitionSet) -> Ownership {
        ConsumerRules.retargeted(group, member, target)
    }

    fn decide(&self, step: &mut Step<'_>, group: &mut LiveEpochGroup, request: RequestId, event: Event) {
        if let Event::Join(_, join) = &event
            && let Err(refusal) = step.prepare_for_classic_join(group, join)
        {
            return step.refuse(request, refusal);
        }
        if let Some(waiting) = &mut group.converting {
            return waiting.push((request, event));
        }
        let reply = match event {
            Event::StreamsHeartbeat(_, it) => Reply::StreamsHeartbeat(step.streams_heartbeat(group, &it)),
            Event::DescriptionUpdate(_, it) => Reply::DescriptionUpdate(group.update_description(*it)),
            Event::ConsumerHeartbeat(_, it) => {
                Reply::ConsumerHeartbeat(step.join_as_consumer_group(group, &it))
            }
            Event::ShareHeartbeat(..) => {
                Reply::ConsumerHeartbeat(Err(wrong_type(&group.id, GroupType::Streams, GroupType::Share)))
            }
            // Administrators remove members with it.
            Event::Leave(_, it) => Reply::Leave(Ok(step.classic_leave(group, it))),
            Event::DeleteGroup(..) if !group.state.is_empty() => {
                Reply::DeleteGroup(Err(Refusal::NonEmptyGroup))
            }
            Event::DeleteGroup(_, it) => return step.propose_deletion(request, it.group),
            Event::Join(..) => return step.refuse(request, Refusal::InconsistentGroupProtocol),
            _ => return step.refuse(request, Refusal::UnknownMemberId),
        };
        step.reply_when_decided(group, request, reply);
    }

    fn before_proposal(&self, _step: &mut Step<'_>, group: &mut LiveEpochGroup) {
        group.end_fulfilled_shutdown();
    }
}

impl EpochGroup {
    /// Whether the member runs the group's topology, and not an earlier one.
    pub fn has_topology(&self, member: &EpochMember) -> bool {
        member
            .profile
            .streams
            .as_ref()
            .is_some_and(|it| it.topology_epoch == self.application().topology_epoch)
    }
}

impl EpochMember {
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.profile.streams.as_ref()?.tags.iter().find(|it| it.key == key).map(|it| it.value.as_str())
    }
}
