//! Translates the settings, users, ACLs and quotas of an Apache Kafka into records.

use std::collections::BTreeMap;

use milena_config::{BrokerConfig, Check, ClientMetricsConfig, GroupConfig, Overrides, TopicConfig, tables};
use milena_kraft::metadata::{Metadata, OLDEST_METADATA_VERSION};
use milena_metadata::records::{AclAdded, ConfigSet, QuotaSet, ScramCredentialSet};
use milena_metadata::{Record, Resource, names};
use milena_quotas::{Entity, Limit, QuotaKind};
use milena_security::{Acl, AclFields, ScramCredential, ScramHash};
use milena_transfer::{Kind, Plan, kept_defaults};

use crate::some_of;

/// States of `ZkMigrationStateRecord` in which ZooKeeper still has the metadata.
const MIGRATING: [i8; 2] = [1, 2];

/// The first `metadata.version` of Apache Kafka 4.0.
const METADATA_4_0: i16 = 22;
/// Up to 3.9 it had no limit by default (KIP-1030).
const AFTER_MAX: &str = "message.timestamp.after.max.ms";
const MIN_ISR: &str = "min.insync.replicas";

/// Everything in the metadata except brokers, topics and partitions.
#[derive(Debug, Default)]
pub(crate) struct Translated {
    pub configs: BTreeMap<Resource, Overrides>,
    /// Of users, ACLs and quotas.
    pub records: Vec<Record>,
    /// What cannot be translated.
    pub findings: Plan,
    /// Values that are not in the metadata as they are here.
    pub notes: Vec<String>,
}

pub(crate) fn translate(metadata: &Metadata, config: &BrokerConfig) -> Translated {
    let mut out = Translated::default();
    out.check(metadata);
    out.add_configs(metadata, config);
    out.keep_old_defaults(metadata, config);
    out.add_security(metadata);
    out.add_quotas(metadata);
    out
}

impl Translated {
    pub fn config_records(&self) -> impl Iterator<Item = Record> {
        self.configs.iter().flat_map(|(resource, overrides)| {
            overrides.iter().map(|(name, value)| {
                ConfigSet { resource: resource.clone(), name: name.clone(), value: Some(value.clone()) }
                    .into()
            })
        })
    }

    fn check(&mut self, metadata: &Metadata) {
        match metadata.metadata_version() {
            Some(version) if version >= OLDEST_METADATA_VERSION => {}
            _ if metadata.position.end_offset == 0 => {
                let why = "Apache Kafka has never run here; give Milena an empty directory";
                self.findings.refuse(Kind::Topics, why);
            }
            _ => {
                let remedy = "raise it with `kafka-features.sh upgrade`, or use `milena mirror`";
                self.findings.refuse(Kind::Topics, format!("metadata.version is older than 3.3; {remedy}"));
            }
        }
        if MIGRATING.contains(&metadata.zk_migration) {
            self.findings.refuse(
                Kind::Topics,
                "a migration from ZooKeeper is under way; finish it first, or use `milena mirror`",
            );
        }
        for (name, topic) in &metadata.topics {
            if names::fault(name).is_some()
                || !topic.partitions.keys().copied().eq(0..topic.partitions.len() as i32)
            {
                self.findings.refuse(
                    Kind::Topics,
                    format!("the metadata of topic {name:?} is damaged; delete the topic"),
                );
            }
        }
    }

