//! CreatePartitions (37), versions 0 to 3: adds partitions to topics. The response is sent when producers can use them.
//! Version 3 adds refusals by a quota (KIP-599).

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_metadata::BrokerId;
use milena_metadata::decide::partitions::{self, MorePartitions};
use milena_wire::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};

use crate::api::context::Context;
use crate::quotas::mutations::{self, MutationQuota};

/// First version whose clients know the error for what their quota does not allow.
const REFUSED_FROM: i16 = 3;

/// Handles each topic separately.
pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    mut request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let cluster = &context.parts;
    let mut mutations = context.mutations(REFUSED_FROM);
    let refused = refuse(cluster, &mut request, &mut mutations);
    let wanted: Vec<_> = request.topics.iter().map(more_partitions).collect();
    let settings = cluster.settings().clone();
    let outcome = cluster
        .change(request.timeout_ms, |image| {
            Ok(partitions::create(image, &settings, &wanted, request.validate_only, &mut milena_random::word))
        })
        .await;
    let mut results: Vec<_> = match outcome {
        Ok(answer) => answer
            .into_iter()
            .map(|(name, outcome)| result(name.into(), outcome.as_ref().err().map(Explained::from)))
            .collect(),
        Err(error) => {
            request.topics.into_iter().map(|topic| result(topic.name, Some(error.clone()))).collect()
        }
    };
    let user = context.session.user.get().filter(|_| !request.validate_only);
    let messages = results.iter().filter_map(|it| it.error_message.as_deref());
    let pause_ms = user.map_or(0, |it| it.refused_partitions(messages));
    results.extend(refused);
    CreatePartitionsResponse { results, throttle_time_ms: mutations.throttle_time_ms().max(pause_ms) }
}

/// Takes out of the request what the client's quota does not allow yet.
fn refuse(
    cluster: &Cluster,
    request: &mut CreatePartitionsRequest,
    mutations: &mut MutationQuota,
) -> Vec<CreatePartitionsTopicResult> {
    if !mutations.is_limited() {
        return Vec::new();
    }
    let wanted: Vec<_> = request.topics.iter().map(more_partitions).collect();
    let image = cluster.committed.image();
    // Only partitions that can be created count.
    let decided = partitions::create(&image, &cluster.settings(), &wanted, true, &mut milena_random::word);
    let possible: BTreeSet<_> =
        decided.answer.into_iter().filter_map(|(name, outcome)| outcome.is_ok().then_some(name)).collect();
    let is_refused = |topic: &mut CreatePartitionsTopic| {
        let current = image.topic(&topic.name).map_or(0, |topic| topic.partitions.len());
        let new = (topic.count.max(0) as usize).saturating_sub(current);
        possible.contains(&*topic.name) && !mutations.allows(new)
    };
    let refused = request.topics.extract_if(.., is_refused);
    refused.map(|topic| result(topic.name, Some(mutations::refusal()))).collect()
}

fn more_partitions(topic: &CreatePartitionsTopic) -> MorePartitions {
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let assignments = topic.assignments.as_ref();
    MorePartitions {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: assignments.map(|each| each.iter().map(|it| brokers(&it.broker_ids)).collect()),
    }
}

fn result(name: milena_wire::Text, error: Option<Explained>) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name,
        error_code: error.as_ref().map_or(0, |error| error.code.code()),
        error_message: error.map(|error| error.message.into()),
    }
}
