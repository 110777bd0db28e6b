//! AlterReplicaLogDirs (34), versions 1 and 2. A replica cannot move to another directory while the broker runs, so a
//! request succeeds only if the replica is already in the requested directory.

use std::path::Path;
use std::sync::Arc;

use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::partitions::TopicRef;
use milena_wire::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use milena_wire::{ErrorCode, Text};

use crate::api::context::Context;

/// Returns one result per replica.
pub(crate) fn answer(
    context: Context<(Arc<Partitions>, Arc<DataDirs>)>,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (partitions, data_dirs) = &context.parts;
    let topics = request.dirs.into_iter().flat_map(|dir| {
        let path = dir.path;
        dir.topics.into_iter().map(move |topic| (path.clone(), topic))
    });
    let results = topics.map(|(path, topic)| {
        let one = |partition_index| AlterReplicaLogDirPartitionResult {
            partition_index,
            error_code: outcome(partitions, data_dirs, &path, &topic.name, partition_index).code(),
        };
        let results = topic.partitions.iter().copied().map(one).collect();
        AlterReplicaLogDirTopicResult { topic_name: topic.name, partitions: results }
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
}

fn outcome(
    partitions: &Partitions,
    data_dirs: &DataDirs,
    path: &str,
    topic: &Text,
    partition: i32,
) -> ErrorCode {
    let path = Path::new(path);
    let Some(dir) = data_dirs.of_partitions().iter().find(|dir| dir.root() == path) else {
        let is_known = data_dirs.unusable().iter().any(|dir| dir == path);
        return if is_known { ErrorCode::KafkaStorageError } else { ErrorCode::LogDirNotFound };
    };
    match partitions.find(&TopicRef::Name(topic.clone()), partition) {
        _ if dir.has_failed() => ErrorCode::KafkaStorageError,
        Ok(replica) if dir.hosts(&replica) => ErrorCode::None,
        Ok(_) => ErrorCode::UnsupportedVersion,
        Err(ErrorCode::KafkaStorageError) => ErrorCode::KafkaStorageError,
        Err(_) => ErrorCode::ReplicaNotAvailable,
    }
}
