//! OffsetDelete (47), version 0: deletes committed offsets of partitions that no member subscribes to (KIP-496).

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{DeleteOffsets, OffsetChange, TopicId};
use milena_server_common::view::View;
use milena_wire::ErrorCode;
use milena_wire::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

use crate::api::context::Context;
use crate::api::groups::offset_changes::OffsetChanges;

/// Deletes the offsets of existing partitions; the others get an error code.
pub(crate) async fn answer(
    context: Context<(Coordination, Arc<View>, OffsetChanges)>,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let (coordination, view, changes) = &context.parts;
    let (mut topics, mut wanted, mut slots) = (Vec::new(), Vec::new(), Vec::new());
    for topic in request.topics {
        let found = view.topic(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            let index = asked.partition_index;
            let mut error_code = ErrorCode::UnknownTopicOrPartition.code();
            if let Some(summary) = found.as_ref().filter(|it| (0..it.partitions).contains(&index)) {
                slots.push((topics.len(), partitions.len()));
                wanted.push((TopicId(summary.id.0), summary.name.clone(), index));
                error_code = 0;
            }
            partitions.push(OffsetDeleteResponsePartition { partition_index: index, error_code });
        }
        topics.push(OffsetDeleteResponseTopic { name: topic.name, partitions });
    }
    let delete = DeleteOffsets { group: request.group_id.to_string(), partitions: wanted };
    let deleting = async {
        let named = BTreeSet::from_iter(delete.partitions.iter().map(|it| (it.0, it.2)));
        let is_named = |id, index| named.contains(&(id, index));
        let begun = changes.other(&context, &delete.group, OffsetChange::OffsetsDeleted, is_named).await?;
        let outcome = coordination.delete_offsets(delete).await;
        begun.end_each(&outcome);
        outcome
    };
    match deleting.await {
        Ok(verdicts) => {
            for ((topic, partition), verdict) in slots.into_iter().zip(verdicts) {
                let code = verdict.map_or_else(group_code, |()| ErrorCode::None);
                topics[topic].partitions[partition].error_code = code.code();
            }
            OffsetDeleteResponse { topics, ..Default::default() }
        }
        Err(refusal) => OffsetDeleteResponse { error_code: group_code(refusal).code(), ..Default::default() },
    }
}
