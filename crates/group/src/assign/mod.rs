//! Server-side assignors: pure functions from subscriptions and the former target to the next target.

mod range;
pub(crate) mod simple;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::BTreeMap;

use crate::topic::{PartitionSet, TopicId};

/// A way to share partitions among the members of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Equal numbers of partitions, with the fewest moves.
    Uniform,
    /// One and the same run of partitions in each topic.
    Range,
}

/// The topics of a subscription, with their numbers of partitions.
pub(crate) type SubscribedTopics = BTreeMap<TopicId, i32>;

/// A member, for an assignor. Members are given in the order of their ids.
pub(crate) struct Subscriber<'a> {
    pub instance_id: Option<&'a str>,
    /// Index into the group's distinct subscriptions.
    pub subscription: usize,
    /// Its part of the former target, in ascending order.
    pub target: &'a [(TopicId, i32)],
}

impl Assignor {
    /// The name that clients give as `group.remote.assignor`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignor for an entry of `group.consumer.assignors`: its name, or its class in Apache Kafka.
    pub fn from_setting(entry: &str) -> Option<Self> {
        match entry {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(Self::Uniform),
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(Self::Range),
            _ => None,
        }
    }

    /// The target of each member: every partition of a subscribed topic goes to one of its subscribers.
    pub(crate) fn assign(
        self,
        subscriptions: &[SubscribedTopics],
        members: &[Subscriber<'_>],
    ) -> Vec<PartitionSet> {
        match self {
            Self::Uniform => uniform::assign(subscriptions, members),
            Self::Range => range::assign(subscriptions, members),
        }
    }
}

/// For each topic, its number of partitions and the subscriptions that include it.
fn subscriptions_by_topic(subscriptions: &[SubscribedTopics]) -> BTreeMap<TopicId, (i32, Vec<usize>)> {
    let mut topics: BTreeMap<_, (i32, Vec<usize>)> = BTreeMap::new();
    for (at, subscription) in subscriptions.iter().enumerate() {
        for (topic, partitions) in subscription {
            topics.entry(*topic).or_insert((*partitions, Vec::new())).1.push(at);
        }
    }
    topics
}
