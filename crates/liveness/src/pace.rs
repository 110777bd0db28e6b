//! Decides to which peers a node keeps a heartbeat stream, and how often it sends on each.
//!
//! The *witnesses* are the voters of the metadata quorum, and as many other nodes as it takes to have three. They have
//! a stream to every node, so they see the end of any process at once, and each of them is ready to be the controller.
//! Two nodes that are no witnesses have no stream unless they vote in the same Raft group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_state_machine::NodeId;

use crate::Expectations;

/// Fewest witnesses: two of them can confirm the death of a third node. Clusters up to this size watch everything closely.
pub(crate) const WITNESSES: usize = 3;
/// Fewest heartbeats within the session of a peer.
const BEATS_PER_SESSION: u32 = 4;
/// Shortest interval of [`Pace::Slow`], and shortest session of a verdict on which no failover depends.
const SECOND: Duration = Duration::from_secs(1);

/// The nodes of a cluster, as one of them knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// All nodes: brokers and controllers.
    pub nodes: BTreeSet<NodeId>,
    /// Voters of the metadata quorum.
    pub voters: BTreeSet<NodeId>,
    /// Voters of the other Raft groups.
    pub coordinators: BTreeSet<NodeId>,
    /// The leader of the metadata quorum.
    pub controller: Option<NodeId>,
}

/// How often a node sends heartbeats to a peer. The peer answers each, so the node can judge it by this pace whatever
/// the peer thinks of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Between voters of one group, which must replace a silent leader quickly.
    Close,
    /// From the controller to the other nodes: it fences them and grants their leases.
    Steady,
    /// From a broker that misses the controller's heartbeats. A second stream keeps the broker from being fenced while
    /// TCP repeats a packet of the first one, and it tells the broker whether it is cut off.
    Checking,
    /// Between a witness and the other nodes. The end of the connection matters more than the heartbeats.
    Slow,
}

/// The peers to which a node keeps a stream.
pub type Paces = BTreeMap<NodeId, Pace>;

/// Whether a node gets the controller's heartbeats, and the controller gets its answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contact {
    Regular,
    /// One has not arrived.
    Late,
    /// None has arrived for a session.
    Lost,
}

impl Contact {
    pub(crate) fn after(silence: Duration, expect: &Expectations) -> Self {
        let late = Pace::Steady.interval(expect) * 2;
        match silence {
            _ if silence <= late => Self::Regular,
            _ if silence <= expect.first_session.max(late) => Self::Late,
            _ => Self::Lost,
        }
    }
}

impl Pace {
    /// Time between two heartbeats.
    pub fn interval(self, expect: &Expectations) -> Duration {
        match self {
            Self::Close => expect.beat,
            Self::Steady | Self::Checking => expect.beat * 2,
            Self::Slow => SECOND.max(expect.beat * 2),
        }
    }

    /// Whether a failover may depend on the peer's silence. Only then is its usual silence measured, and only then can
    /// it get a lease.
    pub(crate) fn is_urgent(self) -> bool {
        matches!(self, Self::Close | Self::Steady)
    }

    /// Lower limit of the session, in addition to those of `expect`.
    pub(crate) fn shortest_session(self, expect: &Expectations) -> Duration {
        let beats = self.interval(expect) * BEATS_PER_SESSION;
        match self {
            Self::Close => Duration::ZERO,
            Self::Steady => beats.max(expect.first_session),
            Self::Checking | Self::Slow => beats.max(SECOND),
        }
    }
}

impl Members {
    /// A cluster in which every node votes.
    pub fn all_voting(nodes: BTreeSet<NodeId>) -> Self {
        Self { voters: nodes.clone(), nodes, ..Self::default() }
    }

    /// The streams of `me`.
    pub(crate) fn paces(&self, me: NodeId, contact: Contact) -> Paces {
        let fillers = self.nodes.difference(&self.voters).take(WITNESSES.saturating_sub(self.voters.len()));
        let witnesses: BTreeSet<NodeId> = self.voters.iter().chain(fillers).copied().collect();
        let all_close = self.nodes.len() <= WITNESSES;
        let pace = |peer: NodeId| {
            let both_in = |voters: &BTreeSet<NodeId>| voters.contains(&me) && voters.contains(&peer);
            let is_missed = match contact {
                Contact::Regular => false,
                Contact::Late => self.controller == Some(peer),
                Contact::Lost => self.voters.contains(&peer),
            };
            match () {
                () if all_close || both_in(&self.voters) || both_in(&self.coordinators) => Some(Pace::Close),
                () if self.controller == Some(me) => Some(Pace::Steady),
                () if is_missed => Some(Pace::Checking),
                () => (witnesses.contains(&me) || witnesses.contains(&peer)).then_some(Pace::Slow),
            }
        };
        let peers = self.nodes.iter().copied().filter(|peer| *peer != me);
        peers.filter_map(|peer| Some((peer, pace(peer)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Contact::{Late, Lost, Regular};
    use super::*;

    /// One letter for each node from 1 on; a dot where there is no stream.
    fn streams(members: &Members, me: u64, contact: Contact) -> String {
        let paces = members.paces(NodeId(me), contact);
        let letter = |node| match paces.get(node) {
            Some(Pace::Close) => 'C',
            Some(Pace::Steady) => 'S',
            Some(Pace::Checking) => '?',
            Some(Pace::Slow) => 's',
            None => '.',
        };
        members.nodes.iter().map(letter).collect()
    }

    fn members(nodes: u64, voters: &[u64], coordinators: &[u64]) -> Members {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        let (voters, coordinators) = (ids(voters), ids(coordinators));
        Members {
            nodes: (1..=nodes).map(NodeId).collect(),
            voters,
            coordinators,
            controller: Some(NodeId(1)),
        }
    }

    #[test]
    fn only_witnesses_have_a_stream_to_every_node() {
        let usual = members(7, &[1, 2, 3], &[1, 2, 3]);
        let dedicated = members(7, &[1, 2, 3], &[4, 5, 6]);
        let one_voter = members(7, &[1], &[1]);
        for (members, me, contact, want) in [
            (&usual, 1, Regular, ".CCSSSS"),
            (&usual, 2, Regular, "C.Cssss"),
            (&usual, 2, Lost, "C.Cssss"),
            (&usual, 5, Regular, "sss...."),
            (&usual, 5, Late, "?ss...."),
            (&usual, 5, Lost, "???...."),
            (&dedicated, 1, Regular, ".CCSSSS"),
            (&dedicated, 4, Regular, "sss.CC."),
            (&dedicated, 7, Regular, "sss...."),
            (&one_voter, 1, Regular, ".SSSSSS"),
            (&one_voter, 3, Regular, "ss.ssss"),
            (&one_voter, 4, Regular, "sss...."),
            (&members(3, &[1], &[1]), 3, Regular, "CC."),
        ] {
            assert_eq!(streams(members, me, contact), want, "{me} {contact:?} {members:?}");
        }
    }
}
