//! How this node proves to other nodes that it belongs to the cluster: by `milena.peer.secret`, or else by what Kafka's
//! brokers would use, the login or the certificate of the listener for controllers or for other brokers.

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_config::listeners::SecurityProtocol;
use milena_peer::Addresses;
use milena_peer::security::Credentials;
use milena_security::jaas::BrokerLogins;
use milena_security::{Mechanism, NodeSecrets, Principal, Secret, random_text, super_users};
use milena_tls::RawKeys;

use crate::peer::credentials_error::{CredentialsError, MOST, SHORTEST};
use crate::peer::node_certificates::{self, Certificates};
use crate::peer::node_port::{EarlierRun, NodePort};
use crate::sasl_settings;

/// How nodes recognise each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeProof {
    /// By `milena.peer.secret`.
    Secret,
    /// By the login that Kafka's brokers would use.
    Login,
    /// By the certificate that Kafka's brokers would use.
    Certificate,
}

impl NodeProof {
    /// The proof that the settings have; `None` if there is nothing.
    pub fn of(config: &BrokerConfig) -> Result<Option<Self>, CredentialsError> {
        Ok(find(config)?.map(|found| match found {
            Found::Secret(_) => Self::Secret,
            Found::Login(_) => Self::Login,
            Found::Certificate(..) => Self::Certificate,
        }))
    }

    /// Whether everyone has the proof of these settings: it is a login with an empty password, as after a variable that
    /// was not set.
    pub fn is_public(config: &BrokerConfig) -> bool {
        matches!(find(config), Ok(Some(Found::Login(secrets))) if secrets.proves_empty_secret())
    }
}

/// What the settings have to prove a node with.
enum Found<'a> {
    Secret(NodeSecrets),
    Login(NodeSecrets),
    /// Of the listener with this name.
    Certificate(&'a str, milena_tls::Settings),
}

/// How this node protects its connections to others at its start.
pub struct Proving {
    /// Which nodes the port admits.
    pub port: NodePort,
    /// `None` if the settings have none.
    pub credentials: Option<Credentials>,
    /// `credentials`, if they are certificates.
    pub certificates: Option<Arc<Certificates>>,
}

impl Proving {
    /// Reads the credentials in the settings.
    pub fn load(
        config: &BrokerConfig,
        earlier: EarlierRun,
        addresses: &Addresses,
    ) -> Result<Self, CredentialsError> {
        let (port, mut certificates) = (NodePort::of(config, earlier)?, None);
        let credentials = match find(config)? {
            Some(Found::Secret(secrets) | Found::Login(secrets)) => {
                Some(Credentials::Secrets(secrets, RawKeys::generate()?))
            }
            Some(Found::Certificate(listener, settings)) => {
                let has_others = config.quorum().names_others(config.node_id());
                if port.is_closed() && has_others && settings.refuses_own_certificate()? {
                    return Err(CredentialsError::ServerCertificate(listener.to_owned()));
                }
                let loaded = Certificates::load(config, listener, settings, addresses)?;
                certificates = Some(Arc::clone(&loaded));
                Some(Credentials::Certificates(loaded))
            }
            // No other node knows this secret.
            None if port == NodePort::Unused => {
                let secret = Secret::from(random_text(milena_random::bytes()).as_str());
                Some(Credentials::Secrets(
                    NodeSecrets::new([(String::new(), secret)], []),
                    RawKeys::generate()?,
                ))
            }
            None => None,
        };
        Ok(Self { port, credentials, certificates })
    }
}

/// The listener of the controllers comes first: a dedicated controller knows no other.
fn find(config: &BrokerConfig) -> Result<Option<Found<'_>>, CredentialsError> {
    if let Some(secrets) = own_secrets(config)? {
        return Ok(Some(Found::Secret(secrets)));
    }
    Ok(of_kafka(config).into_iter().find_map(|(listener, protocol)| {
        if protocol.is_sasl()
            && let Some(secrets) = login(config, listener)
        {
            return Some(Found::Login(secrets));
        }
        let settings = node_certificates::settings(config, listener).filter(|_| protocol.is_tls())?;
        Some(Found::Certificate(listener, settings))
    }))
}

/// `milena.peer.secret`.
fn own_secrets(config: &BrokerConfig) -> Result<Option<NodeSecrets>, CredentialsError> {
    let given = config.peer_secret().unwrap_or_default().split(',').map(str::trim);
    let given: Vec<_> = given.filter(|secret| !secret.is_empty()).collect();
    if given.len() > MOST {
        return Err(CredentialsError::Many(given.len()));
    }
    if given.iter().any(|secret| secret.chars().count() < SHORTEST) {
        return Err(CredentialsError::Short);
    }
    let named = given.iter().map(|secret| (String::new(), Secret::from(*secret)));
    Ok((!given.is_empty()).then(|| NodeSecrets::new(named, [])))
}

