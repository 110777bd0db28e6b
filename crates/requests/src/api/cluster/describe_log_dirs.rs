//! DescribeLogDirs (35), versions 1 to 5: returns the size of partitions, and of volumes (KIP-827). A failed directory
//! has an error code and no partitions (KIP-112).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_replica_manager::data_dir::DataDir;
use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::dir_moves::DirMove;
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
    let mut asked = partitions.visible();
    asked.retain(|replica| is_asked(&request, replica));
    let mut moves = data_dirs.moves();
    moves.retain(|it| is_asked(&request, &it.replica));
    let settings = settings.broker();
    let open = data_dirs.of_partitions().iter().map(|dir| match dir.has_failed() {
        true => failed(dir.root()),
        false => DescribeLogDirsResult {
            is_cordoned: dir.is_among(settings.cordoned_log_dirs()),
            ..describe(dir, &asked, &moves)
        },
    });
    let unusable = data_dirs.unusable().iter().map(|dir| failed(dir));
    DescribeLogDirsResponse { results: open.chain(unusable).collect(), ..Default::default() }
}

fn describe(dir: &DataDir, asked: &[Arc<Replica>], moves: &[Arc<DirMove>]) -> DescribeLogDirsResult {
    let mut topics: BTreeMap<Text, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for it in moves.iter().filter(|it| it.to.root() == dir.root() && !dir.hosts(&it.replica)) {
        topics.entry((&*it.replica.topic).into()).or_default().push(future(it));
    }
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
        log_dir: absolute(dir.root()).into(),
        topics: topics.collect(),
        total_bytes,
        usable_bytes,
        ..Default::default()
    }
}

/// Files are copied, not records, so the lag in offsets is estimated from the bytes.
fn future(DirMove { replica, copied_bytes, .. }: &DirMove) -> DescribeLogDirsPartition {
    let size = replica.size_bytes();
    let copied = copied_bytes.load(Ordering::Relaxed).min(size);
    let offsets = replica.look(|it| it.log_end().0 - it.local_start().0).unwrap_or(0);
    DescribeLogDirsPartition {
        partition_index: replica.index,
        partition_size: copied as i64,
        offset_lag: (offsets as f64 * (size - copied) as f64 / size.max(1) as f64).ceil() as i64,
        is_future_key: true,
    }
}

fn failed(dir: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult {
        error_code: ErrorCode::KafkaStorageError.code(),
        log_dir: absolute(dir).into(),
        total_bytes: -1,
        usable_bytes: -1,
        ..Default::default()
    }
}

fn is_asked(request: &DescribeLogDirsRequest, replica: &Replica) -> bool {
    let Some(topics) = &request.topics else { return true };
    topics.iter().any(|it| *it.topic == *replica.topic && it.partitions.contains(&replica.index))
}

fn absolute(dir: &Path) -> String {
    std::path::absolute(dir).as_deref().unwrap_or(dir).display().to_string()
}
