//! Forming and joining a cluster. A node with an empty directory asks the configured nodes for their state, and then
//! forms a cluster with them or joins the existing one. A node with a used directory continues in its cluster.
//!
//! [`next_step`] decides what the responses mean; [`join_service`] answers the same question of others.

pub(crate) mod duplicate_node;
pub(crate) mod former_addresses;
pub(crate) mod growth;
pub(crate) mod join_service;
mod next_step;
#[cfg(test)]
mod next_step_tests;
mod own_port;
mod peering;
mod readmission;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::releases;
use milena_config::BrokerConfig;
use milena_levels::Level;
use milena_log::MetaProperties;
use milena_log::fs;
use milena_monitoring::http::progress::Progress;
use milena_peer::message::{HelloRequest, HelloResponse, Peer, Stage};
use milena_quorum::{Founding, StoredLog};
use milena_replica_manager::data_dir::DataDir;
use tokio::time::Instant;
use tracing::{info, warn};

pub(crate) use join_service::{JoinService, StartState};
pub use next_step::Refusal;
pub(crate) use next_step::{Answer, FormationStep, NewNode, judge, list};
pub(crate) use peering::Peering;

/// Longest wait for one node's response.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for a leader that has just answered. It may first look for another process with this node's id.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Most nodes that are asked.
const MAX_ASKED: usize = 64;
/// Pause between two rounds of requests.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// Pause after a refused readmission. Each attempt may add an entry to the Raft logs.
const READMISSION_PAUSE: Duration = Duration::from_millis(500);
/// Interval between log lines that say what the node is waiting for.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Why a node could not form or join a cluster.
#[derive(Debug, thiserror::Error)]
pub enum FormingError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Directory(#[from] milena_log::Error),
    #[error(
        "data directory: the file `founding` holds {0:?}, expected voters as id@host:port; remove the directory if the cluster was never used"
    )]
    Founding(String),
    #[error(
        "data directory {} holds partitions, but this node has no metadata log, and no running cluster was found that \
         knows them: no cluster is founded on them. Start the nodes that have their metadata logs, bring back this \
         node's, or give it an empty directory",
        .0.display()
    )]
    HoldsPartitions(PathBuf),
}

/// This node's membership in a cluster.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Membership {
    pub(crate) meta: MetaProperties,
    /// Voters with which the Raft groups are created; empty if the groups exist already.
    pub(crate) founders: Vec<Peer>,
}

/// The membership of a node without peers: with an empty directory it forms a cluster of its own.
pub(crate) fn alone(
    data_dir: &DataDir,
    node_id: i32,
    cluster_id: Option<&str>,
) -> Result<Membership, FormingError> {
    let meta = match data_dir.meta()? {
        Some(meta) => meta,
        None => {
            let cluster_id = cluster_id.map_or_else(|| milena_random::uuid().to_string(), str::to_owned);
            format(data_dir, &cluster_id, node_id, &milena_random::uuid().to_string())?
        }
    };
    Ok(Membership { meta, founders: Vec::new() })
}

