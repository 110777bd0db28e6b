//! IncrementalAlterConfigs (44) and AlterConfigs (33).

use std::path::Path;

use milena_config::{
    BrokerConfig, ClientMetricsConfig, ConfigType, GroupConfig, Invalid, Overrides, Setting, TopicConfig,
    budgets, own, tables,
};

use crate::decide::budgets::BudgetCheck;
use crate::decide::default_minimum::{self, MIN_ISR};
use crate::decide::{Decision, mirrors, omitted, placement, protection, tiers};
use crate::election::PartitionChange;
use crate::records::{ConfigSet, PartitionSet};
use crate::{BrokerId, Image, Record, Refusal, Resource, names};

/// Longest value of a setting, as in Kafka.
pub const MAX_VALUE: usize = i16::MAX as usize;

/// How one setting changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Override it.
    Set,
    /// Remove the override.
    Delete,
    /// Add members to a list.
    Append,
    /// Take members off a list.
    Subtract,
}

impl Operation {
    /// Reads Kafka's code.
    pub fn from_code(code: i8) -> Result<Self, Refusal> {
        match code {
            0 => Ok(Self::Set),
            1 => Ok(Self::Delete),
            2 => Ok(Self::Append),
            3 => Ok(Self::Subtract),
            other => Err(Refusal::UnknownOperation(other)),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Delete => "DELETE",
            Self::Append => "APPEND",
            Self::Subtract => "SUBTRACT",
        }
    }
}

/// A resource as a request names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Kafka's type code.
    pub code: i8,
    pub name: String,
}

/// The changes of one resource. They apply together or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alteration {
    /// The resource to change.
    pub target: Target,
    /// Setting, code of the [`Operation`], value.
    pub operations: Vec<(String, i8, Option<String>)>,
}

/// Replacement of one resource's overrides by others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    /// The resource to change.
    pub target: Target,
    /// Setting and value.
    pub configs: Vec<(String, Option<String>)>,
}

/// Answers by resource, in the order asked.
pub type AlterConfigsAnswer = Vec<(Target, Result<(), Refusal>)>;

/// Changes overrides one by one. `receiver` is the broker that got the request: a broker's own settings must be altered
/// through that broker.
pub fn alter_incrementally(
    image: &Image,
    config: &BrokerConfig,
    receiver: BrokerId,
    alterations: &[Alteration],
    validate_only: bool,
) -> Decision<AlterConfigsAnswer> {
    alter(image, config, Some(receiver), alterations, validate_only)
}

/// As [`alter_incrementally`], for a request to a controller (KIP-919), which may name any node.
pub fn alter_as_controller(
    image: &Image,
    config: &BrokerConfig,
    alterations: &[Alteration],
    validate_only: bool,
) -> Decision<AlterConfigsAnswer> {
    alter(image, config, None, alterations, validate_only)
}

/// `receiver` is `None` for a controller.
fn alter(
    image: &Image,
    config: &BrokerConfig,
    receiver: Option<BrokerId>,
    alterations: &[Alteration],
    validate_only: bool,
) -> Decision<AlterConfigsAnswer> {
    let targets: Vec<&Target> = alterations.iter().map(|it| &it.target).collect();
    alter_each(image, config, receiver, &targets, validate_only, |at, resource, now| {
        let alteration = &alterations[at];
        check_keys(alteration.operations.iter().map(|(name, _, _)| name))?;
        let nulls = alteration.operations.iter().filter(|(_, code, value)| *code != 1 && value.is_none());
        check_nulls(nulls.map(|(name, _, _)| name.clone()).collect())?;
        let mut next = now.clone();
        for (name, code, value) in &alteration.operations {
            let (operation, value) = (Operation::from_code(*code)?, value.as_deref().unwrap_or(""));
            let value =
                if operation == Operation::Delete { String::new() } else { stored(resource, name, value)? };
            apply(resource, config, &mut next, name, operation, &value)?;
        }
        let mut given = next.clone();
        given.retain(|name, _| alteration.operations.iter().any(|it| it.0 == *name));
        check_effects(config, receiver, resource, &given)?;
        let names = |name: &str| alteration.operations.iter().any(|it| it.0 == name);
        let kept = omitted::change(image, config, (resource, &next), &names, None);
        Ok((next, kept))
    })
}

