//! Opening connections.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::Stream;
use crate::simulated::network;

/// Connects to the first of `addresses` that accepts. All attempts together take at most `limit`: if packets are
/// dropped, as on the way to a container's own address, nothing else would end an attempt.
pub async fn connect(addresses: &[SocketAddr], limit: Duration) -> io::Result<Stream> {
    let mut last = io::ErrorKind::AddrNotAvailable.into();
    let each = limit / addresses.len().max(1) as u32;
    for address in addresses {
        match timeout(each, connect_to(*address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last = error,
            Err(_) => last = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(last)
}

pub async fn connect_to(address: SocketAddr) -> io::Result<Stream> {
    let simulated = network().map(|it| it.connect(address));
    match simulated {
        Some(connecting) => connecting.await.map(Stream::simulated),
        None => Stream::plain(TcpStream::connect(address).await?),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connects_to_the_first_address_that_accepts() {
        let open = TcpListener::bind("127.0.0.1:0").unwrap();
        let accepts = open.local_addr().unwrap();
        // Bound without listening: it refuses, and no other program can take the port.
        let closed = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        closed.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let refuses = closed.local_addr().unwrap().as_socket().unwrap();
        let limit = Duration::from_secs(10);
        for (addresses, want) in [
            (&[refuses, accepts][..], Ok(accepts)),
            (&[refuses, refuses], Err(io::ErrorKind::ConnectionRefused)),
            (&[], Err(io::ErrorKind::AddrNotAvailable)),
        ] {
            let found = connect(addresses, limit).await.and_then(|stream| stream.peer_addr());
            assert_eq!(found.map_err(|error| error.kind()), want, "{addresses:?}");
        }
    }
}
