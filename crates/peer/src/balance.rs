//! Both sides of `proto/balance.proto`. The calls have their own connection, because samples can be large.

use std::sync::Arc;

use milena_quorum::Unreachable;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, async_trait};

use crate::MAX_MESSAGE;
use crate::generated::balance::balance_client::BalanceClient;
use crate::generated::balance::balance_server::{Balance, BalanceServer};
pub use crate::generated::balance::{
    ReportRequest, ReportResponse, SampleRequest, SampleResponse, SampledReplica,
};
use crate::identity::Identity;
use crate::network::Call;
use crate::network::calls;

/// A node that answers the balancer's calls.
#[async_trait]
pub trait Balancing: Send + Sync + 'static {
    /// Returns the load of this broker; `None` if it cannot be measured now.
    async fn sample(&self, request: SampleRequest) -> Option<SampleResponse>;

    /// Returns the balancer's report; `None` if this node is not the controller.
    async fn report(&self, request: ReportRequest) -> Option<ReportResponse>;
}

/// The service, for [`crate::Routes::add`].
pub fn balance_service(identity: Identity, node: Arc<dyn Balancing>) -> BalanceServer<impl Balance> {
    BalanceServer::new(Service { identity, node })
}

struct Service {
    identity: Identity,
    node: Arc<dyn Balancing>,
}

#[async_trait]
impl Balance for Service {
    async fn sample(&self, request: Request<SampleRequest>) -> Result<Response<SampleResponse>, Status> {
        self.identity.check(&request)?;
        let sample = self.node.sample(request.into_inner()).await;
        sample.map(Response::new).ok_or_else(|| Status::failed_precondition("this node has no sample now"))
    }

    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<ReportResponse>, Status> {
        self.identity.check(&request)?;
        let report = self.node.report(request.into_inner()).await;
        report
            .map(Response::new)
            .ok_or_else(|| Status::failed_precondition("this node is not the controller"))
    }
}

calls! {
    /// Asks the broker `to` for its load.
    sample(SampleRequest) -> SampleResponse = client.sample on Balance;
    /// Asks the controller `to` for the balancer's report.
    balance_report(ReportRequest) -> ReportResponse = client.report on Balance;
}

fn client(call: &Call) -> Result<BalanceClient<Channel>, Unreachable> {
    Ok(BalanceClient::new(call.channel()?).max_decoding_message_size(MAX_MESSAGE))
}