/// Replaces all overrides of each resource (the older API).
pub fn replace(
    image: &Image,
    config: &BrokerConfig,
    (receiver, now_ms): (BrokerId, i64),
    replacements: &[Replacement],
    validate_only: bool,
) -> Decision<AlterConfigsAnswer> {
    let targets: Vec<&Target> = replacements.iter().map(|it| &it.target).collect();
    alter_each(image, config, Some(receiver), &targets, validate_only, |at, resource, now| {
        let replacement = &replacements[at];
        check_keys(replacement.configs.iter().map(|(name, _)| name))?;
        let nulls = replacement.configs.iter().filter(|(_, value)| value.is_none());
        check_nulls(nulls.map(|(name, _)| name.clone()).collect())?;
        let mut next = all_stored(resource, &replacement.configs)?;
        check_effects(config, Some(receiver), resource, &next)?;
        protection::keep(config, now, &mut next);
        let until_ms = image.undo_ms(config).ok().map(|it| now_ms.saturating_add(it));
        let kept =
            omitted::change(image, config, (resource, &next), &|name| next.contains_key(name), until_ms);
        Ok((next, kept))
    })
}

/// The settings that have a value, with their sizes and times as they are stored.
pub(super) fn all_stored(
    resource: &Resource,
    given: &[(String, Option<String>)],
) -> Result<Overrides, Refusal> {
    let given = given.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
    given.map(|(name, value)| Ok((name.clone(), stored(resource, name, value)?))).collect()
}

fn stored(resource: &Resource, name: &str, text: &str) -> Result<String, Refusal> {
    own::stored(name, text).map(String::from).map_err(match resource {
        Resource::Broker(_) => Refusal::InvalidBrokerConfig,
        _ => Refusal::InvalidConfig,
    })
}

/// Computes each resource's new overrides and their further records with `next`, checks them and makes the records.
fn alter_each(
    image: &Image,
    config: &BrokerConfig,
    receiver: Option<BrokerId>,
    targets: &[&Target],
    validate_only: bool,
    next: impl Fn(usize, &Resource, &Overrides) -> Result<(Overrides, Vec<Record>), Refusal>,
) -> Decision<AlterConfigsAnswer> {
    let mut records = Vec::new();
    let mut answer = Vec::new();
    let mut budgets = BudgetCheck::new(image, config);
    for (at, target) in targets.iter().enumerate() {
        let repeated = targets.iter().enumerate().any(|(other, it)| other != at && it == target);
        let outcome = if repeated {
            Err(Refusal::DuplicateResource)
        } else {
            budgets.within(&mut records, |records| {
                alter_one(image, config, receiver, target, records, |resource, now| next(at, resource, now))
            })
        };
        answer.push(((*target).clone(), outcome));
    }
    if validate_only {
        records.clear();
    }
    Decision { records, answer }
}

fn alter_one(
    image: &Image,
    config: &BrokerConfig,
    receiver: Option<BrokerId>,
    target: &Target,
    records: &mut Vec<Record>,
    next: impl FnOnce(&Resource, &Overrides) -> Result<(Overrides, Vec<Record>), Refusal>,
) -> Result<(), Refusal> {
    let resource =
        Resource::from_code(target.code, &target.name).ok_or(Refusal::UnknownResourceType(target.code))?;
    check_name(image, receiver, &resource)?;
    let now = image.overrides(&resource);
    let (mut next, further) = next(&resource, &now)?;
    // A dedicated controller lacks the defaults in the brokers' files.
    let knows_defaults = config.roles().broker;
    if !knows_defaults {
        check_without_defaults(image, &resource, &now, &next).map_err(Refusal::InvalidConfig)?;
    } else if let Resource::Topic(name) = &resource
        && let Some(topic) = image.topic(name)
    {
        default_minimum::follow_replicas(image, config, topic, &mut next);
    }
    check_lengths(next.values())?;
    if matches!(&resource, Resource::Broker(name) if !name.is_empty()) {
        check_cordoned(receiver.map(|_| config), &now, &next)?;
    }
    match &resource {
        Resource::Topic(_) if !knows_defaults => validate(config, &resource, &now, &changed(&now, &next))?,
        _ => validate(config, &resource, &now, &next)?,
    }
    check_exists(image, &resource)?;
    protection::check_settings(image, config, &resource, &next)?;
    if let Resource::Topic(topic) = &resource
        && mirrors::settings::copied(&now).ne(mirrors::settings::copied(&next))
    {
        mirrors::check_not_mirrored(image, topic)?;
    }
    if knows_defaults && let Resource::Topic(topic) = &resource {
        records.extend(tiers::switch_off(image, config, topic, (&now, &next))?);
    }
    // First, so that no replica has the new settings without them.
    records.extend(further);
    let removed = now.keys().filter(|name| !next.contains_key(*name)).map(|name| (name, None));
    // A broker's settings are written even if they stay the same: it makes the broker read its key stores again.
    let is_broker = matches!(resource, Resource::Broker(_));
    let set = next
        .iter()
        .filter(|(name, value)| is_broker || now.get(*name) != Some(value))
        .map(|(name, value)| (name, Some(value.clone())));
    records.extend(removed.chain(set).map(|(name, value)| {
        Record::ConfigSet(ConfigSet { resource: resource.clone(), name: name.clone(), value })
    }));
    if knows_defaults {
        records.extend(move_minimum(image, config, &resource, &next));
    }
    Ok(())
}

