//! Both sides of `proto/listings.proto`. The calls share the balancer's connection.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_quorum::{NodeId, Unreachable};
use tonic::{Request, Response, Status, async_trait};

use crate::MAX_MESSAGE;
use crate::generated::listings::listings_client::ListingsClient;
use crate::generated::listings::listings_server::{Listings, ListingsServer};
pub use crate::generated::listings::{FindRequest, FindResponse, Found, Listing, Reader};
use crate::identity::Identity;
use crate::network::{Peers, Purpose};
use crate::routes::Routes;

/// Makes a leader's answer.
pub type FindListings = Arc<dyn Fn(FindRequest) -> BoxFuture<'static, FindResponse> + Send + Sync>;

struct Service {
    identity: Identity,
    find: FindListings,
}

#[async_trait]
impl Listings for Service {
    async fn find(&self, request: Request<FindRequest>) -> Result<Response<FindResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new((self.find)(request.into_inner()).await))
    }
}

impl Routes {
    /// Adds the service that tells which offsets clients have listed.
    pub fn add_listings(&self, identity: Identity, find: FindListings) {
        self.add(ListingsServer::new(Service { identity, find }).max_decoding_message_size(MAX_MESSAGE));
    }
}

impl Peers {
    /// Asks the broker `to` which offsets some clients have listed.
    pub fn find_listings(
        &self,
        to: NodeId,
        request: FindRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<FindResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Balance);
            let request = call.request(request);
            let mut client = ListingsClient::new(call.channel()?).max_decoding_message_size(MAX_MESSAGE);
            call.within(max_wait, client.find(request)).await
        })
    }
}
