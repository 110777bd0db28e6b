//! What the flags of `kafka-acls` stand for: resources, and the entries for each.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use milena_security::{
    CLUSTER_NAME, FilterFields, Operation, PatternType, Permission, ResourceType, WILDCARD,
};

use crate::common::exception::Exception;
use crate::common::options::{Options, Refusal};

/// Flags that name resources, and their kind.
const RESOURCES: &[(&str, ResourceType)] = &[
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional-id", ResourceType::TransactionalId),
    ("delegation-token", ResourceType::DelegationToken),
    ("user-principal", ResourceType::User),
];

/// How a name is compared with those of entries. The discriminants are the protocol's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Pattern {
    /// Entries of every type with this name.
    Any = 1,
    /// Entries that apply to the resource of this name.
    Match = 2,
    /// Literal entries with this name.
    Literal = 3,
    /// Prefixed entries with this name.
    Prefixed = 4,
}

impl Pattern {
    fn of(options: &Options) -> Result<Self, Exception> {
        let Some(text) = options.value("resource-pattern-type")? else { return Ok(Self::Literal) };
        [Self::Any, Self::Match, Self::Literal, Self::Prefixed]
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| Exception::cannot_parse(text, "resource-pattern-type"))
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Any => "ANY",
            Self::Match => "MATCH",
            Self::Literal => PatternType::Literal.name(),
            Self::Prefixed => PatternType::Prefixed.name(),
        }
    }

    /// Whether entries can have it.
    pub fn is_specific(self) -> bool {
        matches!(self, Self::Literal | Self::Prefixed)
    }
}

/// The resources that a flag names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resources {
    pub kind: ResourceType,
    pub name: String,
    /// How it is meant.
    pub pattern: Pattern,
}

impl Resources {
    fn cluster() -> Self {
        Self { kind: ResourceType::Cluster, name: CLUSTER_NAME.to_owned(), pattern: Pattern::Literal }
    }

    /// The filter that matches the entries for them.
    pub fn filter(&self) -> FilterFields<'_> {
        FilterFields {
            resource_type: self.kind.code(),
            resource_name: Some(&self.name),
            pattern_type: self.pattern as i8,
            principal: None,
            host: None,
            operation: 1,
            permission_type: 1,
        }
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, pattern } = self;
        write!(f, "ResourcePattern(resourceType={kind}, name={name}, patternType={})", pattern.name())
    }
}

/// An entry without its resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The principal that it applies to.
    pub principal: String,
    /// From where.
    pub host: String,
    /// What.
    pub operation: Operation,
    /// Allowed or denied.
    pub permission: Permission,
}

impl Entry {
    /// The filter that matches this entry of `resources`.
    pub fn filter<'a>(&'a self, resources: &'a Resources) -> FilterFields<'a> {
        FilterFields {
            principal: Some(&self.principal),
            host: Some(&self.host),
            operation: self.operation.code(),
            permission_type: self.permission.code(),
            ..resources.filter()
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, operation, permission } = self;
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

/// The entries that the flags ask for, by resource. They are empty where no principal is named.
pub fn entries(options: &Options) -> Result<BTreeMap<Resources, BTreeSet<Entry>>, Refusal> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    let named = resources(options)?;
    if named.is_empty() {
        return Err(Refusal::Usage(
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
             --delegation-token <Delegation Token ID>"
                .to_owned(),
        ));
    }
    let mut found: BTreeMap<Resources, BTreeSet<Entry>> = BTreeMap::new();
    let mut add = |kind: ResourceType, operations: &[Operation]| {
        let entries = with_principals(options, operations)?;
        for resources in named.iter().filter(|it| it.kind == kind) {
            found.entry(resources.clone()).or_default().extend(entries.iter().cloned());
        }
        Ok::<_, Exception>(())
    };
    if options.has("producer") {
        add(ResourceType::Topic, &[Write, Describe, Create])?;
        add(ResourceType::TransactionalId, &[Write, Describe])?;
    }
    if options.has("consumer") {
        add(ResourceType::Topic, &[Read, Describe])?;
        add(ResourceType::Group, &[Read])?;
    }
    if options.has("producer") && options.has("idempotent") {
        found.insert(Resources::cluster(), with_principals(options, &[IdempotentWrite])?);
    }
    if !options.has("producer") && !options.has("consumer") {
        let operations = operations(options);
        for resources in &named {
            let Ok(operations) = &operations else { return Err(unsupported(resources.kind)) };
            found.insert(resources.clone(), with_principals(options, operations)?);
        }
    }
    match found.iter().find(|(resources, entries)| !entries.iter().all(|it| exists(it, resources.kind))) {
        Some((resources, _)) => Err(unsupported(resources.kind)),
        None => Ok(found),
    }
}

fn exists(entry: &Entry, kind: ResourceType) -> bool {
    entry.operation == Operation::All || kind.operations().contains(&entry.operation)
}

fn unsupported(kind: ResourceType) -> Refusal {
    let known: Vec<_> = kind.operations().iter().chain([&Operation::All]).map(|it| it.name()).collect();
    Refusal::Usage(format!("ResourceType {kind} only supports operations [{}]", known.join(", ")))
}

/// The resources that the flags name.
pub fn resources(options: &Options) -> Result<BTreeSet<Resources>, Exception> {
    let pattern = Pattern::of(options)?;
    let mut found = BTreeSet::new();
    for (flag, kind) in RESOURCES {
        let names = options.values(flag).map(|name| name.trim().to_owned());
        found.extend(names.map(|name| Resources { kind: *kind, name, pattern }));
    }
    if pattern == Pattern::Literal && (options.has("cluster") || options.has("idempotent")) {
        found.insert(Resources::cluster());
    }
    Ok(found)
}

/// The values of `--operation`, `All` without any; an error if one is not known.
fn operations(options: &Options) -> Result<Vec<Operation>, milena_security::UnknownName> {
    match options.has("operation") {
        true => options.values("operation").map(|name| name.trim().parse()).collect(),
        false => Ok(vec![Operation::All]),
    }
}

/// An entry for each operation, principal and host that the flags name.
fn with_principals(options: &Options, operations: &[Operation]) -> Result<BTreeSet<Entry>, Exception> {
    let mut found = BTreeSet::new();
    for (flag, hosts, permission) in [
        ("allow-principal", "allow-host", Permission::Allow),
        ("deny-principal", "deny-host", Permission::Deny),
    ] {
        let mut hosts: Vec<&str> = options.values(hosts).map(str::trim).collect();
        if hosts.is_empty() {
            hosts.push(WILDCARD);
        }
        for principal in principals(options, flag)? {
            for operation in operations {
                found.extend(hosts.iter().map(|host| Entry {
                    principal: principal.clone(),
                    host: (*host).to_owned(),
                    operation: *operation,
                    permission,
                }));
            }
        }
    }
    Ok(found)
}

/// The principals that a flag names.
pub fn principals(options: &Options, flag: &str) -> Result<BTreeSet<String>, Exception> {
    let principal = |text: &str| match text.trim() {
        text if text.contains(':') => Ok(text.to_owned()),
        text => Err(Exception::illegal_argument(format!(
            "expected a string in format principalType:principalName but got {text}"
        ))),
    };
    options.values(flag).map(principal).collect()
}

#[cfg(test)]
mod tests {
    use super::super::acls::FLAGS;
    use super::*;

