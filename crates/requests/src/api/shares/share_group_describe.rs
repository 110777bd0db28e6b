//! ShareGroupDescribe (77), version 1: the members of share groups, and their partitions.

use std::sync::Arc;

use milena_cluster::Explained;
use milena_coordinators::groups::Coordination;
use milena_group::{DescribedShareMember, Refusal, SHARE_ASSIGNOR, by_topic};
use milena_security::{Operation, ResourceType};
use milena_server_common::view::View;
use milena_wire::share_group_describe::{
    Assignment, DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    TopicPartitions,
};
use milena_wire::{ErrorCode, Text, Uuid};

use super::{check_enabled, explained};
use crate::api::context::{Caller, Context};

type Parts = (Coordination, Arc<View>);

/// Describes each group separately.
pub(crate) async fn answer(
    context: Context<Parts>,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let is_current = context.parts.0.read().await.map(drop);
    let one = |group_id: Text| {
        let described = describe(&context, is_current, &group_id, request.include_authorized_operations);
        let described = described.unwrap_or_else(|Explained { code, message }| DescribedGroup {
            error_code: code.code(),
            error_message: Some(message.into()),
            ..Default::default()
        });
        DescribedGroup { group_id, ..described }
    };
    ShareGroupDescribeResponse {
        groups: request.group_ids.into_iter().map(one).collect(),
        ..Default::default()
    }
}

fn describe(
    context: &Context<Parts>,
    is_current: Result<(), Refusal>,
    id: &str,
    operations_asked: bool,
) -> Result<DescribedGroup, Explained> {
    let (coordination, view) = &context.parts;
    check_enabled(view)?;
    let absent = if id.is_empty() { Refusal::InvalidGroupId } else { Refusal::GroupIdNotFound };
    let group = is_current.and_then(|()| coordination.known().describe_share_group(id).ok_or(absent));
    let group = group.map_err(|refusal| explained(coordination, id, refusal))?;
    let members: Vec<_> =
        group.members.into_iter().map(|it| member(context, it, group.assignment_epoch)).collect();
    let mut topics = members.iter().flat_map(|it| &it.assignment.topic_partitions);
    if !topics.all(|it| context.may(Operation::Describe, ResourceType::Topic, &it.topic_name)) {
        let message = "the group reads topics that the client may not describe";
        return Err(Explained::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(DescribedGroup {
        group_state: group.state.name().into(),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: SHARE_ASSIGNOR.into(),
        members,
        authorized_operations: context.operations(operations_asked, ResourceType::Group, id),
        ..Default::default()
    })
}

/// Without topics that were deleted.
fn member(caller: &Caller, member: DescribedShareMember, member_epoch: i32) -> Member {
    let topics = by_topic(member.assignment).into_iter().filter_map(|(id, partitions)| {
        let (topic_id, topic_name) = caller.session.access.topic_for_client(Uuid(id.0))?;
        Some(TopicPartitions { topic_id, topic_name, partitions })
    });
    Member {
        member_id: member.member_id.into(),
        rack_id: member.rack_id.map(Into::into),
        member_epoch,
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        subscribed_topic_names: member.topics.into_iter().map(Into::into).collect(),
        assignment: Assignment { topic_partitions: topics.collect() },
    }
}