/// The membership of a node with peers; waits until it is known. The first directory is the one with the metadata log.
pub(crate) async fn with_peers(
    data_dirs: &[Arc<DataDir>],
    config: &BrokerConfig,
    cluster_id: Option<&str>,
    peering: &Peering,
    progress: &Progress,
) -> Result<Membership, FormingError> {
    let data_dir = &*data_dirs[0];
    let before = data_dir.meta()?;
    if let Some(founders) = data_dir.founding()? {
        let founders = parse(&founders).ok_or(FormingError::Founding(founders))?;
        if let Some(meta) = before {
            return Ok(settled(meta, founders, peering));
        }
    }
    if let Some(meta) = before.clone().filter(|_| data_dir.has_raft_log()) {
        if meta.level < Level::FLOOR {
            check_releases(config, &meta.cluster_id, &peering.join_service).await?;
        }
        let membership = settled(meta, Vec::new(), peering);
        duplicate_node::check(config, &peering.join_service).await?;
        let emptied = data_dir.root().join(StoredLog::EMPTIED);
        if fs::exists(&emptied) {
            if config.quorum().names_others(config.node_id()) {
                let me = new_node(config, Some(membership.meta.cluster_id.clone()), peering);
                let former = fs::read_to_string(&emptied).ok().and_then(|it| it.parse().ok());
                ask_until_decided(&me, Start::Emptied(former), config, peering, progress).await?;
            }
            if let Err(error) = fs::of_host().remove_file(&emptied) {
                warn!(%error, file = %emptied.display(), "not removed; the next start waits for a leader again");
            }
        }
        return Ok(membership);
    }
    let (node_id, is_imported) = (config.node_id(), milena_import::tree::Pending::is_in(data_dir.root()));
    let wanted = before.as_ref().map(|meta| meta.cluster_id.clone()).or(cluster_id.map(str::to_owned));
    let me = new_node(config, wanted, peering);
    let step = if config.quorum().names_others(node_id) {
        peering.join_service.set_state(StartState::New(me.clone()));
        let start = if is_imported { Start::Imported } else { Start::Empty };
        ask_until_decided(&me, start, config, peering, progress).await?
    } else {
        let voters = vec![Peer { node: me.node, address: me.address.clone() }];
        FormationStep::Found { cluster_id: me.wanted.clone().unwrap_or_else(|| me.proposal.clone()), voters }
    };
    let directory_id = peering.join_service.directory.to_string();
    let (cluster_id, founders) = match step {
        FormationStep::Found { cluster_id, voters } => (cluster_id, voters),
        FormationStep::Join { cluster_id, peers } | FormationStep::Rejoin { cluster_id, peers, .. } => {
            peering.join_service.learn(&peers);
            (cluster_id, Vec::new())
        }
        FormationStep::Wait(_) => unreachable!("waiting does not end the questions"),
    };
    if !founders.is_empty() {
        if let Some(dir) = data_dirs.iter().find(|dir| dir.partition_count() > 0 && !is_imported) {
            return Err(FormingError::HoldsPartitions(dir.root().to_path_buf()));
        }
        data_dir.write_founding(&list(&founders))?;
    }
    let meta = match before {
        Some(meta) => meta,
        None => format(data_dir, &cluster_id, node_id, &directory_id)?,
    };
    Ok(settled(meta, founders, peering))
}

/// Ends the start beside a node of an earlier release, before this node takes part in Raft.
async fn check_releases(config: &BrokerConfig, cluster_id: &str, own: &JoinService) -> Result<(), Refusal> {
    let quorum = config.quorum();
    let addresses = quorum.voters.iter().map(|voter| &voter.address).chain(&quorum.bootstrap_servers);
    let asked = addresses.map(|address| own.security.hello(address, HelloRequest::default(), TIMEOUT));
    let mut members = join_all(asked).await.into_iter().flatten().filter(|it| it.cluster_id == cluster_id);
    Ok(members.try_for_each(|it| releases::check(&it))?)
}

fn new_node(config: &BrokerConfig, wanted: Option<String>, peering: &Peering) -> NewNode {
    let voters = config.quorum().voters.iter();
    let voters = voters.map(|voter| Peer { node: voter.id as u64, address: voter.address.clone() }).collect();
    NewNode {
        node: config.node_id() as u64,
        incarnation: peering.join_service.incarnation,
        wanted,
        proposal: milena_random::uuid().to_string(),
        voters,
        address: peering.join_service.address.clone(),
        may_vote: config.roles().controller,
    }
}

/// Answers other nodes as a member of a cluster from now on.
fn settled(meta: MetaProperties, founders: Vec<Peer>, peering: &Peering) -> Membership {
    peering.join_service.learn(&founders);
    let voters = founders.clone();
    peering.join_service.set_state(StartState::Settled { cluster_id: meta.cluster_id.clone(), voters });
    Membership { meta, founders }
}

/// With what a node without metadata starts.
#[derive(Clone, Copy, PartialEq)]
enum Start {
    Empty,
    /// The directories of an Apache Kafka. An import waits by itself for the nodes that it needs.
    Imported,
    /// Its partitions, of this history if that is known. It has set its metadata aside.
    Emptied(Option<Founding>),
}

