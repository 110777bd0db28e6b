//! Decides how the port for other nodes is protected from the start of a node until its cluster says otherwise.

use milena_config::BrokerConfig;
use milena_config::listeners::SecurityProtocol;
use milena_peer::security::Mode;

use crate::peer::credentials::NodeProof;
use crate::peer::credentials_error::CredentialsError;

/// What the data directory says about a node's earlier runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlierRun {
    /// The node has not been in a cluster.
    None,
    /// It required protection of other nodes.
    Protected,
    /// It did not, or it ran a release that kept no note of this. Other nodes may be unable to prove who they are.
    Unprotected,
}

/// The port for other nodes at the start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodePort {
    /// Only nodes that have this proof are let in.
    Closed(NodeProof),
    /// All connections are refused: the settings ask for protection, have no proof, and name no other node.
    Unused,
    /// Everyone is let in until all nodes of the cluster recognise each other by this proof.
    Closing(NodeProof),
    /// Everyone is let in, because there is no proof or because `milena.peer.security` says so.
    Open(Option<NodeProof>),
}

impl NodePort {
    /// Fails if the settings ask for a protection that the node cannot give.
    pub fn of(config: &BrokerConfig, earlier: EarlierRun) -> Result<Self, CredentialsError> {
        let proof = NodeProof::of(config)?;
        let is_alone = !config.quorum().names_others(config.node_id());
        let (chosen, must_close) = (config.peer_security().parse().ok(), must_be_closed(config));
        let is_open_on_purpose = chosen.is_some_and(|mode| mode != Mode::Require);
        if must_close
            && !is_open_on_purpose
            && config.quorum().listen.is_some()
            && NodeProof::is_public(config)
        {
            return Err(CredentialsError::EmptyPassword);
        }
        Ok(match (chosen, proof) {
            (Some(mode), None) if mode >= Mode::Prefer => {
                return Err(CredentialsError::Missing(mode.name().to_owned()));
            }
            (Some(Mode::Require), Some(proof)) => Self::Closed(proof),
            (Some(_), _) => Self::Open(proof),
            (None, Some(proof)) => match earlier {
                EarlierRun::Protected => Self::Closed(proof),
                EarlierRun::None if proof == NodeProof::Secret || is_alone || must_close => {
                    Self::Closed(proof)
                }
                // Its controllers have nothing to prove themselves with, so the port would never close.
                EarlierRun::Unprotected
                    if must_close
                        && proof != NodeProof::Secret
                        && !config.roles().controller
                        && !listeners_ask_for_protection(config) =>
                {
                    return Err(CredentialsError::OpenPort);
                }
                _ => Self::Closing(proof),
            },
            (None, None) if !must_close => Self::Open(None),
            (None, None) if is_alone => Self::Unused,
            (None, None) => {
                let listener = protected_controller_listener(config);
                return Err(listener
                    .map_or(CredentialsError::OpenPort, |it| CredentialsError::NoProof(it.to_owned())));
            }
        })
    }

    /// Whether nodes without a proof are refused.
    pub fn is_closed(self) -> bool {
        matches!(self, Self::Closed(_) | Self::Unused)
    }

    /// The mode of the connections to other nodes at the start.
    pub fn mode(self, config: &BrokerConfig) -> Mode {
        if self.is_closed() { Mode::Require } else { config.peer_security().parse().unwrap_or(Mode::Prefer) }
    }
}

/// Whether the settings protect anything that a strange node could get around.
pub fn must_be_closed(config: &BrokerConfig) -> bool {
    config.checks_clients() || listeners_ask_for_protection(config)
}

/// Whether Kafka's listener settings say that the port for other nodes is protected. A controller listener with
/// `PLAINTEXT` says that it is not: dedicated controllers then have nothing to prove themselves with.
pub fn listeners_ask_for_protection(config: &BrokerConfig) -> bool {
    match config.listeners().controller_protocol {
        Some(_) => protected_controller_listener(config).is_some(),
        None => matches!(NodeProof::of(config), Ok(Some(NodeProof::Login | NodeProof::Certificate))),
    }
}

