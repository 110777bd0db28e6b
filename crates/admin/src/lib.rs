//! What the tools ask of a cluster, in plain values: shared by `milena`, Apache's tools and the console.

pub mod acls;
pub mod balance;
pub mod cluster;
pub mod conditions;
pub mod configs;
pub mod delegation_tokens;
pub mod diagnosis;
pub mod drain;
pub mod elections;
pub mod explained;
pub mod failure;
pub mod group_offsets;
pub mod groups;
pub mod health;
pub mod incidents;
pub mod lag;
pub mod log_dirs;
pub mod mirrors;
mod missing_nodes;
pub mod offset_spec;
pub mod offsets;
pub mod partitioners;
pub mod partitions;
pub mod quotas;
pub mod reassignments;
pub mod record;
pub mod reports;
pub mod retention;
pub mod share_offsets;
pub mod streams;
pub mod tiers;
pub mod time;
pub mod topics;
pub mod transactions;
pub mod undo;
pub mod upgrade;
pub mod usage;
pub mod users;
pub mod voters;
pub mod zones;

use std::collections::HashMap;
use std::fmt;

use milena_client::{Client, Error};

pub use milena_reports::words::{counted, some_of};

/// The time that a broker may take for a change, in milliseconds.
const CHANGE_TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    /// Partition `partition` of `topic`.
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        TopicPartition { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// `Err` if `code` is an error. `what` names the operation.
pub fn check(what: impl FnOnce() -> String, code: i16, message: Option<&str>) -> Result<(), Error> {
    match code {
        0 => Ok(()),
        code => Err(Error::refused(what(), code, message.map(str::to_owned))),
    }
}

/// Groups partitions by topic, for requests that nest them; keeps the order of first appearance.
pub fn by_topic<T>(
    partitions: impl IntoIterator<Item = (TopicPartition, T)>,
) -> Vec<(String, Vec<(i32, T)>)> {
    let mut topics: Vec<(String, Vec<(i32, T)>)> = Vec::new();
    let mut places = HashMap::new();
    for (TopicPartition { topic, partition }, value) in partitions {
        let place = *places.entry(topic.clone()).or_insert(topics.len());
        match topics.get_mut(place) {
            Some((_, partitions)) => partitions.push((partition, value)),
            None => topics.push((topic, vec![(partition, value)])),
        }
    }
    topics
}

/// The brokers that are alive, ascending.
pub fn live_brokers(client: &Client) -> Vec<i32> {
    client.metadata().brokers.keys().copied().collect()
}
