//! Which users and groups the tokens of a listener can name, and whether another login can have the same name.

use milena_config::BrokerConfig;
use milena_security::ClaimPath;

use super::Tokens;
use crate::sasl_settings::SaslSettings;

pub(super) const USER_PREFIX: &str = "milena.oauthbearer.user.prefix";
pub(super) const GROUP_PREFIX: &str = "milena.oauthbearer.groups.prefix";

/// Names that the tokens of a listener can share with other logins, without the operator's consent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedNames {
    pub listener: String,
    /// Whose names these are.
    pub others: String,
    /// The setting that keeps them apart, with its value.
    pub setting: String,
}

/// The listeners whose tokens can have the name of another user or group.
///
/// `first_user` is the administrator of a new cluster. The names of other stored users are not known here.
pub fn shared_names(config: &BrokerConfig, first_user: Option<&str>) -> Vec<SharedNames> {
    let load = |listener| SaslSettings::load(config, listener).ok().flatten();
    let logins = Vec::from_iter(config.listeners().bind.iter().filter_map(load));
    let all = Vec::from_iter(logins.iter().filter_map(|it| it.tokens.as_deref()));
    let known = logins.iter().flat_map(|it| it.users.keys()).map(String::as_str).chain(first_user);
    let known = Vec::from_iter(known);
    let mut found = Vec::new();
    for (index, own) in all.iter().enumerate() {
        // Listeners with the same names get the same advice, so that these names stay the same.
        let mut add = |others, key, is_alike: &dyn Fn(&Tokens) -> bool| {
            let first = all.iter().find(|it| own.has_issuer_of(it) && is_alike(it)).unwrap_or(own);
            let (name, value) = (own.listener.to_lowercase(), first.listener.to_lowercase());
            let setting = format!("listener.name.{name}.{key}={value}/");
            found.push(SharedNames { listener: own.listener.clone(), others, setting });
        };
        if let Some(others) = own.local_user(&known).or_else(|| own.foreign_user(&all)) {
            add(others, USER_PREFIX, &|it| own.name_claims().eq(it.name_claims()));
        }
        // The first issuer keeps the names of its groups.
        if let Some(other) = all[..index].iter().find(|it| own.shares_groups_with(it)) {
            add(format!("a group of listener {}", other.listener), GROUP_PREFIX, &|_| true);
        }
    }
    found
}

/// What the settings put before the names in a token.
#[derive(PartialEq, Eq)]
pub(super) enum Prefix {
    /// Also for an empty value, which may come from a template.
    Unset,
    /// `-`, as in Kubernetes: equal names mean the same. A general one says nothing of an issuer that is added later.
    Declined {
        by_listener: bool,
    },
    Text(String),
}

impl Prefix {
    const SHARED_BY_ISSUERS: Self = Self::Declined { by_listener: true };

    pub fn text(&self) -> &str {
        match self {
            Self::Text(text) => text,
            Self::Unset | Self::Declined { .. } => "",
        }
    }
}

impl Tokens {
    /// Its `milena.oauthbearer.user.prefix`, if it has one.
    pub fn user_prefix(&self) -> Option<&str> {
        Some(self.user_prefix.text()).filter(|it| !it.is_empty())
    }

    fn local_user(&self, known: &[&str]) -> Option<String> {
        if matches!(self.user_prefix, Prefix::Declined { .. }) {
            None
        } else if self.can_name("") {
            Some("any user, also of an administrator".to_owned())
        } else {
            known.iter().find(|it| self.can_name(it)).map(|it| format!("{it}, a user with a password"))
        }
    }

    /// Another issuer, or another claim of the same one, gives a name to another account.
    fn foreign_user(&self, all: &[&Self]) -> Option<String> {
        let meets = |other: &Self| {
            let names = &other.claim_rules.names;
            !(self.has_issuer_of(other) && self.claim_rules.names == *names)
                && names.iter().any(|(_, prefix)| self.can_name(prefix))
        };
        let other = all.iter().find(|it| self.user_prefix != Prefix::SHARED_BY_ISSUERS && meets(it))?;
        Some(format!("a user of listener {}", other.listener))
    }

    fn shares_groups_with(&self, other: &Self) -> bool {
        let (own, theirs) = (self.group_prefix.text(), other.group_prefix.text());
        // One issuer may go without a prefix, so that its ACLs stay as they are.
        let overlap =
            own.is_empty() == theirs.is_empty() && (own.starts_with(theirs) || theirs.starts_with(own));
        let is_wanted = self.group_prefix == Prefix::SHARED_BY_ISSUERS;
        self.reads_groups() && other.reads_groups() && overlap && !is_wanted && !self.has_issuer_of(other)
    }

    fn can_name(&self, user: &str) -> bool {
        self.claim_rules.names.iter().any(|(_, prefix)| user.starts_with(prefix))
    }

    fn name_claims(&self) -> impl Iterator<Item = &ClaimPath> {
        self.claim_rules.names.iter().map(|(claim, _)| claim)
    }

    fn has_issuer_of(&self, other: &Self) -> bool {
        match (&self.rules.issuer, &other.rules.issuer) {
            (Some(own), Some(other)) => own == other,
            _ => self.address == other.address,
        }
    }
}
