//! Both sides of `proto/zone.proto`.

use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_quorum::{NodeId, Unreachable};
use tonic::{Request, Response, Status, async_trait};

use crate::generated::zone::zone_client::ZoneClient;
use crate::generated::zone::zone_server::{Zone, ZoneServer};
use crate::generated::zone::{RackRequest, RackResponse};
use crate::identity::Identity;
use crate::network::{Peers, Purpose};
use crate::routes::Routes;

struct Service {
    identity: Identity,
    rack: Option<String>,
}

#[async_trait]
impl Zone for Service {
    async fn rack(&self, request: Request<RackRequest>) -> Result<Response<RackResponse>, Status> {
        self.identity.check(&request)?;
        Ok(Response::new(RackResponse { rack: self.rack.clone() }))
    }
}

impl Routes {
    /// Adds the service that tells this node's rack.
    pub fn add_zone(&self, identity: Identity, rack: Option<String>) {
        self.add(ZoneServer::new(Service { identity, rack }));
    }
}

impl Peers {
    /// Asks the node `to` for its rack. The call shares the balancer's connection, on which nothing is urgent.
    pub fn rack(&self, to: NodeId, max_wait: Duration) -> BoxFuture<'_, Result<Option<String>, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Balance);
            let request = call.request(RackRequest {});
            let mut client = ZoneClient::new(call.channel()?);
            call.within(max_wait, client.rack(request)).await.map(|response| response.rack)
        })
    }
}
