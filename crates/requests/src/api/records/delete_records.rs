//! DeleteRecords (21), versions 0 to 2: raises the log start offset (KIP-107).
//!
//! The response is sent when all live replicas have raised their log start offset, with the lowest one, or at the
//! time-out. The in-sync replicas write their checkpoints before, so that deleted records stay deleted after a loss of
//! power.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::Cluster;
use milena_host::Instant;
use milena_metadata::Refusal;
use milena_records::Offset;
use milena_replica::DeleteRefusal;
use milena_replica_manager::copies::checkpoint_followers;
use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::partitions::{Partitions, TopicRef};
use milena_replica_manager::replica::Replica;
use milena_replica_manager::replication::PartitionKey;
use milena_server_common::audit::{Actor, Line};
use milena_wire::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use milena_wire::{ErrorCode, Text};
use tracing::warn;

use crate::api::context::Context;
use crate::api::parked::Parked;

/// Longest wait for the upload of the records. A job that is restored with older offsets needs its deleted input.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3);

/// Handles each partition separately.
pub(crate) async fn answer(
    context: Context<(Arc<Partitions>, Arc<DataDirs>, Arc<Cluster>)>,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let (partitions, data_dirs, cluster) = context.parts.clone();
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    let asked = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (TopicRef::Name(topic.name.clone()), it)));
    let wanted = asked
        .filter_map(|(topic, it)| {
            Some((
                partitions.find(&topic, it.partition_index).ok()?,
                Offset(if it.offset == -1 { i64::MAX } else { it.offset }),
            ))
        })
        .collect();
    let _ = tokio::time::timeout(
        UPLOAD_TIMEOUT.min((deadline - Instant::now()) / 2),
        Replica::upload_now(wanted),
    )
    .await;
    let (deleted_from, actor) = (Arc::clone(&partitions), context.actor());
    // On a blocking thread, since a file is written.
    let work = milena_host::thread::spawn_blocking(move || {
        let topics = request.topics.into_iter().map(|topic| {
            let results = topic.partitions.iter().map(|asked| one(&deleted_from, &actor, &topic.name, asked));
            DeleteRecordsTopicResult { partitions: results.collect(), name: topic.name.clone() }
        });
        let mut topics: Vec<_> = topics.collect();
        if let Err(error) = data_dirs.try_checkpoint(&deleted_from) {
            warn!(%error, "log start offsets not written; refusing DeleteRecords");
            topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(refuse);
        }
        DeleteRecordsResponse { topics, ..Default::default() }
    });
    let mut response = work.await.unwrap_or_default();
    let mut deleted = Vec::new();
    for topic in &mut response.topics {
        let reference = TopicRef::Name(topic.name.clone());
        for result in topic.partitions.iter_mut().filter(|it| it.error_code == ErrorCode::None.code()) {
            let replica = partitions.find(&reference, result.partition_index);
            let outcome = match &replica {
                Ok(replica) => everywhere(replica, Offset(result.low_watermark), deadline).await,
                Err(code) => Err(*code),
            };
            result.low_watermark = outcome.map_or(-1, |low| low.0);
            result.error_code = outcome.err().unwrap_or(ErrorCode::None).code();
            deleted.extend(
                outcome.and(replica).map(|it| (PartitionKey { topic: it.topic_id, index: it.index }, result)),
            );
        }
    }
    let led: Vec<_> = deleted.iter().map(|(key, _)| *key).collect();
    let unsaved = checkpoint_followers(&cluster, &led, deadline - Instant::now()).await;
    for (_, result) in deleted.into_iter().filter(|(key, _)| unsaved.contains(key)) {
        (result.error_code, result.low_watermark) = (ErrorCode::RequestTimedOut.code(), -1);
    }
    response
}

/// Waits until no live replica has records before `start`; returns the lowest log start offset.
async fn everywhere(replica: &Arc<Replica>, start: Offset, deadline: Instant) -> Result<Offset, ErrorCode> {
    let parked = Parked::with(std::iter::once(Arc::clone(replica)));
    loop {
        match replica.low_watermark() {
            None => return Err(ErrorCode::NotLeaderOrFollower),
            Some(low) if low >= start => return Ok(low),
            Some(_) => {}
        }
        if tokio::time::timeout_at(deadline, parked.woken()).await.is_err() {
            return Err(ErrorCode::RequestTimedOut);
        }
    }
}

/// Turns a success into an error: the log start offset was raised, but would not be after a crash.
fn refuse(result: &mut DeleteRecordsPartitionResult) {
    if result.error_code == ErrorCode::None.code() {
        (result.error_code, result.low_watermark) = (ErrorCode::KafkaStorageError.code(), -1);
    }
}

fn one(
    partitions: &Partitions,
    actor: &Actor,
    topic: &Text,
    asked: &DeleteRecordsPartition,
) -> DeleteRecordsPartitionResult {
    let outcome = if milena_metadata::names::is_internal(topic) {
        Err(ErrorCode::InvalidTopicException)
    } else {
        let replica = partitions.find(&TopicRef::Name(topic.clone()), asked.partition_index);
        replica.and_then(|replica| {
            if replica.config().is_protected() && replica.is_leader() {
                // The response has no field for a message.
                warn!("{}", Refusal::Protected { topic: topic.to_string(), act: "DeleteRecords" });
                return Err(ErrorCode::PolicyViolation);
            }
            let before = replica.log_start();
            let start = replica.delete_records(asked.offset).map_err(DeleteRefusal::code)?;
            let line = Line::new(format!("records deleted: {topic}-{} below offset {start}", replica.index));
            actor.clone().begin([line.before(before)]).end(start > before);
            Ok(start)
        })
    };
    DeleteRecordsPartitionResult {
        partition_index: asked.partition_index,
        low_watermark: outcome.map_or(-1, |start| start.0),
        error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
    }
}
