//! Reads the security settings as a start does, without opening a port or changing a file.

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_listeners::peer::credentials::Proving;
use milena_listeners::peer::node_port::NodePort;
use milena_listeners::sockets::{self, ListenError};
use milena_monitoring::http;
use milena_peer::Addresses;
use milena_server_common::access::Access;
use milena_server_common::view::View;

use super::start;

/// How the port for other nodes is protected at the next start; `None` if the node opens none.
///
/// # Errors
/// The one with which the node would refuse to start.
pub fn check_security(config: &BrokerConfig) -> Result<Option<NodePort>, ListenError> {
    sockets::check(config)?;
    http::check(config)?;
    Access::new(config, Arc::new(View::new(Arc::default())))?;
    if config.quorum().listen.is_none() {
        return Ok(None);
    }
    let proving = Proving::load(config, start::earlier_run(config), &Addresses::default());
    Ok(Some(proving.map_err(|error| ListenError::Credentials(Box::new(error)))?.port))
}
