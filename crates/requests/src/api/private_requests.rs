//! Milena's own requests. They travel as tagged fields of DescribeCluster, which Apache Kafka ignores.
//!
//! A new one is a variant of `ReportQuery` in `report_query`, not a further tag. `milena-monitoring` has the table of
//! queries and permissions, and answers them.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use milena_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};

use crate::api::context::Context;

/// Answers Milena's own requests.
pub trait PrivateRequests: Send + Sync {
    /// Checks the client's permission, and answers a request that has one of Milena's tagged fields.
    fn answer(
        self: Arc<Self>,
        context: Context,
        request: DescribeClusterRequest,
    ) -> BoxFuture<'static, DescribeClusterResponse>;
}

/// Whether the request has one of Milena's tagged fields.
pub(crate) fn is_private(request: &DescribeClusterRequest) -> bool {
    request.include_balance || request.include_upgrade || !request.report_query.is_empty()
}
