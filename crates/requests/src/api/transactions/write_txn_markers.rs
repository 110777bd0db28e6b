//! WriteTxnMarkers (27), versions 1 to 2: ends transactions in partitions of this broker.
//!
//! Milena's brokers send markers over the peer channel. This API is for `kafka-transactions abort`, which ends a
//! transaction that no coordinator knows (KIP-664). The response is sent when the markers are on all in-sync replicas.
//! Version 2 adds the level of `transaction.version` of the transaction (KIP-1228).

use std::sync::Arc;
use std::time::Duration;

use milena_host::Instant;
use milena_partition::Marker;
use milena_records::{ProducerEpoch, ProducerId, TransactionResult};
use milena_replica::Appended;
use milena_replica_manager::partitions::{Partitions, TopicRef};
use milena_replica_manager::replica::Replica;
use milena_server_common::audit::Line;
use milena_wire::ErrorCode;
use milena_wire::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::api::context::Context;

/// Longest wait for replicas: the default of Kafka's `request.timeout.ms`.
const REPLICATION: Duration = Duration::from_secs(30);

/// An appended marker, with the position of its result.
struct AppendedMarker {
    marker: usize,
    topic: usize,
    partition: usize,
    replica: Arc<Replica>,
    appended: Appended,
}

/// Appends all markers, then waits until they are replicated.
pub(crate) async fn answer(
    context: Context<Arc<Partitions>>,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let partitions = &context.parts;
    let deadline = Instant::now() + REPLICATION;
    for topic in request.markers.iter().flat_map(|it| &it.topics) {
        let name = TopicRef::Name(topic.name.clone());
        for index in &topic.partition_indexes {
            if let Ok(replica) = partitions.find(&name, *index) {
                // After a failure the append reports it.
                replica.sync_creation().await;
            }
        }
    }
    let mut parked = Vec::new();
    let markers = request.markers.iter().enumerate();
    let markers = markers.map(|(at, marker)| append(partitions, at, marker, &mut parked)).collect();
    let mut response = WriteTxnMarkersResponse { markers };
    let lines = parked.iter().map(|it| {
        let (marker, Replica { topic, index, .. }) = (&request.markers[it.marker], &*it.replica);
        let result = if marker.transaction_result { "committed" } else { "aborted" };
        Line::new(format!("transaction {result}: of producer {} in {topic}-{index}", marker.producer_id))
    });
    context.actor().begin(lines).end(true);
    for it in parked {
        let code = it.replica.settled(&it.appended, deadline).await;
        response.markers[it.marker].topics[it.topic].partitions[it.partition].error_code = code.code();
    }
    response
}

fn append(
    partitions: &Partitions,
    at: usize,
    asked: &WritableTxnMarker,
    parked: &mut Vec<AppendedMarker>,
) -> WritableTxnMarkerResult {
    let marker = Marker {
        producer_id: ProducerId(asked.producer_id),
        producer_epoch: ProducerEpoch(asked.producer_epoch),
        coordinator_epoch: asked.coordinator_epoch,
        result: if asked.transaction_result { TransactionResult::Commit } else { TransactionResult::Abort },
        transaction_version: asked.transaction_version,
    };
    let topics = asked.topics.iter().enumerate().map(|(topic, named)| {
        let reference = TopicRef::Name(named.name.clone());
        let results = named.partition_indexes.iter().enumerate().map(|(partition, &partition_index)| {
            let code = match append_one(partitions, &reference, partition_index, &marker) {
                Ok((replica, appended)) => {
                    parked.push(AppendedMarker { marker: at, topic, partition, replica, appended });
                    ErrorCode::None
                }
                Err(code) => code,
            };
            WritableTxnMarkerPartitionResult { partition_index, error_code: code.code() }
        });
        WritableTxnMarkerTopicResult { name: named.name.clone(), partitions: results.collect() }
    });
    WritableTxnMarkerResult { producer_id: asked.producer_id, topics: topics.collect() }
}

fn append_one(
    partitions: &Partitions,
    topic: &TopicRef,
    index: i32,
    marker: &Marker,
) -> Result<(Arc<Replica>, Appended), ErrorCode> {
    if !partitions.may_lead() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    // Without a producer id the marker would be a batch that belongs to no producer.
    if !marker.producer_id.is_some() || marker.producer_epoch.0 < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let replica = partitions.find(topic, index)?;
    let appended = replica.append_marker(marker, None).map_err(|refusal| refusal.code())?;
    Ok((replica, appended))
}
