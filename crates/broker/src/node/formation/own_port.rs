//! Chooses the port for other nodes when a controller on the same machine uses the configured one. The default is 9093,
//! which is also the controller's port in Kafka's own configuration files.

use std::io;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_config::listeners::is_any;
use milena_config::quorum::split_address;
use milena_listeners::sockets::{self, ListenError};
use milena_transport::ServerSocket;
use tracing::info;

/// Longest wait for the name resolution of a controller.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Opens the listener for other nodes at `host` and `port`. A node that is only a broker uses any free port if a
/// controller has that one, or if it is the default and a listener for clients has it.
pub(super) async fn open(
    config: &BrokerConfig,
    host: &str,
    port: u16,
) -> Result<(Vec<ServerSocket>, u16), ListenError> {
    let open = |port| sockets::open_for_peers(host, port, sockets::wildcard(config, port));
    if config.roles().controller {
        return open(port);
    }
    // Those listeners are bound, but do not listen yet: the system would allow the port here and refuse it there.
    let is_for_clients =
        !config.is_set("milena.peer.listener") && config.listeners().bind.iter().any(|it| it.port == port);
    let opened = match is_for_clients || is_a_controllers(config, host, port).await {
        true => open(0),
        false => match open(port) {
            Err(ListenError::Peers { source, .. })
                if source.kind() == io::ErrorKind::AddrInUse && !config.is_set("milena.peer.listener") =>
            {
                open(0)
            }
            opened => opened,
        },
    }?;
    if opened.1 != port && port != 0 {
        info!(
            port = opened.1,
            "port {port} is in use or belongs to a controller; using a free port for other nodes. To choose one, set milena.peer.listener"
        );
    }
    Ok(opened)
}

/// Whether one of the configured controllers runs on this machine and uses this port and address.
async fn is_a_controllers(config: &BrokerConfig, host: &str, port: u16) -> bool {
    let quorum = config.quorum();
    let controllers = quorum.voters.iter().map(|voter| &voter.address).chain(&quorum.bootstrap_servers);
    let same_port = controllers.filter_map(|address| split_address(address)).filter(|(_, it)| *it == port);
    let own = if is_any(host) { Vec::new() } else { resolve(host).await };
    for (controller, _) in same_port {
        let addresses = resolve(&controller).await;
        if addresses.iter().any(|address| is_own(*address) && (own.is_empty() || own.contains(address))) {
            return true;
        }
    }
    false
}

async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = tokio::time::timeout(TIMEOUT, milena_transport::look_up(&format!("{host}:0"))).await;
    found.ok().and_then(Result::ok).map(|found| found.iter().map(|it| it.ip()).collect()).unwrap_or_default()
}

/// Whether this machine has the address: only such an address can be bound.
fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(settings: &[(&str, &str)]) -> BrokerConfig {
        let settings = settings.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        BrokerConfig::new(settings.collect()).unwrap()
    }

    /// 9093 is the usual port for TLS.
    #[tokio::test]
    async fn broker_leaves_the_default_port_to_its_listener_for_clients() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let config = config(&[
            ("process.roles", "broker"),
            ("node.id", "2"),
            ("controller.quorum.bootstrap.servers", "localhost:1"),
            ("listeners", &format!("PLAINTEXT://127.0.0.1:{port}")),
        ]);
        assert_ne!(open(&config, "127.0.0.1", port).await.unwrap().1, port);
    }

    /// As with Kafka's `broker.properties` and `controller.properties` on one machine.
    #[tokio::test]
    async fn broker_leaves_the_port_of_a_controller_on_this_machine_to_it() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        drop(taken);
        let here = format!("localhost:{port}");
        for (roles, controller, host, want) in [
            ("broker", &*here, "0.0.0.0", true),
            ("broker", &*here, "127.0.0.1", true),
            ("broker", &*here, "127.0.0.2", false),
            ("broker", "localhost:1", "127.0.0.1", false),
            // An address reserved for documentation, which no machine has.
            ("broker", &*format!("192.0.2.1:{port}"), "127.0.0.1", false),
            ("broker,controller", &*here, "127.0.0.1", false),
        ] {
            let listener = format!("{host}:{port}");
            let config = config(&[
                ("process.roles", roles),
                ("node.id", "2"),
                ("controller.quorum.bootstrap.servers", controller),
                ("milena.peer.listener", &listener),
            ]);
            let (_sockets, found) = open(&config, host, port).await.unwrap();
            assert_eq!(found != port, want, "{roles} {controller} {host}");
        }
    }
}
