//! `milena.protected`: refuses changes that would take records from a topic. Only the value `false` lifts it, because
//! tools remove the settings that they have not made.

use milena_config::{BrokerConfig, Layer, Overrides, TopicConfig, describe};

use crate::records::ConfigSet;
use crate::{BrokerId, Image, Record, Refusal, Resource};

pub(crate) const SETTING: &str = "milena.protected";

/// The defaults in the file of the broker that started last are stored as the settings of this topic. No client sees a
/// hidden name.
const FILE_DEFAULTS: &str = "~defaults";
/// The settings that remove records, with the names of their defaults.
pub(super) const RETENTION: [(&str, &str); 5] = [
    ("cleanup.policy", "log.cleanup.policy"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
];

/// Whether protection is in use, and [`keep_retention`] has nothing to compare a broker's file with yet.
pub fn lacks_file_defaults(image: &Image) -> bool {
    !image.configs.contains_key(&Resource::Topic(FILE_DEFAULTS.to_owned())) && is_in_use(image)
}

pub(super) fn is_in_use(image: &Image) -> bool {
    image.configs.values().any(|it| it.contains_key(SETTING))
}

/// Adds the first note of [`keep_retention`] to the `records` that protect a topic: the broker may stop at once.
pub fn add_file_defaults(image: &Image, config: &BrokerConfig, broker: BrokerId, records: &mut Vec<Record>) {
    if records.iter().any(|it| matches!(it, Record::ConfigSet(it) if it.name == SETTING)) {
        let next = image.with(image.index(), records);
        if lacks_file_defaults(&next) {
            records.extend(keep_retention(&next, config, broker));
        }
    }
}

/// Notes the defaults in a broker's file. An edit of the file cannot be refused, so a protected topic that would lose
/// records by it gets the former value as a setting of its own.
pub fn keep_retention(image: &Image, config: &BrokerConfig, broker: BrokerId) -> Vec<Record> {
    let notes = Resource::Topic(FILE_DEFAULTS.to_owned());
    let noted = image.overrides(&notes);
    if noted.is_empty() && !lacks_file_defaults(image) {
        return Vec::new();
    }
    let [shared, own] = [String::new(), broker.to_string()].map(|id| image.overrides(&Resource::Broker(id)));
    let mut below_shared = Overrides::clone(&noted);
    below_shared.extend(Overrides::clone(&shared));
    let before = config.with_dynamic(&below_shared, &own);
    let in_force = describe::topic_defaults(&config.with_dynamic(&shared, &own));
    let in_file = describe::topic_defaults(&config.with_dynamic(&Overrides::new(), &Overrides::new()));
    let mut records = Vec::new();
    let mut set = |resource: &Resource, name: &str, value: Option<&String>| {
        records.push(
            ConfigSet { resource: resource.clone(), name: name.to_owned(), value: value.cloned() }.into(),
        );
    };
    for (name, default) in RETENTION.into_iter().filter(|it| in_file.get(it.0) != noted.get(it.1)) {
        set(&notes, default, in_file.get(name));
        for topic in image.resources().filter(|it| matches!(it, Resource::Topic(_))) {
            let now = image.overrides(topic);
            let mut next = Overrides::from_iter(in_force.get(name).map(|it| (name.to_owned(), it.clone())));
            next.extend(Overrides::clone(&now));
            if loss((&now, &before), (&next, &before)).is_some() {
                set(topic, name, noted.get(default));
            }
        }
    }
    records
}

pub(super) fn check_deletion(image: &Image, config: &BrokerConfig, topic: &str) -> Result<(), Refusal> {
    let settings = image.overrides(&Resource::Topic(topic.to_owned()));
    refuse(topic, is_protected(&settings, config).then_some("deletion"))
}

/// Adds the protection to settings that replace all others and do not name it.
pub(super) fn keep(config: &BrokerConfig, now: &Overrides, next: &mut Overrides) {
    if is_protected(now, config) {
        next.entry(SETTING.to_owned()).or_insert_with(|| now[SETTING].clone());
    }
}

/// Checks the next settings of a topic, or the defaults that protected topics get from brokers.
pub(super) fn check_settings(
    image: &Image,
    config: &BrokerConfig,
    resource: &Resource,
    next: &Overrides,
) -> Result<(), Refusal> {
    let defaults = match resource {
        Resource::Topic(topic) => {
            let now = image.overrides(resource);
            if is_protected(&now, config) && !next.contains_key(SETTING) {
                return refuse(topic, Some("the removal of its protection"));
            }
            return refuse(topic, loss((&now, config), (next, config)));
        }
        Resource::Broker(id) if id.is_empty() => {
            config.with_dynamic(next, config.layer(Layer::DynamicBroker))
        }
        Resource::Broker(_) => config.with_dynamic(&image.overrides(&Resource::Broker(String::new())), next),
        Resource::Group(_) | Resource::ClientMetrics(_) => return Ok(()),
    };
    image.resources().filter(|it| matches!(it, Resource::Topic(_))).try_for_each(|topic| {
        let own = image.overrides(topic);
        refuse(topic.name(), loss((&own, config), (&own, &defaults)))
    })
}

/// How a change takes records from a topic that is protected before and after it.
fn loss(now: (&Overrides, &BrokerConfig), next: (&Overrides, &BrokerConfig)) -> Option<&'static str> {
    if !is_protected(now.0, now.1) || !is_protected(next.0, next.1) {
        return None;
    }
    let (now, next) = (TopicConfig::resolve(now.0, now.1), TopicConfig::resolve(next.0, next.1));
    // A negative limit is none.
    let shrinks =
        |limit: fn(&TopicConfig) -> i64| limit(&next) >= 0 && !(0..=limit(&next)).contains(&limit(&now));
    let compacts_earlier =
        shrinks(TopicConfig::min_compaction_lag_ms) || shrinks(TopicConfig::delete_retention_ms);
    if shrinks(TopicConfig::retention_ms)
        || shrinks(TopicConfig::retention_bytes)
        || (next.compacts() && compacts_earlier)
    {
        Some("a shorter retention")
    } else if (next.deletes() && !now.deletes()) || (next.compacts() && !now.compacts()) {
        Some("another cleanup.policy")
    } else {
        (now.uses_store() && now.deletes_tier_for(&next) == Ok(true))
            .then_some("the deletion of its records in the store")
    }
}

fn is_protected(settings: &Overrides, config: &BrokerConfig) -> bool {
    settings.contains_key(SETTING) && TopicConfig::resolve(settings, config).is_protected()
}

fn refuse(topic: &str, act: Option<&'static str>) -> Result<(), Refusal> {
    act.map_or(Ok(()), |act| Err(Refusal::Protected { topic: topic.to_owned(), act }))
}