async fn ask_until_decided(
    me: &NewNode,
    start: Start,
    config: &BrokerConfig,
    peering: &Peering,
    progress: &Progress,
) -> Result<FormationStep, FormingError> {
    let quorum = config.quorum();
    let others = quorum.voters.iter().filter(|voter| voter.id as u64 != me.node);
    let mut addresses: Vec<String> = others.map(|voter| voter.address.clone()).collect();
    addresses.extend(quorum.bootstrap_servers.iter().cloned());
    addresses.dedup();
    let founding_wait = config.founding_wait_ms().map(|ms| Duration::from_millis(ms as u64));
    let (mut logged, mut could_found): (Option<Instant>, Option<Instant>) = (None, None);
    // Only a node that has no cluster, and has seen none, may found one.
    let mut may_found = peering.join_service.cluster_id().is_empty();
    loop {
        let asked = addresses.iter().map(|address| async {
            let own = &peering.join_service;
            let hello = |request, max_wait| own.security.hello_after_look_up(address, request, max_wait);
            Answer { address: address.clone(), response: introduce(own, hello).await }
        });
        let mut answers = join_all(asked).await;
        learn_of_others(me, &answers, &mut addresses);
        answers.extend(duplicate_node::incumbent(me, &answers, &peering.join_service.security).await);
        may_found &=
            !answers.iter().any(|it| it.response.as_ref().is_ok_and(|it| it.stage() == Stage::Formed));
        let (step, unheard) = (judge(me, &answers)?, next_step::unheard(me, &answers));
        let unrelated = match start {
            Start::Emptied(Some(former)) => missing_relation(former, &answers, peering).await,
            _ => None,
        };
        let missing = match &step {
            _ if unrelated.is_some() => unrelated,
            FormationStep::Wait(missing) => Some(missing.clone()),
            FormationStep::Found { .. } if !may_found => {
                Some("the voters that have the cluster's data".to_owned())
            }
            FormationStep::Found { .. } => {
                let waits = match founding_wait {
                    Some(wait) => could_found.get_or_insert_with(Instant::now).elapsed() < wait,
                    None => start != Start::Imported,
                };
                (waits && !unheard.is_empty()).then(|| {
                    let otherwise = founding_wait.map(|it| {
                        format!(". Otherwise they found a new cluster without it after {} s", it.as_secs())
                    });
                    format!(
                        "{}, which may have a cluster already. If it has no data, start it, or start the others with \
                         milena.founding.wait.ms=0{}",
                        unheard.join(", "),
                        otherwise.unwrap_or_default()
                    )
                })
            }
            FormationStep::Join { .. } => None,
            FormationStep::Rejoin { cluster_id, peers, .. } => {
                peering.join_service.learn(peers);
                let peers = peering
                    .belong_to(cluster_id)
                    .ok_or_else(|| Refusal::InvalidClusterId(cluster_id.clone()))?;
                readmission::ask(&peering.join_service, &peers).await.err()
            }
        };
        let Some(missing) = missing else {
            log(&step);
            return Ok(step);
        };
        if logged.is_none_or(|at| at.elapsed() > LOG_INTERVAL) {
            logged = Some(Instant::now());
            info!(node = me.node, "waiting for {missing}");
        }
        progress.enter(format!("waiting for {missing}"));
        let rejoins = matches!(step, FormationStep::Rejoin { .. });
        tokio::time::sleep(if rejoins { READMISSION_PAUSE } else { ROUND_PAUSE }).await;
    }
}

/// Introduces this node. A leader first has its lead confirmed, which takes several round trips. So a node gets more time
/// if it answers a plain call meanwhile.
async fn introduce<F: Future<Output = Result<HelloResponse, String>>>(
    own: &JoinService,
    hello: impl Fn(HelloRequest, Duration) -> F,
) -> Result<HelloResponse, String> {
    let plain = async {
        tokio::time::sleep(TIMEOUT / 2).await;
        hello(HelloRequest::default(), TIMEOUT).await
    };
    tokio::select! {
        biased;
        response = hello(own.introduction(), LEADER_TIMEOUT) => response,
        Err(silence) = plain => Err(silence),
    }
}

