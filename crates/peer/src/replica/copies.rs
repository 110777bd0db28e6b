//! Both sides of the service `Copies` of `proto/replica.proto`.

use std::sync::Arc;

use milena_quorum::Unreachable;
use tonic::{Request, Response, Status, async_trait};

use super::LONGEST_MESSAGE;
use super::message::{EndsRequest, EndsResponse, ReadRequest, ReadResponse};
use crate::MAX_MESSAGE;
use crate::generated::replica::copies_client::CopiesClient;
use crate::generated::replica::copies_server::{Copies, CopiesServer};
use crate::identity::Identity;
use crate::network::{Call, calls};
use crate::routes::Routes;

/// A broker with replicas.
#[async_trait]
pub trait CopyHolder: Send + Sync + 'static {
    /// Reads batches of a replica, or their digest.
    async fn read(&self, request: ReadRequest) -> ReadResponse;

    /// Tells where its logs end.
    async fn ends(&self, request: EndsRequest) -> EndsResponse;
}

impl Routes {
    /// Adds the service with which a broker answers [`Peers::read_copy`] and [`Peers::ends_of_copies`].
    pub fn add_copies(&self, identity: Identity, broker: Arc<dyn CopyHolder>) {
        self.add(CopiesServer::new(Service { identity, broker }).max_decoding_message_size(MAX_MESSAGE));
    }
}

struct Service {
    identity: Identity,
    broker: Arc<dyn CopyHolder>,
}

#[async_trait]
impl Copies for Service {
    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<ReadResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.broker.read(request.into_inner()).await))
    }

    async fn ends(&self, request: Request<EndsRequest>) -> Result<Response<EndsResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.broker.ends(request.into_inner()).await))
    }
}

calls! {
    /// See [`CopyHolder::read`].
    read_copy(ReadRequest) -> ReadResponse = client.read on Balance;
    /// See [`CopyHolder::ends`].
    ends_of_copies(EndsRequest) -> EndsResponse = client.ends on Balance;
}

fn client(call: &Call) -> Result<CopiesClient<tonic::transport::Channel>, Unreachable> {
    Ok(CopiesClient::new(call.channel()?).max_decoding_message_size(LONGEST_MESSAGE))
}
