//! StreamsGroupHeartbeat (88), versions 0 and 1 (KIP-1071): joins a streams group, stays in it, or leaves it. In
//! version 1 the coordinator may ask for a description of the topology, and tell of missing client tags.
//!
//! Most errors end the application. So trouble with its topics is a status in a successful response.

use milena_coordinators::error_codes::group_code;
use milena_group::{
    Endpoint, EndpointPartitions, HeartbeatRefused, JOIN_EPOCH, Refusal, StatusCode, StreamsHeartbeat,
    StreamsUpdate, TaskLists, TaskOffset, TasksById,
};
use milena_wire::streams_group_heartbeat::{
    self as wire, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use milena_wire::{ErrorCode, Text};

use super::{Parts, check_enabled, internal_topics, topology};
use crate::api::context::{Caller, Context};
use crate::api::groups::consumer_group_heartbeat::{refusal_message, report_refusal};
use crate::api::groups::refused_as_new;
use crate::quotas::users::PAUSE_MS;

pub(crate) async fn answer(
    context: Context<Parts>,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    if request.member_epoch == JOIN_EPOCH
        && check_enabled(&context.parts.1).is_ok()
        && let Some(message) = refused_as_new(&context, &context.parts.0, &request.group_id)
    {
        return StreamsGroupHeartbeatResponse {
            throttle_time_ms: PAUSE_MS,
            error_code: ErrorCode::PolicyViolation.code(),
            error_message: Some(message),
            ..Default::default()
        };
    }
    match update(&context, &request).await {
        Ok(update) => accepted(request.member_id, *update),
        Err(refused) => {
            report_refusal(&context, &request.group_id, request.member_epoch, &refused);
            StreamsGroupHeartbeatResponse {
                error_code: group_code(refused.refusal).code(),
                error_message: refusal_message(refused, &request.group_id, &request.member_id),
                ..Default::default()
            }
        }
    }
}

async fn update(
    context: &Context<Parts>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<Box<StreamsUpdate>, HeartbeatRefused> {
    let (coordination, cluster) = &context.parts;
    check_enabled(cluster)?;
    let mut update = coordination.streams_heartbeat(heartbeat(context, request)?).await?;
    if update.missing_topics.is_empty() {
        return Ok(update);
    }
    let missing = std::mem::take(&mut update.missing_topics);
    if let Some(reason) = internal_topics::create(context, cluster, missing).await {
        for status in update.statuses.iter_mut().filter(|it| it.code == StatusCode::MissingInternalTopics) {
            status.detail = format!("{}; {reason}", status.detail);
        }
        coordination.topics_not_created(request.group_id.to_string(), reason);
    }
    Ok(update)
}

/// The topology is checked here, so that it takes no time of the coordinator's task.
fn heartbeat(
    caller: &Caller,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<Box<StreamsHeartbeat>, HeartbeatRefused> {
    let topology = request.topology.as_ref().map(topology::read).transpose()?;
    let owned = match (&request.active_tasks, &request.standby_tasks, &request.warmup_tasks) {
        (Some(active), Some(standby), Some(warmup)) => {
            Some(TaskLists { active: tasks(active.iter()), standby: tasks(standby.iter().chain(warmup)) })
        }
        (None, None, None) => None,
        _ => {
            return Err(
                Refusal::InvalidRequest.because("a member must send all three lists of tasks, or none")
            );
        }
    };
    let offset = |it: &wire::TaskOffset| TaskOffset {
        subtopology: it.subtopology_id.to_string(),
        partition: it.partition,
        offset: it.offset,
    };
    Ok(Box::new(StreamsHeartbeat {
        group: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        member_epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        instance_id: request.instance_id.as_ref().map(Text::to_string),
        rack_id: request.rack_id.as_ref().map(Text::to_string),
        client_id: caller.client_id.to_string(),
        client_host: format!("/{}", caller.session.peer.ip()),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|it| *it != -1),
        topology,
        owned,
        process_id: request.process_id.as_ref().map(Text::to_string),
        endpoint: request
            .user_endpoint
            .as_ref()
            .map(|it| Endpoint { host: it.host.to_string(), port: it.port.into() }),
        tags: request.client_tags.as_deref().map(topology::pairs),
        task_offsets: request.task_offsets.as_ref().map(|it| it.iter().map(offset).collect()),
        task_end_offsets: request.task_end_offsets.as_ref().map(|it| it.iter().map(offset).collect()),
        requests_shutdown: request.shutdown_application,
        knows_missing_tags: caller.version >= 1,
    }))
}

fn tasks<'a>(lists: impl Iterator<Item = &'a wire::TaskIds>) -> TasksById {
    let mut tasks = TasksById::new();
    lists.for_each(|it| tasks.entry(it.subtopology_id.to_string()).or_default().extend(&it.partitions));
    tasks
}

fn accepted(member_id: Text, update: StreamsUpdate) -> StreamsGroupHeartbeatResponse {
    let list = |tasks: TasksById| {
        Vec::from_iter(
            tasks
                .into_iter()
                .map(|(id, it)| wire::TaskIds { subtopology_id: id.into(), partitions: Vec::from_iter(it) }),
        )
    };
    let (active_tasks, standby_tasks) = update.tasks.map(|it| (list(it.active), list(it.standby))).unzip();
    let statuses = update
        .statuses
        .into_iter()
        .map(|it| wire::Status { status_code: it.code as i8, status_detail: it.detail.into() });
    StreamsGroupHeartbeatResponse {
        member_id,
        member_epoch: update.member_epoch,
        heartbeat_interval_ms: update.heartbeat_interval_ms,
        task_offset_interval_ms: update.task_offset_interval_ms,
        acceptable_recovery_lag: update.acceptable_recovery_lag,
        // After null a client would keep its former statuses.
        status: Some(statuses.collect()),
        warmup_tasks: active_tasks.as_ref().map(|_| Vec::new()),
        active_tasks,
        standby_tasks,
        topology_description_required: update.wants_description,
        endpoint_information_epoch: update.endpoint_epoch,
        partitions_by_user_endpoint: update.endpoints.map(|it| it.into_iter().map(endpoint).collect()),
        ..Default::default()
    }
}

fn endpoint(
    EndpointPartitions { endpoint, active, standby }: EndpointPartitions,
) -> wire::EndpointToPartitions {
    let [active_partitions, standby_partitions] = [active, standby].map(|topics| {
        topics
            .into_iter()
            .map(|(name, it)| wire::TopicPartition { topic: name.into(), partitions: Vec::from_iter(it) })
            .collect()
    });
    let user_endpoint = wire::Endpoint { host: endpoint.host.into(), port: endpoint.port as u16 };
    wire::EndpointToPartitions { user_endpoint, active_partitions, standby_partitions }
}
