//! DescribeCluster (60), versions 0 to 2. Version 1 adds a choice between brokers and controllers (KIP-919), 2 fenced
//! brokers (KIP-1073).
//!
//! `milena cluster upgrade` asks for more, in tagged fields that Kafka does not have.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::{Cluster, raft_leadership, releases};
use milena_levels::{LEVELS, Level};
use milena_metadata::decide::upgrade::{Member, UpgradeBlocker, blockers};
use milena_quorum::NodeId;
use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_wire::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse, Upgrade, UpgradeMember,
};
use milena_wire::{ErrorCode, Text};

use super::describe_quorum;
use crate::api::context::{Caller, Context};

/// Value of `endpoint_type` for brokers.
const BROKERS: i8 = 1;
/// Value of `endpoint_type` for controllers.
const CONTROLLERS: i8 = 2;

/// Returns the brokers with their addresses on the listener of the request.
pub fn answer(context: Context<Arc<Cluster>>, request: DescribeClusterRequest) -> DescribeClusterResponse {
    let cluster = &context.parts;
    if request.endpoint_type != BROKERS {
        return other_endpoint(&request, "this listener is for brokers, not for controllers");
    }
    let image = cluster.view.image();
    let wanted = image.brokers().filter(|broker| request.include_fenced_brokers || !broker.fenced);
    let brokers = wanted.filter_map(|broker| {
        let endpoint = broker.endpoint(&context.session.listener)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id.0,
            host: endpoint.host.as_str().into(),
            port: i32::from(endpoint.port),
            rack: broker.rack.as_deref().map(Text::from),
            is_fenced: broker.fenced,
        })
    });
    DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: image.cluster_id().unwrap_or_default().into(),
        controller_id: cluster.controller_id().0,
        brokers: brokers.collect(),
        cluster_authorized_operations: operations(&context, &request),
        ..Default::default()
    }
}

/// As [`answer`], with the release of each node and the state of a rolling upgrade.
pub async fn with_upgrade(
    context: Context<Arc<Cluster>>,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let cluster = Arc::clone(&context.parts);
    let mut response = answer(context, request);
    if response.error_code == ErrorCode::None.code() {
        response.upgrade = upgrade(&cluster).await;
    }
    response
}

/// Returns the voters and the other dedicated controllers. One without a majority is not called active.
pub(crate) fn controllers(
    context: Context<Arc<Cluster>>,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    // As in Kafka, only administrators may use a controller.
    if !context.may(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME) {
        let code = ErrorCode::ClusterAuthorizationFailed;
        return refuse(&request, code, code.message());
    }
    if request.endpoint_type != CONTROLLERS {
        return other_endpoint(&request, "this listener is for controllers, not for brokers");
    }
    let (image, status) = (context.parts.view.image(), context.parts.cluster_raft.status());
    let raft = &context.parts.cluster_raft;
    let active = status.leader.filter(|it| *it != raft.node_id() || raft_leadership::is_followed(raft));
    let dedicated = image.controllers().map(|it| NodeId(it.id.0 as u64));
    let all = BTreeSet::from_iter(status.voters.iter().copied().chain(dedicated));
    let nodes = all.iter().filter_map(|id| {
        let mut node = describe_quorum::node(&image, &context, *id);
        let at = node.listeners.pop()?;
        Some(DescribeClusterBroker {
            broker_id: node.node_id,
            host: at.host,
            port: at.port.into(),
            rack: None,
            is_fenced: false,
        })
    });
    DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: image.cluster_id().unwrap_or_default().into(),
        controller_id: active.map_or(-1, |it| it.0 as i32),
        brokers: nodes.collect(),
        cluster_authorized_operations: operations(&context, &request),
        ..Default::default()
    }
}

fn operations(caller: &Caller, request: &DescribeClusterRequest) -> i32 {
    caller.operations(request.include_cluster_authorized_operations, ResourceType::Cluster, CLUSTER_NAME)
}

fn other_endpoint(request: &DescribeClusterRequest, message: &str) -> DescribeClusterResponse {
    match request.endpoint_type {
        BROKERS | CONTROLLERS => refuse(request, ErrorCode::MismatchedEndpointType, message),
        _ => refuse(request, ErrorCode::UnsupportedEndpointType, "unknown endpoint type"),
    }
}

pub(crate) fn refuse(
    request: &DescribeClusterRequest,
    code: ErrorCode,
    message: &str,
) -> DescribeClusterResponse {
    DescribeClusterResponse {
        error_code: code.code(),
        error_message: Some(message.into()),
        endpoint_type: request.endpoint_type,
        ..Default::default()
    }
}

async fn upgrade(cluster: &Cluster) -> Upgrade {
    let image = cluster.committed.image();
    let members = releases::ask(&cluster.members, &image).await;
    let (level, next) = (image.level(), Level::NEWEST);
    let unlocked = LEVELS.iter().filter(|row| row.level > level).flat_map(|row| row.unlocks);
    let text = |blocker: &UpgradeBlocker| Text::from(blocker.to_string().as_str());
    Upgrade {
        level: level.0,
        next_level: next.0,
        unlocks: unlocked.map(|words| Text::from(*words)).collect(),
        in_the_way: blockers(&image, &members, next).iter().map(text).collect(),
        finalize: cluster.settings().upgrade_finalize().into(),
        members: members.iter().map(member).collect(),
    }
}

fn member(member: &Member) -> UpgradeMember {
    let node_id = member.id.0;
    match &member.said {
        None => UpgradeMember { node_id, ..Default::default() },
        Some(said) => UpgradeMember {
            node_id,
            release: Some(said.release.as_str().into()),
            newest_level: said.newest.0,
            up_ms: said.up_for.as_millis() as i64,
        },
    }
}
