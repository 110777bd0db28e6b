//! Reads the other replicas of a partition while its damaged log is being opened, and after a rollback.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use milena_cluster::Committed;
use milena_cluster::liveness::node;
use milena_host::Instant;
use milena_host::waiting::block_on;
use milena_metadata::BrokerId;
use milena_peer::Peers;
use milena_peer::replica::message::{ReadRequest, ReadResponse};
use milena_quorum::{GroupId, has_replaced_history};
use milena_records::Offset;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::copies::NOT_OPEN;
use crate::replication::PartitionKey;

/// Longest wait for brokers that start at the same time, and for one answer.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The other brokers.
pub struct RepairSources {
    broker: BrokerId,
    peers: Peers,
    committed: Committed,
    runtime: Handle,
    first_read: OnceLock<Instant>,
    /// Each would delay the start again for every damaged log.
    unreachable: Mutex<BTreeSet<BrokerId>>,
    /// Limits the memory of the comparisons after a rollback.
    comparisons: Semaphore,
    is_rolled_back: OnceLock<bool>,
}

impl RepairSources {
    /// Those of `broker`. The calls run on the current runtime.
    pub fn new(broker: BrokerId, peers: Peers, committed: Committed) -> Self {
        Self {
            broker,
            peers,
            committed,
            runtime: Handle::current(),
            first_read: OnceLock::new(),
            unreachable: Mutex::default(),
            comparisons: Semaphore::new(16),
            is_rolled_back: OnceLock::new(),
        }
    }

    /// See [`milena_log::OtherReplicas`]. Blocks this thread.
    pub(crate) fn read(&self, topic: &str, key: PartitionKey, from: Offset) -> Vec<Bytes> {
        let (image, request) = (self.committed.image(), request(topic, key, from));
        let replicas = image.stored_partition(key.topic, key.index).into_iter().flat_map(|it| &it.replicas);
        let reads = replicas.filter(|id| **id != self.broker).map(|id| self.read_one(*id, &request));
        block_on(&self.runtime, join_all(reads)).into_iter().flatten().map(|it| it.records).collect()
    }

    /// As [`Self::read`], for the leader alone; `None` if it does not answer, or cannot read its log at all.
    pub(crate) fn read_only_leader(&self, topic: &str, key: PartitionKey, from: Offset) -> Option<Bytes> {
        let leader = self.committed.image().stored_partition(key.topic, key.index)?.leader?;
        let answer = block_on(&self.runtime, self.read_one(leader, &request(topic, key, from)))?;
        (answer.error != NOT_OPEN).then_some(answer.records)
    }

    /// Looks whether a leader's history has replaced this broker's metadata.
    pub(crate) fn find_rollback(&self, first_dir: &Path) {
        self.is_rolled_back.get_or_init(|| has_replaced_history(first_dir, GroupId::CLUSTER).unwrap_or(true));
    }

    /// Whether the logs of this broker may be newer than the metadata.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.get() != Some(&false)
    }

    /// The leader's batches from an offset on; none if its log lacks that offset. `None` if it cannot tell.
    pub(crate) async fn read_leader(
        &self,
        leader: BrokerId,
        key: PartitionKey,
        from: Offset,
    ) -> Option<Bytes> {
        let _turn = self.comparisons.acquire().await;
        let request = ReadRequest { key: Some(key.to_message()), offset: from.0, ..ReadRequest::default() };
        let answer = self.peers.read_copy(node(leader), request.clone(), TIMEOUT).await.ok()?;
        if answer.error.is_empty() {
            return Some(answer.records);
        }
        // Only a digest tells an offset outside the log from one that cannot be read.
        let request = ReadRequest { digest_to: Some(from.0 + 1), ..request };
        self.peers.read_copy(node(leader), request, TIMEOUT).await.ok()?.is_partial.then(Bytes::new)
    }

    async fn read_one(&self, id: BrokerId, request: &ReadRequest) -> Option<ReadResponse> {
        let began = self.first_read.get_or_init(Instant::now);
        while !self.unreachable.lock().unwrap().contains(&id) {
            match self.peers.read_copy(node(id), request.clone(), TIMEOUT).await {
                // A log without its topic id can be read only when its broker has begun to open it.
                Ok(answer) if answer.error == NOT_OPEN && began.elapsed() < TIMEOUT => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Ok(answer) => return Some(answer),
                Err(_) if began.elapsed() < TIMEOUT => tokio::time::sleep(RETRY_PAUSE).await,
                Err(_) => drop(self.unreachable.lock().unwrap().insert(id)),
            }
        }
        None
    }
}

fn request(topic: &str, key: PartitionKey, from: Offset) -> ReadRequest {
    ReadRequest { key: Some(key.to_message()), offset: from.0, digest_to: None, topic_name: topic.to_owned() }
}
