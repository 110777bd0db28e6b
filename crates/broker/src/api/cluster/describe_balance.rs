//! DescribeCluster (60) with Milena's tagged field `include_balance`: the report of the balancer.
//!
//! It needs DESCRIBE on the cluster, like ListPartitionReassignments, which names the same partitions.

use std::sync::Arc;

use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};

use super::describe_cluster;
use crate::api::context::Context;
use crate::controller::cluster::Cluster;

/// Most brokers that one request may ask about; the planner searches the list for each broker.
const MAX_ALSO_DRAINED: usize = 1_000;

pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let refused = |code: ErrorCode, message: &str| DescribeClusterResponse {
        error_code: code.code(),
        error_message: Some(message.into()),
        ..Default::default()
    };
    if !context.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
        return refused(ErrorCode::ClusterAuthorizationFailed, "this needs DESCRIBE on the cluster");
    }
    if request.also_drained.len() > MAX_ALSO_DRAINED {
        return refused(ErrorCode::InvalidRequest, "the request names too many brokers");
    }
    match context.parts.balancer.fetch_report(request.also_drained.clone()).await {
        Ok(balance) => DescribeClusterResponse { balance, ..describe_cluster::answer(context, request) },
        Err(reason) => refused(ErrorCode::NotController, &reason),
    }
}