/// The listeners that Kafka's nodes would use among themselves, if they are protected.
fn of_kafka(config: &BrokerConfig) -> Vec<(&str, SecurityProtocol)> {
    let listeners = config.listeners();
    let inter_broker = listeners.bind.iter().find(|listener| listener.name == listeners.inter_broker);
    let inter_broker = inter_broker.map(|listener| (listener.name.as_str(), listener.protocol));
    let of_controllers =
        listeners.controller_protocol.as_ref().map(|(name, protocol)| (name.as_str(), *protocol));
    let both = of_controllers.into_iter().chain(inter_broker);
    both.filter(|(_, protocol)| *protocol != SecurityProtocol::Plaintext).collect()
}

/// Whether Kafka's nodes would have to log in where these have only the certificates of `listener`.
pub(super) fn replaces_login(config: &BrokerConfig, listener: &str) -> bool {
    let all = of_kafka(config);
    let used = all.iter().position(|(name, _)| *name == listener).map_or(all.len(), |at| at + 1);
    all[..used].iter().any(|(_, protocol)| protocol.is_sasl())
}

/// The user and password with which this node would log in to others, and the users whom it lets in as nodes. Where clients
/// are checked, the JAAS text may have their passwords too, so only super users count.
fn login(config: &BrokerConfig, listener: &str) -> Option<NodeSecrets> {
    let names = [config.sasl_mechanism_controller_protocol(), config.sasl_mechanism_inter_broker_protocol()];
    let mut mechanisms = names.iter().filter_map(|name| name.parse().ok()).chain(Mechanism::ALL);
    let (own, users) = mechanisms.find_map(|mechanism| {
        let (_, modules) = sasl_settings::modules(config, listener, mechanism).ok()?;
        let logins = BrokerLogins::new(&modules).ok()?;
        Some((logins.own?, logins.users))
    })?;
    // The authorizer reports what is wrong with them.
    let super_users = super_users(config.super_users()).map(|(users, _)| users).unwrap_or_default();
    // A dedicated controller does not know the listeners of the brokers, and often shares their JAAS file.
    let has_clients_passwords = config.checks_clients() || !config.roles().broker;
    // An empty password lets no client in.
    let nodes = users
        .into_iter()
        .filter(|(_, password)| !password.expose().is_empty())
        .filter(|(name, _)| !has_clients_passwords || super_users.contains(&Principal::user(name)));
    Some(NodeSecrets::new([own], nodes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &[(&str, &str)]) -> BrokerConfig {
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=one password=one \
                    user_one=one user_two=two user_shop=shop user_unset=\"\";";
        let base = [
            ("listeners", "SASL_PLAINTEXT://:9092"),
            ("listener.name.sasl_plaintext.plain.sasl.jaas.config", jaas),
        ];
        BrokerConfig::new(
            base.iter().chain(more).map(|(name, it)| (name.to_string(), it.to_string())).collect(),
        )
        .unwrap()
    }

    #[test]
    fn password_of_a_client_with_limited_permissions_proves_no_node() {
        let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let config = config(&[("authorizer.class.name", class), ("super.users", "User:two")]);
        let node = login(&config, "SASL_PLAINTEXT").unwrap();
        for (user, want) in [("one", true), ("two", true), ("shop", false)] {
            let proofs = NodeSecrets::new([(user.to_owned(), user.into())], []).prove(&[7; 32], 2);
            assert_eq!(node.judge(&[7; 32], 2, &proofs).is_some(), want, "{user}");
        }
    }

    #[test]
    fn without_an_authorizer_only_a_super_user_with_a_password_proves_a_node() {
        let node = login(&config(&[("super.users", "User:two;User:unset")]), "SASL_PLAINTEXT").unwrap();
        for (user, password, want) in [("two", "two", true), ("shop", "shop", false), ("unset", "", false)] {
            let proofs = NodeSecrets::new([(user.to_owned(), password.into())], []).prove(&[7; 32], 2);
            assert_eq!(node.judge(&[7; 32], 2, &proofs).is_some(), want, "{user}");
        }
    }

    #[test]
    fn broker_proves_itself_as_a_dedicated_controller_expects() {
        for (protocol, want) in [("SSL", NodeProof::Certificate), ("PLAINTEXT", NodeProof::Login)] {
            let config = config(&[
                ("controller.listener.names", "CONTROLLER"),
                (
                    "listener.security.protocol.map",
                    &format!("SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:{protocol}"),
                ),
                ("ssl.keystore.location", "broker.pem"),
                ("ssl.truststore.location", "ca.pem"),
            ]);
            assert_eq!(NodeProof::of(&config).unwrap(), Some(want));
        }
    }
}
