//! FindCoordinator (10), versions 0 to 6. From version 4 on a request has many keys, and the response uses only the
//! array; before, it uses only the top-level fields.
//!
//! The leader of the Raft group `coordination` coordinates all groups and transactions, so all keys have the same
//! answer, and a coordinator is never loading.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::Cluster;
use milena_security::{Operation, ResourceType};
use milena_wire::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use milena_wire::{ErrorCode, Text};

use crate::api::context::{Caller, Context};
use crate::api::failover::{self, NamedBrokers};
use crate::api::response::Started;

/// Values of `key_type`.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Responds at once, unless it must first be verified that the coordinator is alive.
pub(crate) fn start(context: Context<Arc<Cluster>>, request: FindCoordinatorRequest) -> Started {
    let (cluster, respond) = (&context.parts, context.respond);
    if failover::is_independent(cluster, || named(cluster)) {
        return respond.now(describe(cluster, &context, request));
    }
    respond.later(async move {
        let cluster = &context.parts;
        failover::wait(cluster, || named(cluster)).await;
        describe(cluster, &context, request)
    })
}

fn named(cluster: &Cluster) -> NamedBrokers {
    cluster.coordinator_id().map(|id| BTreeSet::from([id]))
}

fn describe(cluster: &Cluster, caller: &Caller, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    if caller.version >= 4 {
        let keys = request.coordinator_keys.into_iter();
        let coordinators = keys.map(|key| find(cluster, caller, request.key_type, key)).collect();
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let found = find(cluster, caller, request.key_type, request.key);
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: found.error_message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    }
}

fn find(cluster: &Cluster, caller: &Caller, key_type: i8, key: Text) -> Coordinator {
    let failed = |key, code: ErrorCode, message: &str| Coordinator {
        key,
        node_id: -1,
        port: -1,
        error_code: code.code(),
        error_message: Some(message.into()),
        ..Default::default()
    };
    if !matches!(key_type, GROUP | TRANSACTION) {
        return failed(key, ErrorCode::InvalidRequest, "unknown coordinator key type");
    }
    let (kind, refusal) = match key_type {
        GROUP => (ResourceType::Group, ErrorCode::GroupAuthorizationFailed),
        _ => (ResourceType::TransactionalId, ErrorCode::TransactionalIdAuthorizationFailed),
    };
    if !caller.may(Operation::Describe, kind, &key) {
        return failed(key, refusal, refusal.message());
    }
    // The coordinator may be fenced: with a full disk, or without contact to the controller only, it coordinates until
    // another broker takes over.
    let endpoint = cluster.coordinator_id().filter(|id| cluster.is_available(*id)).and_then(|id| {
        let image = cluster.view.image();
        image.broker(id)?.endpoint(&caller.session.listener).map(|endpoint| (id, endpoint.clone()))
    });
    match endpoint {
        Some((node_id, endpoint)) => Coordinator {
            key,
            node_id: node_id.0,
            host: endpoint.host.into(),
            port: i32::from(endpoint.port),
            error_message: (caller.version >= 4).then(Default::default),
            ..Default::default()
        },
        None => failed(key, ErrorCode::CoordinatorNotAvailable, "there is no coordinator at the moment"),
    }
}
