//! Answers the requests about deleted topics and earlier offsets. Permissions go by the name that a topic had.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::{Cluster, Explained};
use milena_coordinators::error_codes::group_code;
use milena_metadata::decide::{deletions, tiers};
use milena_metadata::{Image, PublicTopicId, Refusal};
use milena_replica_manager::spare_space::SpareSpace;
use milena_reports::undo::{KeptChange, KeptOffset, KeptTopic, KeptTopics, UndoRequest};
use milena_requests::api::context::Context;
use milena_requests::api::services::Services;
use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_server_common::clock;
use milena_wire::{ErrorCode, Uuid};

/// Longest wait until all brokers have a change.
const TIMEOUT_MS: i32 = 15_000;
/// Longest wait of a restore for the markers that the topic lacks.
const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// The answer as JSON.
pub(crate) async fn answer(
    services: &Services,
    context: &Context,
    request: UndoRequest,
) -> Result<Vec<u8>, Explained> {
    let answer = match request {
        UndoRequest::Topics => serde_json::to_vec(&topics(services, context)),
        UndoRequest::Restore { id, name, replaces } => {
            let id = id.parse().map_err(|_| Explained::from(&Refusal::NotRestorable))?;
            serde_json::to_vec(&restore(&services.cluster, context, (id, &name), replaces).await?)
        }
        UndoRequest::Purge(name) => {
            check_topic(context, Operation::Delete, &name)?;
            serde_json::to_vec(
                &services.cluster.change(TIMEOUT_MS, |image| Ok(deletions::purge(image, &name))).await?,
            )
        }
        UndoRequest::Offsets(group) => serde_json::to_vec(&offsets(services, context, &group).await?),
    };
    Ok(answer.expect("a report has only names as keys"))
}

fn topics(services: &Services, context: &Context) -> KeptTopics {
    let (image, config) = (services.cluster.view.image(), services.cluster.settings());
    let remote_bytes = |folder| image.tiers().pointers_in(folder).map(|it| it.bytes).sum();
    let only_in_store = image
        .tiers()
        .deleted()
        .filter(|(folder, it)| it.since_ms != tiers::EXPIRED && image.stored_topic(folder.topic).is_none());
    let mut topics = Vec::from_iter(only_in_store.map(|(folder, it)| {
        let deleted_ms = it.since_ms.unwrap_or_else(clock::unix_ms);
        KeptTopic {
            name: it.name.clone(),
            topic_id: folder.topic.to_string(),
            partitions: it.partitions as usize,
            deleted_ms,
            kept_until_ms: deleted_ms.saturating_add(config.tier_deleted_topic_ms()),
            remote_bytes: remote_bytes(folder.id),
            ..KeptTopic::default()
        }
    }));
    topics.sort_by_key(|it| it.deleted_ms);
    topics.extend(image.deletions().into_iter().map(|(deletion, topic)| KeptTopic {
        name: deletion.name.clone(),
        topic_id: image.to_public(topic.id).to_string(),
        partitions: topic.partitions.len(),
        offline: topic.partitions.iter().filter(|it| it.leader.is_none()).count(),
        deleted_ms: deletion.time_ms,
        is_replaced: deletion.is_replaced,
        has_lost_replicas: deletion.has_lost_replicas,
        kept_until_ms: deletion.expires_ms(&config),
        brokers: Vec::from_iter(BTreeSet::from_iter(
            topic.partitions.iter().flat_map(|it| &it.replicas).map(|it| it.0),
        )),
        unanswered: Vec::new(),
        bytes: services.partitions.of_topic(topic.id).iter().map(|it| it.size_bytes()).sum(),
        remote_bytes: deletion.folder.map_or(0, remote_bytes),
    }));
    topics.retain(|it| describes(context, &it.name));
    let mut dirs = services.data_dirs.of_partitions().iter();
    let is_short = services.data_dirs.are_short()
        && dirs.any(|dir| SpareSpace::of(dir, &services.partitions).lacking_in(dir) > 0);
    KeptTopics {
        topics,
        why_final: image.undo_ms(&config).err().map(str::to_owned),
        short_of_space: Vec::from_iter(is_short.then_some(services.cluster.broker_id.0)),
        metadata_index: image.index(),
    }
}

