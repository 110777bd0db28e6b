//! The voters of the Raft groups, and the racks that Kafka's protocol does not tell.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a broker has learned from the leaders of the Raft groups, and from the controllers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ZoneReport {
    /// The groups that are formed.
    pub groups: Vec<RaftGroup>,
    /// The rack of each dedicated controller that has answered. Empty if no broker has a rack.
    pub controller_racks: BTreeMap<i32, Option<String>>,
    /// The nodes that may vote on metadata.
    pub controllers: Vec<i32>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RaftGroup {
    /// `cluster`, `coordination`, `share` or `schemas`.
    pub name: String,
    /// Its leader, if a majority follows one.
    pub leader: Option<i32>,
    pub voters: Vec<i32>,
    /// The voters that do not answer the leader; empty if no leader tells.
    pub silent: Vec<i32>,
}

impl RaftGroup {
    /// A group with these fields. A leader without a majority counts as none.
    pub fn new(name: String, leader: Option<i32>, voters: Vec<i32>, silent: Vec<i32>) -> Self {
        Self { name, leader: leader.filter(|_| 2 * silent.len() < voters.len()), voters, silent }
    }

    /// What stops without this group.
    pub fn purpose(&self) -> &'static str {
        match &*self.name {
            "cluster" => "all writes and elections",
            "coordination" => "consumer groups and transactions",
            "share" => "share groups",
            "schemas" => "changes of schemas",
            _ => "its changes",
        }
    }
}
