//! Both sides of `proto/share.proto`. The calls have their own connection, so that they delay neither Raft nor changes of
//! the metadata.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_quorum::{NodeId, Unreachable};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, async_trait};

use crate::MAX_MESSAGE;
use crate::generated::share::share_partitions_client::SharePartitionsClient;
use crate::generated::share::share_partitions_server::{SharePartitions, SharePartitionsServer};
use crate::generated::share::share_state_client::ShareStateClient;
use crate::generated::share::share_state_server::{ShareState, ShareStateServer};
pub use crate::generated::share::{
    AcknowledgeRequest, AcknowledgeResponse, AcknowledgedRange, AppendDeadLettersRequest,
    AppendDeadLettersResponse, BlockingKey, InspectRequest, InspectResponse, Inspected, Partition,
    StoreRequest, StoreResponse, Waiting,
};
use crate::identity::Identity;
use crate::network::calls;
use crate::network::{Call, Peers, Purpose};

/// A node that may lead the Raft group `share`.
#[async_trait]
pub trait Storing: Send + Sync + 'static {
    /// Proposes a command.
    async fn store(&self, request: StoreRequest) -> StoreResponse;
}

/// A broker that leads partitions.
#[async_trait]
pub trait Leading: Send + Sync + 'static {
    /// Returns the offsets of partitions, and the records that a share group has in flight in them.
    async fn inspect(&self, request: InspectRequest) -> InspectResponse;

    /// Appends a batch to a dead letter queue, and waits for its in-sync replicas.
    async fn append_dead_letters(&self, request: AppendDeadLettersRequest) -> AppendDeadLettersResponse;

    /// Applies acknowledgements that have reached a former leader, and waits until they are stored. The default answers
    /// UNKNOWN_SERVER_ERROR.
    async fn acknowledge(&self, _: AcknowledgeRequest) -> AcknowledgeResponse {
        AcknowledgeResponse { code: -1 }
    }
}

/// The service of every node, for [`crate::Routes::add`].
pub fn share_state_service(identity: Identity, node: Arc<dyn Storing>) -> ShareStateServer<impl ShareState> {
    ShareStateServer::new(Service { identity, inner: node }).max_decoding_message_size(MAX_MESSAGE)
}

/// The service of brokers, for [`crate::Routes::add`].
pub fn share_partitions_service(
    identity: Identity,
    broker: Arc<dyn Leading>,
) -> SharePartitionsServer<impl SharePartitions> {
    SharePartitionsServer::new(Service { identity, inner: broker }).max_decoding_message_size(MAX_MESSAGE)
}

struct Service<T: ?Sized> {
    identity: Identity,
    inner: Arc<T>,
}

#[async_trait]
impl ShareState for Service<dyn Storing> {
    async fn store(&self, request: Request<StoreRequest>) -> Result<Response<StoreResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.inner.store(request.into_inner()).await))
    }
}

#[async_trait]
impl SharePartitions for Service<dyn Leading> {
    async fn acknowledge(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> Result<Response<AcknowledgeResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.inner.acknowledge(request.into_inner()).await))
    }

    async fn inspect(&self, request: Request<InspectRequest>) -> Result<Response<InspectResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.inner.inspect(request.into_inner()).await))
    }

    async fn append_dead_letters(
        &self,
        request: Request<AppendDeadLettersRequest>,
    ) -> Result<Response<AppendDeadLettersResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.inner.append_dead_letters(request.into_inner()).await))
    }
}

calls! {
    /// Asks the leader `to` of partitions about a share group.
    inspect_shares(InspectRequest) -> InspectResponse = client.inspect on Shares;
    /// Passes acknowledgements to the leader `to`. After an [`Unreachable`] they may or may not count.
    acknowledge_shares(AcknowledgeRequest) -> AcknowledgeResponse = client.acknowledge on Shares;
    /// Sends a batch to the leader `to` of a dead letter queue. After an [`Unreachable`] it may or may not be written.
    append_dead_letters(AppendDeadLettersRequest) -> AppendDeadLettersResponse = client.append_dead_letters on Shares;
}

impl Peers {
    /// Proposes a command to the leader `to` of the Raft group `share`. After an [`Unreachable`] it may or may not take
    /// effect.
    pub fn store_shares(
        &self,
        to: NodeId,
        request: StoreRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<StoreResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Shares);
            let request = call.request(request);
            // The answer has the state of each share partition that is taken over.
            let mut client = ShareStateClient::new(call.channel()?).max_decoding_message_size(usize::MAX);
            call.within(max_wait, client.store(request)).await
        })
    }
}

fn client(call: &Call) -> Result<SharePartitionsClient<Channel>, Unreachable> {
    Ok(SharePartitionsClient::new(call.channel()?).max_decoding_message_size(MAX_MESSAGE))
}
