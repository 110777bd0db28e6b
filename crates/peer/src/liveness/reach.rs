//! Connects to a peer whose name may have several addresses, of which it may use only one.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use milena_transport::{Stream, connect_to};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// Most addresses of one name that are tried.
const MOST: usize = 8;

/// Result of the attempts.
#[derive(Debug)]
pub(super) enum Reached {
    /// The first successful connection.
    Connected(Stream),
    /// Every address refused the connection.
    Refused,
    /// No connection, possibly because of the network.
    Unclear,
}

/// Tries all addresses concurrently, each for `max_wait`.
pub(super) async fn reach(addresses: &[SocketAddr], max_wait: Duration) -> Reached {
    let attempts = addresses.iter().take(MOST).map(|address| timeout(max_wait, connect_to(*address)));
    let mut attempts: FuturesUnordered<_> = attempts.collect();
    let mut failures = Vec::new();
    while let Some(attempt) = attempts.next().await {
        match attempt.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
            Ok(stream) => return Reached::Connected(stream),
            Err(error) => failures.push(error),
        }
    }
    if are_refusals(&failures) { Reached::Refused } else { Reached::Unclear }
}

/// Whether all these attempts were refused. An address of a family that this machine does not support says nothing:
/// `localhost` is ::1 in many hosts files on machines without IPv6.
fn are_refusals(failures: &[io::Error]) -> bool {
    let is_refusal = |error: &io::Error| error.kind() == ErrorKind::ConnectionRefused;
    let has_no_way = |error: &io::Error| {
        matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::NetworkUnreachable)
            || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
    };
    failures.iter().any(is_refusal) && failures.iter().all(|error| is_refusal(error) || has_no_way(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_gone_only_if_every_address_refuses() {
        use ErrorKind::{AddrNotAvailable, ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut};
        for (failures, want) in [
            (&[ConnectionRefused][..], true),
            (&[ConnectionRefused, ConnectionRefused], true),
            (&[NetworkUnreachable, ConnectionRefused], true),
            (&[AddrNotAvailable, ConnectionRefused], true),
            (&[ConnectionRefused, TimedOut], false),
            (&[HostUnreachable, ConnectionRefused], false),
            (&[NetworkUnreachable], false),
            (&[], false),
        ] {
            let errors: Vec<_> = failures.iter().map(|kind| io::Error::from(*kind)).collect();
            assert_eq!(are_refusals(&errors), want, "{failures:?}");
        }
    }

    #[tokio::test]
    async fn the_address_at_which_somebody_listens_is_found() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listens = listener.local_addr().unwrap();
        // Bound but not listening: the port refuses connections, and no other process can use it.
        let silent = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        silent.bind(&"127.0.0.1:0".parse::<SocketAddr>().unwrap().into()).unwrap();
        let refuses = silent.local_addr().unwrap().as_socket().unwrap();
        let max_wait = Duration::from_secs(10);
        match reach(&[refuses, listens], max_wait).await {
            Reached::Connected(stream) => assert_eq!(stream.peer_addr().unwrap(), listens),
            other => panic!("{other:?}"),
        }
        assert!(matches!(reach(&[refuses, refuses], max_wait).await, Reached::Refused));
        assert!(matches!(reach(&[], max_wait).await, Reached::Unclear));
    }
}
