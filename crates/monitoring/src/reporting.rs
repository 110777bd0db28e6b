//! Answers Milena's own requests: the queries of command line and console for reports.
//!
//! [`Query::permission`] is the one table of what each query needs. A new query is a variant of [`ReportQuery`].

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use milena_cluster::Explained;
use milena_cluster::liveness::Liveness;
use milena_controller::conditions;
use milena_metadata::Resource;
use milena_reports::ReportQuery;
use milena_reports::merge::{self, MergeQuery};
use milena_reports::mirrors::MirrorRequest;
use milena_reports::registry::MAX_BODY_BYTES;
use milena_reports::tier_loss::TierLossRequest;
use milena_reports::tiers::TierRequest;
use milena_reports::usage::UsageQuery;
use milena_reports::verification::VerifyRequest;
use milena_requests::api::cluster::describe_cluster;
use milena_requests::api::context::Context;
use milena_requests::api::private_requests::PrivateRequests;
use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_server_common::task;
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};

use super::group_lag::PartitionLag;
use super::http::exposition::Scrape;
use super::http::metrics;
use super::{host, merging, mirrors, probes, quorum_check, tiers, traffic, undo, unlisted, usage, zones};
use crate::monitor::BrokerMonitor;

/// Longest query that is read. That of a new mirror may hold a whole truststore.
const QUERY_BYTES: usize = 512 * 1024;
/// Most brokers that one request for the balancer's report may ask about; the planner searches the list for each broker.
const MAX_ALSO_DRAINED: usize = 1_000;

/// What a client asks for.
enum Query {
    /// The tagged field `include_balance`.
    Balance,
    /// The tagged field `include_upgrade`.
    Upgrade,
    /// The tagged field `report_query`.
    Report(ReportQuery),
    /// That field with [`merge::PREFIX`], and the batch of the query.
    Merge(MergeQuery, Bytes),
    /// That field with one of these.
    TierLoss(TierLossRequest),
    /// That field with one of these.
    Usage(UsageQuery),
}

/// What a client needs for a query.
#[derive(Debug, PartialEq, Eq)]
enum Permission {
    /// DESCRIBE on the cluster, as for `/metrics`. Other clients get an error with this message.
    Cluster(&'static str),
    /// DESCRIBE on the cluster. Other clients get the response of Apache Kafka, which ignores the field.
    ClusterOrIgnored,
    AlterCluster,
    /// Nothing. The report leaves out the topics and groups that the client may not describe; the registry checks
    /// each subject, and an undo its topic or group.
    PerResource,
}

impl Query {
    /// `None` if the query cannot be read: it may be that of a later release.
    fn of(request: &DescribeClusterRequest) -> Option<Self> {
        match &request.report_query {
            _ if request.include_balance => Some(Self::Balance),
            query if query.is_empty() => Some(Self::Upgrade),
            query if query.starts_with(merge::PREFIX) => {
                merging::parse(query).map(|(it, batch)| Self::Merge(it, batch))
            }
            query
                if query.len()
                    > if query.starts_with(br#"{"registry":"#) {
                        2 * MAX_BODY_BYTES
                    } else {
                        QUERY_BYTES
                    } =>
            {
                None
            }
            query => serde_json::from_slice(query)
                .ok()
                .map(Self::Report)
                .or_else(|| serde_json::from_slice(query).ok().map(Self::TierLoss))
                .or_else(|| serde_json::from_slice(query).ok().map(Self::Usage)),
        }
    }

