//! A process of a simulated cluster: a node with one group, whose clock and disk advance only on request.

use super::wire::{self, Packet, Request, Sent, Wire};
use crate::sim_disk::SimDisk;
use crate::{GroupId, Node, NodeConfig, NodeId, Proposer, StateMachine};
use std::future::Future;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// How often a node's tasks run in one step of the simulation; each time some sixty of them, in the order in which they
/// were woken.
const TURNS: usize = 6;

/// The surroundings of a process.
pub struct Place<'a> {
    /// The node's number, which is also its id.
    pub node: usize,
    /// Number of nodes that form the group, those with the lowest numbers; others wait until they are added.
    pub founders: usize,
    pub group: GroupId,
    /// Entries after which a snapshot is written and most of the log is purged.
    pub snapshot_after: u64,
    /// Created by [`SimDisk::without_threads`].
    pub disk: &'a SimDisk,
    /// An existing directory for the applied state, which sled keeps on a real disk.
    pub dir: &'a Path,
    /// The network to the other nodes.
    pub wire: &'a Wire,
}

/// A running process. Dropping it kills the process: its tasks end where they are.
pub struct Process<A> {
    // Dropped first, so that the tasks end before the objects that they use.
    runtime: Runtime,
    node: Node,
    group: Proposer<A>,
    wire: Wire,
    /// Why the group has stopped, if it has.
    end: Arc<Mutex<Option<String>>>,
    /// The time on the process's clock, in microseconds.
    clock_us: u64,
}

impl<A: Send + Sync + 'static> Process<A> {
    /// Starts a process on the disk that an earlier one may have left. `machine` is restored from it.
    ///
    /// # Errors
    ///
    /// A message if the disk's contents are unreadable or Raft refuses them.
    pub fn start(place: &Place<'_>, machine: impl StateMachine<Answer = A>) -> Result<Self, String> {
        let founders = if place.node < place.founders { place.founders } else { 0 };
        let config = NodeConfig {
            initial_voters: (0..founders).map(|id| NodeId(id as u64)).collect(),
            network: Some(place.wire.port(place.node)),
            segment_bytes: 16 << 10,
            snapshot_bytes: 1 << 40,
            snapshot_entries: place.snapshot_after,
            keep_entries: place.snapshot_after / 4,
            ..NodeConfig::single(place.dir, NodeId(place.node as u64))
        };
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let opened = runtime.block_on(Node::open_on(Arc::new(place.disk.clone()), config));
        let node = opened.map_err(|error| format!("cannot read what it wrote: {error}"))?;
        let (starting, group) = (node.clone(), place.group);
        let mut started = runtime.spawn(async move { starting.start(group, machine).await });
        // Writes during the start take no simulated time.
        finish(&runtime, &node, &started);
        let started = runtime.block_on(&mut started).map_err(|panic| panic.to_string())?;
        let group = started.map_err(|error| format!("cannot start: {error}"))?;
        let end = Arc::<Mutex<Option<String>>>::default();
        let (stopping, reopening, end_reason) = (group.clone(), node.clone(), end.clone());
        runtime.spawn(async move {
            let reason = tokio::select! {
                biased;
                reason = stopping.stopped() => reason,
                what = reopening.must_reopen() => format!("it rolls back: {what}"),
            };
            *end_reason.lock().unwrap() = Some(reason);
        });
        Ok(Self { runtime, node, group, wire: place.wire.clone(), end, clock_us: 0 })
    }

    pub fn group(&self) -> &Proposer<A> {
        &self.group
    }

    /// Why the group has stopped by itself, including a panic and a rollback.
    pub fn end(&self) -> Option<String> {
        self.end.lock().unwrap().clone()
    }

    /// Advances the clock to `clock_us`, in microseconds since the start, and runs the tasks that are due.
    pub fn run(&mut self, clock_us: u64) {
        let ahead = clock_us.saturating_sub(self.clock_us);
        self.clock_us += ahead;
        turns(&self.runtime, ahead);
        self.node.pump_state();
    }

    /// Runs another task in the process; it advances with each [`Process::run`].
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Whether records wait to be written to the log.
    pub fn has_to_write(&self) -> bool {
        self.node.has_work()
    }

    /// Writes and flushes all waiting records.
    pub fn write(&self) {
        self.node.pump_log();
    }

    /// Delivers a packet.
    pub fn receive(&self, sent: Sent) {
        let Sent { from, to, purpose, packet } = sent;
        let (wire, inbound) = (self.wire.clone(), self.node.inbound());
        match packet {
            Packet::Asked { call, request } => {
                let is_long = matches!(request, Request::Snapshot(_));
                let asked = self.runtime.spawn(async move {
                    let answer = wire::answer(inbound, request).await;
                    wire.send(to, from, purpose, Packet::Answered { call, answer });
                });
                if is_long {
                    finish(&self.runtime, &self.node, &asked);
                }
            }
            Packet::Append { stream, request } => {
                if let Some(received) = wire.append(stream, request) {
                    self.runtime.spawn(wire::serve(
                        wire.clone(),
                        inbound,
                        stream,
                        (from, to, purpose),
                        received,
                    ));
                }
            }
            packet => self.wire.arrive(from, packet),
        }
    }
}

/// Runs a node until `task`, which waits for the disk more than once, is finished. The rest of the cluster stands still
/// meanwhile.
fn finish<T>(runtime: &Runtime, node: &Node, task: &JoinHandle<T>) {
    for nth in 0u64.. {
        if task.is_finished() {
            return;
        }
        // Time passes only if the task cannot succeed, so that it ends with a time-out.
        turns(runtime, if nth > 1_000 { 1_000 } else { 0 });
        node.pump_log();
        node.pump_state();
    }
}

/// Advances a node's clock and runs its tasks.
fn turns(runtime: &Runtime, ahead_us: u64) {
    runtime.block_on(async {
        if ahead_us > 0 {
            tokio::time::advance(Duration::from_micros(ahead_us)).await;
        }
        for _ in 0..TURNS {
            tokio::task::yield_now().await;
        }
    });
}
