//! ConsumerGroupHeartbeat (68), versions 0 and 1 (KIP-848): joins a consumer group, stays in it, or leaves it. From
//! version 1 on the client makes its member id (KIP-1082) and may subscribe to a regular expression.
//!
//! Clients end for good on an error that they do not expect, so a coordinator in trouble answers only with
//! COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE or NOT_COORDINATOR.

use std::sync::Arc;

use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{
    BareHeartbeat, ConsumerHeartbeat, GroupType, HeartbeatRefused, JOIN_EPOCH, MemberUpdate, Refusal,
    TopicId, TopicPattern, by_topic,
};
use milena_metadata::PublicTopicId;
use milena_metadata::records::GROUP_VERSION;
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use milena_wire::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use milena_wire::{ErrorCode, Text, Uuid};
use tracing::debug;

use crate::api::authorization::{Authorization, Authorized};
use crate::api::context::{Caller, Context};
use crate::api::groups::refused_as_new;
use crate::api::response::Started;
use crate::quotas::users::PAUSE_MS;

type Parts = (Coordination, Arc<View>, Arc<Settings>);

/// Responds at once to a member at rest.
pub(crate) fn start(context: Context<Parts>, mut request: ConsumerGroupHeartbeatRequest) -> Started {
    let respond = context.respond;
    if let Authorization::Refused(response) = request.authorize(&context) {
        return respond.now(response);
    }
    match renew(&context, &request) {
        Some(heartbeat_interval_ms) => respond.now(ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id),
            member_epoch: request.member_epoch,
            heartbeat_interval_ms,
            ..Default::default()
        }),
        None => respond.later(answer(context, request)),
    }
}

/// Renews the session of a member at rest and returns its heartbeat interval.
fn renew(context: &Context<Parts>, request: &ConsumerGroupHeartbeatRequest) -> Option<i32> {
    let (coordination, view, _) = &context.parts;
    let is_bare = request.rebalance_timeout_ms == -1
        && request.rack_id.is_none()
        && request.subscribed_topic_names.is_none()
        && request.subscribed_topic_regex.is_none()
        && request.server_assignor.is_none()
        && request.topic_partitions.is_none();
    if !is_bare || view.image().feature(GROUP_VERSION) == 0 {
        return None;
    }
    coordination.renew(BareHeartbeat {
        group: &request.group_id,
        member_id: &request.member_id,
        member_epoch: request.member_epoch,
        instance_id: request.instance_id.as_deref(),
    })
}

async fn answer(
    context: Context<Parts>,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if request.member_epoch == JOIN_EPOCH
        && check_enabled(&context.parts.1, &context.parts.2).is_ok()
        && let Some(message) = refused_as_new(&context, &context.parts.0, &request.group_id)
    {
        return ConsumerGroupHeartbeatResponse {
            throttle_time_ms: PAUSE_MS,
            error_code: ErrorCode::PolicyViolation.code(),
            error_message: Some(message),
            ..Default::default()
        };
    }
    let (coordination, view, settings) = &context.parts;
    let outcome = match check_enabled(view, settings).and_then(|()| heartbeat(&context, view, &request)) {
        Ok(heartbeat) => coordination.consumer_heartbeat(heartbeat).await,
        Err(refused) => Err(refused),
    };
    outcome.map_or_else(|it| refused(&context, &request, it), |it| accepted(view, it))
}

/// Refuses as Apache Kafka does with `group.version` at 0.
pub(super) fn check_enabled(view: &View, settings: &Settings) -> Result<(), HeartbeatRefused> {
    check_protocol(view, settings, GroupType::Consumer, GROUP_VERSION)
}

/// Refuses a type of group that the broker does not list, or whose feature is at 0.
pub(crate) fn check_protocol(
    view: &View,
    settings: &Settings,
    group_type: GroupType,
    feature: &str,
) -> Result<(), HeartbeatRefused> {
    let (image, name) = (view.image(), group_type.name());
    let is_listed = settings.broker().group_coordinator_rebalance_protocols().iter().any(|it| it == name);
    let remedy = if !is_listed {
        format!("add {name} to group.coordinator.rebalance.protocols")
    } else if image.feature(feature) == 0 {
        format!("run kafka-features upgrade --feature {feature}=1")
    } else {
        return Ok(());
    };
    let message = format!(
        "the {name} protocol is not enabled in this cluster; set group.protocol=classic, or {remedy}"
    );
    Err(Refusal::UnsupportedVersion.because(message))
}