async fn restore(
    cluster: &Cluster,
    context: &Context,
    (id, name): (Uuid, &str),
    replaces: bool,
) -> Result<(), Explained> {
    let id = cluster.committed.image().to_stored(PublicTopicId(id));
    let deletion = cluster.committed.image().deletion(id).filter(|it| describes(context, &it.name)).cloned();
    let deletion = deletion.ok_or_else(|| Explained::from(&Refusal::NotRestorable))?;
    // Read alone may have been given for a later topic of that name.
    check_topic(context, Operation::Read, &deletion.name)?;
    check_topic(context, Operation::Delete, &deletion.name)?;
    check_topic(context, Operation::Create, name)?;
    if replaces {
        check_topic(context, Operation::Delete, name)?;
    }
    let has_markers = |_: &u64| cluster.view.image().deletion(id).is_none_or(|it| it.markers.is_empty());
    // The decision says what is missing.
    drop(tokio::time::timeout(MARKER_TIMEOUT, cluster.view.indexes().wait_for(has_markers)).await);
    let decide = |image: &Image| match image.deletion(id).filter(|it| it.name == deletion.name) {
        None => Err(Refusal::NotRestorable),
        Some(_) if replaces => deletions::replace(
            image,
            &cluster.settings(),
            (id, name),
            clock::unix_ms(),
            &mut milena_random::word,
        ),
        Some(_) => deletions::restore(image, id, name, &mut milena_random::word),
    };
    cluster.change(TIMEOUT_MS, decide).await
}

async fn offsets(services: &Services, context: &Context, group: &str) -> Result<Vec<KeptChange>, Explained> {
    if !context.may(Operation::Describe, ResourceType::Group, group) {
        return Err(Explained::new(
            ErrorCode::GroupAuthorizationFailed,
            "this needs the operation Describe on the group",
        ));
    }
    let groups = services.coordination.read().await.map_err(group_code)?;
    let (image, now_ms) = (services.cluster.view.image(), clock::unix_ms_for_ages());
    let undo_ms = image.undo_ms(&services.cluster.settings());
    let undo_ms = undo_ms
        .map_err(|why| Explained::new(ErrorCode::InvalidRequest, format!("resets are final: {why}")))?;
    let kept = groups
        .earlier_offsets(group)
        .filter(|it| now_ms < it.expires_ms.min(it.time_ms.saturating_add(undo_ms)));
    Ok(Vec::from_iter(kept.map(|kept| {
        let count = kept.offsets.len();
        let offsets = Vec::from_iter(kept.offsets.into_iter().filter_map(|it| {
            let topic = image
                .topic_by_id(Uuid(it.topic_id.0))
                .filter(|it| describes(context, &it.name))?
                .name
                .to_string();
            Some(KeptOffset {
                topic,
                partition: it.partition,
                offset: it.offset,
                leader_epoch: it.leader_epoch,
                metadata: it.metadata,
            })
        }));
        KeptChange {
            time_ms: kept.time_ms,
            change: kept.change.words().to_owned(),
            is_progress: kept.change == milena_group::OffsetChange::MovedOn,
            is_share_group: kept.is_share_group,
            left_out: count - offsets.len(),
            offsets,
        }
    })))
}

pub(crate) fn describes(context: &Context, topic: &str) -> bool {
    context.session.access.shows(&context.session.client, Operation::Describe, ResourceType::Topic, topic)
}

/// As in CreateTopics and DeleteTopics, those two operations may also be allowed on the cluster.
pub(crate) fn check_topic(context: &Context, operation: Operation, topic: &str) -> Result<(), Explained> {
    let on_cluster = || {
        context.session.access.shows(&context.session.client, operation, ResourceType::Cluster, CLUSTER_NAME)
    };
    if (operation != Operation::Read && on_cluster()) || context.may(operation, ResourceType::Topic, topic) {
        return Ok(());
    }
    let message = format!("this needs the operation {} on the topic {topic}", operation.name());
    Err(Explained::new(ErrorCode::TopicAuthorizationFailed, message))
}
