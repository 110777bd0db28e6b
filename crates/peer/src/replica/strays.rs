//! Both sides of the service `Strays` of `proto/replica.proto`.

use std::sync::Arc;

use milena_quorum::Unreachable;
use tonic::{Request, Response, Status, async_trait};

use super::message::{CompareRequest, CompareResponse};
use crate::MAX_MESSAGE;
use crate::generated::replica::strays_client::StraysClient;
use crate::generated::replica::strays_server::{Strays, StraysServer};
use crate::identity::Identity;
use crate::network::{Call, calls};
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

calls! {
    /// Asks the leader `to` of partitions whether they have all records of stray logs.
    compare_strays(CompareRequest) -> CompareResponse = client.compare on Balance;
}

fn client(call: &Call) -> Result<StraysClient<tonic::transport::Channel>, Unreachable> {
    Ok(StraysClient::new(call.channel()?))
}
