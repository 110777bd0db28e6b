//! Decides what a new node does after the responses of the others: wait, form a cluster, or join one.
//!
//! Different lists of voters would produce two clusters, and a voter that returned without its log could vote twice. So
//! a node forms a cluster only if a majority of the voters has the same list, only one node may choose the cluster id,
//! and a running cluster is joined only if its leader confirms it with a quorum.

use std::collections::BTreeSet;

use milena_cluster::releases;
use milena_metadata::decide::floor::BelowFloor;
use milena_peer::message::{HelloResponse, Peer, Stage};
use milena_wire::Uuid;

/// Most voters chosen from a list of addresses; further nodes become observers.
const MAX_VOTERS: usize = 5;

#[derive(Debug, Clone)]
pub(crate) struct NewNode {
    pub(crate) node: u64,
    pub(crate) incarnation: Uuid,
    /// The configured cluster id.
    pub(crate) wanted: Option<String>,
    /// The cluster id to use if this node has to choose one.
    pub(crate) proposal: String,
    /// The configured voters, by ascending id; empty if they have to be discovered.
    pub(crate) voters: Vec<Peer>,
    /// Address of this node for others.
    pub(crate) address: String,
    /// Whether it has the role controller, so that it may form a cluster.
    pub(crate) may_vote: bool,
}

/// Result of a request to one address.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) address: String,
    /// The response, or the error.
    pub(crate) response: Result<HelloResponse, String>,
}

/// What the node does next.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum FormationStep {
    /// Ask again; the text says what is missing.
    Wait(String),
    /// Form a cluster with these voters.
    Found { cluster_id: String, voters: Vec<Peer> },
    /// Join a running cluster.
    Join { cluster_id: String, peers: Vec<Peer> },
    /// Join it as a voter that has lost its `registered` directory, once the leaders have readmitted it.
    Rejoin { cluster_id: String, peers: Vec<Peer>, registered: Uuid },
}

/// Why a node must not start. Waiting cannot solve any of these.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "controller.quorum.voters differs between nodes: here it is {ours}, node {node} at {address} has {theirs}; \
         give every node the same list"
    )]
    OtherVoters { node: u64, address: String, ours: String, theirs: String },
    #[error(
        "node {node} at {address} belongs to cluster {theirs}, but this node is to be part of {ours}; give this node \
         the cluster id {theirs}, or other addresses"
    )]
    OtherCluster { node: u64, address: String, ours: String, theirs: String },
    #[error(
        "the nodes at the configured addresses belong to different clusters ({one} and {other}); correct \
         controller.quorum.voters or controller.quorum.bootstrap.servers"
    )]
    TwoClusters { one: String, other: String },
    #[error(
        "node.id {node} is in use: another process at {address} has it; give this node a node.id of its own"
    )]
    IdInUse { node: u64, address: String },
    #[error(
        "controller.quorum.voters says that node {expected} is at {address}, but node {found} answers there; correct \
         the list"
    )]
    WrongNode { address: String, expected: u64, found: u64 },
    #[error("the cluster id {0:?} has characters that nodes cannot send to each other")]
    InvalidClusterId(String),
    #[error(transparent)]
    BelowFloor(#[from] BelowFloor),
}

