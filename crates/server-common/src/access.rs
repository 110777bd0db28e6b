//! What clients may do: the authorizer with the cluster's access control lists.

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_metadata::{Image, PublicTopicId};
use milena_security::{Acl, Authorizer, Client, Operation, Principal, ResourceType, ScramHash, super_users};
use milena_wire::{Text, Uuid};
use tracing::warn;

use crate::audit::{AccessRequest, DecisionLog};
use crate::view::View;

/// The classes of Kafka that stand for its authorizer. The second and third are of earlier releases, and in many files.
const CLASSES: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

/// The settings name rules that this broker cannot follow.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// Another class might allow less.
    #[error(
        "authorizer.class.name: {0:?} is not known, and without it clients might do more than it allows; set it to {class}, \
         or leave it out to let every client do everything",
        class = CLASSES[0]
    )]
    Class(String),
    /// `super.users` cannot be read.
    #[error("super.users: {0}")]
    SuperUsers(String),
}

/// Decides what clients may do.
pub struct Access {
    /// None: every client may do everything.
    authorizer: Option<Authorizer>,
    view: Arc<View>,
    log: DecisionLog,
    /// The listeners that take tokens, each with whether it reads their groups.
    token_listeners: Vec<(String, bool)>,
    /// The listeners' values of `milena.oauthbearer.user.prefix`.
    token_prefixes: Vec<String>,
}

impl Access {
    /// By the settings and the lists in the cluster's metadata.
    pub fn new(config: &BrokerConfig, view: Arc<View>) -> Result<Self, AccessError> {
        let class = config.authorizer_class_name().trim();
        if class.is_empty() {
            return Ok(Self::without_rules(view));
        }
        if !CLASSES.contains(&class) {
            return Err(AccessError::Class(class.to_owned()));
        }
        if class != CLASSES[0] {
            warn!("authorizer.class.name: {class} went with Kafka 4.0 and is read as {}", CLASSES[0]);
        }
        let (users, warnings) =
            super_users(config.super_users()).map_err(|error| AccessError::SuperUsers(error.to_string()))?;
        for warning in warnings {
            warn!("{warning}");
        }
        let authorizer = Authorizer::new(users, config.allow_everyone_if_no_acl_found());
        Ok(Self { authorizer: Some(authorizer), ..Self::without_rules(view) })
    }

    /// Every client may do everything.
    pub fn without_rules(view: Arc<View>) -> Self {
        Self {
            authorizer: None,
            view,
            log: DecisionLog::default(),
            token_listeners: Vec::new(),
            token_prefixes: Vec::new(),
        }
    }

    /// As [`Self::without_rules`], for a broker with these listeners for tokens, each with whether it reads their
    /// groups.
    #[must_use]
    pub fn with_token_listeners(self, token_listeners: Vec<(String, bool)>) -> Self {
        Self { token_listeners, ..self }
    }

    /// As [`Self::with_token_listeners`], for a broker that puts these texts before the names of a provider's users.
    #[must_use]
    pub fn with_token_prefixes(self, token_prefixes: Vec<String>) -> Self {
        Self { token_prefixes, ..self }
    }

    /// The prefix that reserves this name for the user of a provider.
    pub fn token_prefix_of(&self, user: &str) -> Option<&str> {
        self.token_prefixes.iter().map(String::as_str).find(|it| user.starts_with(it))
    }

    /// Whether any client of this broker can have groups.
    pub fn reads_groups(&self) -> bool {
        self.token_listeners.iter().any(|it| it.1)
    }

    /// The principal of a client that has logged in by a delegation token of `owner`. Such a token names no groups,
    /// but its owner may have some, unless that is a user with a password.
    pub fn delegate_of(&self, owner: Principal) -> Principal {
        let has_password = |hash: &ScramHash| self.view.image().credential(owner.name(), *hash).is_some();
        let may_have_groups = self.reads_groups() && !ScramHash::ALL.iter().any(has_password);
        if may_have_groups { owner.in_unknown_groups() } else { owner }
    }

    /// As [`Self::delegate_of`], for the token with this id. If a provider's user has created it, the owner's password
    /// does not count.
    pub fn delegate_by(&self, id: &str, owner: Principal) -> Principal {
        let is_local =
            self.view.image().delegation_token(id).is_some_and(|it| !it.requester.has_unknown_groups());
        if is_local || !self.reads_groups() { self.delegate_of(owner) } else { owner.in_unknown_groups() }
    }