/// Refuses the settings of brokers that would be ignored, even if an earlier release has stored the same value.
fn check_effects(
    config: &BrokerConfig,
    receiver: Option<BrokerId>,
    resource: &Resource,
    given: &Overrides,
) -> Result<(), Refusal> {
    let Resource::Broker(node) = resource else { return Ok(()) };
    let is_other = receiver.is_none() && node.parse().is_ok_and(|id: i32| id != config.node_id());
    let of_listeners = |name: &&String| name.split('.').any(|word| ["ssl", "sasl"].contains(&word));
    match given.keys().find(of_listeners).filter(|_| is_other) {
        Some(name) => {
            Err(Invalid::Conflict(format!("Only that broker can check {name}; use --bootstrap-server.")))
        }
        None => config.validate_effects(given, node.is_empty()),
    }
    .map_err(Refusal::InvalidBrokerConfig)
}

/// The settings that are new, or have another value.
fn changed(now: &Overrides, next: &Overrides) -> Overrides {
    let mut changed = next.clone();
    changed.retain(|name, value| now.get(name) != Some(&*value));
    changed
}

/// Refuses the settings that decide which records are kept: their checks compare with the brokers' defaults.
fn check_without_defaults(
    image: &Image,
    resource: &Resource,
    now: &Overrides,
    next: &Overrides,
) -> Result<(), Invalid> {
    // Only protected topics restrict the retention of brokers.
    let checks_retention = !matches!(resource, Resource::Broker(_)) || protection::is_in_use(image);
    let needs_defaults = |word: &str| {
        ["insync", "remote", "milena"].contains(&word)
            || (checks_retention && ["retention", "cleanup", "compaction"].contains(&word))
    };
    let mut changed = now.keys().chain(next.keys()).filter(|name| now.get(*name) != next.get(*name));
    match changed.find(|name| name.split('.').any(needs_defaults)) {
        Some(name) => {
            Err(Invalid::Conflict(format!("Only a broker can check {name}; use --bootstrap-server.")))
        }
        None => Ok(()),
    }
}

fn check_keys<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), Refusal> {
    let mut names: Vec<&String> = names.collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    if names.len() == count { Ok(()) } else { Err(Refusal::DuplicateConfigKeys) }
}

fn check_nulls(nulls: Vec<String>) -> Result<(), Refusal> {
    if nulls.is_empty() { Ok(()) } else { Err(Refusal::NullConfigs(nulls)) }
}

/// Whether all values are short enough to be stored.
pub(crate) fn check_lengths<'a>(values: impl Iterator<Item = &'a String>) -> Result<(), Refusal> {
    let mut values = values;
    if values.any(|value| value.len() > MAX_VALUE) {
        return Err(Refusal::ConfigTooLong { limit: MAX_VALUE });
    }
    Ok(())
}

