//! Serves requests of other brokers: writes markers to partitions that this broker leads, and answers for transactions
//! that it coordinates. Requests of this broker to itself use the same functions.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_host::Instant;
use milena_partition::{Marker, MarkerAddress};
use milena_peer::transactions::Transactional;
use milena_peer::transactions::message::{
    self, EnlistRequest, EnlistResponse, MarkerResult, WriteMarkersRequest, WriteMarkersResponse,
};
use milena_records::{LeaderEpoch, ProducerEpoch, ProducerId, TransactionResult};
use milena_replica::Appended;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::Replica;
use milena_wire::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::coordinator::TransactionCoordinator;
use super::verifier::topic_id;

/// Longest wait for a marker to reach all in-sync replicas. Then the coordinator sends it again, possibly to another
/// leader.
const REPLICATION: Duration = Duration::from_secs(1);

/// Markers written before the thread yields: in a partition without records, each marker creates files.
const APPENDS_AT_ONCE: usize = 64;

/// Implements the service of `proto/transactions.proto`.
pub struct TransactionService {
    partitions: Arc<Partitions>,
    coordinator: TransactionCoordinator,
    /// Runs the requests.
    runtime: Handle,
}

impl TransactionService {
    /// Runs all requests on `runtime`.
    pub fn new(partitions: Arc<Partitions>, coordinator: TransactionCoordinator, runtime: Handle) -> Self {
        Self { partitions, coordinator, runtime }
    }

    fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, result) = oneshot::channel();
        milena_scheduler::spawn(&self.runtime, Box::pin(async move { _ = done.send(work.await) }));
        result
    }
}

#[milena_peer::async_trait]
impl Transactional for TransactionService {
    async fn write_markers(&self, request: WriteMarkersRequest) -> WriteMarkersResponse {
        let partitions = Arc::clone(&self.partitions);
        let counts: Vec<_> = request.markers.iter().map(|marker| marker.partitions.len()).collect();
        let written = self.spawn(async move { write_markers(&partitions, request).await }).await;
        let failed = |_| counts.iter().map(|count| vec![ErrorCode::UnknownServerError; *count]).collect();
        let codes: Vec<Vec<ErrorCode>> = written.unwrap_or_else(failed);
        let markers = codes.into_iter().map(|codes| MarkerResult { codes: numbers(&codes) });
        WriteMarkersResponse { markers: markers.collect() }
    }

    async fn enlist(&self, request: EnlistRequest) -> EnlistResponse {
        let count = request.partitions.len();
        let coordinator = self.coordinator.clone();
        let asked = self.spawn(async move { coordinator.enlist(request).await }).await;
        let codes = asked.unwrap_or_else(|_| vec![ErrorCode::UnknownServerError; count]);
        EnlistResponse { codes: numbers(&codes) }
    }
}

fn numbers(codes: &[ErrorCode]) -> Vec<i32> {
    codes.iter().map(|code| code.code().into()).collect()
}

/// Appends all markers first and then waits for all of them, so that an append does not wait for the replication of the
/// one before.
async fn write_markers(partitions: &Partitions, request: WriteMarkersRequest) -> Vec<Vec<ErrorCode>> {
    let named = request.markers.iter().flat_map(|it| &it.partitions);
    let new_logs = Vec::from_iter(
        named.filter_map(|it| partitions.get(topic_id(it), it.index).filter(|it| it.is_new())),
    );
    join_all(new_logs.iter().map(Replica::sync_creation)).await;
    let (mut count, mut markers) = (0_usize, Vec::with_capacity(request.markers.len()));
    for message in &request.markers {
        let mut appended = Vec::with_capacity(message.partitions.len());
        for partition in &message.partitions {
            let (topic, address) = (topic_id(partition), address(message, partition));
            appended
                .push(marker(message).and_then(|marker| {
                    append(partitions, topic, partition.index, &marker, address.as_ref())
                }));
            count += 1;
            if count.is_multiple_of(APPENDS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }
        markers.push(appended);
    }
    let deadline = Instant::now() + REPLICATION;
    let markers = markers
        .into_iter()
        .map(|appended| join_all(appended.into_iter().map(|written| settled(written, deadline))));
    join_all(markers).await
}

fn marker(message: &message::Marker) -> Result<Marker, ErrorCode> {
    Ok(Marker {
        producer_id: ProducerId(message.producer_id),
        producer_epoch: ProducerEpoch(
            message.producer_epoch.try_into().map_err(|_| ErrorCode::InvalidRequest)?,
        ),
        coordinator_epoch: message.coordinator_epoch,
        result: match message.committed {
            true => TransactionResult::Commit,
            false => TransactionResult::Abort,
        },
        transaction_version: message.transaction_version.try_into().map_err(|_| ErrorCode::InvalidRequest)?,
    })
}

/// The transaction that the marker ends, and the leader epoch that it was sent to, if the coordinator sends them.
fn address(message: &message::Marker, partition: &message::Partition) -> Option<MarkerAddress> {
    let leader_epoch = LeaderEpoch(partition.leader_epoch?);
    (message.sequence > 0).then_some(MarkerAddress { sequence: message.sequence, leader_epoch })
}

fn append(
    partitions: &Partitions,
    topic: milena_wire::Uuid,
    index: i32,
    marker: &Marker,
    address: Option<&MarkerAddress>,
) -> Result<(Arc<Replica>, Appended), ErrorCode> {
    if !partitions.may_lead() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let replica = partitions.get(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let appended = replica.append_marker(marker, address).map_err(|refusal| refusal.code())?;
    Ok((replica, appended))
}

/// Waits until an appended marker is replicated as with `acks=all`.
async fn settled(written: Result<(Arc<Replica>, Appended), ErrorCode>, deadline: Instant) -> ErrorCode {
    let (replica, appended) = match written {
        Ok(written) => written,
        Err(code) => return code,
    };
    replica.settled(&appended, deadline).await
}
