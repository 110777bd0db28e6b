//! Measures this broker's load for the balancer.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use milena_controller::balancer::Sampler;
use milena_disk::Volume;
use milena_host::Instant;
use milena_peer::balance::{SampleRequest, SampleResponse, SampledReplica};
use milena_replica_manager::data_dir::DataDir;
use milena_replica_manager::replica::Replica;
use milena_requests::api::services::Services;
use milena_server_common::latencies::{Latencies, quantile};
use milena_wire::ApiKey;

/// A disk that has finished no write for so long slows the copies down.
const STANDSTILL: Duration = Duration::from_secs(1);

/// The sampler of a broker. It does not keep the broker alive.
pub(super) fn sampler(services: &Arc<Services>) -> Sampler {
    let (services, produce_counts) = (Arc::downgrade(services), Mutex::default());
    Arc::new(move |request: SampleRequest| {
        let services = services.upgrade()?;
        services.partitions.copies.set_rate(request.copy_rate);
        // An earlier sample may hang with a disk; further threads must not join it.
        let mut produce_counts = produce_counts.try_lock().ok()?;
        let dirs = services.data_dirs.of_partitions();
        let volumes: BTreeMap<u64, Volume> = dirs.iter().filter_map(|dir| volume(dir)).collect();
        Some(SampleResponse {
            disk_bytes: volumes.values().map(|it| it.total).sum(),
            free_bytes: volumes.values().map(|it| it.free).sum(),
            produce_p99_us: produce_p99_us(&services.latencies, &mut produce_counts),
            disk_stands_still: dirs
                .iter()
                .filter_map(|dir| dir.health().seen())
                .any(|it| it.standstill >= STANDSTILL),
            replicas: services.partitions.all().iter().map(|it| sampled(it)).collect(),
        })
    })
}

/// With the id of its device, because directories may share a volume.
fn volume(dir: &DataDir) -> Option<(u64, Volume)> {
    let root = (!dir.has_failed()).then(|| dir.root())?;
    Some((root.metadata().ok()?.dev(), Volume::of(root)?))
}

/// Of the requests since `counts` was last updated.
fn produce_p99_us(latencies: &Latencies, counts: &mut Vec<u64>) -> u64 {
    let produce = latencies.of(ApiKey::Produce).summary(Instant::now());
    let Some(mut buckets) = produce.map(|it| it.all) else { return 0 };
    let before = std::mem::replace(counts, buckets.to_vec());
    buckets.iter_mut().zip(before).for_each(|(count, before)| *count -= before);
    (quantile(&buckets, 0.99) * 1e6) as u64
}

fn sampled(replica: &Replica) -> SampledReplica {
    SampledReplica {
        topic: Bytes::copy_from_slice(&replica.topic_id.0),
        index: replica.index,
        size_bytes: replica.size_bytes(),
        bytes_in: replica.traffic.bytes_in.get(),
        bytes_out: replica.traffic.bytes_out.get(),
    }
}
