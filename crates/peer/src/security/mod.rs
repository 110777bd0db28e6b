//! Authentication and encryption of connections between nodes.
//!
//! A connection that begins with a TLS handshake is encrypted. Its two ends then prove that they are nodes of the
//! cluster, by a common secret or by their certificates, before any request is read. [`Mode`] says whether unencrypted
//! connections, which prove nothing, are accepted as well.

mod accept;
mod certificates;
mod greeting;
mod kafka_client;
mod links;
mod mode;
mod open;
mod refusals;
#[cfg(test)]
mod tests;

use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, OnceLock};

use milena_quorum::NodeId;
use milena_security::NodeSecrets;
use milena_tls::RawKeys;
use milena_transport::Stream;
use tokio::sync::{mpsc, watch};

pub use certificates::NodeCertificates;
pub use mode::Mode;

pub(crate) use links::Counted;

use links::Links;
use open::PlainAddresses;
use refusals::Refusals;

/// How this node proves to others that it belongs to the cluster.
pub enum Credentials {
    /// By secrets that other nodes know as well.
    Secrets(NodeSecrets, RawKeys),
    Certificates(Arc<dyn NodeCertificates>),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secrets(..) => "Secrets",
            Self::Certificates(_) => "Certificates",
        })
    }
}

/// Protection of the connections between this node and others. Clones share it.
#[derive(Clone, Debug)]
pub struct PeerSecurity {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    node: NodeId,
    credentials: Option<Credentials>,
    current: watch::Sender<Current>,
    links: Arc<Links>,
    plain: Mutex<PlainAddresses>,
    refusals: Refusals,
    /// See [`PeerSecurity::pass_on_kafka_clients`].
    kafka_clients: OnceLock<Option<mpsc::Sender<Stream>>>,
}

/// What new connections depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Current {
    mode: Mode,
    /// Increases when a node that could not encrypt has learnt it.
    round: u64,
}

impl PeerSecurity {
    /// The protection of `node`. Without credentials every mode is [`Mode::Off`].
    pub fn new(node: NodeId, mode: Mode, credentials: Option<Credentials>) -> Self {
        let mode = if credentials.is_some() { mode } else { Mode::Off };
        let shared = Shared {
            node,
            credentials,
            current: watch::Sender::new(Current { mode, round: 0 }),
            links: Arc::default(),
            plain: Mutex::default(),
            refusals: Refusals::default(),
            kafka_clients: OnceLock::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Unencrypted connections, open to everyone.
    pub fn off(node: NodeId) -> Self {
        Self::new(node, Mode::Off, None)
    }

    /// Whether this node can prove that it belongs to the cluster.
    pub fn has_credentials(&self) -> bool {
        self.shared.credentials.is_some()
    }

    /// Says where connections with Kafka's protocol go; with `None` they are refused. A node with credentials always
    /// refuses them. Until this call, others close them, so that clients try again.
    pub fn pass_on_kafka_clients(&self, to: Option<mpsc::Sender<Stream>>) {
        self.shared.kafka_clients.get_or_init(|| to);
    }

    pub fn mode(&self) -> Mode {
        self.shared.current.borrow().mode
    }

    /// Nodes to which this one has opened unencrypted connections that are still open.
    pub fn plain_links(&self) -> Vec<NodeId> {
        self.shared.links.plain()
    }

    /// Changes the mode. Outgoing streams are soon reopened if the new mode changes whether they are encrypted.
    /// Accepted ones end if they are no longer allowed.
    pub(crate) fn set_mode(&self, mode: Mode) {
        if self.has_credentials() {
            self.shared.current.send_if_modified(|now| std::mem::replace(&mut now.mode, mode) != mode);
        }
    }

    /// Ends the streams that this node has opened, so that they are opened anew and encrypted where that has become
    /// possible.
    pub(crate) fn begin_round(&self) {
        self.shared.current.send_modify(|now| now.round += 1);
    }

    /// Resolves when a connection that is opened now may be of the wrong kind, encrypted or not.
    pub(crate) fn outdated(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut current = self.shared.current.subscribe();
        let kind = |current: &Current| (current.mode.opens_encrypted(), current.round);
        let now = kind(&current.borrow_and_update());
        async move {
            if current.wait_for(|current| kind(current) != now).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