    fn permission(&self) -> Permission {
        use ReportQuery::{
            Brokers, ConfiguredTopics, Events, Host, Lag, Metrics, Mirror, Probes, Registry, Tier, TopicLags,
            Traffic, Undo, UnlistedOffsets, Verify, Zones,
        };
        match self {
            // Like ListPartitionReassignments and DescribeQuorum, which name the same partitions and nodes.
            Self::Balance | Self::Report(Zones | Probes) => {
                Permission::Cluster("this needs DESCRIBE on the cluster")
            }
            Self::Upgrade => Permission::ClusterOrIgnored,
            Self::TierLoss(_) => Permission::AlterCluster,
            Self::Merge(..) => Permission::PerResource,
            // It reads every disk at full speed.
            Self::Report(Verify(_)) => Permission::AlterCluster,
            Self::Report(
                Lag(_) | TopicLags | ConfiguredTopics | Registry(_) | Undo(_) | UnlistedOffsets(_),
            ) => Permission::PerResource,
            Self::Report(Mirror(request)) if !matches!(**request, MirrorRequest::Status(_)) => {
                Permission::AlterCluster
            }
            Self::Report(Tier(
                TierRequest::RestoreTopic { .. }
                | TierRequest::RestoreCluster { .. }
                | TierRequest::TakeOver { .. }
                | TierRequest::Adopt { .. }
                | TierRequest::Repair(_)
                | TierRequest::RestoreWith(_),
            )) => Permission::AlterCluster,
            Self::Usage(_)
            | Self::Report(
                Events(_) | Traffic | Brokers | Host | Metrics | Mirror(_) | Tier(TierRequest::Status),
            ) => Permission::Cluster("this needs the operation Describe on the cluster"),
        }
    }
}

impl PrivateRequests for BrokerMonitor {
    fn answer(
        self: Arc<Self>,
        context: Context,
        request: DescribeClusterRequest,
    ) -> BoxFuture<'static, DescribeClusterResponse> {
        Box::pin(async move { answer(&self, context, request).await })
    }
}

async fn answer(
    monitor: &BrokerMonitor,
    context: Context,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let Some(query) = Query::of(&request) else { return DescribeClusterResponse::default() };
    let services = &monitor.services;
    let describes_cluster = || context.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    match query.permission() {
        Permission::Cluster(message) if !describes_cluster() => {
            return refused(ErrorCode::ClusterAuthorizationFailed, message);
        }
        Permission::ClusterOrIgnored if !describes_cluster() => {
            return describe_cluster::answer(context.with(services), request);
        }
        Permission::AlterCluster if !context.may(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME) => {
            return refused(
                ErrorCode::ClusterAuthorizationFailed,
                "this needs the operation Alter on the cluster",
            );
        }
        Permission::Cluster(_)
        | Permission::ClusterOrIgnored
        | Permission::AlterCluster
        | Permission::PerResource => {}
    }
    match query {
        Query::Balance => balance(monitor, context, request).await,
        Query::Upgrade => describe_cluster::with_upgrade(context.with(services), request).await,
        Query::Usage(query) => {
            let (access, client) = (&context.session.access, &context.session.client);
            let shows = |topic: &str| access.shows(client, Operation::Describe, ResourceType::Topic, topic);
            let report = match query {
                UsageQuery::TopicUsers(topic) if !shows(&topic) => {
                    return refused(ErrorCode::TopicAuthorizationFailed, "this needs Describe on the topic");
                }
                UsageQuery::TopicUsers(topic) => serde_json::to_vec(&usage::topic_users(services, &topic)),
                _ => serde_json::to_vec(&monitor.usage_history.report(services, &shows)),
            };
            DescribeClusterResponse { report: report.expect("it has no maps").into(), ..Default::default() }
        }
        Query::TierLoss(request) => match tiers::answer_about_loss(monitor, &context, request).await {
            Ok(report) => DescribeClusterResponse { report: report.into(), ..Default::default() },
            Err(why) => refused(ErrorCode::InvalidRequest, &why),
        },
        Query::Merge(query, batch) => match merging::answer(services, &context, query, batch).await {
            Ok(report) => DescribeClusterResponse { report, ..Default::default() },
            Err(error) => refused(error.code, &error.message),
        },
        Query::Report(query) => match report(monitor, &context, query).await {
            Ok(report) => DescribeClusterResponse { report: report.into(), ..Default::default() },
            Err(error) => refused(error.code, &error.message),
        },
    }
}

