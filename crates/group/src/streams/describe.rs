//! StreamsGroupDescribe: a streams group as it is committed, with the description that its members have sent.

use std::sync::Arc;

use crate::GroupState;
use crate::coordinator::Coordinator;
use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::messages::HeartbeatRefused;
use crate::groups::Groups;
use crate::refusal::Refusal;
use crate::stored::{StreamsProfile, Subtopology, TopologyDescription};
use crate::streams::live::TaskOffsets;
use crate::streams::messages::{DescriptionUpdate, TaskLists, TaskOffset};
use crate::streams::tasks::Task;

/// One group for StreamsGroupDescribe.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamsDescription {
    /// What it is doing.
    pub state: GroupState,
    /// Rises with each reason for a new target.
    pub group_epoch: i32,
    /// The group epoch for which the target was computed.
    pub assignment_epoch: i32,
    /// Chosen by the first member.
    pub topology_epoch: i32,
    /// Internal topics have the numbers of partitions that they need, where these are known.
    pub subtopologies: Vec<Subtopology>,
    /// Clients send it from 4.4 on.
    pub description: Option<Arc<TopologyDescription>>,
    /// Why the group is not ready, or shuts down.
    pub status_details: Vec<String>,
    /// In the order of member ids.
    pub members: Vec<DescribedStreamsMember>,
}

/// One member for StreamsGroupDescribe.
#[derive(Debug, Clone, PartialEq)]
pub struct DescribedStreamsMember {
    pub member_id: String,
    /// Member epoch; -2 while a static member is away.
    pub member_epoch: i32,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// `client.rack`.
    pub rack_id: Option<String>,
    pub client_id: String,
    /// Peer address with a leading slash.
    pub client_host: String,
    /// Its instance.
    pub process: StreamsProfile,
    /// As last reported to this coordinator.
    pub task_offsets: Vec<TaskOffset>,
    /// Likewise.
    pub task_end_offsets: Vec<TaskOffset>,
    /// Its tasks, without those that it is giving up.
    pub assigned: TaskLists,
    pub target: TaskLists,
}

impl Coordinator {
    /// StreamsGroupDescribe; `None` for an unknown group or one of another type.
    pub fn describe_streams(&self, groups: &Groups, id: &str) -> Option<StreamsDescription> {
        let group = groups.epoch_group(id).filter(|it| it.header.is_streams_group)?;
        let (application, live) = (group.application(), self.epochs.live.get(id));
        let mut subtopologies = application.subtopologies.clone();
        for topic in subtopologies
            .iter_mut()
            .flat_map(|it| it.repartition_sources.iter_mut().chain(&mut it.changelogs))
        {
            topic.partitions = application.topic(&topic.name).map_or(topic.partitions, |it| it.partitions);
        }
        let details = [
            // A group without members does not follow its topics.
            application.fault_status().filter(|_| !group.is_empty()).map(|it| it.detail),
            live.and_then(|it| it.streams.as_ref()?.creation_failure.clone()),
            application.shutdown_status().map(|it| it.detail),
        ];
        let offsets = |id: &str| live?.sessions.get(id)?.task_offsets.as_deref();
        Some(StreamsDescription {
            state: group.state(),
            group_epoch: group.header.group_epoch,
            assignment_epoch: group.header.assignment_epoch,
            topology_epoch: application.topology_epoch,
            subtopologies,
            description: group.description.clone(),
            status_details: details.into_iter().flatten().collect(),
            members: group.members().map(|(id, it)| described(group, id, it, offsets(id))).collect(),
        })
    }
}

impl LiveEpochGroup {
    /// Each joining member sends the description. Only one that differs is written.
    pub(super) fn update_description(&mut self, update: DescriptionUpdate) -> Result<(), HeartbeatRefused> {
        update.check()?;
        self.state.member(&update.member_id).ok_or(Refusal::UnknownMemberId)?;
        let (sent, epoch) = (update.topology_epoch, self.state.application().topology_epoch);
        if sent != epoch {
            return Err(Refusal::InvalidRequest
                .because(format!("the description has topology epoch {sent}, the group {epoch}")));
        }
        if self.state.description.as_deref() != Some(&update.description) {
            self.state.description = Some(Arc::new(update.description));
            self.decisions();
        }
        Ok(())
    }
}

fn described(
    group: &EpochGroup,
    id: &str,
    member: &EpochMember,
    offsets: Option<&TaskOffsets>,
) -> DescribedStreamsMember {
    let (application, profile) = (group.application(), &member.profile);
    let named = |&((at, partition), offset): &(Task, i64)| {
        Some(TaskOffset { subtopology: application.subtopology(at)?.id.clone(), partition, offset })
    };
    DescribedStreamsMember {
        member_id: id.to_owned(),
        member_epoch: group.epoch_of(member),
        instance_id: profile.instance_id.clone(),
        rack_id: profile.rack_id.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        process: profile.streams.clone().unwrap_or_default(),
        task_offsets: offsets.iter().flat_map(|it| &it.positions).filter_map(named).collect(),
        task_end_offsets: offsets.iter().flat_map(|it| &it.ends).filter_map(named).collect(),
        assigned: application.named(&member.ownership.assigned_tasks()),
        target: application.named(&member.ownership.target_tasks()),
    }
}
