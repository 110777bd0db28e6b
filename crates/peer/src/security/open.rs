//! The end that opens a connection.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use milena_host::Instant;
use milena_quorum::NodeId;
use milena_tls::names_host;
use milena_transport::Stream;
use tokio::time::timeout;

use super::greeting::{Answer, Greeting};
use super::{Credentials, Mode, PeerSecurity};
use crate::peer_stream::PeerStream;
use crate::purpose::CONNECT_INTERVAL;
use crate::reach::{LOOK_UP_WAIT, reach};

/// Time limit for the TLS handshake and mutual authentication.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node to which no encrypted connection was possible gets unencrypted ones.
const PLAIN_FOR: Duration = Duration::from_secs(1);
/// Secrets need no host names.
const ANY_HOST: &str = "node";

/// Addresses to which no encrypted connection was possible, with the time until which they get unencrypted ones.
pub(super) type PlainAddresses = BTreeMap<String, Instant>;

impl PeerSecurity {
    /// Protects a connection to `address` that has just been opened, as the mode says. `to` is the node there, if known.
    ///
    /// # Errors
    /// If the other end is not a node of the cluster, or does not understand an encrypted connection. In [`Mode::Prefer`]
    /// the next attempt is then unencrypted.
    pub(crate) async fn protect(
        &self,
        stream: Stream,
        address: &str,
        to: Option<NodeId>,
    ) -> io::Result<PeerStream> {
        let mode = self.mode();
        let credentials = self.shared.credentials.as_ref().filter(|_| mode.opens_encrypted());
        let is_plain = self.falls_back_at(address);
        let Some(credentials) = credentials.filter(|_| !is_plain) else {
            return Ok(PeerStream::opened(stream, to.map(|node| self.shared.links.count(node))));
        };
        let protecting = self.encrypt(stream, credentials, address, to);
        let protected = timeout(TIMEOUT, protecting).await.unwrap_or(Err(ErrorKind::TimedOut.into()));
        if let Err(error) = &protected {
            self.note_failure(address, error);
        }
        Ok(PeerStream::opened(protected?, None))
    }

    /// Whether the node at `address` can protect connections by now.
    pub(crate) async fn is_understood_at(&self, address: &str, node: NodeId) -> bool {
        let Some(credentials) = &self.shared.credentials else { return false };
        let attempt = async {
            let stream = reach(address, LOOK_UP_WAIT, CONNECT_INTERVAL).await.stream()?;
            self.encrypt(stream, credentials, address, Some(node)).await
        };
        let is_understood = timeout(TIMEOUT, attempt).await.is_ok_and(|attempt| attempt.is_ok());
        if is_understood {
            self.shared.plain.lock().unwrap().remove(address);
        }
        is_understood
    }

    async fn encrypt(
        &self,
        stream: Stream,
        credentials: &Credentials,
        address: &str,
        to: Option<NodeId>,
    ) -> io::Result<Stream> {
        let (config, host) = match credentials {
            Credentials::Secrets(_, keys) => (keys.client.clone(), ANY_HOST),
            Credentials::Certificates(certificates) => (certificates.client(), host(address)),
        };
        let mut stream = stream.encrypt(config, host).await?;
        let material = stream.keying_material(MATERIAL).ok_or(ErrorKind::Unsupported)?;
        let node = self.shared.node;
        let proofs = match credentials {
            Credentials::Secrets(secrets, _) => secrets.prove(&material, node.0),
            Credentials::Certificates(_) => Vec::new(),
        };
        Greeting { node, proofs }.send(&mut stream).await?;
        let answer = Answer::receive(&mut stream).await.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => {
                refused("the other node does not accept this one's secret or certificate")
            }
            _ => error,
        })?;
        let is_node = match (credentials, answer) {
            (Credentials::Secrets(secrets, _), Answer::BySecret(at, code)) => {
                secrets.is_answer(&material, node.0, at, &code)
            }
            (Credentials::Certificates(certificates), Answer::ByCertificate) => {
                // The id of the node at an address may not be known yet.
                let at = stream.peer_addr()?.ip();
                stream.peer_certificate().is_some_and(|it| {
                    names_host(it, host)
                        || certificates.is_of_node(it, to)
                        || certificates.may_act_as_node(it, to, at)
                })
            }
            _ => false,
        };
        if is_node {
            Ok(stream)
        } else {
            Err(refused("the other end does not prove that it is a node of the cluster"))
        }
    }

    /// Whether the next connection to `address` is unencrypted, because an encrypted one has just failed.
    pub(crate) fn falls_back_at(&self, address: &str) -> bool {
        self.mode() != Mode::Require
            && self.shared.plain.lock().unwrap().get(address).is_some_and(|until| *until > Instant::now())
    }

    /// Records a node that does not understand encryption, such as one of an earlier release, or does not recognise
    /// this one.
    fn note_failure(&self, address: &str, error: &io::Error) {
        use ErrorKind::{ConnectionAborted, ConnectionReset, InvalidData, PermissionDenied, UnexpectedEof};
        let reasons = [InvalidData, UnexpectedEof, ConnectionReset, ConnectionAborted, PermissionDenied];
        if reasons.contains(&error.kind()) {
            let (now, mut plain) = (Instant::now(), self.shared.plain.lock().unwrap());
            plain.retain(|_, until| *until > now);
            plain.insert(address.to_owned(), now + PLAIN_FOR);
        }
    }
}

/// Label of the bytes that both ends of a connection derive from its keys.
pub(super) const MATERIAL: &[u8] = b"EXPORTER-milena-node";

/// The host of `host:port`, without the brackets of IPv6.
fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

fn refused(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, reason)
}