/// The regular expression is compiled here, so that it takes no time of the coordinator's task.
fn heartbeat(
    caller: &Caller,
    view: &View,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<Box<ConsumerHeartbeat>, HeartbeatRefused> {
    let compile = |text: &str| {
        let invalid = |why| format!("the regular expression `{text:.250}` is invalid: {why}");
        TopicPattern::new(text).map_err(|why| Refusal::InvalidRegularExpression.because(invalid(why)))
    };
    let needs_id = caller.version == 0 && request.member_epoch == JOIN_EPOCH && request.member_id.is_empty();
    let image = view.image();
    let owned = request.topic_partitions.as_ref().map(|topics| {
        topics
            .iter()
            .flat_map(|it| {
                it.partitions
                    .iter()
                    .map(|index| (TopicId(image.to_stored(PublicTopicId(it.topic_id)).0), *index))
            })
            .collect()
    });
    Ok(Box::new(ConsumerHeartbeat {
        group: request.group_id.to_string(),
        member_id: if needs_id { milena_random::uuid_text() } else { request.member_id.to_string() },
        member_epoch: request.member_epoch,
        instance_id: request.instance_id.as_ref().map(Text::to_string),
        rack_id: request.rack_id.as_ref().map(Text::to_string),
        client_id: caller.client_id.to_string(),
        client_host: format!("/{}", caller.session.peer.ip()),
        principal: caller.session.client.principal.encode(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|it| *it != -1),
        topics: request.subscribed_topic_names.as_ref().map(|it| it.iter().map(Text::to_string).collect()),
        pattern: request.subscribed_topic_regex.as_deref().map(compile).transpose()?,
        assignor: request.server_assignor.as_ref().map(Text::to_string),
        owned,
    }))
}

fn accepted(view: &View, update: MemberUpdate) -> ConsumerGroupHeartbeatResponse {
    let topic = |(id, partitions): (TopicId, _)| TopicPartitions {
        topic_id: view.image().to_public(Uuid(id.0)).0,
        partitions,
    };
    ConsumerGroupHeartbeatResponse {
        member_id: Some(update.member_id.into()),
        member_epoch: update.member_epoch,
        heartbeat_interval_ms: update.heartbeat_interval_ms,
        assignment: update
            .assignment
            .map(|it| Assignment { topic_partitions: by_topic(it).into_iter().map(topic).collect() }),
        ..Default::default()
    }
}

fn refused(
    caller: &Caller,
    request: &ConsumerGroupHeartbeatRequest,
    refused: HeartbeatRefused,
) -> ConsumerGroupHeartbeatResponse {
    report_refusal(caller, &request.group_id, request.member_epoch, &refused);
    ConsumerGroupHeartbeatResponse {
        error_code: group_code(refused.refusal).code(),
        error_message: refusal_message(refused, &request.group_id, &request.member_id),
        ..Default::default()
    }
}

/// As in Kafka, a protocol that is switched off gets no message. The event of [`report_refusal`] has the remedy.
pub(crate) fn refusal_message(refused: HeartbeatRefused, group: &str, member: &str) -> Option<Text> {
    match refused.refusal {
        Refusal::UnsupportedVersion => None,
        Refusal::UnknownMemberId => {
            Some(format!("Member {member:.250} is not a member of group {group:.250}.").into())
        }
        _ => Some(refused.message.into()),
    }
}

/// Raises an event for a refusal that does not pass by itself.
pub(crate) fn report_refusal(caller: &Caller, group: &str, member_epoch: i32, refused: &HeartbeatRefused) {
    use Refusal as R;
    let HeartbeatRefused { refusal, message } = refused;
    let is_passing =
        matches!(refusal, R::Busy | R::CoordinatorNotAvailable | R::NotCoordinator | R::UnknownMemberId);
    // A consumer that has given up often looks healthy, and only reads nothing.
    if !is_passing && member_epoch >= JOIN_EPOCH {
        let (group, client_id) = (format!("{group:.250}"), format!("{:.250}", &*caller.client_id));
        debug!(event = "group", group, client_id, peer = %caller.session.peer, cause = message, "consumer refused");
    }
}
