//! `milena.protected`: refuses changes that would take records from a topic. Only the value `false` lifts it, because
//! tools remove the settings that they have not made.

use milena_config::{BrokerConfig, Layer, Overrides, TopicConfig};

use crate::{Image, Refusal, Resource};

pub(crate) const SETTING: &str = "milena.protected";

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
