//! DescribeGroups (15), versions 0 to 6. A group that does not exist or is no classic one is returned as `Dead` without
//! an error; from version 6 on, with GROUP_ID_NOT_FOUND and a message.

use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{Description, GroupType};
use milena_security::ResourceType;
use milena_wire::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use milena_wire::{ErrorCode, Text};

use crate::api::context::Context;

/// Describes each group separately.
pub(crate) async fn answer(
    context: Context<Coordination>,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    context.session.commits.note_description();
    let coordination = &context.parts;
    let operations_asked = request.include_authorized_operations;
    let names = request.groups.iter().map(|name| name.to_string()).collect();
    let groups = match coordination.describe(names).await {
        Ok(described) => {
            let described = request.groups.into_iter().zip(described);
            described.map(|(name, found)| one(&context, operations_asked, name, found)).collect()
        }
        Err(refusal) => {
            let error_code = group_code(refusal).code();
            let failed = |group_id| DescribedGroup { group_id, error_code, ..Default::default() };
            request.groups.into_iter().map(failed).collect()
        }
    };
    DescribeGroupsResponse { groups, ..Default::default() }
}

/// Why there is no group of this id and type, in the words that Kafka's tools print.
pub(crate) fn not_found(coordination: &Coordination, group: &str, wanted: GroupType) -> Text {
    match coordination.known().contains(group) {
        true => format!("Group {group} is not a {} group.", wanted.name()).into(),
        false => format!("Group {group} not found.").into(),
    }
}

fn one(
    caller: &Context<Coordination>,
    operations_asked: bool,
    group_id: Text,
    found: Option<Description>,
) -> DescribedGroup {
    let Some(group) = found else {
        let tells_absence = caller.version >= 6;
        let operations_asked = operations_asked && !tells_absence;
        return DescribedGroup {
            error_code: if tells_absence { ErrorCode::GroupIdNotFound.code() } else { 0 },
            error_message: tells_absence.then(|| not_found(&caller.parts, &group_id, GroupType::Classic)),
            authorized_operations: caller.operations(operations_asked, ResourceType::Group, &group_id),
            group_id,
            group_state: "Dead".into(),
            ..Default::default()
        };
    };
    let members = group.members.into_iter().map(|member| DescribedGroupMember {
        member_id: member.member_id.into(),
        group_instance_id: member.instance_id.map(Into::into),
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    });
    DescribedGroup {
        authorized_operations: caller.operations(operations_asked, ResourceType::Group, &group_id),
        group_id,
        group_state: group.state.name().into(),
        protocol_type: group.protocol_type.into(),
        protocol_data: group.protocol_name.into(),
        members: members.collect(),
        ..Default::default()
    }
}
