//! One run: the load under the plan's faults, the verdict on it, and the sequel.

use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;

use milena_history_check::{History, Kind, Micros, check};
use milena_log::FileSystem;
use milena_log::fs::MemoryFs;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use crate::clients::{Clients, Seen, TOPIC};
use crate::injector::Injector;
use crate::node::{DATA_DIR, Node};
use crate::plan::{Plan, Sequel};
use crate::raft::RAFT;
use crate::world::World;

/// A cluster has started after this time, or has done its harm.
const START_MS: u64 = 6_000;
/// Longer than any release has waited for missing voters.
const FOUNDS_NEVER_MS: u64 = 130_000;

/// Returns the run in figures, or what is wrong. `keep` gets the history before it is judged.
pub fn run(plan: &Plan, keep: impl FnOnce(&History)) -> Result<String, String> {
    let mut world = World::new(plan);
    let (seen, snapshots) = load(&mut world, plan)?;
    keep(&seen.history);
    let (records, commits) = judge(&seen.history, plan.may_lose_records())?;
    let (elections, mut trace) = (RAFT.take().elections(), DefaultHasher::new());
    if let Some(sequel) = &plan.sequel {
        warn!("{sequel:?}");
        world.judges_raft = false;
        world.nodes.iter_mut().for_each(|it| it.kill(&world.network));
    }
    seen.history.to_json_lines().hash(&mut trace);
    let sequel = match &plan.sequel {
        Some(Sequel::Restore { snapshots_ms }) => {
            // The faults begin in the millisecond after the clients have told.
            let by = seen.began + 1_000 * snapshots_ms.iter().min().expect("there are nodes");
            restore(&mut world, plan, snapshots).and_then(|()| go_on(&mut world, plan, seen.history, by))
        }
        Some(Sequel::OlderCopy { .. }) => {
            snapshots.into_iter().for_each(|(at, disk)| world.nodes[at].put_back(disk, &world.network));
            for (node, start_ms) in world.nodes.iter_mut().zip(&plan.starts_ms) {
                node.down_until_ms = world.now_ms + start_ms;
            }
            go_on(&mut world, plan, seen.history, Micros::MAX)
        }
        Some(Sequel::LostMajority { may_found }) => lose_majority(&mut world, plan, *may_found),
        None => Ok(()),
    };
    sequel.map_err(|why| format!("afterwards: {why}"))?;
    world.network.trace().hash(&mut trace);
    Ok(format!(
        "{} nodes, {} faults, {} s, {records} records, {commits} commits, {elections} elections, longest stall {} ms, \
         trace {:016x}",
        plan.cluster.nodes,
        plan.faults.len(),
        world.now_ms / 1_000,
        seen.longest_stall / 1_000,
        trace.finish()
    ))
}

/// Also returns the snapshots for a restore with their nodes, the oldest first.
fn load(world: &mut World, plan: &Plan) -> Result<(Seen, Vec<(usize, MemoryFs)>), String> {
    let ((has_begun, mut begun), (orders, to_take), own) =
        (oneshot::channel(), mpsc::unbounded_channel(), plan.clone());
    let clients = async { Clients::connect(own).await?.work(TOPIC, has_begun, to_take).await };
    let (mut injector, mut began) = (Injector::new(plan.faults.clone(), orders), None);
    let mut due = match &plan.sequel {
        Some(Sequel::Restore { snapshots_ms }) => Vec::from_iter(snapshots_ms.iter().copied().zip(0..)),
        Some(Sequel::OlderCopy { node, snapshot_ms }) => vec![(*snapshot_ms, node - 1)],
        _ => Vec::new(),
    };
    due.sort_by_key(|it| Reverse(*it));
    let (mut snapshots, take) =
        (Vec::new(), |world: &World, at: usize| (at, world.nodes[at].machine.disk.borrow().duplicate()));
    let seen = world.run(clients, |world| {
        began = began.take().or_else(|| Some((begun.try_recv().ok()?, world.now_ms)));
        let Some((recorder, began_ms)) = &began else { return Ok(()) };
        let load_ms = world.now_ms - began_ms;
        while let Some((_, at)) = due.pop_if(|it| it.0 <= load_ms) {
            snapshots.push(take(world, at));
        }
        injector.act(world, load_ms, recorder)
    })?;
    snapshots.extend(due.into_iter().rev().map(|(_, at)| take(world, at)));
    Ok((seen, snapshots))
}

