//! The end that accepts a connection.

use std::io::{self, ErrorKind};
use std::time::Duration;

use milena_quorum::NodeId;
use milena_transport::{Accepted, Stream};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::greeting::{Answer, Greeting};
use super::kafka_client;
use super::open::MATERIAL;
use super::{Credentials, PeerSecurity};
use crate::descriptor::closed_first;
use crate::peer_stream::{EndedWithMode, PeerStream};

/// First byte of a TLS handshake.
const TLS: u8 = 22;
/// Time limit for another node to authenticate.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection was refused.
#[derive(Debug, thiserror::Error)]
enum Refused {
    #[error("it is not encrypted, and milena.peer.security is require")]
    Plain,
    #[error(
        "it is encrypted, and this node has neither milena.peer.secret nor another way to prove who it is"
    )]
    Encrypted,
    #[error(
        "node {0} does not know the secret of this cluster: set the same milena.peer.secret on all nodes, or \
         without it the same password of brokers in the JAAS text"
    )]
    Secret(NodeId),
    #[error(
        "its certificate is not that of node {0}; if it is a node, add its principal to super.users, or set the same \
         milena.peer.secret on all nodes"
    )]
    Certificate(NodeId),
    #[error("it speaks Kafka's protocol; clients must use a listener of a broker")]
    Kafka,
    #[error("{0}")]
    Broken(#[from] io::Error),
}

impl PeerSecurity {
    /// Opens an accepted connection, if it is allowed; the log says why not.
    pub(crate) async fn admit(&self, accepted: Accepted) -> Option<PeerStream> {
        let address = accepted.peer().ip();
        let judged = timeout(TIMEOUT, self.judge(accepted)).await;
        match judged.unwrap_or_else(|_| Err(io::Error::from(ErrorKind::TimedOut).into())) {
            Ok(stream) => stream,
            // A node that has stopped, or a check whether the port is open.
            Err(Refused::Broken(error)) if error.kind() != ErrorKind::InvalidData => {
                tracing::debug!(%address, %error, "connection of another node did not begin");
                None
            }
            Err(refused) => {
                self.shared.refusals.log(address.to_canonical(), refused);
                None
            }
        }
    }

    async fn judge(&self, accepted: Accepted) -> Result<Option<PeerStream>, Refused> {
        let mut first = [0];
        if accepted.peek(&mut first).await? == 0 {
            return Ok(None);
        }
        let (mode, credentials) = (self.mode(), self.shared.credentials.as_ref());
        if first[0] == TLS {
            let credentials = credentials.filter(|_| mode.accepts_encrypted()).ok_or(Refused::Encrypted)?;
            let (stream, node) = self.greet(accepted, credentials).await?;
            return Ok(Some(PeerStream::accepted(stream, Some(node), None)));
        }
        if first[0] == kafka_client::FIRST_BYTE {
            let mut stream = accepted.open().await?;
            match self.shared.kafka_clients.get() {
                _ if credentials.is_some() => {}
                Some(None) => {}
                Some(Some(clients)) => {
                    let _ = clients.send(stream).await;
                    return Ok(None);
                }
                None => return Ok(None),
            }
            stream.read_u8().await?;
            let _ = kafka_client::refuse(stream).await;
            return Err(Refused::Kafka);
        }
        if !mode.accepts_plain() {
            return Err(Refused::Plain);
        }
        // Only a node with credentials can require encryption later.
        let ending = credentials.map(|_| self.end_when_required(&accepted)).transpose()?;
        Ok(Some(PeerStream::accepted(accepted.open().await?, None, ending)))
    }

    async fn greet(
        &self,
        accepted: Accepted,
        credentials: &Credentials,
    ) -> Result<(Stream, NodeId), Refused> {
        let config = match credentials {
            Credentials::Secrets(_, keys) => keys.server.clone(),
            Credentials::Certificates(certificates) => certificates.server(),
        };
        let mut stream = accepted.open_tls(config).await?;
        let first = [stream.read_u8().await?];
        if first[0] == kafka_client::FIRST_BYTE {
            let _ = kafka_client::refuse(stream).await;
            return Err(Refused::Kafka);
        }
        let Greeting { node, proofs } = Greeting::receive(&mut first.as_slice().chain(&mut stream)).await?;
        let answer = match credentials {
            Credentials::Secrets(secrets, _) => {
                let material = stream.keying_material(MATERIAL).ok_or(Refused::Secret(node))?;
                let (at, code) = secrets.judge(&material, node.0, &proofs).ok_or(Refused::Secret(node))?;
                Answer::BySecret(at, code)
            }
            Credentials::Certificates(certificates) => {
                let from = stream.peer_addr()?.ip();
                match stream.peer_certificate().is_some_and(|it| {
                    certificates.is_of_node(it, Some(node))
                        || certificates.may_act_as_node(it, Some(node), from)
                }) {
                    true => Answer::ByCertificate,
                    false => return Err(Refused::Certificate(node)),
                }
            }
        };
        answer.send(&mut stream).await?;
        Ok((stream, node))
    }

    /// Ends an unencrypted connection as soon as the mode requires encryption.
    fn end_when_required(&self, accepted: &Accepted) -> io::Result<EndedWithMode> {
        let socket = accepted.ender()?.with_descriptor(closed_first);
        let mut current = self.shared.current.subscribe();
        let ending = tokio::spawn(async move {
            if current.wait_for(|current| !current.mode.accepts_plain()).await.is_ok() {
                socket.end();
            }
        });
        Ok(EndedWithMode(ending))
    }
}
