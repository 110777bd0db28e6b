//! Asks the node that runs on this machine whether its port for other nodes admits a connection without proof. A
//! setting that was altered in the running cluster may have opened it.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::time::Duration;

use milena_broker::NodePort;
use milena_config::BrokerConfig;
use milena_config::listeners::is_any;

const TIMEOUT: Duration = Duration::from_secs(2);
/// What a client of HTTP/2 without TLS begins with: the preface, and a frame of no settings.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Type of the frame that a server begins with.
const SETTINGS: u8 = 4;

/// The state of the port according to the settings, or open if the running node serves a connection without proof.
pub fn in_force(config: &BrokerConfig, expected: NodePort) -> NodePort {
    let is_open =
        || own_addresses(config).iter().any(|address| serves_without_proof(address).unwrap_or(false));
    match expected {
        NodePort::Closed(proof) if is_open() => NodePort::Open(Some(proof)),
        NodePort::Unused if is_open() => NodePort::Open(None),
        expected => expected,
    }
}

/// The addresses of the port on this machine. The settings may describe another machine, which is not contacted.
fn own_addresses(config: &BrokerConfig) -> Vec<SocketAddr> {
    let Some((host, port)) = &config.quorum().listen else { return Vec::new() };
    let addresses = (if is_any(host) { "localhost" } else { host.as_str() }, *port).to_socket_addrs();
    addresses.into_iter().flatten().filter(|address| UdpSocket::bind((address.ip(), 0)).is_ok()).collect()
}

fn serves_without_proof(address: &SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(GREETING)?;
    let mut frame_header = [0; 9];
    stream.read_exact(&mut frame_header)?;
    Ok(frame_header[3] == SETTINGS)
}
