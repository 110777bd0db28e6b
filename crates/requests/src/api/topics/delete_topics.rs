//! DeleteTopics (20), versions 1 to 6. Version 5 adds error messages and refusals by a quota (KIP-599), 6 topic ids. The response is sent when the names
//! can be used again.

use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_metadata::decide::deletions;
use milena_metadata::decide::topics::TopicToDelete;
use milena_metadata::{PublicTopicId, Refusal};
use milena_server_common::audit::Line;
use milena_server_common::clock;
use milena_wire::delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse};
use milena_wire::{ErrorCode, Uuid};

use crate::api::context::{Caller, Context};
use crate::quotas::mutations::{self, MutationQuota};

/// First version whose clients know the error for what their quota does not allow.
const REFUSED_FROM: i16 = 5;

/// Deletes each topic separately.
pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let cluster = &context.parts;
    let wanted: Vec<TopicToDelete> = if context.version >= 6 {
        let named = request.topics.iter().map(|topic| TopicToDelete {
            name: topic.name.as_ref().map(|name| name.to_string()),
            id: topic.topic_id,
        });
        named.collect()
    } else {
        let named = request.topic_names.iter();
        named.map(|name| TopicToDelete { name: Some(name.to_string()), id: Uuid::ZERO }).collect()
    };
    let mut mutations = context.mutations(REFUSED_FROM);
    let (refused, wanted) = refuse(cluster, wanted, &mut mutations);
    let settings = cluster.settings().clone();
    let outcome = cluster
        .change(request.timeout_ms, |image| deletions::delete(image, &settings, &wanted, clock::unix_ms()))
        .await;
    for refusal in outcome.iter().flatten().filter_map(|it| it.outcome.as_ref().err()) {
        if let Refusal::Protected { topic, .. } = refusal {
            context.actor().begin([Line::new(format!("deletion refused: {topic} is protected"))]).end(true);
        }
    }
    let mut responses: Vec<_> = match outcome {
        Ok(answer) => answer
            .into_iter()
            .map(|it| result(&context, it.name, it.id, it.outcome.as_ref().err().map(Explained::from)))
            .collect(),
        Err(error) => wanted
            .into_iter()
            .map(|topic| result(&context, topic.name, topic.id, Some(error.clone())))
            .collect(),
    };
    let refused = refused.into_iter();
    responses.extend(refused.map(|topic| result(&context, topic.name, topic.id, Some(mutations::refusal()))));
    DeleteTopicsResponse { responses, throttle_time_ms: mutations.throttle_time_ms() }
}

/// Separates what the client's quota does not allow yet from the rest.
fn refuse(
    cluster: &Cluster,
    wanted: Vec<TopicToDelete>,
    mutations: &mut MutationQuota,
) -> (Vec<TopicToDelete>, Vec<TopicToDelete>) {
    let image = cluster.committed.image();
    wanted.into_iter().partition(|topic| {
        let found = match &topic.name {
            Some(name) => image.topic(name),
            None => image.public_topic(PublicTopicId(topic.id)),
        };
        found.is_some_and(|topic| !mutations.allows(topic.partitions.len()))
    })
}

fn result(
    caller: &Caller,
    name: Option<String>,
    topic_id: Uuid,
    error: Option<Explained>,
) -> DeletableTopicResult {
    // Clients know TOPIC_DELETION_DISABLED from version 3 on.
    let code = match error.as_ref().map_or(ErrorCode::None, |error| error.code) {
        ErrorCode::TopicDeletionDisabled if caller.version < 3 => ErrorCode::InvalidRequest,
        code => code,
    };
    DeletableTopicResult {
        name: name.map(Into::into),
        topic_id,
        error_code: code.code(),
        error_message: error.map(|error| error.message.into()),
    }
}
