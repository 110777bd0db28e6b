//! Answers the steps of [a restore over a namesake](milena_reports::merge). The command drives them, and keeps the progress.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::{Cluster, Explained};
use milena_host::Instant;
use milena_metadata::decide::{Decision, deletions, replacements};
use milena_metadata::records::PartitionSet;
use milena_metadata::{Image, Partition, PartitionEpoch, PublicTopicId, Record, Refusal, Topic};
use milena_records::LeaderEpoch;
use milena_replica::FetchFrom;
use milena_replica_manager::replica::Replica;
use milena_reports::merge::{HeldPartition, MergeQuery, MergeRequest, PREFIX};
use milena_requests::api::context::Context;
use milena_requests::api::services::Services;
use milena_security::{Operation, ResourceType};
use milena_server_common::clock;
use milena_wire::{ErrorCode, Uuid};

use crate::undo::{check_topic, describes};

/// Longest wait for replicas, or until all brokers have a change.
const TIMEOUT_MS: i32 = 15_000;
const LONGEST_LEASE_MS: u64 = 30_000;
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const READ_BYTES: usize = 1 << 20;
/// Longest query without its batch.
const QUERY_BYTES: usize = 4 << 20;

/// The query and its batch; `None` if it cannot be read.
pub(crate) fn parse(query: &Bytes) -> Option<(MergeQuery, Bytes)> {
    let end = query.iter().take(QUERY_BYTES).position(|it| *it == b'\n')?;
    Some((serde_json::from_slice(query[..end].strip_prefix(PREFIX)?).ok()?, query.slice(end + 1..)))
}

/// The answer as JSON, or the batches of a read.
pub(crate) async fn answer(
    services: &Services,
    context: &Context,
    query: MergeQuery,
    batch: Bytes,
) -> Result<Bytes, Explained> {
    let (cluster, partitions) = (&services.cluster, &services.partitions);
    let image = cluster.view.image();
    let (deleted, namesake) = pair(&image, context, &query)?;
    let leader = |index| {
        let replica = partitions.get(deleted.id, index).filter(|it| it.is_leader() && partitions.may_lead());
        replica.ok_or(ErrorCode::NotLeaderOrFollower)
    };
    let replace = |image: &Image| {
        let (config, now_ms) = (cluster.settings(), clock::unix_ms());
        deletions::replace(image, &config, (deleted.id, &namesake.name), now_ms, &mut milena_random::word)
    };
    let exchange = async |held: Vec<HeldPartition>, starts: Vec<i64>| {
        let start = |index| starts.get(index).copied().unwrap_or(-1);
        let bounds =
            Vec::from_iter(held.iter().enumerate().map(|(index, it)| (start(index), it.end.unwrap_or(-1))));
        let decide = |image: &Image| match image.topic(&namesake.name) {
            Some(topic) if topic.id == namesake.id && is_held(image, topic, &held) => {
                let mut records = replace(image)?.records;
                records.push(replacements::note(deleted.id, namesake.id, bounds.clone()));
                Ok(Decision { records, answer: true })
            }
            _ => Ok(Decision { records: Vec::new(), answer: false }),
        };
        cluster.change(TIMEOUT_MS, decide).await
    };
    let answer = match query.request {
        MergeRequest::Leaders => {
            match replace(&image) {
                Ok(_) | Err(Refusal::OwesMarker { .. }) => {}
                Err(refusal) => return Err(Explained::from(&refusal)),
            }
            serde_json::to_vec(&Vec::from_iter(
                deleted.partitions.iter().map(|it| it.leader.map_or(-1, |id| id.0)),
            ))
        }
        MergeRequest::Bounds(index) => {
            let replica = leader(index)?;
            let end = replica.latest_offset(-1).map_err(|_| ErrorCode::OffsetNotAvailable)?;
            serde_json::to_vec(&(replica.log_start().0, end.0))
        }
        MergeRequest::Read(index, offset) => return read(&leader(index)?, offset).await,
        MergeRequest::Append(index) => serde_json::to_vec(&append(&leader(index)?, batch).await?),
        MergeRequest::Clients => serde_json::to_vec(&BTreeSet::from_iter(
            partitions.of_topic(namesake.id).iter().flat_map(|it| it.clients()),
        )),
        MergeRequest::Align => {
            let is_new = partitions.alignments.set(image.to_public(namesake.id).0, deleted.partitions.len());
            if is_new {
                partitions.of_topic(namesake.id).iter().for_each(|it| it.disconnect_producers());
            }
            serde_json::to_vec(&is_new)
        }
        MergeRequest::Hold { finishing, lease_ms } => {
            serde_json::to_vec(&hold(services, namesake.id, &finishing, lease_ms))
        }
        MergeRequest::ExchangeWithStarts(held, starts) => serde_json::to_vec(&exchange(held, starts).await?),
    };
    Ok(answer.expect("an answer has no maps").into())
}