    fn add_configs(&mut self, metadata: &Metadata, config: &BrokerConfig) {
        let (mut tiered, mut unknown) = (Vec::new(), BTreeMap::<_, Vec<String>>::new());
        for ((code, owner), values) in &metadata.configs {
            let resource = match Resource::from_code(*code, owner) {
                Some(Resource::Topic(name))
                    if names::is_internal(&name) || !metadata.topics.contains_key(&name) =>
                {
                    continue;
                }
                Some(resource) => resource,
                // The levels of loggers, which Kafka does not keep over a restart either.
                None => continue,
            };
            let values = &self.modernize(&resource, values.clone());
            // A value may be valid only together with another one.
            let all_valid = are_valid(&resource, values.clone().into_iter().collect(), config);
            for (name, value) in values {
                let alone = || [(name.clone(), value.clone())].into_iter().collect();
                if name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true") {
                    tiered.push(owner);
                } else if matches!(resource, Resource::Broker(_)) && protects_listener(name) {
                    self.findings.refuse(Kind::ClusterSettings, format!(
"{name} of {} was changed at run time; write it into server.properties, and delete it with \
                         `kafka-configs.sh --delete-config`",
                        describe(&resource)
                    ));
                } else if all_valid || are_valid(&resource, alone(), config) {
                    self.configs.entry(resource.clone()).or_default().insert(name.clone(), value.clone());
                } else {
                    unknown
                        .entry((Kind::of_settings(&resource), name.clone()))
                        .or_default()
                        .push(describe(&resource));
                }
            }
        }
        if !tiered.is_empty() {
            self.findings.refuse(Kind::Topics, format!(
                "remote.storage.enable is set for {}: the older records are in tiered storage, which Milena cannot \
                 read. Use `milena mirror`, which copies them too",
                some_of(tiered)
            ));
        }
        // Values are not shown: those of brokers may be passwords.
        for ((kind, name), owners) in unknown {
            let owners = some_of(owners);
            self.findings.leave_out(
                kind,
                format!("{name} of {owners}: Milena has no such setting, or does not accept the value"),
            );
        }
    }

    /// Replaces values that only Apache Kafka 3 accepts by the nearest ones, and drops what no operator has set.
    fn modernize(&mut self, resource: &Resource, mut values: Overrides) -> Overrides {
        let prefix = if matches!(resource, Resource::Broker(_)) { "log." } else { "" };
        if let Some(limit) = values.remove(&format!("{prefix}message.timestamp.difference.max.ms")) {
            for side in ["before", "after"] {
                values.entry(format!("{prefix}message.timestamp.{side}.max.ms")).or_insert(limit.clone());
            }
        }
        // Apache Kafka 4 stores this by itself.
        if *resource == Resource::ALL_BROKERS && values.get(MIN_ISR).is_some_and(|it| it == "1") {
            values.remove(MIN_ISR);
            self.notes
                .push(format!("the cluster's {MIN_ISR}=1 is left out, so topics with three replicas get 2"));
        }
        if let Some(Check::AtLeast(least)) = tables::topic("segment.bytes").map(|it| it.check)
            && let Some(value) = values.get_mut(&format!("{prefix}segment.bytes"))
            && value.trim().parse().is_ok_and(|bytes: i64| bytes < least)
        {
            *value = least.to_string();
            self.notes.push(format!(
                "{prefix}segment.bytes of {} is raised to {least}, the minimum",
                describe(resource)
            ));
        }
        values
    }

    /// An unchanged server.properties would otherwise refuse records that Apache Kafka 3 has accepted.
    fn keep_old_defaults(&mut self, metadata: &Metadata, config: &BrokerConfig) {
        if metadata.metadata_version() >= Some(METADATA_4_0) {
            return;
        }
        let old = Overrides::from([(AFTER_MAX.to_owned(), i64::MAX.to_string())]);
        for (name, value) in kept_defaults(&old, &milena_config::describe::topic_defaults(config)) {
            let (name, dynamic) =
                (format!("log.{name}"), self.configs.entry(Resource::ALL_BROKERS).or_default());
            if !config.is_set(&name) && !dynamic.contains_key(&name) {
                self.notes.push(format!(
                    "unless server.properties has {name}, it is set for the cluster to {value}, the default of Apache Kafka 3"
                ));
                dynamic.insert(name, value);
            }
        }
    }

    fn add_security(&mut self, metadata: &Metadata) {
        for ((user, mechanism), it) in &metadata.users {
            let (Some(hash), Ok(iterations)) =
                (ScramHash::from_code(*mechanism), u32::try_from(it.iterations))
            else {
                self.findings.refuse(
                    Kind::Users,
                    format!("user {user:?} has a password of an unknown kind; delete it"),
                );
                continue;
            };
            let (stored_key, server_key) = (it.stored_key.clone().into(), it.server_key.clone().into());
            let credential = Some(ScramCredential {
                salt: it.salt.clone(),
                stored_key,
                server_key,
                iterations,
                is_single: false,
            });
            self.records.push(ScramCredentialSet { user: user.clone(), hash, credential }.into());
        }
        for it in metadata.acls.values() {
            let fields = AclFields {
                resource_type: it.resource_type,
                resource_name: &it.resource_name,
                pattern_type: it.pattern_type,
                principal: &it.principal,
                host: &it.host,
                operation: it.operation,
                permission_type: it.permission,
            };
            match enforceable(fields) {
                Ok(acl) => self.records.push(AclAdded(acl).into()),
                // Without it a client might be allowed more.
                Err(why) => self.findings.refuse(
                    Kind::Acls,
                    format!(
                        "the ACL of {:?} on {:?} cannot be enforced ({why}); delete it",
                        it.principal, it.resource_name
                    ),
                ),
            }
        }
    }

    fn add_quotas(&mut self, metadata: &Metadata) {
        for (parts, limits) in &metadata.quotas {
            let entity = Entity::new(parts.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()))).ok();
            for (name, value) in limits {
                let limit =
                    QuotaKind::from_name(name).and_then(|kind| Some((kind, Limit::new(kind, *value).ok()?)));
                match entity.clone().zip(limit) {
                    Some((entity, (kind, limit))) => {
                        self.records.push(QuotaSet { entity, kind, limit: Some(limit) }.into());
                    }
                    None => self.findings.leave_out(
                        Kind::Quotas,
                        format!("the quota {name}={value} of {parts:?}: it is not valid here"),
                    ),
                }
            }
        }
    }
}

