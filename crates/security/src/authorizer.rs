//! Whether a client may do something: the rules of Kafka's `StandardAuthorizer`.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use crate::acls::Entries;
use crate::{Acl, Acls, Operation, PatternType, Permission, Principal, ResourceType, WILDCARD};

/// A client whose login is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Client {
    /// The name that the login gave it.
    pub principal: Principal,
    /// The address from which it connected.
    pub host: IpAddr,
}

/// The rule that decided, named as in Kafka's audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule<'a> {
    /// The setting `super.users` names the client. It is allowed everything, DENY entries or not.
    SuperUser,
    /// No entry has a pattern for the resource, and `allow.everyone.if.no.acl.found` is on.
    DefaultAllow,
    /// No entry allows it.
    DefaultDeny,
    /// This entry allows or denies it.
    MatchingAcl(&'a Acl),
}

impl Rule<'_> {
    /// Whether the client may do what it asked for.
    pub fn allows(self) -> bool {
        match self {
            Self::SuperUser | Self::DefaultAllow => true,
            Self::DefaultDeny => false,
            Self::MatchingAcl(acl) => acl.permission == Permission::Allow,
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::DefaultAllow => f.write_str("DefaultAllow"),
            Self::DefaultDeny => f.write_str("DefaultDeny"),
            Self::MatchingAcl(acl) => write!(f, "MatchingAcl(acl={acl})"),
        }
    }
}

/// Decides by the settings of a broker and the entries of its cluster.
///
/// Entries are known once the broker has loaded the metadata. Until then only [`Authorizer::is_super_user`] may let a
/// client in: an empty set is not the same as an unknown one.
#[derive(Debug, Clone, Default)]
pub struct Authorizer {
    super_users: BTreeSet<Principal>,
    allow_if_no_acl: bool,
}

impl Authorizer {
    /// An authorizer with the values of `super.users` and `allow.everyone.if.no.acl.found`.
    pub fn new(super_users: impl IntoIterator<Item = Principal>, allow_everyone_if_no_acl: bool) -> Self {
        Self { super_users: super_users.into_iter().collect(), allow_if_no_acl: allow_everyone_if_no_acl }
    }

    /// Whether the setting `super.users` names the principal.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Whether the client may do this with one resource.
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        client: &Client,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> Rule<'a> {
        if self.is_super_user(&client.principal) {
            return Rule::SuperUser;
        }
        let denies = |acl: &&Acl| acl.denies_group() && applies(acls, acl, client.host, operation);
        if let Some(acl) = only_denying(acls, client).flat_map(|it| it.for_resource(kind, name)).find(denies)
        {
            return Rule::MatchingAcl(acl);
        }
        let mut allowed = None;
        for acl in entries(acls, client).flat_map(|entries| entries.for_resource(kind, name)) {
            if applies(acls, acl, client.host, operation) {
                match acl.permission {
                    Permission::Deny => return Rule::MatchingAcl(acl),
                    Permission::Allow => allowed = allowed.or(Some(acl)),
                }
            }
        }
        match allowed {
            Some(acl) => Rule::MatchingAcl(acl),
            None if self.allow_if_no_acl && !acls.has_pattern(kind, name) => Rule::DefaultAllow,
            None => Rule::DefaultDeny,
        }
    }

    /// Whether there can be a resource of this kind with which the client may do this.
    ///
    /// An idempotent producer asks for its id before it names a topic; it needs permission to write to any.
    pub fn decide_any<'a>(
        &self,
        acls: &'a Acls,
        client: &Client,
        operation: Operation,
        kind: ResourceType,
    ) -> Rule<'a> {
        if self.is_super_user(&client.principal) {
            return Rule::SuperUser;
        }
        let denies =
            |acl: &&Acl| acl.permission == Permission::Deny && applies(acls, acl, client.host, operation);
        let denying = || entries(acls, client).chain(only_denying(acls, client));
        let denied = |pattern, name: &str| {
            denying().find_map(|entries| entries.with_pattern(kind, pattern, name).iter().find(denies))
        };
        if let Some(acl) = denied(PatternType::Literal, WILDCARD) {
            return Rule::MatchingAcl(acl);
        }
        // An ALLOW entry counts unless a DENY entry covers its whole pattern: with the same pattern, or a shorter
        // prefix.
        let counts = |acl: &&Acl| {
            let name = &*acl.resource.name;
            acl.permission == Permission::Allow
                && applies(acls, acl, client.host, operation)
                && denied(acl.resource.pattern, name).is_none()
                && (is_wildcard(acl)
                    || !denying().any(|entries| entries.with_prefix_of(kind, name).any(|acl| denies(&acl))))
        };
        match entries(acls, client).flat_map(|entries| entries.of_kind(kind)).find(counts) {
            Some(acl) => Rule::MatchingAcl(acl),
            // Almost every name has no pattern, unless there is one for all names.
            None if self.allow_if_no_acl && !acls.has_pattern(kind, WILDCARD) => Rule::DefaultAllow,
            None => Rule::DefaultDeny,
        }
    }

    /// The bit field in which responses name the operations that the client may do with a resource (KIP-430).
    pub fn authorized_operations(&self, acls: &Acls, client: &Client, kind: ResourceType, name: &str) -> i32 {
        let allowed = |operation: &&Operation| self.decide(acls, client, **operation, kind, name).allows();
        kind.operations().iter().filter(allowed).map(|operation| operation.bit()).sum()
    }
}

/// The entries for the client, for `User:*`, for its groups, and for `Group:*` if it has a group.
fn entries<'a>(acls: &'a Acls, client: &Client) -> impl Iterator<Item = Entries<'a>> {
    let groups = client.principal.groups().unwrap_or_default();
    let groups = groups.iter().map(Principal::as_str).chain(groups.first().map(|_| Principal::ANY_GROUP));
    [client.principal.as_str(), Principal::EVERYBODY].into_iter().chain(groups).map(|it| acls.of(it))
}

/// The entries whose denials apply to the client, but not their rights: those for the parents of its groups, or for all
/// groups if its own are not known.
fn only_denying<'a>(acls: &'a Acls, client: &Client) -> impl Iterator<Item = Entries<'a>> {
    let groups = client.principal.groups().unwrap_or_default();
    let parents = groups.iter().flat_map(|it| Acls::denying_parents(it.as_str())).map(|it| acls.of(it));
    parents.chain(client.principal.has_unknown_groups().then(|| acls.of_groups()).into_iter().flatten())
}

/// Whether the entry applies to every resource of its kind.
fn is_wildcard(acl: &Acl) -> bool {
    acl.resource.pattern == PatternType::Literal && &*acl.resource.name == WILDCARD
}

/// Whether an entry for the client's principal and the resource applies to this operation from this host.
fn applies(acls: &Acls, acl: &Acl, host: IpAddr, operation: Operation) -> bool {
    let named = match acl.permission {
        Permission::Allow => acl.operation.implies(operation),
        Permission::Deny => acl.operation == operation || acl.operation == Operation::All,
    };
    named && acl.host.matches(host) && (acls.matches_ranges() || !acl.host.is_range())
}
