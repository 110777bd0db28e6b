//! AlterShareGroupOffsets (91), version 0: sets start offsets of a share group without members. A group that does not exist
//! is created.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::Explained;
use milena_coordinators::groups::Coordination;
use milena_group::{ChangeShareOffsets, OffsetChange, TopicId};
use milena_security::{Operation, ResourceType};
use milena_server_common::view::View;
use milena_wire::ErrorCode;
use milena_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
};

use super::session::code_and_message;
use super::{check_enabled, explained};
use crate::api::context::Context;
use crate::api::groups::offset_changes::OffsetChanges;

type Parts = (Coordination, Arc<View>, OffsetChanges);

/// Sets the offsets of the partitions that exist and may be read; the others get an error code.
pub(crate) async fn answer(
    context: Context<Parts>,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    alter(&context, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = code_and_message(Err(error));
        AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
    })
}

async fn alter(
    context: &Context<Parts>,
    request: AlterShareGroupOffsetsRequest,
) -> Result<AlterShareGroupOffsetsResponse, Explained> {
    let ((coordination, view, changes), group) = (&context.parts, &*request.group_id);
    check_enabled(view)?;
    let mut change =
        ChangeShareOffsets { group: group.to_owned(), creates_group: true, ..Default::default() };
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let found = match context.may(Operation::Read, ResourceType::Topic, &topic.topic_name) {
            true => view.topic(&topic.topic_name).ok_or(ErrorCode::UnknownTopicOrPartition),
            false => Err(ErrorCode::TopicAuthorizationFailed),
        };
        let partitions = topic.partitions.iter().map(|it| {
            let index = it.partition_index;
            let result = match &found {
                Ok(topic) if (0..topic.partitions).contains(&index) => {
                    change.altered.push((TopicId(topic.id.0), index, it.start_offset));
                    Ok(())
                }
                Ok(_) => Err(ErrorCode::UnknownTopicOrPartition.into()),
                Err(code) => Err((*code).into()),
            };
            let (error_code, error_message) = code_and_message(result);
            AlterShareGroupOffsetsResponsePartition { partition_index: index, error_code, error_message }
        });
        responses.push(AlterShareGroupOffsetsResponseTopic {
            partitions: partitions.collect(),
            topic_name: topic.topic_name,
            topic_id: found.map(|it| view.image().to_public(it.id).0).unwrap_or_default(),
        });
    }
    let refused = |refusal| explained(coordination, group, refusal);
    let named = BTreeSet::from_iter(change.altered.iter().map(|it| (it.0, it.1)));
    let is_named = |id, index| named.contains(&(id, index));
    let begun = changes.other(context, group, OffsetChange::Reset, is_named).await.map_err(refused)?;
    begun.end(coordination.change_share_offsets(change).await).map_err(refused)?;
    Ok(AlterShareGroupOffsetsResponse { responses, ..Default::default() })
}
