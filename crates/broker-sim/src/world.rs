//! One run: gives each process its turn in every millisecond, and lets the faults begin and end.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering};

use milena_history_check::{History, check};
use milena_log::fs::Fault as DiskFault;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use crate::clients::{Clients, Seen};
use crate::machine::{Machine, Process};
use crate::network::{CLIENTS, Link, Network, address};
use crate::node::{CLIENT_PORT, Node};
use crate::plan::{Fault, Kind, Plan, Step};

/// The time of the simulation, for the log.
pub static NOW_MS: AtomicU64 = AtomicU64::new(0);
/// A node that was asked to stop has ended after this time.
const STOPS_WITHIN_MS: u64 = 90_000;

/// A run without an error of its nodes or clients.
pub struct Run {
    pub history: History,
    /// The anomalies of the history, or else the run in figures.
    pub verdict: Result<String, String>,
}

struct World<'a> {
    plan: &'a Plan,
    network: Network,
    nodes: Vec<Node>,
    now_ms: u64,
    /// Dropped when the last fault has ended.
    steps: Option<mpsc::UnboundedSender<Step>>,
}

pub fn run(plan: &Plan) -> Result<Run, String> {
    let ((has_begun, mut begun), (steps, to_take)) = (oneshot::channel(), mpsc::unbounded_channel());
    let nodes = (1..=plan.nodes).map(|id| Node::new(plan, id)).collect();
    let mut world = World { plan, network: Network::new(plan.seed), nodes, now_ms: 0, steps: Some(steps) };
    let bootstrap = (1..=plan.nodes).map(|it| address(it, CLIENT_PORT).to_string()).collect();
    let clients =
        Clients { bootstrap, topic_settings: plan.topic_settings.clone(), has_begun, steps: to_take };
    let ((ended, mut end), machine) = (oneshot::channel(), Machine::new(plan.seed, CLIENTS));
    let mut clients =
        Process::start(&machine, &world.network, async { drop(ended.send(clients.run().await)) });
    let mut load_began_ms = None;
    loop {
        let now_ms = world.now_ms;
        NOW_MS.store(now_ms, Ordering::Relaxed);
        world.nodes.iter().map(|it| &it.machine).chain([&machine]).for_each(|it| it.now_ms.set(now_ms));
        world.network.advance(now_ms);
        load_began_ms = load_began_ms.or_else(|| begun.try_recv().ok().map(|()| now_ms));
        if let Some(began_ms) = load_began_ms {
            world.follow_plan(now_ms - began_ms)?;
        }
        world.nodes.iter_mut().try_for_each(|it| it.turn(&world.network))?;
        clients.turn();
        if let Ok(seen) = end.try_recv() {
            return seen.map(|it| world.judge(it));
        }
        world.now_ms += 1;
    }
}

impl World<'_> {
    fn follow_plan(&mut self, load_ms: u64) -> Result<(), String> {
        let mut last_end_ms = 0;
        for fault in &self.plan.faults {
            if load_ms == fault.at_ms {
                warn!("{fault}");
                self.begin(fault);
            } else if load_ms == fault.at_ms + fault.lasts_ms {
                warn!("fault {} ends", fault.number);
                self.end(fault);
            }
            last_end_ms = last_end_ms.max(fault.at_ms + fault.lasts_ms);
        }
        if self.steps.is_some() && load_ms > last_end_ms {
            match self.nodes.iter().find(|it| !it.stays()) {
                None => self.steps = None,
                Some(it) if load_ms > last_end_ms + STOPS_WITHIN_MS => {
                    return Err(format!("node {} does not stop", it.machine.number));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn begin(&mut self, fault: &Fault) {
        let (until_ms, network) = (self.now_ms + fault.lasts_ms, &self.network);
        let is_hit = |id| id == fault.node || fault.kind == Kind::PowerLossOfAll;
        for node in self.nodes.iter_mut().filter(|it| is_hit(it.machine.number)) {
            let (machine, disk) = (&node.machine, node.machine.disk.borrow().clone());
            match &fault.kind {
                Kind::Kill => node.kill(network),
                Kind::Stop => node.ask_to_stop(),
                Kind::Pause => node.paused_until_ms = node.paused_until_ms.max(until_ms),
                Kind::PowerLoss { after_changes } => {
                    disk.fail_at(*after_changes, DiskFault::Crash { after_bytes: 77 })
                }
                Kind::PowerLossOfAll => node.lose_power(network),
                Kind::Wipe => node.wipe(network),
                Kind::FailedSync => {
                    node.has_failed_disk = true;
                    disk.fail_write_back();
                }
                Kind::SlowDisk { sync_ms } => machine.sync_ms.update(|it| it + sync_ms),
                Kind::StalledDisk => machine.stalled_until_ms.update(|it| it.max(until_ms)),
                Kind::ClockJump { by_ms } => machine.clock_error_ms.update(|it| it + by_ms),
                Kind::Operator(step) => drop(self.steps.as_ref().map(|it| it.send(step.clone()))),
                Kind::Isolate { .. } | Kind::Cut { .. } | Kind::SlowLinks { .. } => {}
            }
            if let Kind::Kill | Kind::Stop | Kind::PowerLoss { .. } | Kind::PowerLossOfAll | Kind::Wipe =
                fault.kind
            {
                node.down_until_ms = node.down_until_ms.max(until_ms);
            }
        }
        self.change_links(fault, 1);
    }

    fn end(&mut self, fault: &Fault) {
        let machine = &self.nodes[fault.node - 1].machine;
        match fault.kind {
            Kind::SlowDisk { sync_ms } => machine.sync_ms.update(|it| it - sync_ms),
            Kind::ClockJump { by_ms } => machine.clock_error_ms.update(|it| it - by_ms),
            // The disk may have been idle. It must not fail after the last fault.
            Kind::PowerLoss { .. } => {
                machine.disk.borrow().fail_at(u64::MAX / 2, DiskFault::Error(ErrorKind::Other))
            }
            _ => self.change_links(fault, -1),
        }
    }

    /// `sign` is 1 at the start of a fault, and -1 at its end.
    fn change_links(&self, fault: &Fault, sign: i32) {
        for other in (CLIENTS..=self.plan.nodes).filter(|it| *it != fault.node) {
            let change = |link: &mut Link| match fault.kind {
                Kind::Isolate { from_clients } if from_clients || other != CLIENTS => link.cuts += sign,
                Kind::Cut { other: cut } if cut == other => link.cuts += sign,
                Kind::SlowLinks { delay_ms } => link.delay_ms += i64::from(sign) * delay_ms,
                _ => {}
            };
            self.network.change_link((fault.node, other), change);
        }
    }

    fn judge(&self, Seen { history, resumed_after }: Seen) -> Run {
        let (found, mut trace) = (check(&history), DefaultHasher::new());
        (self.network.trace(), history.to_json_lines()).hash(&mut trace);
        let verdict = match found.examples.first() {
            Some(it) => Err(format!(
                "{:?}, first in {} at {} ms: {}",
                found.counts,
                it.subject,
                it.at / 1_000,
                it.what
            )),
            None if found.unread > 0 => Err(format!("{} acknowledged records were not read", found.unread)),
            None => Ok(format!(
                "{} nodes, {} faults, {} s, {} records, {} commits, work resumed within {} ms, trace {:016x}",
                self.plan.nodes,
                self.plan.faults.len(),
                self.now_ms / 1_000,
                found.acked,
                found.commits_acked,
                resumed_after.as_millis(),
                trace.finish()
            )),
        };
        Run { history, verdict }
    }
}