/// `None` unless a leader answers that would set the partitions of the history `former` aside.
async fn missing_relation(former: Founding, answers: &[Answer], peering: &Peering) -> Option<String> {
    for Answer { address, .. } in
        answers.iter().filter(|it| it.response.as_ref().is_ok_and(|it| it.is_leader))
    {
        match tokio::time::timeout(LEADER_TIMEOUT, peering.join_service.security.founding(address)).await {
            Ok(Ok(theirs)) if theirs.is_related_to(former) => {}
            Ok(Ok(_)) => {
                return Some(format!(
                    "the cluster that has this node's topics. Empty nodes have founded the one at {address}: stop \
                     them, and name the recovered node in controller.quorum.bootstrap.servers"
                ));
            }
            _ => return Some(format!("an answer from {address}")),
        }
    }
    None
}

/// Adds the members of a running cluster: the configured nodes may be only some of them, without the leader.
fn learn_of_others(me: &NewNode, answers: &[Answer], addresses: &mut Vec<String>) {
    let members = answers.iter().filter_map(|answer| answer.response.as_ref().ok());
    let members =
        members.filter(|response| response.stage() == Stage::Formed).flat_map(|response| &response.peers);
    for member in members.filter(|member| member.node != me.node && !member.address.is_empty()) {
        if addresses.len() < MAX_ASKED && !addresses.contains(&member.address) {
            addresses.push(member.address.clone());
        }
    }
}

fn log(step: &FormationStep) {
    match step {
        FormationStep::Found { cluster_id, voters } => {
            info!(cluster_id, voters = list(voters), "forming a new cluster")
        }
        FormationStep::Join { cluster_id, .. } => info!(cluster_id, "joining a running cluster"),
        FormationStep::Rejoin { cluster_id, registered, .. } => warn!(
            cluster_id,
            lost_directory = %registered,
            event = "quorum",
            "this voter has lost its metadata log, and rejoins; if its volume is only not mounted, stop it and mount that"
        ),
        FormationStep::Wait(_) => {}
    }
}

/// Reports this node's address to all known nodes. It may have changed, and the leader must reach this node before the
/// metadata can be updated.
pub(crate) async fn announce(config: BrokerConfig, join_service: Arc<JoinService>) {
    let known = join_service.addresses.all().len();
    announce_once(&config, &join_service).await;
    // After a move, the nodes that the answers have named know this one only by a former address.
    if join_service.addresses.all().len() > known && join_service.has_former_addresses() {
        announce_once(&config, &join_service).await;
    }
}

async fn announce_once(config: &BrokerConfig, join_service: &JoinService) {
    let quorum = config.quorum();
    let mut addresses: BTreeSet<String> = join_service.addresses.all().into_values().collect();
    addresses.extend(quorum.bootstrap_servers.iter().cloned());
    addresses.extend(quorum.voters.iter().map(|voter| voter.address.clone()));
    addresses.remove(&join_service.address);
    let asked = addresses.iter().map(|address| {
        introduce(join_service, |request, max_wait| join_service.security.hello(address, request, max_wait))
    });
    for response in join_all(asked).await.into_iter().flatten() {
        if response.cluster_id == join_service.cluster_id() {
            join_service.learn(&response.peers);
        } else if response.stage() != Stage::New && *response.incarnation != join_service.incarnation.0 {
            let (node, cluster_id) = (response.node, response.cluster_id);
            warn!(node, cluster_id, "a configured address belongs to a node of another cluster");
        }
    }
}

fn format(
    data_dir: &DataDir,
    cluster_id: &str,
    node_id: i32,
    directory_id: &str,
) -> Result<MetaProperties, milena_log::Error> {
    let meta = MetaProperties {
        cluster_id: cluster_id.to_owned(),
        node_id,
        directory_id: directory_id.to_owned(),
        level: Level::FIRST,
    };
    data_dir.format(&meta)?;
    Ok(meta)
}

/// Parses the output of [`list`].
fn parse(voters: &str) -> Option<Vec<Peer>> {
    let one = |entry: &str| {
        let (node, address) = entry.split_once('@')?;
        Some(Peer { node: node.parse().ok()?, address: address.to_owned() })
    };
    voters.trim().split(',').map(one).collect()
}