    /// Why a member of a group could get around an ACL that denies the group, and what to do.
    pub fn ignores_groups(&self) -> Option<String> {
        let setting = "set milena.oauthbearer.groups.claim";
        match self.token_listeners.iter().find(|it| !it.1) {
            Some((listener, _)) => {
                Some(format!("listener {listener} does not read the groups of tokens; {setting}"))
            }
            None if !self.reads_groups() => {
                Some(format!("no client has groups; accept OAUTHBEARER and {setting}"))
            }
            None => None,
        }
    }

    /// A group that one of `acls` denies in vain on this broker, and why.
    pub fn void_denial<'a>(&self, mut acls: impl Iterator<Item = &'a Acl>) -> Option<(&'a str, String)> {
        let why = self.ignores_groups()?;
        Some((acls.find(|it| it.denies_group())?.principal.as_str(), why))
    }

    /// The name of the topic with this id, if there is one.
    pub fn topic_name(&self, id: Uuid) -> Option<Text> {
        self.view.image().topic_by_id(id).map(|topic| (&*topic.name).into())
    }

    /// The public id and the name of the topic with this stored id, if there is one.
    pub fn topic_for_client(&self, id: Uuid) -> Option<(Uuid, Text)> {
        Some((self.view.image().to_public(id).0, self.topic_name(id)?))
    }

    /// The name that decides on permissions for this public id. A hidden topic has one too: it may be restored before the
    /// request reaches its replica.
    pub fn name_for_permissions(&self, id: Uuid) -> Option<Text> {
        let image = self.view.image();
        let id = image.to_stored(PublicTopicId(id));
        let name = image.topic_by_id(id).map(|it| &*it.name).or_else(|| Some(&image.deletion(id)?.name));
        name.map(Into::into)
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.view.image().topic(name).is_some()
    }

    /// Whether there are rules at all.
    #[inline]
    pub fn has_rules(&self) -> bool {
        self.authorizer.is_some()
    }

    /// Whether a client may do this. The decision is written to the audit log.
    #[inline]
    pub fn may(&self, client: &Client, action: AccessRequest<'_>) -> bool {
        !self.has_rules() || self.decide(&self.view.image(), client, action)
    }

    /// As [`Self::may`], for a request at the HTTP port, by the lists in `image`.
    pub fn may_by(
        &self,
        image: &Image,
        client: &Client,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        self.decide(image, client, AccessRequest { request: "Http", operation, kind, name })
    }

    fn decide(&self, image: &Image, client: &Client, action: AccessRequest<'_>) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        let rule = authorizer.decide(image.acls(), client, action.operation, action.kind, action.name);
        self.log.write(client, action, rule);
        rule.allows()
    }

    /// Whether a client may do this on any resource of a kind. Producers with idempotence need no more.
    pub fn may_on_any(&self, client: &Client, operation: Operation, kind: ResourceType) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        let image = self.view.image();
        authorizer.decide_any(image.acls(), client, operation, kind).allows()
    }

    /// Whether a response may name a resource. What is left out is not written to the audit log.
    pub fn shows(&self, client: &Client, operation: Operation, kind: ResourceType, name: &str) -> bool {
        !self.has_rules() || self.shows_by(&self.view.image(), client, operation, kind, name)
    }

    /// As [`Self::shows`], by the lists in `image`.
    pub fn shows_by(
        &self,
        image: &Image,
        client: &Client,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        authorizer.decide(image.acls(), client, operation, kind, name).allows()
    }

    /// One bit for the code of each operation that the client may do. None for a client that may not describe the resource,
    /// whatever else it may do.
    pub fn operations(&self, client: &Client, kind: ResourceType, name: &str) -> i32 {
        match &self.authorizer {
            Some(authorizer) => {
                let image = self.view.image();
                let field = authorizer.authorized_operations(image.acls(), client, kind, name);
                if field & Operation::Describe.bit() == 0 { 0 } else { field }
            }
            None => kind.operations().iter().fold(0, |field, operation| field | operation.bit()),
        }
    }
}
