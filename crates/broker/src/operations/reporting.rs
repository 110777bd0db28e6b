//! Answers the command line's queries for [reports](crate::reports).

use std::sync::Arc;

use bytes::Bytes;
use milena_metadata::Resource;
use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::DescribeClusterResponse;

use super::group_lag::PartitionLag;
use super::http::exposition::Scrape;
use super::http::metrics;
use super::{host, traffic};
use crate::api::context::Context;
use crate::api::services::Services;
use crate::controller::conditions;
use crate::controller::liveness::Liveness;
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
    let shows = |operation, kind, name: &str| {
        context.session.access.shows(&context.session.client, operation, kind, name)
    };
    let describes = |kind, name: &str| shows(Operation::Describe, kind, name);
    let shows_lag = |lag: &PartitionLag| {
        describes(ResourceType::Group, &lag.group) && describes(ResourceType::Topic, &lag.topic)
    };
    let report = match query {
        ReportQuery::Lag(group) => {
            let shows_all = describes(ResourceType::Cluster, CLUSTER_NAME);
            serde_json::to_vec(&services.group_lags.now(group, |lag| shows_all || shows_lag(lag)).await)
        }
        ReportQuery::TopicLags => serde_json::to_vec(&services.group_lags.by_topic(shows_lag).await),
        ReportQuery::ConfiguredTopics => {
            let image = services.cluster.view.image();
            let names = image.topics().map(|topic| &*topic.name).filter(|name| {
                !image.overrides(&Resource::Topic((*name).to_owned())).is_empty()
                    && describes(ResourceType::Topic, name)
                    && shows(Operation::DescribeConfigs, ResourceType::Topic, name)
            });
            serde_json::to_vec(&names.collect::<Vec<_>>())
        }
        _ if !context.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) => {
            return DescribeClusterResponse {
                error_code: ErrorCode::ClusterAuthorizationFailed.code(),
                error_message: Some("this needs the operation Describe on the cluster".into()),
                ..Default::default()
            };
        }
        ReportQuery::Events(filter) => serde_json::to_vec(&services.timeline.read(filter).await),
        ReportQuery::Traffic => {
            serde_json::to_vec(&traffic::report(&services, &|topic| describes(ResourceType::Topic, topic)))
        }
        ReportQuery::Brokers => {
            let health = services.cluster.liveness.as_ref().map(Liveness::all).unwrap_or_default();
            serde_json::to_vec(&conditions::of_all(&services.cluster.view.image(), &health))
        }
        ReportQuery::Host => serde_json::to_vec(&host::report(&services)),
        ReportQuery::Metrics => serde_json::to_vec(&metrics::render(&services, Scrape::default())),
    };
    DescribeClusterResponse {
        report: report.expect("reports have only text as keys").into(),
        ..Default::default()
    }
}
