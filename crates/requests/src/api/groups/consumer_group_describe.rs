//! ConsumerGroupDescribe (69), versions 0 and 1 (KIP-848). Version 1 adds the protocol of each member (KIP-1099).
//!
//! A classic group is not found here; tools then ask with DescribeGroups.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{ConsumerDescription, DescribedConsumer, GroupType, PartitionSet, by_topic};
use milena_security::{Operation, ResourceType};
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use milena_wire::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup, Member,
    TopicPartitions,
};
use milena_wire::{ErrorCode, Text, Uuid};

use super::consumer_group_heartbeat::check_enabled;
use super::describe_groups::not_found;
use crate::api::context::{Caller, Context};

/// Describes each group separately.
pub(crate) async fn answer(
    context: Context<(Coordination, Arc<View>, Arc<Settings>)>,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    context.session.commits.note_description();
    let (coordination, view, settings) = &context.parts;
    let described = match check_enabled(view, settings) {
        Ok(()) => {
            coordination.describe_consumers(request.group_ids.iter().map(Text::to_string).collect()).await
        }
        Err(refused) => Err(refused.refusal),
    };
    let one = |(id, found): (Text, _)| match found {
        Some(group) => group_for(&context, request.include_authorized_operations, id, group),
        None if id.is_empty() => failed(id, ErrorCode::InvalidGroupId, None),
        None => failed(
            id.clone(),
            ErrorCode::GroupIdNotFound,
            Some(not_found(coordination, &id, GroupType::Consumer)),
        ),
    };
    let ids = request.group_ids.into_iter();
    let groups = match described {
        Ok(described) => ids.zip(described).map(one).collect(),
        Err(refusal) => ids.map(|id| failed(id, group_code(refusal), None)).collect(),
    };
    ConsumerGroupDescribeResponse { groups, ..Default::default() }
}

fn failed(group_id: Text, code: ErrorCode, error_message: Option<Text>) -> DescribedGroup {
    DescribedGroup { group_id, error_code: code.code(), error_message, ..Default::default() }
}

fn group_for(
    caller: &Caller,
    operations_asked: bool,
    group_id: Text,
    group: ConsumerDescription,
) -> DescribedGroup {
    let members: Vec<Member> = group.members.into_iter().map(|it| member(caller, it)).collect();
    let topics = members
        .iter()
        .flat_map(|it| [&it.assignment, &it.target_assignment])
        .flat_map(|it| &it.topic_partitions);
    let names: BTreeSet<&str> = topics.map(|it| &*it.topic_name).collect();
    if !names.into_iter().all(|name| caller.may(Operation::Describe, ResourceType::Topic, name)) {
        let message = "the group reads topics that the client may not describe";
        return failed(group_id, ErrorCode::TopicAuthorizationFailed, Some(message.into()));
    }
    DescribedGroup {
        authorized_operations: caller.operations(operations_asked, ResourceType::Group, &group_id),
        group_id,
        group_state: group.state.name().into(),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor.name().into(),
        members,
        ..Default::default()
    }
}

fn member(caller: &Caller, member: DescribedConsumer) -> Member {
    Member {
        member_id: member.member_id.into(),
        instance_id: member.instance_id.map(Into::into),
        rack_id: member.rack_id.map(Into::into),
        member_epoch: member.member_epoch,
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        subscribed_topic_names: member.topics.into_iter().map(Into::into).collect(),
        subscribed_topic_regex: Some(member.regex.into()),
        assignment: assignment(caller, member.owned),
        target_assignment: assignment(caller, member.target),
        member_type: i8::from(!member.is_classic),
    }
}

/// Without topics that were deleted.
fn assignment(caller: &Caller, partitions: PartitionSet) -> Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, partitions)| {
        let (topic_id, topic_name) = caller.session.access.topic_for_client(Uuid(id.0))?;
        Some(TopicPartitions { topic_id, topic_name, partitions })
    });
    Assignment { topic_partitions: topics.collect() }
}
