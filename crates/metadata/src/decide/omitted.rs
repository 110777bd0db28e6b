//! The older AlterConfigs resets every setting that it does not name. If that would remove records, the replicas go on
//! keeping them by the former value for `milena.undo.ms`. Clients see the new value at once.

use milena_config::{BrokerConfig, Layer, Overrides, TopicConfig, describe};
use milena_wire::Uuid;

use crate::decide::Decision;
use crate::decide::protection::RETENTION;
use crate::records::ConfigSet;
use crate::{Image, Record, Resource, Topic};

/// The former values are stored as the settings of this topic, each under a topic's id and the setting's name. No client
/// sees a hidden name.
pub const NOTES: &str = "~omitted";
const POLICY: &str = "cleanup.policy";
/// A `min.compaction.lag.ms` that no record reaches.
const NEVER_MS: i64 = 1 << 60;

/// The former value of an omitted setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Omitted {
    /// Stored id of the topic.
    pub topic: Uuid,
    pub name: String,
    pub value: String,
    /// When the records may go, in milliseconds since 1970.
    pub until_ms: i64,
}

impl Omitted {
    fn read(key: &str, text: &str) -> Option<Self> {
        let ((topic, name), (until_ms, value)) = key.split_once(' ').zip(text.split_once(' '))?;
        Some(Self {
            topic: topic.parse().ok()?,
            name: name.to_owned(),
            value: value.to_owned(),
            until_ms: until_ms.parse().ok()?,
        })
    }

    fn record(&self, stays: bool) -> Record {
        let value = stays.then(|| format!("{} {}", self.until_ms, self.value));
        ConfigSet { resource: notes(), name: format!("{} {}", self.topic, self.name), value }.into()
    }
}

/// All former values that are in force.
pub fn all(image: &Image) -> Vec<Omitted> {
    image.overrides(&notes()).iter().filter_map(|(key, text)| Omitted::read(key, text)).collect()
}

/// Changes a topic's `overrides` into those by which its replicas keep records.
pub fn keep_records(
    image: &Image,
    config: &BrokerConfig,
    topic: Uuid,
    overrides: &Overrides,
) -> Option<Overrides> {
    let omitted = Some(of_topic(image, topic)).filter(|it| !it.is_empty())?;
    let (mut former, mut kept) = (overrides.clone(), overrides.clone());
    former.extend(omitted.into_iter().map(|it| (it.name, it.value)));
    let limits =
        longer_limits(&TopicConfig::resolve(&former, config), &TopicConfig::resolve(overrides, config));
    kept.extend(limits.into_iter().map(|(name, limit)| (name.to_owned(), limit.to_string())));
    Some(kept)
}

/// Ends the selected former values, and returns them.
pub fn release(image: &Image, selects: impl Fn(&Omitted) -> bool) -> Decision<Vec<Omitted>> {
    let answer = Vec::from_iter(all(image).into_iter().filter(selects));
    Decision { records: answer.iter().map(|it| it.record(false)).collect(), answer }
}

/// The records that belong to a change of a topic or of the brokers' defaults to `next`. `names` tells the settings
/// that the request names. Without `until_ms` nothing is kept.
pub(super) fn change(
    image: &Image,
    config: &BrokerConfig,
    (resource, next): (&Resource, &Overrides),
    names: &dyn Fn(&str) -> bool,
    until_ms: Option<i64>,
) -> Vec<Record> {
    let now = image.overrides(resource);
    let (topics, future): (Vec<&Topic>, _) = match resource {
        Resource::Topic(name) => (image.topic(name).into_iter().collect(), config.clone()),
        Resource::Broker(id) if id.is_empty() => {
            (image.stored_topics().collect(), config.with_dynamic(next, config.layer(Layer::DynamicBroker)))
        }
        Resource::Broker(_) => (
            image.stored_topics().collect(),
            config.with_dynamic(&image.overrides(&Resource::ALL_BROKERS), next),
        ),
        Resource::Group(_) | Resource::ClientMetrics(_) => return Vec::new(),
    };
    let is_topic = matches!(resource, Resource::Topic(_));
    let settings = RETENTION.map(|(name, default)| (name, if is_topic { name } else { default }));
    if settings.iter().all(|(_, key)| !names(key) && now.get(*key) == next.get(*key)) {
        return Vec::new();
    }
    let (defaults, mut records) = (describe::topic_defaults(config), Vec::new());
    for topic in topics {
        let (own, kept) =
            (image.overrides(&Resource::Topic(topic.name.to_string())), of_topic(image, topic.id));
        let applying = settings.iter().filter(|(name, _)| is_topic || !own.contains_key(*name));
        let (named, omitted) = applying.copied().partition::<Vec<(&str, &str)>, _>(|(_, key)| names(key));
        // A new limit is meant to delete, whatever the policy was.
        let sets_retention = named.iter().any(|(name, key)| {
            let is_new = |it: &String| {
                !it.trim().starts_with('-') && own.get(*name).or(defaults.get(*name)) != Some(it)
            };
            name.starts_with("retention.") && next.get(*key).is_some_and(is_new)
        });
        let ends = |it: &&Omitted| {
            named.iter().any(|(name, _)| *name == it.name) || (sets_retention && it.name == POLICY)
        };
        records.extend(kept.iter().filter(ends).map(|it| it.record(false)));

        let Some(until_ms) = until_ms else { continue };
        let after = if is_topic { next } else { &*own };
        let reset = omitted.into_iter().filter(|(name, key)| {
            now.contains_key(*key) && !next.contains_key(*key) && !(sets_retention && *name == POLICY)
        });
        let values =
            Vec::from_iter(reset.filter_map(|(name, _)| Some((name, own.get(name).or(defaults.get(name))?))));
        let mut former = after.clone();
        former.extend(values.iter().map(|(name, value)| ((*name).to_owned(), (*value).clone())));
        let limits =
            longer_limits(&TopicConfig::resolve(&former, &future), &TopicConfig::resolve(after, &future));
        for (name, value) in values {
            if limits.iter().any(|it| it.0 == name || name == POLICY) && kept.iter().all(|it| it.name != name)
            {
                records.push(
                    Omitted { topic: topic.id, name: name.to_owned(), value: value.clone(), until_ms }
                        .record(true),
                );
            }
        }
    }
    records
}

/// The settings by which a topic with the settings `now` removes no record that the `former` ones keep.
fn longer_limits(former: &TopicConfig, now: &TopicConfig) -> Vec<(&'static str, i64)> {
    let limits = |it: &TopicConfig| {
        let if_compacts = |limit| if it.compacts() { limit } else { NEVER_MS };
        [
            ("retention.ms", it.total_retention().ms),
            ("retention.bytes", it.total_retention().bytes),
            ("min.compaction.lag.ms", if_compacts(it.min_compaction_lag_ms())),
            ("delete.retention.ms", if_compacts(it.delete_retention_ms())),
        ]
    };
    // A negative limit is none.
    let is_longer = |former: i64, now: i64| now >= 0 && !(0..=now).contains(&former);
    limits(former)
        .into_iter()
        .zip(limits(now))
        .filter(|(former, now)| is_longer(former.1, now.1))
        .map(|it| it.0)
        .collect()
}

fn of_topic(image: &Image, topic: Uuid) -> Vec<Omitted> {
    let (notes, prefix) = (image.overrides(&notes()), format!("{topic} "));
    let own = notes.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
    own.filter_map(|(key, text)| Omitted::read(key, text)).collect()
}

fn notes() -> Resource {
    Resource::Topic(NOTES.to_owned())
}
