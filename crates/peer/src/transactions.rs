//! Both sides of `proto/transactions.proto`: requests between partition leaders and the transaction coordinator.
//!
//! They have a separate connection of the bulk kind, so that markers neither wait for replication nor delay Raft.
//! The broker makes the decisions.

use std::sync::Arc;

use milena_quorum::Unreachable;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, async_trait};

use crate::MAX_MESSAGE;
use crate::generated::transactions::transactions_client::TransactionsClient;
use crate::generated::transactions::transactions_server::{Transactions, TransactionsServer};
use crate::identity::Identity;
use crate::network::Call;
use crate::network::calls;

/// The messages of the service.
pub mod message {
    pub use crate::generated::transactions::{
        EnlistRequest, EnlistResponse, EnlistedPartition, Marker, MarkerResult, Partition,
        WriteMarkersRequest, WriteMarkersResponse,
    };
}

use message::{EnlistRequest, EnlistResponse, WriteMarkersRequest, WriteMarkersResponse};

/// A broker that leads partitions and may coordinate transactions.
#[async_trait]
pub trait Transactional: Send + Sync + 'static {
    /// Writes markers to partitions that this broker leads; returns one result per marker, with one code per partition.
    async fn write_markers(&self, request: WriteMarkersRequest) -> WriteMarkersResponse;

    /// Adds partitions to a transaction that this broker coordinates, or verifies that they belong to it; returns one
    /// code per partition.
    async fn enlist(&self, request: EnlistRequest) -> EnlistResponse;
}

/// The service, for [`crate::Routes::add`].
pub fn transactions_service(
    identity: Identity,
    broker: Arc<dyn Transactional>,
) -> TransactionsServer<impl Transactions> {
    TransactionsServer::new(Service { identity, broker })
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}

struct Service {
    identity: Identity,
    broker: Arc<dyn Transactional>,
}

#[async_trait]
impl Transactions for Service {
    async fn write_markers(
        &self,
        request: Request<WriteMarkersRequest>,
    ) -> Result<Response<WriteMarkersResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.broker.write_markers(request.into_inner()).await))
    }

    async fn enlist(&self, request: Request<EnlistRequest>) -> Result<Response<EnlistResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(self.broker.enlist(request.into_inner()).await))
    }
}

calls! {
    /// Asks `to` to write markers. After an [`Unreachable`] they may or may not be written; they are sent again.
    write_markers(WriteMarkersRequest) -> WriteMarkersResponse = client.write_markers on Transactions;
    /// Asks the coordinator `to` to add partitions to a transaction. After an [`Unreachable`] they may or may not be
    /// added; adding them again is harmless.
    enlist(EnlistRequest) -> EnlistResponse = client.enlist on Transactions;
}

fn client(call: &Call) -> Result<TransactionsClient<Channel>, Unreachable> {
    let client = TransactionsClient::new(call.channel()?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE))
}