fn refused(code: ErrorCode, message: &str) -> DescribeClusterResponse {
    DescribeClusterResponse {
        error_code: code.code(),
        error_message: Some(message.into()),
        ..Default::default()
    }
}

async fn balance(
    monitor: &BrokerMonitor,
    context: Context,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if request.also_drained.len() > MAX_ALSO_DRAINED {
        return refused(ErrorCode::InvalidRequest, "the request names too many brokers");
    }
    match monitor.balancer.fetch_report(request.also_drained.clone()).await {
        Ok(balance) => DescribeClusterResponse {
            balance,
            ..describe_cluster::answer(context.with(&monitor.services), request)
        },
        Err(reason) => refused(ErrorCode::NotController, &reason),
    }
}

/// The report as JSON.
async fn report(
    monitor: &BrokerMonitor,
    context: &Context,
    query: ReportQuery,
) -> Result<Vec<u8>, Explained> {
    let services = &monitor.services;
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
            serde_json::to_vec(&monitor.group_lags.now(group, |lag| shows_all || shows_lag(lag)).await)
        }
        ReportQuery::TopicLags => serde_json::to_vec(&monitor.group_lags.by_topic(shows_lag).await),
        ReportQuery::UnlistedOffsets(query) => {
            let groups = services
                .coordination
                .read()
                .await
                .map(|it| it.clone())
                .map_err(|_| ErrorCode::NotCoordinator)?;
            serde_json::to_vec(&unlisted::page((&groups, &services.cluster.view.image()), &query, describes))
        }
        ReportQuery::ConfiguredTopics => {
            let image = services.cluster.view.image();
            let names = image.topics().map(|topic| &*topic.name).filter(|name| {
                !image.overrides(&Resource::Topic((*name).to_owned())).is_empty()
                    && describes(ResourceType::Topic, name)
                    && shows(Operation::DescribeConfigs, ResourceType::Topic, name)
            });
            serde_json::to_vec(&names.collect::<Vec<_>>())
        }
        ReportQuery::Mirror(request) => return mirrors::answer(monitor, *request).await,
        ReportQuery::Tier(request) => return tiers::answer(monitor, context, request).await,
        ReportQuery::Undo(request) => return undo::answer(services, context, request).await,
        ReportQuery::Registry(request) => serde_json::to_vec(
            &Arc::clone(&services.registry).answer(Some(context.session.client.clone()), request).await,
        ),
        ReportQuery::Events(filter) => serde_json::to_vec(&monitor.timeline.read(filter).await),
        ReportQuery::Traffic => {
            serde_json::to_vec(&traffic::report(monitor, &|topic| describes(ResourceType::Topic, topic)))
        }
        ReportQuery::Brokers => {
            let health = services.cluster.liveness.as_ref().map(Liveness::all).unwrap_or_default();
            serde_json::to_vec(&conditions::of_all(&services.cluster.view.image(), &health))
        }
        ReportQuery::Verify(request) => serde_json::to_vec(&match request {
            VerifyRequest::Start(topic) => services.partitions.findings.start(topic),
            VerifyRequest::Progress => services.partitions.findings.progress(),
            VerifyRequest::Quorum => quorum_check::verify(&services.cluster.members).await,
        }),
        ReportQuery::Host => {
            let lags = Arc::clone(&monitor.group_lags);
            let after_end = task::blocking(move || lags.offsets_after_end()).await;
            let stopping = || Explained {
                code: ErrorCode::BrokerNotAvailable,
                message: "the broker is stopping".into(),
            };
            let mut report = host::report(services, after_end.ok_or_else(stopping)?);
            monitor.group_lags.add_losses(&mut report.storage);
            serde_json::to_vec(&report)
        }
        ReportQuery::Zones => serde_json::to_vec(&zones::report(&services.cluster.members).await),
        ReportQuery::Probes => serde_json::to_vec(&probes::report(services).await),
        ReportQuery::Metrics => serde_json::to_vec(&metrics::render(monitor, Scrape::default())),
    };
    Ok(report.expect("reports have only text and numbers as keys"))
}
