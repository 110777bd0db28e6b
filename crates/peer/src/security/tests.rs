//! Connections between two nodes in every combination of modes and secrets.

use std::net::{SocketAddr, TcpListener};

use milena_transport::{Listener, Stream, connect_to};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::peer_stream::PeerStream;

fn security(node: u64, mode: Mode, secret: Option<&str>) -> PeerSecurity {
    let credentials = secret.map(|secret| {
        let secrets = NodeSecrets::new([(String::new(), secret.into())], []);
        Credentials::Secrets(secrets, RawKeys::generate().unwrap())
    });
    PeerSecurity::new(NodeId(node), mode, credentials)
}

fn listener() -> (Listener, SocketAddr) {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let address = socket.local_addr().unwrap();
    (Listener::new(socket).unwrap(), address)
}

/// One attempt of `one` to send `other` a word. Returns what `other` knows about `one`; `None` if there is no connection.
async fn attempt(one: &PeerSecurity, other: &PeerSecurity) -> Option<Option<NodeId>> {
    let (listener, address) = listener();
    let opening = async {
        let stream: Stream = connect_to(address).await.unwrap();
        let mut stream: PeerStream = one.protect(stream, "other:9093", Some(NodeId(2))).await.ok()?;
        stream.write_all(b"PRI").await.ok()?;
        stream.flush().await.ok()?;
        Some(stream)
    };
    let accepting = async {
        let mut stream = other.admit(listener.accept().await.unwrap()).await?;
        let mut word = [0; 3];
        stream.read_exact(&mut word).await.ok()?;
        assert_eq!(&word, b"PRI");
        Some(stream.caller.0)
    };
    let (opened, accepted) = tokio::join!(opening, accepting);
    opened.and(accepted)
}

#[tokio::test]
async fn who_reaches_whom() {
    const REFUSED: Option<Option<NodeId>> = None;
    const PLAIN: Option<Option<NodeId>> = Some(None);
    const PROVEN: Option<Option<NodeId>> = Some(Some(NodeId(1)));
    use Mode::{Allow, Off, Prefer, Require};
    for (one, other, want) in [
        ((Off, None), (Off, None), PLAIN),
        ((Off, Some("s")), (Allow, Some("s")), PLAIN),
        ((Allow, Some("s")), (Prefer, Some("s")), PLAIN),
        ((Prefer, Some("s")), (Allow, Some("s")), PROVEN),
        ((Prefer, Some("s")), (Require, Some("s")), PROVEN),
        ((Require, Some("s")), (Require, Some("s")), PROVEN),
        ((Off, None), (Require, Some("s")), REFUSED),
        ((Require, Some("s")), (Off, None), REFUSED),
        ((Require, Some("s")), (Require, Some("another")), REFUSED),
        ((Prefer, Some("s")), (Allow, Some("another")), REFUSED),
    ] {
        let (mode, secret) = one;
        let opening = security(1, mode, secret);
        let accepting = security(2, other.0, other.1);
        assert_eq!(attempt(&opening, &accepting).await, want, "{one:?} to {other:?}");
    }
}

#[tokio::test]
async fn node_that_prefers_encryption_goes_on_without_where_it_is_not_understood() {
    let (one, other) = (security(1, Mode::Prefer, Some("s")), security(2, Mode::Off, None));
    assert_eq!(attempt(&one, &other).await, None);
    assert_eq!(attempt(&one, &other).await, Some(None));
    one.set_mode(Mode::Require);
    assert_eq!(attempt(&one, &other).await, None);
}

#[tokio::test]
async fn unencrypted_connections_are_known_and_end_when_encryption_is_required() {
    let (one, other) = (security(1, Mode::Allow, Some("s")), security(2, Mode::Allow, Some("s")));
    let (listener, address) = listener();
    let stream = connect_to(address).await.unwrap();
    let mut opened = one.protect(stream, "other:9093", Some(NodeId(2))).await.unwrap();
    opened.write_all(b"P").await.unwrap();
    let accepted = other.admit(listener.accept().await.unwrap()).await.unwrap();
    assert_eq!(one.plain_links(), [NodeId(2)]);

    let outdated = one.outdated();
    one.set_mode(Mode::Prefer);
    outdated.await;
    other.set_mode(Mode::Require);
    assert_eq!(opened.read(&mut [0]).await.unwrap(), 0);
    drop((opened, accepted));
    assert_eq!(one.plain_links(), []);
}

#[tokio::test]
async fn first_request_reaches_a_node_that_cannot_encrypt() {
    let (one, other) = (security(1, Mode::Prefer, Some("s")), security(2, Mode::Off, None));
    let ((listener, address), mut connector) = (listener(), crate::purpose::Connector::control(&one, None));
    let opening = tonic::codegen::Service::call(&mut connector, format!("http://{address}").parse().unwrap());
    let (opened, first) =
        tokio::join!(opening, async { other.admit(listener.accept().await.unwrap()).await });
    assert!(first.is_none());
    opened.unwrap().inner_mut().write_all(b"P").await.unwrap();
    let mut second = other.admit(listener.accept().await.unwrap()).await.unwrap();
    assert_eq!(second.read_u8().await.unwrap(), b'P');
}
