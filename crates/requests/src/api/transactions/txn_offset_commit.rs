//! TxnOffsetCommit (28), versions 0 to 6: commits a group's offsets as part of a transaction (KIP-98). They are pending
//! until the transaction is decided. Version 2 adds the leader epoch, 3 the group member, which fences zombies
//! (KIP-447), 4 TRANSACTION_ABORTABLE; from version 5 on the request also adds the group to the transaction (KIP-890).
//! Version 6 has topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).

use std::sync::Arc;

use milena_cluster::Cluster;
use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_coordinators::transactions::TransactionCoordinator;
use milena_group::{CommitInTransaction, OffsetToCommit, TopicId};
use milena_metadata::PublicTopicId;
use milena_wire::ErrorCode;
use milena_wire::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use tokio::time::Instant;

use crate::api::context::Context;
use crate::api::groups::{corrections, refused_as_new, replaced_topics};

type Parts = (TransactionCoordinator, Coordination, Arc<Cluster>);

/// Commits the offsets of existing partitions; the others get an error code.
pub(crate) async fn answer(
    context: Context<Parts>,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let (coordinator, groups, cluster) = &context.parts;
    let view = &*cluster.view;
    let (mut topics, mut offsets, mut slots) = (Vec::new(), Vec::new(), Vec::new());
    let has_topic_ids = context.version >= 6;
    for topic in request.topics {
        let found = if has_topic_ids {
            // Java's producer would repeat the id of a deleted topic for minutes. Its application has given only the name.
            let (id, image) = (PublicTopicId(topic.topic_id), view.image());
            let namesake = || view.topic(&image.deletion(image.to_stored(id))?.name);
            view.public_topic(id).or_else(namesake)
        } else {
            view.topic(&topic.name)
        };
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            let index = asked.partition_index;
            let mut error_code = 0;
            match found.as_ref().filter(|it| (0..it.partitions).contains(&index)) {
                Some(summary) => {
                    slots.push((topics.len(), partitions.len()));
                    offsets.push(OffsetToCommit {
                        topic_id: TopicId(summary.id.0),
                        topic: summary.name.clone(),
                        partition: index,
                        offset: asked.committed_offset,
                        leader_epoch: asked.committed_leader_epoch,
                        metadata: asked.committed_metadata.map(|it| it.to_string()).unwrap_or_default(),
                    });
                }
                None if has_topic_ids && found.is_none() => error_code = ErrorCode::UnknownTopicId.code(),
                None => error_code = ErrorCode::UnknownTopicOrPartition.code(),
            }
            partitions.push(TxnOffsetCommitResponsePartition { partition_index: index, error_code });
        }
        topics.push(TxnOffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions });
    }
    let mut commit = CommitInTransaction {
        group: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        instance_id: request.group_instance_id.map(|id| id.to_string()),
        generation: request.generation_id,
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        offsets,
    };
    let outcome = if request.group_id.is_empty() {
        Err(ErrorCode::InvalidGroupId)
    } else if request.transactional_id.is_empty() {
        Err(ErrorCode::InvalidRequest)
    } else if commit.offsets.is_empty() {
        Ok(Vec::new())
    } else if commit.generation < 0 && refused_as_new(&context, groups, &commit.group).is_some() {
        Err(ErrorCode::PolicyViolation)
    } else if let Err(refusal) =
        corrections::before_commit((groups, cluster), Instant::now(), (&commit.group, &commit.offsets)).await
    {
        Err(group_code(refusal))
    } else if let Err(refusal) = replaced_topics::check_transaction(&context, (groups, view), &mut commit) {
        Err(group_code(refusal))
    } else {
        let longest = cluster.settings().offset_metadata_max_bytes().max(0) as usize;
        let id = request.transactional_id.to_string();
        coordinator.commit_offsets(id, commit, context.version >= 5, longest).await
    };
    let codes = match outcome {
        Ok(codes) => codes,
        Err(code) => vec![code_for_version(code, context.version); slots.len()],
    };
    for ((topic, partition), code) in slots.into_iter().zip(codes) {
        topics[topic].partitions[partition].error_code = code.code();
    }
    TxnOffsetCommitResponse { topics, ..Default::default() }
}

/// Converts a code for a client with this version. Clients expect INVALID_PRODUCER_EPOCH for fencing here, and before
/// version 5 they retry only after codes about the coordinator.
fn code_for_version(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::MessageTooLarge => ErrorCode::InvalidCommitOffsetSize,
        ErrorCode::TransactionAbortable if version < 4 => ErrorCode::InvalidTxnState,
        ErrorCode::ConcurrentTransactions if version < 5 => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch if version < 6 => {
            ErrorCode::IllegalGeneration
        }
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_fit_the_version() {
        use ErrorCode as E;
        for (code, version, expected) in [
            (E::ProducerFenced, 3, E::InvalidProducerEpoch),
            (E::ProducerFenced, 5, E::InvalidProducerEpoch),
            (E::TransactionAbortable, 3, E::InvalidTxnState),
            (E::TransactionAbortable, 4, E::TransactionAbortable),
            (E::ConcurrentTransactions, 4, E::CoordinatorNotAvailable),
            (E::ConcurrentTransactions, 5, E::ConcurrentTransactions),
            (E::GroupIdNotFound, 5, E::IllegalGeneration),
            (E::StaleMemberEpoch, 5, E::IllegalGeneration),
            (E::StaleMemberEpoch, 6, E::StaleMemberEpoch),
            (E::NotCoordinator, 0, E::NotCoordinator),
            (E::MessageTooLarge, 5, E::InvalidCommitOffsetSize),
        ] {
            assert_eq!(code_for_version(code, version), expected, "{code:?} v{version}");
        }
    }
}
