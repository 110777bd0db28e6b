//! Faults in the settings by which nodes recognise each other.

/// Fewest characters of a secret. An eavesdropper could guess a shorter one.
pub(crate) const SHORTEST: usize = 16;
/// Most secrets at a time: a new one and the one that it replaces.
pub(crate) const MOST: usize = 2;

/// Why nodes could not prove who they are.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A secret is too easy to guess.
    #[error(
        "milena.peer.secret needs at least {SHORTEST} characters; `openssl rand -base64 24` makes a good one"
    )]
    Short,
    /// More secrets than a change of the secret needs.
    #[error("milena.peer.secret has {0} secrets, separated by commas; {MOST} are the most")]
    Many(usize),
    /// There is nothing by which to recognise other nodes.
    #[error(
        "milena.peer.security={0} needs a secret that all nodes know: set milena.peer.secret to the same text on each; \
         `openssl rand -base64 24` makes one"
    )]
    Missing(String),
    /// The controller listener is configured as protected, and the settings have nothing to prove a node with.
    #[error(
        "listener {0} is configured as protected, but the nodes cannot recognise each other: that takes a keystore and a \
         truststore, or a username and password in the JAAS text. Add these, or set milena.peer.secret to the same text on \
         every node; `openssl rand -base64 24` makes one"
    )]
    NoProof(String),
    /// Clients are checked, and the settings have nothing to prove a node with.
    #[error(
        "clients are checked, but other nodes are not: any of them could join and read all records. Add this line to every \
         node, with the same text; `openssl rand -base64 24` makes one:\n  milena.peer.secret=SECRET\n\
         If the port for other nodes is open on purpose, set milena.peer.security=off"
    )]
    OpenPort,
    /// The login of the brokers is one that everyone knows.
    #[error(
        "the password of the brokers in the JAAS text is empty, so everyone could join as a node: give it a value, or set \
         milena.peer.secret to the same text on every node; `openssl rand -base64 24` makes one"
    )]
    EmptyPassword,
    /// Other nodes would refuse the certificate of this one.
    #[error(
        "listener {0} requires certificates of other nodes, and this node's is for servers only: issue it with \
         extendedKeyUsage=serverAuth,clientAuth, or set milena.peer.secret to the same text on every node"
    )]
    ServerCertificate(String),
    /// It is not known which certificates are those of nodes.
    #[error(transparent)]
    Access(#[from] milena_server_common::access::AccessError),
    /// Key or certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] milena_tls::Error),
    /// The rules for the names of certificates cannot be read.
    #[error("ssl.principal.mapping.rules: {0}")]
    Names(#[from] milena_security::InvalidRule),
    /// No key could be made.
    #[error("keys for connections between nodes: {0}")]
    Keys(#[from] milena_tls::rustls::Error),
}