fn protected_controller_listener(config: &BrokerConfig) -> Option<&str> {
    let (name, protocol) = config.listeners().controller_protocol.as_ref()?;
    (*protocol != SecurityProtocol::Plaintext).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093";
    const ALONE: &str = "controller.quorum.voters=1@a:9093";
    const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    const KEY: &str = "ssl.keystore.location=node.pem";
    const TRUST: &str = "ssl.truststore.location=ca.pem";

    fn port(protocol: &str, more: &[&str], earlier: EarlierRun) -> Result<NodePort, String> {
        let map = format!("listener.security.protocol.map=SSL:SSL,CONTROLLER:{protocol}");
        let base = [
            "node.id=1",
            "listeners=SSL://:9092,CONTROLLER://:9093",
            "controller.listener.names=CONTROLLER",
            "inter.broker.listener.name=SSL",
            KEY,
            &map,
        ];
        let pairs = base.iter().chain(more).filter_map(|line| line.split_once('='));
        let config = BrokerConfig::new(pairs.map(|(name, it)| (name.to_owned(), it.to_owned())).collect());
        NodePort::of(&config.unwrap(), earlier).map_err(|error| error.to_string())
    }

    #[test]
    fn empty_password_of_the_brokers_stops_the_start() {
        let login = |password: &str| {
            format!(
                "listener.name.controller.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required username=b password=\"{password}\";"
            )
        };
        let (empty, given, secret) = (login(""), login("Kx72"), "milena.peer.secret=0123456789abcdef");
        for (more, earlier, want) in [
            (&[THREE, &empty][..], EarlierRun::None, Err(CredentialsError::EmptyPassword.to_string())),
            (&[THREE, &given], EarlierRun::None, Ok(NodePort::Closed(NodeProof::Login))),
            (&[THREE, &empty, secret], EarlierRun::None, Ok(NodePort::Closed(NodeProof::Secret))),
            (&[THREE, &empty], EarlierRun::Unprotected, Err(CredentialsError::EmptyPassword.to_string())),
        ] {
            assert_eq!(port("SASL_PLAINTEXT", more, earlier), want, "{more:?} {earlier:?}");
        }
    }

    #[test]
    fn port_is_closed_from_the_start_unless_other_nodes_may_lack_a_proof() {
        use EarlierRun::{Protected, Unprotected};
        use NodePort::{Closed, Closing, Open, Unused};
        use NodeProof::{Certificate, Secret};
        let (new, secret) = (EarlierRun::None, "milena.peer.secret=0123456789abcdef");
        let no_proof = Err(CredentialsError::NoProof("CONTROLLER".to_owned()).to_string());
        let open = Err(CredentialsError::OpenPort.to_string());
        for (protocol, more, earlier, want) in [
            ("SSL", &[THREE, TRUST][..], new, Ok(Closed(Certificate))),
            ("SSL", &[THREE, TRUST], Protected, Ok(Closed(Certificate))),
            ("SSL", &[THREE, TRUST], Unprotected, Ok(Closing(Certificate))),
            ("SSL", &[THREE, TRUST, "milena.peer.security=prefer"], new, Ok(Open(Some(Certificate)))),
            ("SSL", &[THREE], new, no_proof.clone()),
            ("SSL", &[THREE], Protected, no_proof.clone()),
            ("SSL", &[THREE], Unprotected, no_proof),
            ("PLAINTEXT", &[THREE, AUTHORIZER], new, open.clone()),
            ("PLAINTEXT", &[THREE, AUTHORIZER], Unprotected, open),
            ("PLAINTEXT", &[THREE, AUTHORIZER, "milena.peer.security=off"], new, Ok(Open(None))),
            ("PLAINTEXT", &[THREE, AUTHORIZER, secret], Unprotected, Ok(Closing(Secret))),
            ("PLAINTEXT", &[THREE, AUTHORIZER, TRUST], new, Ok(Closed(Certificate))),
            ("PLAINTEXT", &[ALONE, AUTHORIZER], Unprotected, Ok(Unused)),
            ("SSL", &[THREE, secret], new, Ok(Closed(Secret))),
            ("SSL", &[ALONE], new, Ok(Unused)),
            ("PLAINTEXT", &[THREE], new, Ok(Open(None))),
            ("PLAINTEXT", &[THREE, TRUST], new, Ok(Closing(Certificate))),
            ("PLAINTEXT", &[THREE, TRUST], Protected, Ok(Closed(Certificate))),
            ("PLAINTEXT", &[ALONE, TRUST], new, Ok(Closed(Certificate))),
            ("PLAINTEXT", &[THREE, secret], new, Ok(Closed(Secret))),
            ("PLAINTEXT", &[THREE, secret], Unprotected, Ok(Closing(Secret))),
        ] {
            assert_eq!(port(protocol, more, earlier), want, "{protocol} {more:?} {earlier:?}");
        }
    }
}
