//! Answers the command line's queries for [reports](crate::reports).

use std::sync::Arc;

use bytes::Bytes;
use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::DescribeClusterResponse;

use super::group_lag::PartitionLag;
use super::host;
use super::http::exposition::Scrape;
use super::http::metrics;
use crate::api::context::Context;
use crate::api::services::Services;
use crate::reports::ReportQuery;

/// Longest query that is read.
const QUERY_BYTES: usize = 64 * 1024;

/// A client that may describe the cluster gets every report, as it gets `/metrics`. Others get the lag of the groups and
/// topics that they may describe.
pub(crate) async fn answer(
    context: Context,
    services: Arc<Services>,
    query: Bytes,
) -> DescribeClusterResponse {
    // It may be the query of a later release.
    let Some(Ok(query)) = (query.len() <= QUERY_BYTES).then(|| serde_json::from_slice(&query)) else {
        return DescribeClusterResponse::default();
    };
    let report = match query {
        ReportQuery::Lag(group) => {
            let session = &context.session;
            let shows =
                |kind, name: &str| session.access.shows(&session.client, Operation::Describe, kind, name);
            let shows_all = shows(ResourceType::Cluster, CLUSTER_NAME);
            let shows = |lag: &PartitionLag| {
                shows_all
                    || (shows(ResourceType::Group, &lag.group) && shows(ResourceType::Topic, &lag.topic))
            };
            serde_json::to_vec(&services.group_lags.now(group, shows).await)
        }
        _ if !context.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) => {
            return DescribeClusterResponse {
                error_code: ErrorCode::ClusterAuthorizationFailed.code(),
                error_message: Some("this needs the operation Describe on the cluster".into()),
                ..Default::default()
            };
        }
        ReportQuery::Events(filter) => serde_json::to_vec(&services.timeline.read(filter).await),
        ReportQuery::Host => serde_json::to_vec(&host::report(&services)),
        ReportQuery::Metrics => serde_json::to_vec(&metrics::render(&services, Scrape::default())),
    };
    DescribeClusterResponse {
        report: report.expect("reports have only text as keys").into(),
        ..Default::default()
    }
}
