//! Answers what replicas ask each other: batches for a repair, digests for a comparison, and the ends of logs.

use std::sync::Arc;

use milena_metadata::BrokerEpoch;
use milena_peer::replica::CopyHolder;
use milena_peer::replica::message::{EndsRequest, EndsResponse, Key, LogEnd, ReadRequest, ReadResponse};
use milena_records::Offset;
use milena_replica::RepairRead;
use tokio::runtime::Handle;

use crate::partitions::Partitions;
use crate::replica::Replica;
use crate::replication::PartitionKey;

/// A digest ends with the batch that reaches this many bytes.
const DIGEST_BYTES: usize = 16 << 20;

/// Serves other brokers. Their requests arrive on the control runtime, which must not wait for a disk.
pub struct CopyService {
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// The broker epoch of this process.
    pub epoch: BrokerEpoch,
    /// The runtime that does the work.
    pub runtime: Handle,
}

#[milena_peer::async_trait]
impl CopyHolder for CopyService {
    async fn read(&self, request: ReadRequest) -> ReadResponse {
        let (replica, from) =
            (request.key.and_then(|key| find(&self.partitions, &key)), Offset(request.offset));
        let read = self.runtime.spawn_blocking(move || {
            let replica = replica.ok_or("its log is not open")?;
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
        let partitions = Arc::clone(&self.partitions);
        let end = move |key: Key| {
            let (leader_epoch, last) = find(&partitions, &key)?.end()?;
            Some(LogEnd {
                key: Some(key),
                leader_epoch: leader_epoch.0,
                last_epoch: last.epoch.0,
                end_offset: last.end_offset.0,
            })
        };
        let ends = self.runtime.spawn_blocking(|| request.keys.into_iter().filter_map(end).collect());
        EndsResponse { broker_epoch: self.epoch.0, ends: ends.await.unwrap_or_default() }
    }
}

fn find(partitions: &Partitions, key: &Key) -> Option<Arc<Replica>> {
    let key = PartitionKey::from_message(key);
    partitions.get(key.topic, key.index)
}

/// Verifies the batches of `from..to` that the replica has, or their first [`DIGEST_BYTES`], and sums up their headers.
pub(crate) fn digest(replica: &Replica, from: Offset, to: Offset) -> Result<ReadResponse, String> {
    let (mut next, mut digest, mut bytes) = (from, 0_u64, 0);
    while next < to && bytes < DIGEST_BYTES {
        let (held, _) = replica.held().ok_or("its log is not open")?;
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
