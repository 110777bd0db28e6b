//! Both sides of `proto/registry.proto`. The calls share the balancer's connection, because schemas can be large.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use milena_quorum::Unreachable;
use tonic::{Request, Response, Status, async_trait};

use crate::MAX_MESSAGE;
use crate::generated::registry::schemas_client::SchemasClient;
use crate::generated::registry::schemas_server::{Schemas, SchemasServer};
pub use crate::generated::registry::{ChangeRequest, ChangeResponse};
use crate::identity::Identity;
use crate::network::{Call, calls};
use crate::routes::Routes;

/// Changes the registry, if this node leads its Raft group.
pub type ChangeSchemas = Arc<dyn Fn(ChangeRequest) -> BoxFuture<'static, ChangeResponse> + Send + Sync>;

struct Service(Identity, ChangeSchemas);

#[async_trait]
impl Schemas for Service {
    async fn change(&self, request: Request<ChangeRequest>) -> Result<Response<ChangeResponse>, Status> {
        self.0.check(&request)?;
        Ok(Response::new(self.1(request.into_inner()).await))
    }
}

impl Routes {
    /// Adds the service for changes of the schema registry.
    pub fn add_schemas(&self, identity: Identity, change: ChangeSchemas) {
        self.add(SchemasServer::new(Service(identity, change)).max_decoding_message_size(MAX_MESSAGE));
    }
}

calls! {
    /// Passes a change to the leader `to`. After an [`Unreachable`] it may or may not take effect.
    change_schemas(ChangeRequest) -> ChangeResponse = client.change on Balance;
}

fn client(call: &Call) -> Result<SchemasClient<tonic::transport::Channel>, Unreachable> {
    Ok(SchemasClient::new(call.channel()?).max_decoding_message_size(MAX_MESSAGE))
}
