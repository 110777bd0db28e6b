//! OffsetForLeaderEpoch (23), versions 2 to 4: returns where a leader epoch ends, so that a consumer detects truncation
//! (KIP-320). After a change of the leader librdkafka sends exactly version 2.

use std::sync::Arc;

use milena_replica_manager::partitions::{Partitions, TopicRef};
use milena_wire::ErrorCode;
use milena_wire::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};

use crate::api::context::Context;

/// Handles each partition separately; epoch and offset are -1 if the epoch is unknown.
pub(crate) async fn answer(
    context: Context<Arc<Partitions>>,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let partitions = &context.parts;
    // A broker that has just started may not have its first lease yet.
    partitions.may_lead_again().await;
    let topics = request.topics.into_iter().map(|topic| {
        let reference = TopicRef::Name(topic.topic.clone());
        let results = topic.partitions.iter().map(|asked| {
            let found = partitions.find(&reference, asked.partition).and_then(|replica| {
                replica
                    .end_of_epoch(asked.leader_epoch, asked.current_leader_epoch)
                    .map_err(|refusal| refusal.code())
            });
            // Checked last: a former leader does not know the epochs of its successors, and the client would take
            // records that it has read from them for truncated.
            let found = if partitions.may_lead() { found } else { Err(ErrorCode::NotLeaderOrFollower) };
            let mut result = EpochEndOffset { partition: asked.partition, ..Default::default() };
            match found {
                Ok(Some((epoch, end))) => (result.leader_epoch, result.end_offset) = (epoch.0, end.0),
                Ok(None) => {}
                Err(code) => result.error_code = ErrorCode::code(code),
            }
            result
        });
        OffsetForLeaderTopicResult { partitions: results.collect(), topic: topic.topic }
    });
    OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
}
