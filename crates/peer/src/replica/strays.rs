//! Both sides of the service `Strays` of `proto/replica.proto`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_quorum::{NodeId, Unreachable};
use tonic::{Request, Response, Status, async_trait};

use super::message::{CompareRequest, CompareResponse};
use crate::MAX_MESSAGE;
use crate::generated::replica::strays_client::StraysClient;
use crate::generated::replica::strays_server::{Strays, StraysServer};
use crate::identity::Identity;
use crate::network::{Peers, Purpose};
use crate::routes::Routes;

/// A broker that leads partitions.
#[async_trait]
pub trait Comparing: Send + Sync + 'static {
    /// Reports whether its partitions have all records of stray logs.
    async fn compare(&self, request: CompareRequest) -> CompareResponse;
}

impl Routes {
    /// Adds the service with which a broker answers [`Peers::compare_strays`].
    pub fn add_strays(&self, identity: Identity, broker: Arc<dyn Comparing>) {
        self.add(StraysServer::new(Service { identity, broker }).max_decoding_message_size(MAX_MESSAGE));
    }
}

impl Peers {
    /// Asks the leader `to` of partitions whether they have all records of stray logs. Releases up to 0.5.0 refuse.
    pub fn compare_strays(
        &self,
        to: NodeId,
        request: CompareRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<CompareResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Balance);
            let request = call.request(request);
            call.within(max_wait, StraysClient::new(call.channel()?).compare(request)).await
        })
    }
}

struct Service {
    identity: Identity,
    broker: Arc<dyn Comparing>,
}

#[async_trait]
impl Strays for Service {
    async fn compare(&self, request: Request<CompareRequest>) -> Result<Response<CompareResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.broker.compare(request.into_inner()).await))
    }
}
