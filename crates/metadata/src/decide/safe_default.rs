//! The default of three brokers: three replicas, of which two must be in sync. It holds unless the brokers are
//! configured otherwise.

use std::borrow::Cow;

use milena_config::{BrokerConfig, DEFAULT_MIN_ISR, Overrides};

use crate::{Broker, BrokerId, Image, Record};

const REPLICATION: &str = "default.replication.factor";
const MIN_ISR: &str = "min.insync.replicas";
const REPLICAS: usize = 3;
const IN_SYNC: &str = "2";

/// The image on which a topic with the default replication is placed. Founders that have not registered yet count as
/// fenced brokers, and copy the topic when they come.
pub(super) fn with_founders<'a>(image: &'a Image, config: &BrokerConfig) -> Cow<'a, Image> {
    let voters = config.quorum().voters.iter().map(|it| BrokerId(it.id));
    let (present, late): (Vec<_>, Vec<_>) = voters.partition(|id| image.broker(*id).is_some());
    let is_founding = image.topic_count() == 0 || late.iter().any(|id| image.awaits(*id));
    let are_brokers = image.controllers().next().is_none() && present.len() > late.len();
    match image.brokers().next() {
        Some(known)
            if is_founding
                && are_brokers
                && image.brokers().count() < REPLICAS
                && !config.is_set(REPLICATION) =>
        {
            let fenced = |id| Record::BrokerRegistered(Broker { id, fenced: true, ..(**known).clone() });
            Cow::Owned(image.with(image.index(), &Vec::from_iter(late.into_iter().map(fenced))))
        }
        _ => Cow::Borrowed(image),
    }
}

/// Gives a new topic with the default replication its minimum.
pub(super) fn add_minimum(config: &BrokerConfig, replicas: usize, overrides: &mut Overrides) {
    if applies(config, replicas) {
        overrides.entry(MIN_ISR.to_owned()).or_insert_with(|| IN_SYNC.to_owned());
    }
}

/// Keeps the minimum of a topic when a change removes it, as tools do with settings that they have not made. It becomes
/// the topic's default, so that they find nothing left to remove.
pub(super) fn keep_minimum(
    image: &Image,
    config: &BrokerConfig,
    topic: &str,
    now: &Overrides,
    next: &mut Overrides,
) {
    let replicas = image.topic(topic).and_then(|it| it.partition(0)).map_or(0, |it| it.target().len());
    let is_removed = now.get(MIN_ISR).is_some_and(|it| it == IN_SYNC) && !next.contains_key(MIN_ISR);
    if now.contains_key(DEFAULT_MIN_ISR) || (is_removed && applies(config, replicas)) {
        next.insert(DEFAULT_MIN_ISR.to_owned(), IN_SYNC.to_owned());
    }
}

fn applies(config: &BrokerConfig, replicas: usize) -> bool {
    replicas >= REPLICAS && !config.is_set(REPLICATION) && !config.is_set(MIN_ISR)
}
