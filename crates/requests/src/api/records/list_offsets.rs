//! ListOffsets (2), versions 1 to 11: offsets by timestamp, and the first and last offset of a partition.
//!
//! Special timestamps: -1 latest, -2 earliest, -3 the record with the largest timestamp (version 7), -4 earliest on the
//! local disk (8), -5 latest in tiered storage (9), -6 earliest that is not in tiered storage yet (11). Other negative
//! values, and special timestamps newer than the request's version, return UNSUPPORTED_VERSION for that partition.

use std::collections::HashSet;
use std::sync::Arc;

use milena_replica::OffsetQuery;
use milena_replica_manager::listings::Listing;
use milena_replica_manager::partitions::{Partitions, TopicRef};
use milena_server_common::clock;
use milena_wire::ErrorCode;
use milena_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};

use crate::api::context::{Caller, Context};

/// The replica id with which a tool asks a follower too.
const DEBUGGING_REPLICA: i32 = -2;

/// Handles each partition separately.
pub(crate) async fn answer(
    context: Context<Arc<Partitions>>,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let partitions = &context.parts;
    // A broker that has just started may not have its first lease yet.
    partitions.may_lead_again().await;
    let read_committed = request.isolation_level == 1;
    let duplicates = duplicates(&request);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let reference = TopicRef::Name(topic.name.clone());
        let mut responses = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let found = match duplicates.contains(&(topic.name.to_string(), asked.partition_index)) {
                true => Err(ErrorCode::InvalidRequest),
                false if request.replica_id == DEBUGGING_REPLICA && matches!(asked.timestamp, -2 | -1) => {
                    of_any_replica(partitions, &reference, asked)
                }
                false => one(partitions, &context, &reference, asked, read_committed).await,
            };
            responses.push(found.unwrap_or_else(|code| failed(asked.partition_index, code)));
        }
        topics.push(ListOffsetsTopicResponse { partitions: responses, name: topic.name });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

/// Partitions that occur more than once: each occurrence is refused.
fn duplicates(request: &ListOffsetsRequest) -> HashSet<(String, i32)> {
    let mut seen = HashSet::new();
    let named = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.to_string(), it.partition_index)));
    named.filter(|partition| !seen.insert(partition.clone())).collect()
}

async fn one(
    partitions: &Partitions,
    caller: &Caller,
    topic: &TopicRef,
    asked: &ListOffsetsPartition,
    read_committed: bool,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let replica = partitions.find(topic, asked.partition_index)?;
    let query = query(asked.timestamp, caller.version).ok_or(ErrorCode::UnsupportedVersion)?;
    // If another broker has taken over, old records are harmless, but an old end offset would make a consumer go back.
    if !matches!(query, OffsetQuery::Earliest | OffsetQuery::EarliestLocal) && !partitions.may_lead() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let found =
        replica.find_offset(query, asked.current_leader_epoch, read_committed).await.map_err(|code| {
            match code {
                // Clients know this code from version 5 on.
                ErrorCode::OffsetNotAvailable if caller.version < 5 => ErrorCode::LeaderNotAvailable,
                code => code,
            }
        })?;
    if found.offset >= 0 {
        let place = (replica.topic_id, replica.index);
        let listing =
            Listing::new(found.offset, clock::monotonic_ms(), caller.software(), caller.session.peer.port());
        partitions.listings.note(place, caller.client_key(), listing);
    }
    Ok(ListOffsetsPartitionResponse {
        partition_index: asked.partition_index,
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: found.leader_epoch,
        ..Default::default()
    })
}

/// The start or the end of this broker's log.
fn of_any_replica(
    partitions: &Partitions,
    topic: &TopicRef,
    asked: &ListOffsetsPartition,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let partition_index = asked.partition_index;
    let replica = partitions.find(topic, partition_index)?;
    let offset = replica.look(|it| if asked.timestamp == -1 { it.log_end() } else { it.log_start() });
    let offset = offset.ok_or(ErrorCode::NotLeaderOrFollower)?.0;
    Ok(ListOffsetsPartitionResponse { partition_index, offset, ..Default::default() })
}

/// The query for a timestamp in a request of this version.
fn query(timestamp: i64, version: i16) -> Option<OffsetQuery> {
    match timestamp {
        0.. => Some(OffsetQuery::Timestamp(timestamp)),
        -1 => Some(OffsetQuery::Latest),
        -2 => Some(OffsetQuery::Earliest),
        -3 if version >= 7 => Some(OffsetQuery::MaxTimestamp),
        -4 if version >= 8 => Some(OffsetQuery::EarliestLocal),
        -5 if version >= 9 => Some(OffsetQuery::LatestTiered),
        -6 if version >= 11 => Some(OffsetQuery::EarliestPendingUpload),
        _ => None,
    }
}

fn failed(index: i32, code: ErrorCode) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse { partition_index: index, error_code: code.code(), ..Default::default() }
}
