//! Compares new topics, new partitions and changed settings with the budgets. Only what changes is judged, so a topic
//! from before a budget can still be changed. Mirrors, restores and imports do not ask.

use std::collections::BTreeMap;

use milena_config::budgets::{Budget, Budgets, Excess};
use milena_config::{BrokerConfig, Overrides, TopicConfig};

use crate::{Image, Record, Refusal, Resource, names};

/// Kafka Streams asks for endless retention in these topics, and deletes their records itself.
const REPARTITION: &str = "-repartition";

/// What the records of a decision exceed, whether or not a budget would refuse them.
pub fn excesses(image: &Image, config: &BrokerConfig, records: &[Record]) -> Vec<Excess> {
    let mut check = BudgetCheck::new(image, config);
    let mut found = Vec::new();
    for (name, change) in check.changes(records) {
        found.extend(check.excesses(&name, &change));
        check.count(&name, &change);
    }
    found
}

/// Judges the topics of one request, one after the other.
pub(super) struct BudgetCheck<'a> {
    image: &'a Image,
    config: &'a BrokerConfig,
    budgets: &'a Budgets,
    /// Partitions by prefix, with those of the earlier topics of the request.
    partitions: BTreeMap<&'a str, u64>,
}

/// What records do to one topic.
#[derive(Default)]
struct Change {
    added_partitions: u64,
    replicas: u64,
    /// All its settings afterwards, if one changes.
    settings: Option<Overrides>,
}

impl<'a> BudgetCheck<'a> {
    pub(super) fn new(image: &'a Image, config: &'a BrokerConfig) -> Self {
        Self { image, config, budgets: config.budgets(), partitions: BTreeMap::new() }
    }

    /// Runs a decision about one topic, and takes its records back if a budget refuses them.
    pub(super) fn within<T>(
        &mut self,
        records: &mut Vec<Record>,
        decide: impl FnOnce(&mut Vec<Record>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let from = records.len();
        let answer = decide(records)?;
        for (name, change) in self.changes(&records[from..]) {
            if let Some(excess) = self.excesses(&name, &change).into_iter().find(|it| it.is_refused) {
                records.truncate(from);
                return Err(Refusal::OverBudget(excess));
            }
            self.count(&name, &change);
        }
        Ok(answer)
    }

    fn changes(&self, records: &[Record]) -> BTreeMap<String, Change> {
        let (mut changes, mut created) = (BTreeMap::<String, Change>::new(), BTreeMap::new());
        if !Budget::ALL.iter().any(|it| self.budgets.has(*it)) {
            return changes;
        }
        for record in records {
            match record {
                Record::TopicCreated(it) => _ = created.insert(it.id, &*it.name),
                Record::PartitionSet(it) => {
                    let existing =
                        self.image.topic_by_id(it.topic).filter(|old| old.partition(it.index).is_none());
                    if let Some(name) = existing.map(|old| &*old.name).or(created.get(&it.topic).copied()) {
                        let change = changes.entry(name.to_owned()).or_default();
                        change.added_partitions += 1;
                        change.replicas = it.partition.replicas.len() as u64;
                    }
                }
                Record::ConfigSet(it) => {
                    let Resource::Topic(name) = &it.resource else { continue };
                    let settings = &mut changes.entry(name.clone()).or_default().settings;
                    let settings =
                        settings.get_or_insert_with(|| (*self.image.overrides(&it.resource)).clone());
                    match &it.value {
                        Some(value) => settings.insert(it.name.clone(), value.clone()),
                        None => settings.remove(&it.name),
                    };
                }
                _ => {}
            }
        }
        // A deleted topic loses its settings, and a restored one gets them back.
        let exists =
            |name: &str, change: &Change| change.added_partitions > 0 || self.image.topic(name).is_some();
        let is_deletion =
            records.iter().any(|it| matches!(it, Record::TopicDeleted(_) | Record::TopicHidden(_)));
        changes.retain(|name, change| !names::is_internal(name) && exists(name, change) && !is_deletion);
        changes
    }

    fn excesses(&mut self, name: &str, change: &Change) -> Vec<Excess> {
        let (budgets, mut found) = (self.budgets, Vec::new());
        let old = self.image.topic(name);
        if old.is_none() && !budgets.allows_name(name) {
            let pattern = self.config.budget_topic_names();
            found.push(budgets.excess(
                Budget::TopicNames,
                name,
                &format!("is {pattern}, and '{name}' does not match it."),
            ));
        }
        let mut bound = |budget, value| found.extend(budgets.topic_excess(budget, name, value));
        if old.is_none() {
            bound(Budget::MinReplicas, change.replicas);
            bound(Budget::MaxReplicas, change.replicas);
        }
        if change.added_partitions > 0 {
            let own = old.map_or(0, |it| it.partitions.len() as u64);
            bound(Budget::TopicPartitions, own + change.added_partitions);
            let of_prefix = self.partitions_beside(name).map_or(0, |it| *it);
            bound(Budget::Partitions, of_prefix + change.added_partitions);
        }
        let now = self.image.overrides(&Resource::Topic(name.to_owned()));
        let before = old.map(|_| TopicConfig::resolve(&now, self.config));
        let after = TopicConfig::resolve(change.settings.as_ref().unwrap_or(&now), self.config);
        if before.as_ref().is_none_or(|it| it.min_insync_replicas() > after.min_insync_replicas()) {
            bound(Budget::MinInsyncReplicas, after.min_insync_replicas() as u64);
        }
        if before.as_ref().is_none_or(|it| retention_ms(it) < retention_ms(&after))
            && !name.ends_with(REPARTITION)
        {
            bound(Budget::Retention, retention_ms(&after));
        }
        found
    }

    fn count(&mut self, name: &str, change: &Change) {
        if change.added_partitions > 0
            && let Some(partitions) = self.partitions_beside(name)
        {
            *partitions += change.added_partitions;
        }
    }

    /// The partitions of all topics that share the budget of this one.
    fn partitions_beside(&mut self, name: &str) -> Option<&mut u64> {
        let (image, budgets) = (self.image, self.budgets);
        let prefix_of = |name: &str| budgets.of_topic(Budget::Partitions, name).map(|(prefix, _)| prefix);
        let prefix = prefix_of(name)?;
        Some(self.partitions.entry(prefix).or_insert_with(|| {
            let sharing =
                image.topics().filter(|it| !it.is_internal() && prefix_of(&it.name) == Some(prefix));
            sharing.map(|it| it.partitions.len() as u64).sum()
        }))
    }
}

/// 0 for a topic that is only compacted: it keeps one record of each key, whatever its retention.
fn retention_ms(config: &TopicConfig) -> u64 {
    match config.cleanup_policy() {
        [] => u64::MAX,
        policies if !policies.iter().any(|it| it == "delete") => 0,
        _ => u64::try_from(config.retention_ms()).unwrap_or(u64::MAX),
    }
}
