//! DeleteShareGroupOffsets (92), version 0: makes a share group without members forget topics. If it subscribes again, it
//! starts by `share.auto.offset.reset`.

use std::sync::Arc;

use milena_cluster::Explained;
use milena_coordinators::groups::Coordination;
use milena_group::{ChangeShareOffsets, OffsetChange, TopicId};
use milena_security::{Operation, ResourceType};
use milena_server_common::view::View;
use milena_wire::ErrorCode;
use milena_wire::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
};

use super::session::code_and_message;
use super::{check_enabled, explained};
use crate::api::context::Context;
use crate::api::groups::offset_changes::OffsetChanges;

type Parts = (Coordination, Arc<View>, OffsetChanges);

/// Deletes the offsets of the topics that the group knows and the client may read; the others get an error code.
pub(crate) async fn answer(
    context: Context<Parts>,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    delete(&context, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = code_and_message(Err(error));
        DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
    })
}

async fn delete(
    context: &Context<Parts>,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, Explained> {
    let ((coordination, view, changes), group) = (&context.parts, &*request.group_id);
    check_enabled(view)?;
    let refused = |refusal| explained(coordination, group, refusal);
    let known = coordination.read().await.map_err(refused)?.share_topics(group);
    let mut change = ChangeShareOffsets { group: group.to_owned(), ..Default::default() };
    let responses = request.topics.into_iter().map(|it| {
        let id = match view.topic(&it.topic_name) {
            _ if !context.may(Operation::Read, ResourceType::Topic, &it.topic_name) => {
                Err(ErrorCode::TopicAuthorizationFailed.into())
            }
            Some(topic) if known.contains(&TopicId(topic.id.0)) => Ok(topic.id),
            Some(_) => Err(Explained::new(
                ErrorCode::UnknownTopicOrPartition,
                "There is no offset information to delete.",
            )),
            None => Err(ErrorCode::UnknownTopicOrPartition.into()),
        };
        let topic_id = id.as_ref().ok().copied();
        change.deleted.extend(topic_id.map(|id| TopicId(id.0)));
        let (error_code, error_message) = code_and_message(id.map(drop));
        let topic_id = view.image().to_public(topic_id.unwrap_or_default()).0;
        DeleteShareGroupOffsetsResponseTopic {
            topic_name: it.topic_name,
            topic_id,
            error_code,
            error_message,
        }
    });
    let responses = responses.collect();
    let is_named = |id, _| change.deleted.contains(&id);
    let begun =
        changes.other(context, group, OffsetChange::OffsetsDeleted, is_named).await.map_err(refused)?;
    begun.end(coordination.change_share_offsets(change).await).map_err(refused)?;
    Ok(DeleteShareGroupOffsetsResponse { responses, ..Default::default() })
}