/// Decides on the results of all requests.
pub(crate) fn judge(me: &NewNode, answers: &[Answer]) -> Result<FormationStep, Refusal> {
    let is_own = |answer: &&Answer| {
        answer.response.as_ref().is_ok_and(|response| *response.incarnation == me.incarnation.0)
    };
    let voter_at = |address: &str| me.voters.iter().find(|voter| voter.address == address);
    for (address, voter) in
        answers.iter().filter(is_own).filter_map(|it| Some((&it.address, voter_at(&it.address)?)))
    {
        // This node would wait for itself.
        if voter.node != me.node {
            return Err(Refusal::WrongNode {
                address: address.clone(),
                expected: voter.node,
                found: me.node,
            });
        }
    }
    let others: Vec<(&str, &HelloResponse)> = answers
        .iter()
        .filter_map(|answer| Some((answer.address.as_str(), answer.response.as_ref().ok()?)))
        .filter(|(_, response)| *response.incarnation != me.incarnation.0)
        .collect();
    for (address, response) in &others {
        if response.node == me.node {
            return Err(Refusal::IdInUse { node: me.node, address: (*address).to_owned() });
        }
        if let Some(voter) = voter_at(address).filter(|voter| voter.node != response.node) {
            let (address, expected, found) = ((*address).to_owned(), voter.node, response.node);
            return Err(Refusal::WrongNode { address, expected, found });
        }
    }
    let cluster_id = agreed_id(me, &others)?;
    others.iter().try_for_each(|(_, response)| releases::check(response))?;
    let at = |stage: Stage| others.iter().filter(move |(_, response)| response.stage() == stage);
    if at(Stage::Formed).next().is_some() {
        let leader = at(Stage::Formed).find(|(_, response)| response.is_leader);
        return Ok(match leader {
            Some((_, leader)) => join(me, leader),
            None => FormationStep::Wait(format!(
                "the leader of cluster {}: a majority of its voters must run with their data",
                cluster_id.unwrap_or_default()
            )),
        });
    }
    if let Some((address, founder)) = at(Stage::Forming).next() {
        same_voters(me, address, founder)?;
        let founding =
            FormationStep::Found { cluster_id: founder.cluster_id.clone(), voters: founder.voters.clone() };
        let is_voter = founder.voters.iter().any(|voter| voter.node == me.node);
        return Ok(if is_voter {
            founding
        } else {
            FormationStep::Wait("the voters to found the cluster".into())
        });
    }
    found(me, cluster_id, answers, &others)
}

/// The configured addresses at which no node answers, so that one with a cluster may still come. Empty once another node
/// has begun to found one.
pub(crate) fn unheard<'a>(me: &NewNode, answers: &'a [Answer]) -> Vec<&'a str> {
    let responses = || answers.iter().filter_map(|answer| answer.response.as_ref().ok());
    let is_heard = |address: &str| {
        let voter = me.voters.iter().find(|voter| voter.address == address).map(|voter| voter.node);
        voter == Some(me.node) || responses().any(|it| Some(it.node) == voter || it.stage() != Stage::New)
    };
    let silent = answers.iter().filter(|it| it.response.is_err()).map(|it| it.address.as_str());
    silent.filter(|it| !is_heard(it)).collect()
}

/// The cluster id of the nodes that already have one. All of them must have the same.
fn agreed_id(me: &NewNode, others: &[(&str, &HelloResponse)]) -> Result<Option<String>, Refusal> {
    let mut agreed: Option<&str> = None;
    let decided = |response: &HelloResponse| response.stage() != Stage::New || response.is_wanted;
    for (address, response) in others.iter().filter(|(_, response)| decided(response)) {
        match (&me.wanted, agreed) {
            (Some(ours), _) if *ours != response.cluster_id => {
                return Err(Refusal::OtherCluster {
                    node: response.node,
                    address: (*address).to_owned(),
                    ours: ours.clone(),
                    theirs: response.cluster_id.clone(),
                });
            }
            (None, Some(one)) if one != response.cluster_id => {
                let (one, other) = (one.to_owned(), response.cluster_id.clone());
                return Err(Refusal::TwoClusters { one, other });
            }
            _ => agreed = Some(&response.cluster_id),
        }
    }
    Ok(agreed.map(str::to_owned).or_else(|| me.wanted.clone()))
}

fn join(me: &NewNode, leader: &HelloResponse) -> FormationStep {
    let is_voter = leader.voters.iter().any(|voter| voter.node == me.node);
    let (cluster_id, peers) = (leader.cluster_id.clone(), leader.peers.clone());
    match <[u8; 16]>::try_from(&leader.registered_directory[..]) {
        Ok(registered) if is_voter => {
            FormationStep::Rejoin { cluster_id, peers, registered: Uuid(registered) }
        }
        _ => FormationStep::Join { cluster_id, peers },
    }
}

