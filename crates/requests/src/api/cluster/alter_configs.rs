//! AlterConfigs (33), versions 0 to 2: replaces all overrides of a resource. kafkajs uses only this API, not the
//! incremental one.

use std::sync::Arc;

use milena_cluster::{Cluster, Explained, peer_security};
use milena_metadata::decide::configs::{self, Replacement, Target};
use milena_metadata::{Image, Resource};
use milena_wire::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use super::incremental_alter_configs::TIMEOUT_MS;
use super::key_stores;
use crate::api::context::Context;

/// Responds when this broker has applied the new settings.
pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let cluster = &context.parts;
    let replacements: Vec<_> = request.resources.iter().map(replacement).collect();
    if let Some(value) = peer_security(&replacements, &cluster.view.image())
        && let Some(refusal) = peer_security::refusal(&cluster.members, &cluster.view.image(), value).await
    {
        let responses =
            replacements.iter().map(|it| result(it.target.clone(), Some(refusal.clone()))).collect();
        return AlterConfigsResponse { responses, ..Default::default() };
    }
    let (mut usable, mut refused) = (Vec::new(), Vec::new());
    for it in replacements {
        let given =
            it.configs.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
        match key_stores::refusal(cluster, &it.target, given, |_| false).await {
            None => usable.push(it),
            refusal => refused.push(result(it.target, refusal)),
        }
    }
    let settings = cluster.settings().clone();
    let outcome = context
        .parts
        .change(TIMEOUT_MS, |image| {
            let receiver = cluster.broker_id;
            Ok(configs::replace(
                image,
                &settings,
                (receiver, milena_server_common::clock::unix_ms_for_ages()),
                &usable,
                request.validate_only,
            ))
        })
        .await;
    let mut responses: Vec<_> = match outcome {
        Ok(answer) => answer
            .into_iter()
            .map(|(target, outcome)| result(target, outcome.as_ref().err().map(Explained::from)))
            .collect(),
        Err(error) => usable.into_iter().map(|it| result(it.target, Some(error.clone()))).collect(),
    };
    responses.extend(refused);
    AlterConfigsResponse { responses, ..Default::default() }
}

/// The new value of `milena.peer.security` if the request changes it, `None` within if it removes it.
fn peer_security<'a>(replacements: &'a [Replacement], image: &Image) -> Option<Option<&'a str>> {
    let of_brokers = replacements.iter().filter(|it| it.target.code == peer_security::BROKER);
    of_brokers.into_iter().find_map(|it| {
        let given = it.configs.iter().find(|(name, _)| name == peer_security::SETTING);
        let resource = Resource::Broker(it.target.name.clone());
        let is_set = image.overrides(&resource).contains_key(peer_security::SETTING);
        given.map(|(_, value)| value.as_deref()).or(is_set.then_some(None))
    })
}

fn replacement(resource: &AlterConfigsResource) -> Replacement {
    let configs = resource.configs.iter();
    let configs = configs.map(|it| (it.name.to_string(), it.value.as_ref().map(|value| value.to_string())));
    Replacement {
        target: Target { code: resource.resource_type, name: resource.resource_name.to_string() },
        configs: configs.collect(),
    }
}

fn result(target: Target, error: Option<Explained>) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.as_ref().map_or(0, |error| error.code.code()),
        error_message: error.map(|error| error.message.into()),
        resource_type: target.code,
        resource_name: target.name.into(),
    }
}
