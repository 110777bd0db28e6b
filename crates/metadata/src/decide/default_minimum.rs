//! Three replicas mean two copies: `min.insync.replicas` is 2 for them unless the topic or the brokers set a minimum.
//!
//! The topic stores that as its own default, [`DEFAULT_MIN_ISR`], so tools see no override and a later setting wins.
//! The minimum in a dedicated controller's file is stored there too, because brokers could not describe it otherwise.

use milena_config::{BrokerConfig, DEFAULT_MIN_ISR, Overrides, TopicConfig};

use crate::decide::{Decision, configs, controller_defaults};
use crate::records::ConfigSet;
use crate::{Image, Partition, Record, Resource, Topic, names};

pub(super) const MIN_ISR: &str = "min.insync.replicas";
const REPLICAS: usize = 3;
const IN_SYNC: i32 = 2;

/// Gives the default to the topics that have grown to three replicas or are older than it, and takes it from those that
/// have shrunk. `config` must be a broker's, because a dedicated controller lacks the brokers' files.
pub fn settle(image: &Image, config: &BrokerConfig) -> Decision<()> {
    let mut decision = Decision::unchanged(());
    if is_set(config, &image.overrides(&Resource::ALL_BROKERS)) {
        return decision;
    }
    for topic in image.topics() {
        let resource = Resource::Topic(topic.name.to_string());
        let now = image.overrides(&resource);
        if !applies(config, &topic.name, &now) {
            continue;
        }
        let mut next = Overrides::clone(&now);
        follow_replicas(image, config, topic, &mut next);
        let value = next.get(DEFAULT_MIN_ISR).cloned();
        if now.contains_key(DEFAULT_MIN_ISR) || value.is_some() {
            decision.records.extend(configs::move_minimum(image, config, &resource, &next));
        }
        if now.get(DEFAULT_MIN_ISR) != value.as_ref() {
            decision.records.push(ConfigSet { resource, name: DEFAULT_MIN_ISR.to_owned(), value }.into());
        }
    }
    decision
}

/// Gives a new topic its default. It has no producers yet, so it does not wait for replicas to be in sync.
pub(super) fn add(
    image: &Image,
    config: &BrokerConfig,
    name: &str,
    replicas: usize,
    overrides: &mut Overrides,
) {
    if applies(config, name, overrides) {
        store(image, config, replicas >= REPLICAS, overrides);
    }
}

/// Adds or removes the default in the `next` settings of a topic.
pub(super) fn follow_replicas(image: &Image, config: &BrokerConfig, topic: &Topic, next: &mut Overrides) {
    if applies(config, &topic.name, next) && !has_higher(image, config, topic) {
        store(image, config, topic.iter().any(|(_, it)| can_have_two(it)), next);
    }
}

/// The minimum of each partition of a topic once the brokers have the settings `future`, and the topic has `overrides`.
/// `inherited` is the minimum by `future` alone.
pub(super) fn of_partition(
    image: &Image,
    (config, future, inherited): (&BrokerConfig, &BrokerConfig, i32),
    topic: &Topic,
    overrides: &Overrides,
) -> impl Fn(&Partition) -> i32 + use<> {
    let follows_replicas =
        applies(future, &topic.name, overrides) && controller_defaults::minimum(image, future).is_none();
    // Most topics have no minimum of their own, and there may be thousands.
    let set =
        (!follows_replicas).then(|| match [MIN_ISR, DEFAULT_MIN_ISR].map(|it| overrides.contains_key(it)) {
            [false, false] => inherited,
            _ => TopicConfig::resolve(overrides, future).min_insync_replicas(),
        });
    let stays = follows_replicas && has_higher(image, config, topic);
    move |partition| match set {
        Some(minimum) => minimum,
        None if stays => partition.min_insync_replicas,
        None if can_have_two(partition) => IN_SYNC,
        None => 1,
    }
}

/// Whether the topic has a minimum above the default that no setting here explains. It is from the file of another broker.
fn has_higher(image: &Image, config: &BrokerConfig, topic: &Topic) -> bool {
    topic.iter().any(|(_, it)| it.min_insync_replicas > IN_SYNC) && {
        let now = image.overrides(&Resource::Topic(topic.name.to_string()));
        !is_set(config, &now)
            && !is_set(config, &image.overrides(&Resource::ALL_BROKERS))
            && !now.contains_key(DEFAULT_MIN_ISR)
            && controller_defaults::minimum(image, config).is_none()
    }
}

/// Removes the 1 that Apache Kafka 4 stores for the whole cluster by itself, if an earlier release has imported it.
pub(super) fn forget_imported(image: &Image) -> Option<Record> {
    let resource = Resource::ALL_BROKERS;
    let is_kafkas = image.imported_coordinator_epoch().is_some()
        && image.overrides(&resource).get(MIN_ISR).is_some_and(|it| it == "1");
    is_kafkas.then(|| ConfigSet { resource, name: MIN_ISR.to_owned(), value: None }.into())
}

fn store(image: &Image, config: &BrokerConfig, has_three: bool, overrides: &mut Overrides) {
    match controller_defaults::minimum(image, config).or(has_three.then_some(IN_SYNC)).filter(|it| *it > 1) {
        Some(minimum) => overrides.insert(DEFAULT_MIN_ISR.to_owned(), minimum.to_string()),
        None => overrides.remove(DEFAULT_MIN_ISR),
    };
}

/// A move's extra replica does not count. A minimum that rose with one replica in sync would refuse producers.
fn can_have_two(partition: &Partition) -> bool {
    partition.replicas.len() >= REPLICAS + partition.removing.len()
        && (partition.min_insync_replicas >= IN_SYNC || partition.isr.len() >= IN_SYNC as usize)
}

/// Internal topics only hold copies of what a Raft group has.
fn applies(config: &BrokerConfig, name: &str, overrides: &Overrides) -> bool {
    !is_set(config, overrides) && !names::is_internal(name)
}

fn is_set(config: &BrokerConfig, overrides: &Overrides) -> bool {
    config.is_set(MIN_ISR) || overrides.contains_key(MIN_ISR)
}
