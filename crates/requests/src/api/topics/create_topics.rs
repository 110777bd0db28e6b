//! CreateTopics (19), versions 2 to 7. Version 4 accepts -1 for the broker's defaults, 5 adds the topic's settings to
//! the response, 6 refusals by a quota (KIP-599), 7 its id. The response is sent when producers can use the topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_config::describe;
use milena_metadata::BrokerId;
use milena_metadata::decide::topics::{self, CreatedTopic, NewTopic};
use milena_wire::Text;
use milena_wire::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};

use crate::api::context::Context;
use crate::quotas::mutations::{self, MutationQuota};

/// First version whose clients know the error for what their quota does not allow.
const REFUSED_FROM: i16 = 6;

/// Creates each topic separately.
pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    mut request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let cluster = &context.parts;
    let mut mutations = context.mutations(REFUSED_FROM);
    let refused = refuse(cluster, &mut request, &mut mutations);
    let wanted: Vec<NewTopic> = request.topics.iter().map(new_topic).collect();
    let settings = cluster.settings().clone();
    let outcome = cluster
        .change(request.timeout_ms, |image| {
            topics::create(image, &settings, &wanted, request.validate_only, &mut milena_random::word)
        })
        .await;
    let mut topics: Vec<_> = match outcome {
        Ok(answer) => answer
            .into_iter()
            .map(|(name, outcome)| match outcome {
                Ok(created) => succeeded(cluster, name, &created),
                Err(refusal) => failed(name.into(), &Explained::from(&refusal)),
            })
            .collect(),
        Err(error) => request.topics.into_iter().map(|topic| failed(topic.name, &error)).collect(),
    };
    let mut throttle_time_ms = mutations.throttle_time_ms();
    if let Some(user) = context.session.user.get().filter(|_| !request.validate_only) {
        topics.iter().filter(|it| it.error_code == 0).for_each(|it| user.created_topic(&it.name));
        let messages = topics.iter().filter_map(|it| it.error_message.as_deref());
        throttle_time_ms = throttle_time_ms.max(user.refused_partitions(messages));
    }
    topics.extend(refused);
    CreateTopicsResponse { topics, throttle_time_ms }
}

/// Takes out of the request what the client's quota does not allow yet.
fn refuse(
    cluster: &Cluster,
    request: &mut CreateTopicsRequest,
    mutations: &mut MutationQuota,
) -> Vec<CreatableTopicResult> {
    if !mutations.is_limited() {
        return Vec::new();
    }
    let wanted: Vec<NewTopic> = request.topics.iter().map(new_topic).collect();
    let image = cluster.committed.image();
    // Only topics that can be created count.
    let Ok(decided) = topics::create(&image, &cluster.settings(), &wanted, true, &mut milena_random::word)
    else {
        return Vec::new();
    };
    let possible =
        decided.answer.into_iter().filter_map(|(name, created)| Some((name, created.ok()?.partitions)));
    let possible: BTreeMap<String, i32> = possible.collect();
    let is_refused = |topic: &mut CreatableTopic| {
        possible.get(&*topic.name).is_some_and(|partitions| !mutations.allows(*partitions as usize))
    };
    request.topics.extract_if(.., is_refused).map(|topic| failed(topic.name, &mutations::refusal())).collect()
}

fn new_topic(topic: &CreatableTopic) -> NewTopic {
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|it| (it.partition_index, brokers(&it.broker_ids)))
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|it| (it.name.to_string(), it.value.as_ref().map(|value| value.to_string())))
            .collect(),
    }
}

fn succeeded(cluster: &Cluster, name: String, created: &CreatedTopic) -> CreatableTopicResult {
    let configs = describe::topic(&created.overrides, &cluster.settings());
    let configs = configs.into_iter().map(|entry| CreatableTopicConfigs {
        name: entry.name.into(),
        value: entry.value.map(Into::into),
        read_only: entry.read_only,
        config_source: entry.source as i8,
        is_sensitive: entry.sensitive,
    });
    CreatableTopicResult {
        name: name.into(),
        topic_id: created.id,
        error_message: None,
        num_partitions: created.partitions,
        replication_factor: created.replication_factor,
        configs: Some(configs.collect()),
        ..Default::default()
    }
}

fn failed(name: Text, error: &Explained) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        error_code: error.code.code(),
        error_message: Some(error.message.as_str().into()),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}
