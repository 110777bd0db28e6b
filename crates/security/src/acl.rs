//! One entry of the access control lists, and what Kafka checks before it stores one.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use thiserror::Error;

use crate::address_range::{AddressRange, InvalidRange};
use crate::{Operation, PatternType, Permission, Principal, ResourceType};

/// The name that stands for all resources in a literal pattern, and for all hosts.
pub const WILDCARD: &str = "*";

/// The only name that the cluster has as a resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The resources that an entry applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourcePattern {
    pub kind: ResourceType,
    /// How `name` is meant.
    pub pattern: PatternType,
    /// A name, the beginning of names, or `*`.
    pub name: Arc<str>,
}

/// One entry of the access control lists.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// What the entry applies to.
    pub resource: ResourcePattern,
    /// The principal that it applies to; `User:*` matches all, and `Group:NAME` the members of that group.
    pub principal: Principal,
    /// The host from which the client must connect.
    pub host: Host,
    /// What is allowed or denied.
    pub operation: Operation,
    /// Whether it is allowed or denied.
    pub permission: Permission,
}

/// The fields of an entry as requests and records carry them.
#[derive(Debug, Clone, Copy)]
pub struct AclFields<'a> {
    pub resource_type: i8,
    pub resource_name: &'a str,
    pub pattern_type: i8,
    pub principal: &'a str,
    pub host: &'a str,
    pub operation: i8,
    pub permission_type: i8,
}

/// Why an entry is refused, in Kafka's words. The code for clients is INVALID_REQUEST.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidAcl {
    #[error("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")]
    ClusterName,
    #[error("Invalid empty resource name")]
    EmptyName,
    #[error("Invalid resourceType {0}")]
    ResourceType(&'static str),
    #[error("Invalid patternType {0}")]
    PatternType(&'static str),
    #[error("Invalid operation {0}")]
    Operation(&'static str),
    #[error("Invalid permissionType {0}")]
    Permission(&'static str),
    #[error(
        "Could not parse principal from `{0}` (no colon is present separating the principal type from the \
         principal name)"
    )]
    Principal(String),
}

/// Kafka's name of a code that no entry can have.
fn unusable(code: i8) -> &'static str {
    if code == 1 { "ANY" } else { "UNKNOWN" }
}

impl Acl {
    /// Whether it denies a group. A broker that knows no groups stores such an entry, and lets the members in.
    pub fn denies_group(&self) -> bool {
        self.permission == Permission::Deny && self.principal.is_group()
    }

    /// The entry with these fields, checked as CreateAcls does.
    ///
    /// The operation need not exist for the resource, as in Kafka. The host may be any text, because stored entries
    /// are older than [`Host::check`].
    pub fn new(fields: AclFields<'_>) -> Result<Self, InvalidAcl> {
        let name = fields.resource_name;
        let kind = ResourceType::from_code(fields.resource_type);
        match kind {
            Some(ResourceType::Cluster) if name != CLUSTER_NAME => return Err(InvalidAcl::ClusterName),
            _ if name.is_empty() => return Err(InvalidAcl::EmptyName),
            _ => {}
        }
        let kind = kind.ok_or(InvalidAcl::ResourceType(unusable(fields.resource_type)))?;
        let pattern = PatternType::from_code(fields.pattern_type).ok_or(match fields.pattern_type {
            2 => InvalidAcl::PatternType("MATCH"),
            code => InvalidAcl::PatternType(unusable(code)),
        })?;
        let operation = Operation::from_code(fields.operation)
            .ok_or(InvalidAcl::Operation(unusable(fields.operation)))?;
        let permission = Permission::from_code(fields.permission_type)
            .ok_or(InvalidAcl::Permission(unusable(fields.permission_type)))?;
        let principal =
            fields.principal.parse().map_err(|_| InvalidAcl::Principal(fields.principal.to_owned()))?;
        let resource = ResourcePattern { kind, pattern, name: name.into() };
        Ok(Self { resource, principal, host: Host::new(fields.host), operation, permission })
    }

    /// The entries that let a principal do everything from everywhere.
    pub fn for_everything(principal: &Principal) -> Vec<Self> {
        let entry = |kind: &ResourceType| {
            let name = if *kind == ResourceType::Cluster { CLUSTER_NAME } else { WILDCARD };
            Self {
                resource: ResourcePattern { kind: *kind, pattern: PatternType::Literal, name: name.into() },
                principal: principal.clone(),
                host: Host::new(WILDCARD),
                operation: Operation::All,
                permission: Permission::Allow,
            }
        };
        ResourceType::ALL.iter().map(entry).collect()
    }

    /// The fields as requests and records carry them.
    pub fn fields(&self) -> AclFields<'_> {
        AclFields {
            resource_type: self.resource.kind.code(),
            resource_name: &self.resource.name,
            pattern_type: self.resource.pattern.code(),
            principal: self.principal.as_str(),
            host: self.host.as_str(),
            operation: self.operation.code(),
            permission_type: self.permission.code(),
        }
    }
}

