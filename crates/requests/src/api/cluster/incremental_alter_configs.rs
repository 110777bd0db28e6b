//! IncrementalAlterConfigs (44), versions 0 and 1 (KIP-339): sets and deletes settings, and adds or removes list
//! entries. The changes of one resource are applied together or not at all.

use std::sync::Arc;

use milena_cluster::{Cluster, Explained, peer_security};
use milena_metadata::decide::configs::{self, Alteration, Target};
use milena_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::describe_configs::own_id;
use super::key_stores;
use super::loggers::{self, BROKER_LOGGER};
use crate::api::context::Context;

/// The request has no time-out; Kafka's tools wait this long.
pub(super) const TIMEOUT_MS: i32 = 30_000;

/// Responds when this broker has applied the new settings.
pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    alter(context, request, false).await
}

/// As [`answer`], at a controller's port, which also takes the settings of other nodes.
pub(crate) async fn answer_as_controller(
    context: Context<Arc<Cluster>>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    alter(context, request, true).await
}

async fn alter(
    context: Context<Arc<Cluster>>,
    request: IncrementalAlterConfigsRequest,
    as_controller: bool,
) -> IncrementalAlterConfigsResponse {
    let (of_loggers, others): (Vec<_>, Vec<_>) =
        request.resources.iter().map(alteration).partition(|it| it.target.code == BROKER_LOGGER);
    let mut responses = Vec::from_iter(of_loggers.into_iter().map(|it| {
        let alter = |()| loggers::alter(&context.actor(), &it.operations, request.validate_only);
        let error = own_id(&context.parts, &it.target.name).and_then(alter).err();
        result(it.target, error)
    }));
    let mut usable = Vec::new();
    for it in others {
        let set = it.operations.iter().filter(|(_, code, _)| *code == 0);
        let given = set.filter_map(|(name, _, value)| Some((name.clone(), value.clone()?))).collect();
        let keeps = |name: &str| it.operations.iter().all(|operation| operation.0 != name);
        match key_stores::refusal(&context.parts, &it.target, given, keeps).await {
            None => usable.push(it),
            refusal => responses.push(result(it.target, refusal)),
        }
    }
    if !usable.is_empty() {
        responses.extend(alter_metadata(&context.parts, usable, request.validate_only, as_controller).await);
    }
    IncrementalAlterConfigsResponse { responses, ..Default::default() }
}

async fn alter_metadata(
    cluster: &Cluster,
    alterations: Vec<Alteration>,
    validate_only: bool,
    as_controller: bool,
) -> Vec<AlterConfigsResourceResponse> {
    let operations = alterations.iter().filter(|it| it.target.code == peer_security::BROKER);
    let mut operations = operations.flat_map(|it| &it.operations);
    if let Some((_, code, value)) = operations.find(|(name, ..)| name == peer_security::SETTING) {
        let value = value.as_deref().filter(|_| *code == 0);
        if let Some(refusal) = peer_security::refusal(&cluster.members, &cluster.view.image(), value).await {
            return alterations.into_iter().map(|it| result(it.target, Some(refusal.clone()))).collect();
        }
    }
    let settings = cluster.settings().clone();
    let outcome = cluster
        .change(TIMEOUT_MS, |image| {
            Ok(match as_controller {
                true => configs::alter_as_controller(image, &settings, &alterations, validate_only),
                false => configs::alter_incrementally(
                    image,
                    &settings,
                    cluster.broker_id,
                    &alterations,
                    validate_only,
                ),
            })
        })
        .await;
    match outcome {
        Ok(answer) => answer
            .into_iter()
            .map(|(target, outcome)| result(target, outcome.as_ref().err().map(Explained::from)))
            .collect(),
        Err(error) => alterations.into_iter().map(|it| result(it.target, Some(error.clone()))).collect(),
    }
}

fn alteration(resource: &AlterConfigsResource) -> Alteration {
    let operations = resource.configs.iter().map(|it| {
        (it.name.to_string(), it.config_operation, it.value.as_ref().map(|value| value.to_string()))
    });
    Alteration {
        target: Target { code: resource.resource_type, name: resource.resource_name.to_string() },
        operations: operations.collect(),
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
