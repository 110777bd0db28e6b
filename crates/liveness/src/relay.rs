//! The controller's table of all nodes, and its copies on the other nodes.
//!
//! Each change of an entry has a version. A node reports the version that it has, and the controller's heartbeats carry
//! the newer entries. A lost or repeated heartbeat therefore does no harm, and those of a cluster at rest carry none.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_state_machine::NodeId;

use crate::{HeartbeatBody, Incarnation, PeerState};

/// What the controller knows about a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Observed {
    /// The process that sent the latest heartbeat.
    pub incarnation: Option<Incarnation>,
    pub body: HeartbeatBody,
    /// Whether it is alive.
    pub state: PeerState,
    /// Whether the controller saw a sign of its death and has not heard from it since.
    pub doubted: bool,
    /// Its session time-out, which is the longest lease that it gets; `None` if it gets none.
    pub session: Option<Duration>,
}

/// A state of the table of one controller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelayPosition {
    pub term: u64,
    /// The version of the latest change.
    pub version: u64,
}

/// The entries that a node lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relay {
    /// The version to which the entries add; 0 if they are the whole table.
    pub since: u64,
    /// The state with them.
    pub position: RelayPosition,
    /// The entries.
    pub nodes: Vec<(NodeId, Observed)>,
}

/// What this node has observed itself; it is sent while the node is the controller.
#[derive(Debug, Default)]
pub(crate) struct Table {
    entries: BTreeMap<NodeId, (u64, Observed)>,
    version: u64,
}

impl Table {
    /// Sets or removes an entry. A removal is not relayed: each node has the members from the metadata.
    pub(crate) fn put(&mut self, node: NodeId, observed: Option<Observed>) {
        match observed {
            Some(observed) if self.get(node) == Some(observed) => {}
            Some(observed) => {
                self.version += 1;
                self.entries.insert(node, (self.version, observed));
            }
            None => drop(self.entries.remove(&node)),
        }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Observed> {
        self.entries.get(&node).map(|(_, observed)| *observed)
    }

    /// What a node at `position` lacks in `term`.
    pub(crate) fn after(&self, term: u64, position: RelayPosition) -> Relay {
        let since = if position.term == term { position.version } else { 0 };
        let mut nodes = Vec::new();
        if since < self.version {
            let newer = self.entries.iter().filter(|(_, (version, _))| *version > since);
            nodes.extend(newer.map(|(node, (_, observed))| (*node, *observed)));
        }
        Relay { since, position: RelayPosition { term, version: self.version }, nodes }
    }
}

/// This node's copy of the controller's table.
#[derive(Debug, Default)]
pub(crate) struct Relayed {
    /// Each entry with the time at which its verdict or its doubt last changed.
    entries: BTreeMap<NodeId, (Duration, Observed)>,
    position: RelayPosition,
    /// When a controller last confirmed the copy; `None` if that is too long ago.
    confirmed: Option<Duration>,
}

impl Relayed {
    pub(crate) fn position(&self) -> RelayPosition {
        self.position
    }

    /// The entry of a node. Without a recent confirmation its verdict is unknown.
    pub(crate) fn get(&self, node: NodeId) -> Observed {
        let observed = self.entries.get(&node).map(|(_, observed)| *observed).unwrap_or_default();
        match self.confirmed {
            Some(_) => observed,
            None => Observed { state: PeerState::Unknown, doubted: false, ..observed },
        }
    }

    /// Drops the entry of a node that has left the cluster.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.entries.remove(&node);
    }

    /// Since when the controller reports a node as dead or doubted.
    pub(crate) fn suspected_since(&self, node: NodeId) -> Option<Duration> {
        let (since, observed) = self.entries.get(&node)?;
        (observed.state.is_dead() || observed.doubted).then_some(*since)
    }

    /// Applies a message, unless it is outdated or follows one that was lost. Returns the nodes whose entries may have changed.
    pub(crate) fn apply(&mut self, relay: Relay, now: Duration) -> Vec<NodeId> {
        let follows = relay.position.term == self.position.term && relay.since <= self.position.version;
        if relay.position < self.position || !(follows || relay.since == 0) {
            return Vec::new();
        }
        let mut changed = Vec::new();
        if self.confirmed.replace(now).is_none() {
            changed.extend(self.entries.keys());
        }
        self.position = relay.position;
        for (node, observed) in relay.nodes {
            let is_alike =
                |known: &Observed| (known.state, known.doubted) == (observed.state, observed.doubted);
            let since =
                self.entries.get(&node).filter(|(_, known)| is_alike(known)).map_or(now, |(since, _)| *since);
            self.entries.insert(node, (since, observed));
            changed.push(node);
        }
        changed
    }

    /// Stops trusting a copy that was last confirmed more than `limit` ago. Returns the nodes that this concerns.
    pub(crate) fn expire(&mut self, now: Duration, limit: Duration) -> Vec<NodeId> {
        match self.confirmed.take_if(|confirmed| now.saturating_sub(*confirmed) > limit) {
            Some(_) => self.entries.keys().copied().collect(),
            None => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);

    fn alive(applied: u64) -> Observed {
        let body = HeartbeatBody { applied, ..HeartbeatBody::default() };
        Observed { body, state: PeerState::Alive, ..Observed::default() }
    }

    fn table(applied: &[u64]) -> Table {
        let mut table = Table::default();
        (1..).zip(applied).for_each(|(node, applied)| table.put(NodeId(node), Some(alive(*applied))));
        table
    }

    #[test]
    fn only_changes_are_sent_and_late_messages_take_nothing_back() {
        let (mut table, mut copy) = (table(&[7, 7]), Relayed::default());
        let whole = table.after(1, copy.position());
        copy.apply(whole.clone(), NOW);
        table.put(NodeId(1), Some(alive(7)));
        assert_eq!(table.after(1, copy.position()).nodes, []);
        table.put(NodeId(2), Some(alive(8)));
        let change = table.after(1, copy.position());
        assert_eq!(change.nodes, [(NodeId(2), alive(8))]);
        assert_eq!(copy.apply(change.clone(), NOW), [NodeId(2)]);
        assert_eq!(copy.apply(whole, NOW), []);
        assert_eq!([1, 2].map(|node| copy.get(NodeId(node))), [alive(7), alive(8)]);
        // A new process has not got the entries to which this message adds.
        assert_eq!(Relayed::default().apply(change, NOW), []);
    }

    #[test]
    fn new_controller_sends_its_whole_table_and_the_old_one_is_ignored() {
        let (old, new, mut copy) = (table(&[7, 7, 7]), table(&[9]), Relayed::default());
        copy.apply(old.after(1, copy.position()), NOW);
        copy.apply(new.after(2, copy.position()), NOW);
        assert_eq!(copy.apply(old.after(1, copy.position()), NOW), []);
        assert_eq!(copy.get(NodeId(1)), alive(9));
    }

    #[test]
    fn verdicts_are_unknown_while_no_controller_confirms_them() {
        let (table, mut copy) = (table(&[7]), Relayed::default());
        copy.apply(table.after(1, copy.position()), NOW);
        assert_eq!(copy.expire(NOW * 4, NOW * 3), []);
        assert_eq!(copy.expire(NOW * 5, NOW * 3), [NodeId(1)]);
        assert_eq!(copy.get(NodeId(1)), Observed { state: PeerState::Unknown, ..alive(7) });
        assert_eq!(copy.apply(table.after(1, copy.position()), NOW * 6), [NodeId(1)]);
        assert_eq!(copy.get(NodeId(1)), alive(7));
    }
}
