//! The table from which an instance learns which other instance can answer an interactive query.

use std::collections::{BTreeMap, BTreeSet};

use milena_bug_switches::{Bug, is_on};

use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::live::LiveEpochGroup;
use crate::stored::{Endpoint, StreamsApplication};
use crate::streams::tasks::{Roles, Task};

/// The input partitions of the tasks at one endpoint, by topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPartitions {
    /// An `application.server`.
    pub endpoint: Endpoint,
    /// Of its active tasks.
    pub active: BTreeMap<String, BTreeSet<i32>>,
    /// Of its standby tasks.
    pub standby: BTreeMap<String, BTreeSet<i32>>,
}

impl EpochMember {
    pub fn endpoint(&self) -> Option<&Endpoint> {
        self.profile.streams.as_ref()?.endpoint.as_ref()
    }
}

impl EpochGroup {
    /// One entry for all threads of an endpoint: of several, a 4.3 client keeps only the last (KAFKA-20782).
    pub fn endpoints(&self) -> Vec<EndpointPartitions> {
        let mut tasks = BTreeMap::<_, Roles>::new();
        for (_, member) in self.members() {
            let Some(Endpoint { host, port }) = member.endpoint() else { continue };
            let merged = tasks.entry((host, *port)).or_default();
            merged.active.extend(member.ownership.assigned.keys());
            merged.standby.extend(&member.ownership.standbys().assigned);
        }
        let entries = tasks.into_iter().map(|((host, port), tasks)| EndpointPartitions {
            endpoint: Endpoint { host: host.clone(), port },
            active: input_partitions(self.application(), tasks.active),
            standby: input_partitions(self.application(), tasks.standby),
        });
        entries.collect()
    }
}

impl LiveEpochGroup {
    /// The epoch is never negative: a client without a table sends -1.
    pub fn raise_endpoint_epoch(&mut self) {
        if !is_on(Bug::KeepEndpointEpoch) {
            self.state.header.endpoint_epoch = self.state.header.endpoint_epoch.checked_add(1).unwrap_or(0);
        }
    }
}

/// An input may have fewer partitions than its subtopology has tasks.
fn input_partitions(
    application: &StreamsApplication,
    tasks: BTreeSet<Task>,
) -> BTreeMap<String, BTreeSet<i32>> {
    let mut partitions = BTreeMap::<&str, BTreeSet<i32>>::new();
    for (position, index) in tasks {
        let inputs = application.subtopology(position).into_iter().flat_map(|it| it.inputs());
        for name in inputs.filter(|name| application.topic(name).is_some_and(|it| index < it.partitions)) {
            partitions.entry(name).or_default().insert(index);
        }
    }
    partitions.into_iter().map(|(name, it)| (name.to_owned(), it)).collect()
}
