//! What a broker takes from its login modules: the users of PLAIN, and its own login at other nodes.

use std::collections::BTreeMap;

use super::JaasModule;
use crate::Secret;

/// The kind of a login module, known by the name of its class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ModuleKind {
    /// Has the users of PLAIN.
    Plain,
    /// Has no users: those of SCRAM are part of the cluster's metadata.
    Scram,
    /// Has no users: tokens name them.
    OAuthBearer,
    /// Kerberos, which is not offered.
    Kerberos,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerLogins {
    /// The users of PLAIN and their passwords.
    pub users: BTreeMap<String, Secret>,
    /// The user and password with which the broker logs in to other nodes. This creates no user.
    pub own: Option<(String, Secret)>,
    /// The options that have no effect, with the reason.
    pub warnings: Vec<String>,
}

impl JaasModule {
    /// The kind of the module; `None` if its class is not one of Kafka's.
    pub fn kind(&self) -> Option<ModuleKind> {
        // Products that contain Kafka's client put a prefix of their own before the package.
        let is = |class: &str| {
            self.class.strip_suffix(class).is_some_and(|before| before.is_empty() || before.ends_with('.'))
        };
        Some(match () {
            () if is("org.apache.kafka.common.security.plain.PlainLoginModule") => ModuleKind::Plain,
            () if is("org.apache.kafka.common.security.scram.ScramLoginModule") => ModuleKind::Scram,
            () if is("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule") => {
                ModuleKind::OAuthBearer
            }
            () if is("Krb5LoginModule") => ModuleKind::Kerberos,
            () => return None,
        })
    }

    /// The user and password with which the owner of the text logs in.
    pub fn own_login(&self) -> Option<(String, Secret)> {
        let user = std::str::from_utf8(self.options.get("username")?.expose()).ok()?;
        Some((user.to_owned(), self.options.get("password")?.clone()))
    }
}

impl BrokerLogins {
    /// Collects the logins of all modules; the first that names a user counts. An unknown class is an error: it would
    /// have checked logins in a way that this broker does not know.
    pub fn new(modules: &[JaasModule]) -> Result<Self, UnknownModule> {
        let mut logins = Self::default();
        for module in modules {
            let kind = module.kind().ok_or_else(|| UnknownModule(module.class.clone()))?;
            let users = module
                .options
                .iter()
                .filter_map(|(key, password)| Some((key.strip_prefix("user_")?, password)));
            for (user, password) in users {
                if kind == ModuleKind::Plain {
                    logins.users.entry(user.to_owned()).or_insert_with(|| password.clone());
                } else {
                    logins.warnings.push(format!(
                        "user_{user} has no effect: only PlainLoginModule has users. Create users of SCRAM with \
                         kafka-configs"
                    ));
                }
            }
            if kind == ModuleKind::Kerberos {
                logins.warnings.push("Krb5LoginModule has no effect: Kerberos is not offered".to_owned());
            }
            logins.own = logins.own.or_else(|| module.own_login());
        }
        Ok(logins)
    }
}

/// A login module whose class is not one of Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown login module {0}: PlainLoginModule, ScramLoginModule and OAuthBearerLoginModule of Apache Kafka are \
     known, and no Java class is loaded"
)]
pub struct UnknownModule(pub String);
