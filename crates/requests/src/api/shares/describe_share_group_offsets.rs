//! DescribeShareGroupOffsets (90), versions 0 and 1: the start offsets of share groups. Version 1 adds the lag (KIP-1226).
//!
//! A group that does not exist has no offsets, and is no error. The lag is -1 where a partition's leader does not answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::Explained;
use milena_coordinators::groups::Coordination;
use milena_group::{Groups, ShareQuorum, ShareStart, TopicId};
use milena_peer::share::Inspected;
use milena_security::{Operation, ResourceType};
use milena_share::message::Progress;
use milena_share::{SharePartitionId, ShareStates};
use milena_share_manager::{Shares, store};
use milena_wire::describe_share_group_offsets::{
    BlockingKey, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic, InFlight, Waiting,
};
use milena_wire::{ErrorCode, Uuid};

use super::session::{PartitionId, code_and_message};
use super::{check_enabled, explained};
use crate::api::context::Context;

type Parts = (Coordination, Arc<Shares>);

/// Describes each group separately.
pub(crate) async fn answer(
    context: Context<Parts>,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    for asked in request.groups {
        let (topics, result) = match describe(&context, &asked, request.include_in_flight).await {
            Ok(topics) => (topics, Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };
        let (error_code, error_message) = code_and_message(result);
        groups.push(ResponseGroup { group_id: asked.group_id, topics, error_code, error_message });
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

async fn describe(
    context: &Context<Parts>,
    asked: &RequestGroup,
    include_in_flight: bool,
) -> Result<Vec<ResponseTopic>, Explained> {
    let ((coordination, shares), group) = (&context.parts, &*asked.group_id);
    check_enabled(shares.partitions.view())?;
    let (mut topics, starts, is_stored) = {
        let groups = coordination.read().await.map_err(|refusal| explained(coordination, group, refusal))?;
        let topics = listed(context, &groups, asked);
        let ids = topics.iter().flat_map(|it| it.partitions.iter().map(|p| (it.topic_id, p.partition_index)));
        let starts = ids.filter_map(|id| Some((id, groups.share_start(group, TopicId(id.0.0), id.1)?)));
        let starts: BTreeMap<_, _> = starts.collect();
        let is_stored = !starts.is_empty() && groups.share_quorum() != ShareQuorum::Needed;
        (topics, starts, is_stored)
    };
    let windows = match is_stored {
        true => {
            windows(group, starts, &*shares.store.read().await.ok_or(ErrorCode::CoordinatorNotAvailable)?)
        }
        false => windows(group, starts, &ShareStates::default()),
    };
    let inspected =
        shares.inspect(group, &windows.keys().copied().collect::<Vec<_>>(), include_in_flight).await;
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            let id = (topic.topic_id, partition.partition_index);
            if let Some((window, leader_epoch)) = windows.get(&id) {
                (partition.start_offset, partition.leader_epoch) = (window.start_offset, *leader_epoch);
                if let Some(leader) = inspected.get(&id) {
                    partition.lag = window.lag(leader.log_start_offset..leader.high_watermark);
                    partition.in_flight =
                        if include_in_flight { in_flight(leader) } else { InFlight::default() };
                    partition.waiting = waiting(leader).unwrap_or_default();
                }
            }
        }
        topic.topic_id = shares.partitions.view().image().to_public(topic.topic_id).0;
    }
    Ok(topics)
}

/// The partitions of the response, still without offsets, and with the stored ids of their topics.
fn listed(context: &Context<Parts>, groups: &Groups, asked: &RequestGroup) -> Vec<ResponseTopic> {
    let (view, session) = (context.parts.1.partitions.view(), &context.session);
    let blank =
        |partition_index| ResponsePartition { partition_index, start_offset: -1, ..Default::default() };
    let Some(named) = &asked.topics else {
        let topics =
            groups.share_topics(&asked.group_id).into_iter().filter_map(|id| view.topic_by_id(Uuid(id.0)));
        let shown = topics.filter(|it| {
            session.access.shows(&session.client, Operation::Describe, ResourceType::Topic, &it.name)
        });
        let all = shown.map(|topic| {
            let has_start =
                |index: &i32| groups.share_start(&asked.group_id, TopicId(topic.id.0), *index).is_some();
            let partitions = (0..topic.partitions).filter(has_start).map(blank).collect();
            ResponseTopic { topic_name: topic.name.into(), topic_id: topic.id, partitions }
        });
        return all.collect();
    };
    let topics = named.iter().map(|topic| {
        let is_allowed = context.may(Operation::Describe, ResourceType::Topic, &topic.topic_name);
        let result = if is_allowed { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed.into()) };
        let (error_code, error_message) = code_and_message(result);
        let partition = |index: &i32| ResponsePartition {
            error_code,
            error_message: error_message.clone(),
            ..blank(*index)
        };
        ResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: view
                .topic(&topic.topic_name)
                .filter(|_| is_allowed)
                .map(|it| it.id)
                .unwrap_or_default(),
            partitions: topic.partitions.iter().map(partition).collect(),
        }
    });
    topics.collect()
}

/// The stored window and leader epoch of each partition whose start offset is known.
fn windows(
    group: &str,
    starts: BTreeMap<PartitionId, ShareStart>,
    states: &ShareStates,
) -> BTreeMap<PartitionId, (Progress, i32)> {
    let group: Arc<str> = group.into();
    let windows = starts.into_iter().filter_map(|((topic_id, partition), start)| {
        let window = store::window(
            states,
            &SharePartitionId { group: Arc::clone(&group), topic_id, partition },
            start,
        )?;
        Some(((topic_id, partition), window))
    });
    windows.collect()
}

fn waiting(leader: &Inspected) -> Option<Waiting> {
    let it = leader.waiting.as_ref()?;
    let keys = it.keys.iter().map(|it| BlockingKey { offset: it.offset, waiting: it.waiting }).collect();
    Some(Waiting {
        is_known: true,
        blocked: it.blocked.unwrap_or(-1),
        paused: it.paused,
        delayed: it.delayed,
        keys,
    })
}

fn in_flight(leader: &Inspected) -> InFlight {
    InFlight {
        is_known: true,
        acquired: leader.acquired,
        released: leader.released,
        dead_letters: leader.dead_letters,
    }
}