/// Returns how many records and commits were acknowledged.
fn judge(history: &History, may_lose_records: bool) -> Result<(u64, u64), String> {
    let found = check(history);
    let counts = |kind: &Kind| !may_lose_records || matches!(kind, Kind::G1a | Kind::TornTransaction);
    match found.counts.keys().find(|it| counts(it)) {
        Some(kind) => {
            let it = found.examples.iter().find(|it| it.kind == *kind).expect("each kind has an example");
            Err(format!("{:?}, first in {} at {} ms: {}", found.counts, it.subject, it.at / 1_000, it.what))
        }
        None if found.unread > 0 && !may_lose_records => {
            Err(format!("{} acknowledged records were not read", found.unread))
        }
        None => Ok((found.acked, found.commits_acked)),
    }
}

/// Follows the runbook: the voters with the newest snapshots start first.
fn restore(world: &mut World, plan: &Plan, snapshots: Vec<(usize, MemoryFs)>) -> Result<(), String> {
    let mut first = 0;
    for (at, disk) in snapshots.into_iter().rev() {
        let node = &mut world.nodes[at];
        node.put_back(disk, &world.network);
        let is_first = at < plan.cluster.voters && 2 * first <= plan.cluster.voters;
        first += usize::from(is_first);
        node.down_until_ms = world.now_ms + if is_first { 0 } else { START_MS };
    }
    world.pass(START_MS)
}

/// All that the `former` load had acknowledged `by` then must be there, and a new load must work.
fn go_on(world: &mut World, plan: &Plan, former: History, by: Micros) -> Result<(), String> {
    let ((has_begun, _), (_, no_orders), plan) =
        (oneshot::channel(), mpsc::unbounded_channel(), plan.clone());
    let clients = async move {
        let clients = Clients::connect(plan).await?;
        clients.find(&former, by).await?;
        clients.work("after", has_begun, no_orders).await
    };
    judge(&world.run(clients, |_| Ok(()))?.history, false).map(drop)
}

/// The empty nodes found a cluster only if they may, and the voter that returns gives up none of its data.
fn lose_majority(world: &mut World, plan: &Plan, may_found: bool) -> Result<(), String> {
    let (kept, now_ms) = (plan.cluster.voters - 1, world.now_ms);
    let names = |node: &Node| {
        let names = node.machine.disk.borrow().names(Path::new(DATA_DIR)).unwrap_or_default();
        Vec::from_iter(names.into_iter().filter(|it| it.starts_with(TOPIC) || it.starts_with("before-")))
    };
    let before = names(&world.nodes[kept]);
    for (at, node) in world.nodes.iter_mut().enumerate() {
        node.may_stop = true;
        if at != kept {
            node.wipe(&world.network);
            node.settings.extend(may_found.then(|| "milena.founding.wait.ms=1000".to_owned()));
        }
    }
    let wait_ms = if may_found { 3 * START_MS } else { FOUNDS_NEVER_MS };
    world.nodes[kept].down_until_ms = now_ms + wait_ms;
    world.pass(wait_ms - 1)?;
    let has_founded = RAFT.take().elections() > 0;
    (has_founded == may_found).ok_or_else(|| {
        format!("the empty nodes have founded {} cluster", if has_founded { "a" } else { "no" })
    })?;
    world.pass(START_MS)?;
    let after = names(&world.nodes[kept]);
    (after == before).ok_or_else(|| format!("the last voter had {before:?}, and has {after:?}"))
}