fn check_name(image: &Image, receiver: Option<BrokerId>, resource: &Resource) -> Result<(), Refusal> {
    match resource {
        Resource::Topic(name) if name.is_empty() => Err(Refusal::DefaultTopic),
        Resource::Topic(name) => match names::fault(name) {
            Some(fault) => Err(Refusal::InvalidTopicName(fault)),
            None => Ok(()),
        },
        Resource::Broker(name) if name.is_empty() => Ok(()),
        Resource::Broker(name) => match (name.parse().map(BrokerId), receiver) {
            (Ok(id), Some(expected)) if id != expected => {
                Err(Refusal::OtherBroker { expected, received: name.clone() })
            }
            (Ok(id), None) if image.broker(id).is_none() && image.controller(id).is_none() => {
                Err(Refusal::BrokerNotRegistered(id))
            }
            (Ok(_), _) => Ok(()),
            (Err(_), _) => Err(Refusal::BrokerNameNotANumber(name.clone())),
        },
        Resource::ClientMetrics(name) if name.is_empty() => Err(Refusal::DefaultSubscription),
        Resource::Group(name) if name.is_empty() => Err(Refusal::DefaultGroup),
        Resource::ClientMetrics(_) | Resource::Group(_) => Ok(()),
    }
}

/// Checks that the resource exists. Groups and subscriptions need not exist.
fn check_exists(image: &Image, resource: &Resource) -> Result<(), Refusal> {
    match resource {
        Resource::Topic(name) if image.topic(name).is_none() => {
            Err(Refusal::NoSuchTopicResource(name.clone()))
        }
        _ => Ok(()),
    }
}

fn validate(
    config: &BrokerConfig,
    resource: &Resource,
    now: &Overrides,
    next: &Overrides,
) -> Result<(), Refusal> {
    match resource {
        Resource::Topic(_) => TopicConfig::validate(next, config).map_err(Refusal::InvalidConfig),
        Resource::Group(_) => GroupConfig::validate(next)
            .and_then(|()| GroupConfig::validate_change(now, next, config))
            .map_err(Refusal::InvalidConfig),
        Resource::ClientMetrics(_) => ClientMetricsConfig::validate(next).map_err(Refusal::InvalidConfig),
        Resource::Broker(name) => {
            if !name.is_empty() && now.get(MIN_ISR) != next.get(MIN_ISR) && next.contains_key(MIN_ISR) {
                return Err(Refusal::BrokerMinIsr);
            }
            // What an earlier release has accepted must not block other changes.
            let changed = changed(now, next);
            BrokerConfig::validate_dynamic(&changed, name.is_empty())
                .and_then(|()| check_cleaner(config, &changed))
                .map_err(Refusal::InvalidBrokerConfig)
        }
    }
}

/// A misspelt directory would go on taking partitions. Only the broker's process knows where a relative one is, and an
/// imported one lies within the configured one.
///
/// `own` are that broker's settings. Without them a cordon can only be lifted, as in Kafka.
fn check_cordoned(own: Option<&BrokerConfig>, now: &Overrides, next: &Overrides) -> Result<(), Refusal> {
    let (now, next) = (placement::cordoned_dirs(now), placement::cordoned_dirs(next));
    let invalid =
        |dir: &str, why: &str| Invalid::Conflict(format!("{} names {dir}, {why}.", placement::CORDONED));
    next.difference(&now).try_for_each(|dir| {
        let elsewhere = || invalid(dir, "which only that broker can check; use --bootstrap-server");
        let own = own.ok_or_else(|| Refusal::InvalidConfig(elsewhere()))?.data_dirs();
        match *dir == "*"
            || own.iter().any(|it| Path::new(it).is_relative() || Path::new(dir).starts_with(it))
        {
            true => Ok(()),
            false => Err(Refusal::InvalidBrokerConfig(invalid(dir, "which is not in log.dirs"))),
        }
    })
}

/// The cleaner's threads divide its buffer among them.
fn check_cleaner(config: &BrokerConfig, changed: &Overrides) -> Result<(), Invalid> {
    const BUFFER: &str = "log.cleaner.dedupe.buffer.size";
    let number = |name: &str| changed.get(name)?.trim().parse::<i64>().ok();
    let bytes = number(BUFFER).unwrap_or_else(|| config.log_cleaner_dedupe_buffer_size());
    if number("log.cleaner.threads").is_some_and(|threads| threads > 1 && bytes / threads <= 1 << 20) {
        return Err(Invalid::Conflict(format!("{BUFFER} must be more than 1 MiB per cleaner thread.")));
    }
    Ok(())
}

