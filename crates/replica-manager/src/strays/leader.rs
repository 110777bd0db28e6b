//! The leader's side: compares the ends of stray logs with its own logs.

use std::sync::Arc;

use milena_log::EpochEnd;
use milena_peer::replica::Comparing;
use milena_peer::replica::message::{CompareRequest, CompareResponse, Coverage, StrayEnd};
use milena_records::{LeaderEpoch, Offset};
use tokio::runtime::Handle;

use super::rules;
use crate::partitions::Partitions;
use crate::replication::PartitionKey;

/// Serves other brokers. Their requests arrive on the control runtime, which must not wait for the lock of a partition.
pub struct StrayService {
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// The runtime that does the work, so that the threads of Raft stay free.
    pub runtime: Handle,
}

#[milena_peer::async_trait]
impl Comparing for StrayService {
    async fn compare(&self, request: CompareRequest) -> CompareResponse {
        let partitions = Arc::clone(&self.partitions);
        self.runtime.spawn(async move { compare(&partitions, &request) }).await.unwrap_or_default()
    }
}

pub(super) fn compare(partitions: &Partitions, request: &CompareRequest) -> CompareResponse {
    let one = |end| coverage(partitions, end).unwrap_or(Coverage::Unknown).into();
    CompareResponse { coverages: request.ends.iter().map(one).collect() }
}

/// `None` if this broker does not lead the partition throughout.
fn coverage(partitions: &Partitions, stray: &StrayEnd) -> Option<Coverage> {
    let key = PartitionKey::from_message(&stray.key?);
    let replica = partitions.get(key.topic, key.index).filter(|it| !it.is_damaged())?;
    let (leader_epoch, log_start) = (replica.leading_epoch()?, replica.log_start());
    let high_watermark = replica.latest_offset(leader_epoch).ok()?;
    let found = replica.end_of_epoch(stray.last_epoch, leader_epoch).ok()?;
    let found = found.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset });
    let stray = EpochEnd { epoch: LeaderEpoch(stray.last_epoch), end_offset: Offset(stray.end_offset) };
    partitions.may_lead().then(|| rules::coverage(stray, log_start..high_watermark, found))
}