/// The entry, if it is valid here.
fn enforceable(fields: AclFields<'_>) -> Result<Acl, String> {
    let acl = Acl::new(fields).map_err(|why| why.to_string())?;
    if acl.host.is_range() {
        acl.host.check().map_err(|why| why.to_string())?;
    }
    Ok(acl)
}

/// Milena reads these settings only from its file. Without their later values a closed listener might open again, or a
/// withdrawn password or certificate authority be trusted.
fn protects_listener(name: &str) -> bool {
    let of_listener = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let name = of_listener.map_or(name, |(_, name)| name);
    name.starts_with("ssl.")
        || ["sasl.jaas.config", "sasl.enabled.mechanisms"].iter().any(|it| name.ends_with(it))
        || ["listeners", "listener.security.protocol.map", "principal.builder.class"].contains(&name)
}

fn are_valid(resource: &Resource, values: Overrides, config: &BrokerConfig) -> bool {
    match resource {
        Resource::Topic(_) => TopicConfig::validate(&values, config).is_ok(),
        Resource::Broker(id) => BrokerConfig::validate_dynamic(&values, id.is_empty()).is_ok(),
        Resource::Group(_) => GroupConfig::validate(&values).is_ok(),
        Resource::ClientMetrics(_) => ClientMetricsConfig::validate(&values).is_ok(),
    }
}

fn describe(resource: &Resource) -> String {
    match resource {
        Resource::Topic(name) => format!("topic {name}"),
        Resource::Broker(id) if id.is_empty() => "all brokers".to_owned(),
        Resource::Broker(id) => format!("broker {id}"),
        Resource::Group(name) => format!("group {name:?}"),
        Resource::ClientMetrics(name) => format!("client metrics {name:?}"),
    }
}