/// The setting called `name` of a resource, if it is known.
fn setting(resource: &Resource, name: &str) -> Option<&'static Setting> {
    match resource {
        Resource::Topic(_) => tables::topic(name),
        Resource::Broker(_) => tables::broker(name).map(|(_, _, setting)| setting),
        Resource::Group(_) => tables::resources::group::GROUP.iter().find(|row| row.name == name),
        Resource::ClientMetrics(_) => {
            tables::resources::client_metrics::CLIENT_METRICS.iter().find(|row| row.name == name)
        }
    }
}

/// Applies one operation to a resource's overrides.
fn apply(
    resource: &Resource,
    config: &BrokerConfig,
    overrides: &mut Overrides,
    name: &str,
    operation: Operation,
    value: &str,
) -> Result<(), Refusal> {
    match operation {
        Operation::Set => {
            overrides.insert(name.to_owned(), value.to_owned());
        }
        Operation::Delete => {
            overrides.remove(name);
        }
        Operation::Append | Operation::Subtract => {
            let list = setting(resource, name)
                .filter(|setting| setting.kind == ConfigType::List)
                .ok_or_else(|| Refusal::NotAList { operation: operation.name(), key: name.to_owned() })?;
            let now = overrides.get(name).cloned().unwrap_or_else(|| in_force(list, resource, config));
            let mut members: Vec<&str> = now.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
            for member in value.split(',').map(str::trim).filter(|it| !it.is_empty()) {
                let is_same = |it: &&str| budgets::is_same_entry(name, it, member);
                match operation {
                    Operation::Append if !members.iter().any(is_same) => members.push(member),
                    Operation::Subtract => members.retain(|it| !is_same(it)),
                    _ => {}
                }
            }
            let joined = members.join(",");
            overrides.insert(name.to_owned(), joined);
        }
    }
    Ok(())
}

/// The value that a list setting has without an override.
fn in_force(list: &Setting, resource: &Resource, config: &BrokerConfig) -> String {
    let described = match resource {
        Resource::Topic(_) => milena_config::describe::topic(&Overrides::new(), config),
        Resource::Broker(_) => milena_config::describe::broker(config),
        _ => Vec::new(),
    };
    let entry = described.into_iter().find(|entry| entry.name == list.name);
    entry.and_then(|entry| entry.value).or_else(|| list.default.map(str::to_owned)).unwrap_or_default()
}

/// Updates `min.insync.replicas` in the partition records when the setting comes from a file or the environment, where
/// it changes without a command. A controller without the setting lowers no minimum, because the brokers' own files may
/// have one.
pub(super) fn settle_minimum(image: &Image, config: &BrokerConfig) -> Vec<Record> {
    match config.is_set(MIN_ISR) {
        true => move_minimum(image, config, &Resource::ALL_BROKERS, &image.overrides(&Resource::ALL_BROKERS)),
        false => Vec::new(),
    }
}

/// Changes of partitions that follow from a change of settings: `min.insync.replicas` is stored in their records.
pub(super) fn move_minimum(
    image: &Image,
    config: &BrokerConfig,
    resource: &Resource,
    next: &Overrides,
) -> Vec<Record> {
    let topics: Vec<_> = match resource {
        Resource::Topic(name) => image.topic(name).into_iter().collect(),
        Resource::Broker(name) if name.is_empty() => image.stored_topics().collect(),
        _ => return Vec::new(),
    };
    let future = match resource {
        Resource::Broker(_) => config.with_dynamic(next, config.layer(milena_config::Layer::DynamicBroker)),
        _ => config.clone(),
    };
    let inherited = TopicConfig::resolve(&Overrides::new(), &future).min_insync_replicas();
    let mut records = Vec::new();
    for topic in topics {
        let own = Resource::Topic(topic.name.to_string());
        let known = image.overrides(&own);
        let overrides = if *resource == own { next } else { &*known };
        let minimum = default_minimum::of_partition(image, (config, &future, inherited), topic, overrides);
        let is_active = |id| image.is_active(id);
        for (index, partition) in topic.iter().filter(|(_, it)| it.min_insync_replicas != minimum(it)) {
            let mut change = PartitionChange::new(partition, &is_active);
            change.min_insync_replicas = minimum(partition);
            if let Some(partition) = change.build() {
                records.push(Record::PartitionSet(PartitionSet { topic: topic.id, index, partition }));
            }
        }
    }
    records
}