    fn read(line: &str) -> Result<Vec<String>, Refusal> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let found = entries(&Options::parse(FLAGS, &arguments).unwrap())?;
        let lines = found.iter().flat_map(|(resources, entries)| {
            entries.iter().map(move |it| {
                let Resources { kind, name, pattern } = resources;
                let Entry { principal, host, operation, permission } = it;
                format!("{kind} {name} {}: {permission} {principal} {host} {operation}", pattern.name())
            })
        });
        Ok(lines.collect())
    }

    #[test]
    fn flags_stand_for_entries() {
        for (line, want) in [
            (
                "--producer --topic t --allow-principal User:a",
                &[
                    "TOPIC t LITERAL: ALLOW User:a * WRITE",
                    "TOPIC t LITERAL: ALLOW User:a * CREATE",
                    "TOPIC t LITERAL: ALLOW User:a * DESCRIBE",
                ][..],
            ),
            (
                "--consumer --topic t --group g --allow-principal User:a --allow-host 10.0.0.1",
                &[
                    "TOPIC t LITERAL: ALLOW User:a 10.0.0.1 READ",
                    "TOPIC t LITERAL: ALLOW User:a 10.0.0.1 DESCRIBE",
                    "GROUP g LITERAL: ALLOW User:a 10.0.0.1 READ",
                ],
            ),
            (
                "--cluster --deny-principal User:a --deny-host h",
                &["CLUSTER kafka-cluster LITERAL: DENY User:a h ALL"],
            ),
            (
                "--topic t --resource-pattern-type prefixed --operation describeconfigs --allow-principal User:CN=a,O=b",
                &["TOPIC t PREFIXED: ALLOW User:CN=a,O=b * DESCRIBE_CONFIGS"],
            ),
            // A host without a principal makes no entry.
            ("--topic t --allow-host h", &[]),
        ] {
            assert_eq!(read(line).unwrap(), want, "{line}");
        }
    }

    #[test]
    fn flags_without_a_meaning_are_refused() {
        for (line, want) in [
            ("--allow-principal User:a", "You must provide at least one resource"),
            (
                "--group g --operation write --allow-principal User:a",
                "ResourceType GROUP only supports operations [READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, \
                 ALTER_CONFIGS, ALL]",
            ),
            (
                "--topic t --operation fly --allow-principal User:a",
                "ResourceType TOPIC only supports operations",
            ),
        ] {
            let refusal = read(line).unwrap_err();
            assert!(matches!(&refusal, Refusal::Usage(message) if message.starts_with(want)), "{refusal:?}");
        }
        assert_eq!(
            read("--topic t --allow-principal a").unwrap_err(),
            Exception::illegal_argument("expected a string in format principalType:principalName but got a")
                .into()
        );
    }
}
