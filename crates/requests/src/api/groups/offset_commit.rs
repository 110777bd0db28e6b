//! OffsetCommit (8), versions 2 to 10. Version 5 removes the retention time, 6 adds the leader epoch, 7 static members,
//! 9 GROUP_ID_NOT_FOUND and member epochs (KIP-848), 10 topic ids.

use std::sync::Arc;

use milena_cluster::Cluster;
use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{CommitOffsets, OffsetToCommit, Refusal};
use milena_metadata::PublicTopicId;
use milena_server_common::view::{TopicSummary, View};
use milena_wire::ErrorCode;
use milena_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use crate::api::context::{Caller, Context};
use crate::api::groups::offset_changes::OffsetChanges;
use crate::api::groups::{corrections, refused_as_new, replaced_topics};
use crate::quotas::users::PAUSE_MS;

/// Commits the offsets of existing partitions; the others get an error code.
pub(crate) async fn answer(
    context: Context<(Coordination, Arc<Cluster>, OffsetChanges)>,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let (coordination, cluster, changes) = &context.parts;
    let view = &*cluster.view;
    let (mut topics, mut offsets, mut slots) = (Vec::new(), Vec::new(), Vec::new());
    for topic in request.topics {
        let found = resolve(view, &context, &topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            let index = asked.partition_index;
            let mut error_code = 0;
            match &found {
                Ok(summary) if (0..summary.partitions).contains(&index) => {
                    slots.push((topics.len(), partitions.len()));
                    offsets.push(OffsetToCommit {
                        topic_id: milena_group::TopicId(summary.id.0),
                        topic: summary.name.clone(),
                        partition: index,
                        offset: asked.committed_offset,
                        leader_epoch: asked.committed_leader_epoch,
                        metadata: asked.committed_metadata.map(|it| it.to_string()).unwrap_or_default(),
                    });
                }
                Ok(_) => error_code = ErrorCode::UnknownTopicOrPartition.code(),
                // Java's consumer commits before it gives up the partitions of a deleted topic. After UNKNOWN_TOPIC_ID it
                // repeats that commit for a whole rebalance time-out.
                Err(ErrorCode::UnknownTopicId)
                    if !request.member_id.is_empty() && context.session.is_java.get() == Some(&true) =>
                {
                    error_code = ErrorCode::UnknownTopicOrPartition.code();
                }
                Err(code) => error_code = code.code(),
            }
            partitions.push(OffsetCommitResponsePartition { partition_index: index, error_code });
        }
        topics.push(OffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions });
    }
    // The commit of a member cannot create a group.
    let may_create = request.generation_id_or_member_epoch < 0 && !offsets.is_empty();
    if may_create && refused_as_new(&context, coordination, &request.group_id).is_some() {
        for (topic, partition) in slots {
            topics[topic].partitions[partition].error_code = ErrorCode::PolicyViolation.code();
        }
        return OffsetCommitResponse { topics, throttle_time_ms: PAUSE_MS };
    }
    if !offsets.is_empty() || topics.is_empty() {
        let mut commit = CommitOffsets {
            group: request.group_id.to_string(),
            member_id: request.member_id.to_string(),
            instance_id: request.group_instance_id.map(|id| id.to_string()),
            generation: request.generation_id_or_member_epoch,
            retention_ms: (request.retention_time_ms >= 0).then_some(request.retention_time_ms),
            knows_group_id_not_found: context.version >= 9,
            offsets,
        };
        let (history, is_member) = (&context.session.commits, commit.generation >= 0);
        let (began, asked) = (Instant::now(), (&*commit.group, &commit.offsets[..]));
        // A later commit of the connection must not overtake one that waits. Nothing yields from here to the coordinator's queue.
        let waited = {
            let _turn = unconstrained(context.session.commit_turn.lock()).await;
            corrections::before_commit((coordination, cluster), began, asked).await
        };
        let mut checked =
            waited.and_then(|()| replaced_topics::check_commit(&context, (coordination, view), &mut commit));
        if checked.is_ok() && !is_member {
            checked = history.check_positions(&coordination.known(), &mut commit);
        }
        let outcome = match checked {
            Ok(()) => {
                let begun = changes.commit(&context, &commit);
                let outcome = coordination.commit(commit).await;
                begun.end_each(&outcome);
                outcome
            }
            Err(refusal) => {
                if is_member && waited.is_ok() {
                    replaced_topics::remove_member(&context, (coordination, view), commit).await;
                }
                Err(refusal)
            }
        };
        if is_member && outcome == Err(Refusal::UnknownMemberId) {
            history.note_removal();
        }
        let verdicts = match outcome {
            Ok(verdicts) => verdicts,
            Err(refusal) => vec![Err(refusal); slots.len()],
        };
        for ((topic, partition), verdict) in slots.into_iter().zip(verdicts) {
            let code = verdict.map_or_else(group_code, |()| ErrorCode::None);
            topics[topic].partitions[partition].error_code = code.code();
        }
    }
    OffsetCommitResponse { topics, ..Default::default() }
}

fn resolve(
    view: &View,
    caller: &Caller,
    topic: &OffsetCommitRequestTopic,
) -> Result<TopicSummary, ErrorCode> {
    if caller.version >= 10 {
        view.public_topic(PublicTopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)
    } else {
        view.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}
