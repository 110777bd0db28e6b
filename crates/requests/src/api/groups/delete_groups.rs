//! DeleteGroups (42), versions 0 to 3: deletes groups without members, with their offsets.
//!
//! Version 3 adds a message. Kafka sends one only when a plug-in fails, and clients word the other errors themselves.

use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::OffsetChange;
use milena_wire::ErrorCode;
use milena_wire::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use crate::api::context::Context;
use crate::api::groups::offset_changes::OffsetChanges;

/// Deletes each group separately.
pub(crate) async fn answer(
    context: Context<(Coordination, OffsetChanges)>,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let (coordination, changes) = &context.parts;
    let mut results = Vec::with_capacity(request.groups_names.len());
    for group_id in request.groups_names {
        let outcome = match changes.other(&context, &group_id, OffsetChange::GroupDeleted, |_, _| true).await
        {
            Ok(begun) => begun.end(coordination.delete_group(group_id.to_string()).await),
            Err(refusal) => Err(refusal),
        };
        let error_code = outcome.map_or_else(group_code, |()| ErrorCode::None).code();
        results.push(DeletableGroupResult { group_id, error_code, error_message: None });
    }
    DeleteGroupsResponse { results, ..Default::default() }
}
