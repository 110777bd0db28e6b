//! Nodes that recognise each other by certificates.

use std::net::IpAddr;
use std::sync::Arc;

use milena_quorum::NodeId;
use milena_tls::rustls::pki_types::CertificateDer;
use milena_tls::rustls::{ClientConfig, ServerConfig};

/// The certificate of a node, and its check of other nodes' certificates.
pub trait NodeCertificates: Send + Sync {
    /// For the next accepted connection. It must ask for a certificate of a trusted authority.
    fn server(&self) -> Arc<ServerConfig>;

    /// For the next opened connection.
    fn client(&self) -> Arc<ClientConfig>;

    /// Whether a certificate of a trusted authority is that of a node, and of `node` if given. Clients may have
    /// certificates of the same authority.
    fn is_of_node(&self, certificate: &CertificateDer<'_>, node: Option<NodeId>) -> bool;

    /// Whether the holder of another certificate of a trusted authority, at the address `from`, is permitted to be `node`.
    fn may_act_as_node(
        &self,
        _certificate: &CertificateDer<'_>,
        _node: Option<NodeId>,
        _from: IpAddr,
    ) -> bool {
        false
    }
}