/// As Kafka's audit log writes it.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource: ResourcePattern { kind, pattern, name }, principal, host, .. } = self;
        write!(
            f,
            "StandardAcl(resourceType={kind}, resourceName={name}, patternType={pattern}, \
             principal={principal}, host={host}, operation={}, permissionType={})",
            self.operation, self.permission
        )
    }
}

/// Why a new entry cannot have a host, in Kafka's words. The code for clients is INVALID_REQUEST.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidHost {
    #[error("Host pattern cannot be null or empty")]
    Empty,
    #[error("Invalid CIDR notation '{0}': {1}")]
    Range(Arc<str>, InvalidRange),
}

/// The hosts that an entry applies to: one address, a range of addresses, or `*` for all.
///
/// The text stays as it was written. Any other text applies to no host, as in Kafka.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host {
    text: Arc<str>,
    address: Option<IpAddr>,
    range: Option<AddressRange>,
}

impl Host {
    /// Reads an address in any of its forms, or a range.
    pub fn new(text: &str) -> Self {
        // Java appends the interface to link-local addresses: `fe80:0:0:0:0:0:0:1%eth0`.
        let link_local = || text.split_once('%').and_then(|(address, _)| address.parse::<Ipv6Addr>().ok());
        let address = text.parse().ok().or_else(|| link_local().map(IpAddr::V6));
        Self {
            text: text.into(),
            address: address.map(|it: IpAddr| it.to_canonical()),
            range: text.parse().ok(),
        }
    }

    /// The text as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Checks the host of a new entry. A range that cannot be read would deny nothing.
    pub fn check(&self) -> Result<(), InvalidHost> {
        match self.text.parse::<AddressRange>() {
            Err(why) if self.is_range() => Err(InvalidHost::Range(Arc::clone(&self.text), why)),
            _ if self.text.is_empty() => Err(InvalidHost::Empty),
            _ => Ok(()),
        }
    }

    /// Whether it is meant as a range of addresses (KIP-1276); [`Host::check`] says whether that is valid.
    pub fn is_range(&self) -> bool {
        self.text.contains('/')
    }

    /// Whether the entry applies to a client with this address. An IPv4 address equals its form within IPv6.
    pub fn matches(&self, client: IpAddr) -> bool {
        match self.address {
            Some(address) => address == client.to_canonical(),
            None => self.range.map_or_else(|| &*self.text == WILDCARD, |range| range.contains(client)),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: AclFields<'static> = AclFields {
        resource_type: 2,
        resource_name: "orders",
        pattern_type: 3,
        principal: "User:alice",
        host: "*",
        operation: 3,
        permission_type: 3,
    };

    #[test]
    fn entries_are_refused_in_kafkas_words() {
        for (fields, want) in [
            (
                AclFields { resource_type: 4, ..GOOD },
                "The only valid name for the CLUSTER resource is kafka-cluster",
            ),
            (AclFields { resource_name: "", ..GOOD }, "Invalid empty resource name"),
            (AclFields { resource_type: 1, ..GOOD }, "Invalid resourceType ANY"),
            (AclFields { resource_type: 99, ..GOOD }, "Invalid resourceType UNKNOWN"),
            (AclFields { pattern_type: 1, ..GOOD }, "Invalid patternType ANY"),
            (AclFields { pattern_type: 2, ..GOOD }, "Invalid patternType MATCH"),
            (AclFields { operation: 1, ..GOOD }, "Invalid operation ANY"),
            (AclFields { permission_type: 0, ..GOOD }, "Invalid permissionType UNKNOWN"),
            (
                AclFields { principal: "invalid", ..GOOD },
                "Could not parse principal from `invalid` (no colon is present separating the principal type \
                 from the principal name)",
            ),
        ] {
            assert_eq!(Acl::new(fields).unwrap_err().to_string(), want, "{fields:?}");
        }
    }

    #[test]
    fn an_entry_reads_as_in_kafkas_audit_log() {
        assert_eq!(
            Acl::new(GOOD).unwrap().to_string(),
            "StandardAcl(resourceType=TOPIC, resourceName=orders, patternType=LITERAL, principal=User:alice, \
             host=*, operation=READ, permissionType=ALLOW)"
        );
    }

    #[test]
    fn hosts_are_compared_as_addresses() {
        for (host, client, want) in [
            ("*", "10.0.0.7", true),
            ("10.0.0.7", "10.0.0.7", true),
            ("10.0.0.7", "::ffff:10.0.0.7", true),
            ("::ffff:10.0.0.7", "10.0.0.7", true),
            ("10.0.0.7", "10.0.0.8", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("fe80:0:0:0:0:0:0:1%eth0", "fe80::1", true),
            ("10.0.0.0/8", "10.0.0.0", true),
            ("10.0.0.0/8", "10.255.255.255", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.0.0.7/33", "10.0.0.7", false),
            ("2001:db8::/32", "2001:db8:1::7", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "::ffff:10.0.0.7", false),
            ("localhost", "127.0.0.1", false),
            ("", "127.0.0.1", false),
        ] {
            assert_eq!(Host::new(host).matches(client.parse().unwrap()), want, "{host} {client}");
        }
    }
}
