//! ShareGroupHeartbeat (76), version 1: joins a share group, stays in it, or leaves it.

use std::sync::Arc;

use milena_cluster::Explained;
use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{JOIN_EPOCH, ShareHeartbeat, TopicId, by_topic};
use milena_server_common::view::View;
use milena_wire::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use milena_wire::{ErrorCode, Text, Uuid};

use super::check_enabled;
use super::session::checked_member_id;
use crate::api::context::Context;
use crate::api::groups::refused_as_new;
use crate::quotas::users::PAUSE_MS;

type Parts = (Coordination, Arc<View>);

pub(crate) async fn answer(
    context: Context<Parts>,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    if request.member_epoch == JOIN_EPOCH
        && check_enabled(&context.parts.1).is_ok()
        && let Some(message) = refused_as_new(&context, &context.parts.0, &request.group_id)
    {
        return ShareGroupHeartbeatResponse {
            throttle_time_ms: PAUSE_MS,
            error_code: ErrorCode::PolicyViolation.code(),
            error_message: Some(message),
            ..Default::default()
        };
    }
    heartbeat(&context, request).await.unwrap_or_else(|Explained { code, message }| {
        ShareGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: Some(message.into()),
            ..Default::default()
        }
    })
}

async fn heartbeat(
    context: &Context<Parts>,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Explained> {
    let (coordination, view) = &context.parts;
    check_enabled(view)?;
    let heartbeat = Box::new(ShareHeartbeat {
        group: request.group_id.to_string(),
        member_id: checked_member_id(Some(&request.member_id))?.to_owned(),
        member_epoch: request.member_epoch,
        rack_id: request.rack_id.as_ref().map(Text::to_string),
        client_id: context.client_id.to_string(),
        client_host: format!("/{}", context.session.peer.ip()),
        topics: request.subscribed_topic_names.map(|it| it.iter().map(Text::to_string).collect()),
    });
    let update = coordination.share_heartbeat(heartbeat).await;
    let update = update.map_err(|it| Explained::new(group_code(it.refusal), it.message))?;
    let topic = |(id, partitions): (TopicId, _)| TopicPartitions {
        topic_id: view.image().to_public(Uuid(id.0)).0,
        partitions,
    };
    Ok(ShareGroupHeartbeatResponse {
        member_id: Some(update.member_id.into()),
        member_epoch: update.member_epoch,
        heartbeat_interval_ms: update.heartbeat_interval_ms,
        assignment: update
            .assignment
            .map(|it| Assignment { topic_partitions: by_topic(it).into_iter().map(topic).collect() }),
        ..Default::default()
    })
}