/// The deleted topic and its namesake, if the client may merge them.
fn pair<'a>(
    image: &'a Image,
    context: &Context,
    query: &MergeQuery,
) -> Result<(&'a Topic, &'a Topic), Explained> {
    let stored = |id: &str| image.stored_topic(image.to_stored(PublicTopicId(id.parse().ok()?)));
    let pair = stored(&query.deleted).zip(stored(&query.namesake)).filter(|(deleted, namesake)| {
        image
            .deletion(deleted.id)
            .is_some_and(|it| *it.name == *namesake.name && describes(context, &it.name))
    });
    let gone = "one of the two topics was deleted, erased or restored in the meantime";
    let (deleted, namesake) = pair.ok_or_else(|| Explained::new(ErrorCode::UnknownTopicId, gone))?;
    for operation in [Operation::Read, Operation::Create, Operation::Delete] {
        check_topic(context, operation, &namesake.name)?;
    }
    // A restore that replaces the namesake asks for its clients too.
    if matches!(query.request, MergeRequest::Clients) {
        return Ok((deleted, namesake));
    }
    if !context.may(Operation::Write, ResourceType::Topic, &namesake.name) {
        let message = format!("this needs the operation Write on the topic {}", namesake.name);
        return Err(Explained::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    if [deleted, namesake].iter().any(|it| image.mirrors().unpromoted(it.id).is_some()) {
        return Err(Explained::new(
            ErrorCode::PolicyViolation,
            "a mirror's copy is not merged with another topic",
        ));
    }
    Ok((deleted, namesake))
}

async fn read(replica: &Arc<Replica>, offset: i64) -> Result<Bytes, Explained> {
    let from = FetchFrom {
        offset,
        max_bytes: READ_BYTES,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        from_follower: false,
    };
    Ok(replica.fetch(from, false, true).await.map_err(|it| it.code())?.records)
}

async fn append(replica: &Arc<Replica>, batch: Bytes) -> Result<i64, Explained> {
    if replica.is_disk_full() {
        return Err(Explained::new(ErrorCode::KafkaStorageError, "the disk is full"));
    }
    if replica.is_new() {
        // After a failure the append reports it.
        let _ = replica.sync_creation().await;
    }
    let appended =
        replica.append_acknowledged(batch).map_err(|it| Explained::new(it.code(), it.to_string()))?;
    match replica.settled(&appended, Instant::now() + Duration::from_millis(TIMEOUT_MS as u64)).await {
        ErrorCode::None => Ok(appended.base_offset.0),
        code => Err(code.into()),
    }
}

fn hold(services: &Services, topic: Uuid, finishing: &[(i64, i16)], lease_ms: u64) -> Vec<HeldPartition> {
    let (cluster, until) =
        (&services.cluster, Instant::now() + Duration::from_millis(lease_ms.min(LONGEST_LEASE_MS)));
    let broker_epoch = cluster.view.image().broker(cluster.broker_id).map_or(-1, |it| it.epoch.0);
    let (mut all, mut new) = (Vec::new(), Vec::new());
    for replica in services.partitions.of_topic(topic) {
        if let Some((held, is_new)) = replica.hold(finishing, until, broker_epoch) {
            all.push(held);
            new.extend(is_new.then_some(replica));
        }
    }
    if !new.is_empty() {
        tokio::spawn(release(Arc::clone(cluster), new));
    }
    all
}

/// Ends the holds that the command no longer renews.
async fn release(cluster: Arc<Cluster>, mut replicas: Vec<Arc<Replica>>) {
    while !replicas.is_empty() {
        tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
        replicas.retain(|it| it.hold_in_force().is_some());
        let expired = |image: &Image| Vec::from_iter(replicas.iter().filter_map(|it| next_epoch(image, it)));
        if !expired(&cluster.committed.image()).is_empty() {
            // After a failure the hold is still there in the next round.
            let _ = cluster
                .change(TIMEOUT_MS, |image| Ok(Decision { records: expired(image), answer: () }))
                .await;
        }
    }
}

fn next_epoch(image: &Image, replica: &Replica) -> Option<Record> {
    let (held, _) = replica.hold_in_force().filter(|(_, until)| *until <= Instant::now())?;
    let (topic, index) = (replica.topic_id, replica.index);
    let now = image.stored_partition(topic, index).filter(|it| it.leader_epoch.0 == held)?;
    let (leader_epoch, partition_epoch) =
        (LeaderEpoch(held.saturating_add(1)), PartitionEpoch(now.partition_epoch.0 + 1));
    Some(
        PartitionSet {
            topic,
            index,
            partition: Partition { leader_epoch, partition_epoch, ..(**now).clone() },
        }
        .into(),
    )
}

/// Whether no partition can have taken a record since these holds were reported.
fn is_held(image: &Image, topic: &Topic, held: &[HeldPartition]) -> bool {
    topic.partitions.len() == held.len()
        && topic.iter().zip(held).all(|((index, now), held)| {
            let broker_epoch = now.leader.and_then(|id| image.broker(id)).map(|it| it.epoch.0);
            (index, now.leader_epoch.0, broker_epoch)
                == (held.index, held.leader_epoch, Some(held.broker_epoch))
        })
}
