//! Reads the security settings of Kafka's Java clients.

use std::collections::BTreeMap;

use milena_security::jaas::{JaasError, JaasModule, ModuleKind};
use milena_security::{Mechanism, Secret};

use super::fault::known;
use super::{Login, Proof, Security, TokenSource};

/// Security settings that are invalid or incomplete.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSecurity {
    /// Not a protocol.
    #[error("security.protocol is {0}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")]
    Protocol(String),
    /// A mechanism that this client does not have.
    #[error("sasl.mechanism is {0}, which is not supported; use one of {known}", known = known())]
    Mechanism(String),
    /// The default of `sasl.mechanism` is Kerberos.
    #[error(
        "sasl.mechanism is not set, and its default, GSSAPI (Kerberos), is not supported; set it to one of {known}",
        known = known()
    )]
    NoMechanism,
    /// No user and password.
    #[error(
        "sasl.jaas.config is not set; it has user and password: org.apache.kafka.common.security.{module} required \
         username=\"NAME\" password=\"PASSWORD\";"
    )]
    NoJaas {
        /// The class for the mechanism.
        module: &'static str,
    },
    /// The text with user and password cannot be read.
    #[error("sasl.jaas.config: {0}")]
    Jaas(#[from] JaasError),
    /// The JAAS file cannot be used. Holds the whole sentence.
    #[error("{0}")]
    JaasFile(String),
    /// A login module without user and password.
    #[error("sasl.jaas.config: {0} has no user and password; use PlainLoginModule or ScramLoginModule")]
    Module(String),
    /// An option is missing.
    #[error("sasl.jaas.config: the option {0} is missing or empty")]
    NoOption(&'static str),
    /// No setting gives a source for the OAUTHBEARER token.
    #[error(
        "sasl.oauthbearer.token.endpoint.url is not set; it says where the token comes from: file:///PATH, or https://HOST/PATH \
         with clientId and clientSecret in sasl.jaas.config"
    )]
    NoToken,
    /// The address of the token is not usable.
    #[error("sasl.oauthbearer.token.endpoint.url: {0}")]
    TokenAddress(#[from] milena_http_client::InvalidAddress),
    /// A setting that is neither on nor off.
    #[error("{0} must be true or false")]
    Boolean(&'static str),
    /// An extension of OAUTHBEARER that its message cannot hold.
    #[error(
        "sasl.jaas.config: the option extension_{0} cannot be sent; its name needs letters only and may not be auth, and \
         its value needs printable ASCII"
    )]
    Extension(String),
    /// Keys or certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] milena_tls::Error),
}

impl Security {
    /// Reads `security.protocol`, `sasl.*` and `ssl.*` as Kafka's Java clients do. Other settings are ignored.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<Self, InvalidSecurity> {
        Self::from_properties_or(properties, |_| Ok(None))
    }

    /// As [`Self::from_properties`], for a program that may have a JAAS file. `from_file` is asked for the login module
    /// of a mechanism if `sasl.jaas.config` is not set; its error is a sentence.
    pub fn from_properties_or(
        properties: &BTreeMap<String, String>,
        from_file: impl FnOnce(Mechanism) -> Result<Option<JaasModule>, String>,
    ) -> Result<Self, InvalidSecurity> {
        let value = |name: &str| properties.get(name).map(|it| it.trim()).filter(|it| !it.is_empty());
        let protocol = value("security.protocol").unwrap_or("PLAINTEXT");
        let (encrypted, has_login) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => return Err(InvalidSecurity::Protocol(protocol.to_owned())),
        };
        let tls = match encrypted {
            true => {
                let find = |key: &str| Some((key.to_owned(), properties.get(key)?.clone()));
                Some(milena_tls::Settings::collect(find).client()?.config)
            }
            false => None,
        };
        let login = match has_login {
            true => Some(login(&value, from_file)?),
            false => None,
        };
        Ok(Self { tls, login })
    }
}

fn login<'a>(
    value: &impl Fn(&str) -> Option<&'a str>,
    from_file: impl FnOnce(Mechanism) -> Result<Option<JaasModule>, String>,
) -> Result<Login, InvalidSecurity> {
    let mechanism = value("sasl.mechanism").ok_or(InvalidSecurity::NoMechanism)?;
    let mechanism = mechanism.parse().map_err(|_| InvalidSecurity::Mechanism(mechanism.to_owned()))?;
    let given = match value("sasl.jaas.config") {
        Some(text) => Ok(Some(JaasModule::from_setting(text)?)),
        None => from_file(mechanism).map_err(InvalidSecurity::JaasFile),
    };
    let module = match mechanism {
        Mechanism::Plain => "plain.PlainLoginModule",
        Mechanism::Scram(_) => "scram.ScramLoginModule",
        Mechanism::OAuthBearer => {
            // Tokens need no login module, and containers often name a JAAS file that does not exist.
            let source = match given {
                Ok(module) => TokenSource::new(value, module.as_ref())?,
                Err(error) => TokenSource::new(value, None).map_err(|_| error)?,
            };
            return Ok(Login::by(Proof::Token(source), vec![mechanism]));
        }
    };
    let module = given?.ok_or(InvalidSecurity::NoJaas { module })?;
    // As in Java, either login module can supply the user for any password mechanism.
    if !matches!(module.kind(), Some(ModuleKind::Plain | ModuleKind::Scram)) {
        return Err(InvalidSecurity::Module(module.class));
    }
    let option = |name| {
        let value = module.options.get(name).filter(|it| !it.expose().is_empty());
        value.ok_or(InvalidSecurity::NoOption(name))
    };
    let text = |secret: &Secret| String::from_utf8_lossy(secret.expose()).into_owned();
    let (user, password) = (option("username").map(text)?, option("password")?);
    let is_token =
        module.options.get("tokenauth").is_some_and(|it| it.expose().eq_ignore_ascii_case(b"true"));
    if is_token && matches!(mechanism, Mechanism::Scram(_)) {
        let proof = Proof::DelegationToken { id: user, hmac: password.clone() };
        return Ok(Login::by(proof, vec![mechanism]));
    }
    Ok(Login::new(mechanism, user, password.clone()))
}