fn same_voters(me: &NewNode, address: &str, other: &HelloResponse) -> Result<(), Refusal> {
    let ids = |voters: &[Peer]| -> BTreeSet<u64> { voters.iter().map(|voter| voter.node).collect() };
    if me.voters.is_empty() || other.voters.is_empty() || ids(&me.voters) == ids(&other.voters) {
        return Ok(());
    }
    Err(Refusal::OtherVoters {
        node: other.node,
        address: address.to_owned(),
        ours: list(&me.voters),
        theirs: list(&other.voters),
    })
}

/// Decides whether to form a cluster; all nodes that answered are as new as this one.
fn found(
    me: &NewNode,
    cluster_id: Option<String>,
    answers: &[Answer],
    others: &[(&str, &HelloResponse)],
) -> Result<FormationStep, Refusal> {
    for (address, response) in others {
        same_voters(me, address, response)?;
    }
    let voters = match me.voters.is_empty() {
        false => me.voters.clone(),
        true => match discovered(me, answers, others) {
            Ok(voters) => voters,
            Err(missing) => return Ok(FormationStep::Wait(missing)),
        },
    };
    let is_voter = |id: u64| voters.iter().any(|voter| voter.node == id);
    let silent = voters.iter().filter(|voter| {
        voter.node != me.node && !others.iter().any(|(_, response)| response.node == voter.node)
    });
    let silent: Vec<_> = silent.cloned().collect();
    if !is_voter(me.node) {
        let mut missing = "the voters to found the cluster".to_owned();
        if !silent.is_empty() {
            missing.push_str(&format!("; no answer from {}", list(&silent)));
        }
        return Ok(FormationStep::Wait(missing));
    }
    let present = 1 + others.iter().filter(|(_, response)| is_voter(response.node)).count();
    let majority = voters.len() / 2 + 1;
    if present < majority {
        return Ok(FormationStep::Wait(format!(
            "{} of {} voters to found the cluster; no answer from {}",
            majority,
            voters.len(),
            list(&silent)
        )));
    }
    // Without a configured id, only one node chooses it.
    let first = voters.first().map_or(me.node, |voter| voter.node);
    match cluster_id {
        Some(cluster_id) if me.wanted.is_some() || first == me.node => {
            Ok(FormationStep::Found { cluster_id, voters })
        }
        None if first == me.node => Ok(FormationStep::Found { cluster_id: me.proposal.clone(), voters }),
        _ => Ok(FormationStep::Wait(format!("node {first}, which founds the cluster"))),
    }
}

/// The voters if only addresses are configured: the nodes at these addresses, an odd number of them, once all have
/// answered.
fn discovered(
    me: &NewNode,
    answers: &[Answer],
    others: &[(&str, &HelloResponse)],
) -> Result<Vec<Peer>, String> {
    let silent: Vec<_> = answers
        .iter()
        .filter(|answer| answer.response.is_err())
        .map(|answer| answer.address.as_str())
        .collect();
    if !silent.is_empty() {
        return Err(format!("an answer from {}", silent.join(", ")));
    }
    let mut voters: Vec<Peer> = others
        .iter()
        .map(|(address, response)| Peer { node: response.node, address: (*address).to_owned() })
        .collect();
    // This node is a voter if one of the addresses is its own.
    if me.may_vote && others.len() < answers.len() {
        let own =
            answers.iter().find(|it| it.response.as_ref().is_ok_and(|response| response.node == me.node));
        let address = own.map_or(&me.address, |own| &own.address).clone();
        voters.push(Peer { node: me.node, address });
    }
    voters.sort_by_key(|voter| voter.node);
    voters.dedup_by_key(|voter| voter.node);
    let odd = if voters.len().is_multiple_of(2) { voters.len().saturating_sub(1) } else { voters.len() };
    voters.truncate(odd.clamp(1, MAX_VOTERS));
    Ok(voters)
}

/// Formats voters as in `controller.quorum.voters`.
pub(crate) fn list(voters: &[Peer]) -> String {
    if voters.is_empty() {
        return "empty".to_owned();
    }
    milena_storage_format::voter_list(voters.iter().map(|voter| (voter.node, voter.address.as_str())))
}
