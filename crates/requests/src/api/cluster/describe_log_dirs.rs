//! DescribeLogDirs (35), versions 1 to 5: returns the size of partitions, and of volumes (KIP-827). A failed directory
//! has an error code and no partitions (KIP-112).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use milena_replica_manager::data_dir::DataDir;
use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::Replica;
use milena_server_common::settings::Settings;
use milena_wire::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};
use milena_wire::{ErrorCode, Text};

use crate::api::context::Context;

/// Returns all data directories for partitions.
pub(crate) fn answer(
    context: Context<(Arc<Partitions>, Arc<DataDirs>, Arc<Settings>)>,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let (partitions, data_dirs, settings) = &context.parts;
    let mut asked = partitions.all();
    asked.retain(|replica| is_asked(&request, replica));
    let settings = settings.broker();
    let is_cordoned = |dir: &Path| settings.cordoned_log_dirs().iter().any(|path| Path::new(path) == dir);
    let open = data_dirs.of_partitions().iter().map(|dir| match dir.has_failed() {
        true => failed(dir.root()),
        false => DescribeLogDirsResult { is_cordoned: is_cordoned(dir.root()), ..describe(dir, &asked) },
    });
    let unusable = data_dirs.unusable().iter().map(|dir| failed(dir));
    DescribeLogDirsResponse { results: open.chain(unusable).collect(), ..Default::default() }
}

fn describe(dir: &DataDir, asked: &[Arc<Replica>]) -> DescribeLogDirsResult {
    let mut topics: BTreeMap<Text, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for replica in asked.iter().filter(|replica| dir.hosts(replica)) {
        topics.entry((&*replica.topic).into()).or_default().push(DescribeLogDirsPartition {
            partition_index: replica.index,
            partition_size: replica.size_bytes() as i64,
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|it| it.partition_index);
        DescribeLogDirsTopic { name, partitions }
    });
    let (total_bytes, usable_bytes) = dir.volume_bytes().unwrap_or((-1, -1));
    DescribeLogDirsResult {
        error_code: ErrorCode::None.code(),
        log_dir: dir.root().display().to_string().into(),
        topics: topics.collect(),
        total_bytes,
        usable_bytes,
        ..Default::default()
    }
}

fn failed(dir: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult {
        error_code: ErrorCode::KafkaStorageError.code(),
        log_dir: dir.display().to_string().into(),
        total_bytes: -1,
        usable_bytes: -1,
        ..Default::default()
    }
}

fn is_asked(request: &DescribeLogDirsRequest, replica: &Replica) -> bool {
    let Some(topics) = &request.topics else { return true };
    topics.iter().any(|it| *it.topic == *replica.topic && it.partitions.contains(&replica.index))
}
