//! Answers what replicas ask each other: batches for a repair, digests for a comparison, and the ends of logs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::Cluster;
use milena_cluster::liveness::node;
use milena_metadata::BrokerEpoch;
use milena_peer::replica::CopyHolder;
use milena_peer::replica::message::{EndsRequest, EndsResponse, Key, LogEnd, ReadRequest, ReadResponse};
use milena_records::Offset;
use milena_replica::RepairRead;
use milena_server_common::task;
use tokio::runtime::Handle;

use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replica::Replica;
use crate::replication::PartitionKey;

/// Longest wait for the ends of another broker's logs.
pub(crate) const ENDS_TIMEOUT: Duration = Duration::from_secs(2);
/// The error of a read from a log that is closed or missing.
pub(crate) const NOT_OPEN: &str = "its log is not open";
/// A digest ends with the batch that reaches this many bytes.
const DIGEST_BYTES: usize = 16 << 20;

/// Serves other brokers. Their requests arrive on the control runtime, which must not wait for a disk.
pub struct CopyService {
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    pub data_dirs: Arc<DataDirs>,
    /// The broker epoch of this process.
    pub epoch: BrokerEpoch,
    /// The runtime that does the work.
    pub runtime: Handle,
}

#[milena_peer::async_trait]
impl CopyHolder for CopyService {
    async fn read(&self, request: ReadRequest) -> ReadResponse {
        let (key, from) =
            (PartitionKey::from_message(&request.key.unwrap_or_default()), Offset(request.offset));
        let (replica, data_dirs) = (self.partitions.get(key.topic, key.index), Arc::clone(&self.data_dirs));
        let read = milena_host::thread::spawn_blocking_on(&self.runtime, move || {
            let Some(replica) = replica else {
                let mut dirs =
                    data_dirs.all().iter().filter(|it| !it.has_failed() && request.digest_to.is_none());
                let records = dirs.find_map(|it| it.read_unopened(&request.topic_name, key, from));
                return Ok(ReadResponse { records: records.ok_or(NOT_OPEN)?, ..Default::default() });
            };
            match request.digest_to {
                Some(to) => digest(&replica, from, Offset(to)),
                None => Ok(ReadResponse {
                    records: replica.read_local(RepairRead::new(from))?,
                    ..Default::default()
                }),
            }
        });
        read.await
            .map_err(|error| error.to_string())
            .flatten()
            .unwrap_or_else(|error| ReadResponse { error, ..Default::default() })
    }

    async fn ends(&self, request: EndsRequest) -> EndsResponse {
        let (partitions, data_dirs) = (Arc::clone(&self.partitions), Arc::clone(&self.data_dirs));
        let ends = milena_host::thread::spawn_blocking_on(&self.runtime, move || {
            match request.writes_checkpoints && data_dirs.try_checkpoint(&partitions).is_err() {
                true => Vec::new(),
                false => own_ends(&partitions, request),
            }
        });
        EndsResponse { broker_epoch: self.epoch.0, ends: ends.await.unwrap_or_default() }
    }
}

/// The offsets from log start to log end, for those of the partitions whose leader answers.
pub async fn held_by_leaders(
    cluster: &Cluster,
    partitions: &Arc<Partitions>,
    wanted: &[PartitionKey],
) -> BTreeMap<PartitionKey, Range<i64>> {
    let (image, mut requests) = (Arc::clone(&cluster.view.image()), BTreeMap::<_, EndsRequest>::new());
    for key in wanted {
        if let Some(leader) = image.partition(key.topic, key.index).and_then(|it| it.leader) {
            requests.entry(leader).or_default().keys.push(key.to_message());
        }
    }
    let ask = |(id, request)| async move {
        let partitions = Arc::clone(partitions);
        match cluster.members.peers.as_ref().filter(|_| id != cluster.broker_id) {
            Some(peers) => {
                peers.ends_of_copies(node(id), request, ENDS_TIMEOUT).await.unwrap_or_default().ends
            }
            None => task::blocking(move || own_ends(&partitions, request)).await.unwrap_or_default(),
        }
    };
    let ends = join_all(requests.into_iter().map(ask)).await.into_iter().flatten();
    ends.map(|it| (PartitionKey::from_message(&it.key.unwrap_or_default()), it.log_start..it.end_offset))
        .collect()
}

/// Has the in-sync followers of these partitions write their log start offsets to disk. Returns the partitions for which
/// one has not.
pub async fn checkpoint_followers(
    cluster: &Cluster,
    led: &[PartitionKey],
    timeout: Duration,
) -> BTreeSet<PartitionKey> {
    let (image, mut followed) = (Arc::clone(&cluster.view.image()), BTreeMap::<_, Vec<_>>::new());
    let Some(peers) = cluster.members.peers.as_ref() else {
        return BTreeSet::new();
    };
    for key in led {
        let isr = image.partition(key.topic, key.index).into_iter().flat_map(|it| &it.isr);
        isr.filter(|id| **id != cluster.broker_id).for_each(|id| followed.entry(*id).or_default().push(*key));
    }
    let ask = |(id, keys): (_, Vec<PartitionKey>)| async move {
        let request =
            EndsRequest { keys: keys.iter().map(|it| it.to_message()).collect(), writes_checkpoints: true };
        peers
            .ends_of_copies(node(id), request, timeout)
            .await
            .unwrap_or_default()
            .ends
            .is_empty()
            .then_some(keys)
    };
    join_all(followed.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
}

fn own_ends(partitions: &Partitions, request: EndsRequest) -> Vec<LogEnd> {
    let end = |key: Key| {
        let PartitionKey { topic, index } = PartitionKey::from_message(&key);
        let replica = partitions.get(topic, index)?;
        let (leader_epoch, last) = replica.end()?;
        Some(LogEnd {
            key: Some(key),
            leader_epoch: leader_epoch.0,
            last_epoch: last.epoch.0,
            end_offset: last.end_offset.0,
            log_start: replica.log_start().0,
            high_watermark: replica.protected_end().map(|it| it.0),
        })
    };
    request.keys.into_iter().filter_map(end).collect()
}

/// Verifies the batches of `from..to` that the replica has, or their first [`DIGEST_BYTES`], and sums up their headers.
pub(crate) fn digest(replica: &Replica, from: Offset, to: Offset) -> Result<ReadResponse, String> {
    let (mut next, mut digest, mut bytes) = (from, 0_u64, 0);
    while next < to && bytes < DIGEST_BYTES {
        let (held, _) = replica.held().ok_or(NOT_OPEN)?;
        let records = replica.read_local(RepairRead::new(next.clamp(held.start, held.end)))?;
        if records.is_empty() {
            next = to;
        }
        for (header, batch) in milena_records::batches(&records).map_while(Result::ok) {
            if next >= to || bytes >= DIGEST_BYTES {
                break;
            }
            for word in
                [header.base_offset.0 as u64, header.partition_leader_epoch.0 as u64, header.crc.into()]
            {
                digest = (digest ^ word).wrapping_mul(FNV_PRIME);
            }
            (next, bytes) = (header.next_offset(), bytes + batch.len());
        }
    }
    let is_partial =
        replica.held().is_none_or(|(held, cleaned_to)| from < held.start.max(cleaned_to) || held.end < next);
    Ok(ReadResponse { next_offset: next.0, digest, is_partial, ..Default::default() })
}

const FNV_PRIME: u64 = 0x100_0000_01b3;
