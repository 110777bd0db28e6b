//! Lets the faults of a plan begin and end.

use std::io::ErrorKind;

use milena_drill::workload::Recorder;
use milena_history_check::Micros;
use milena_log::fs::Fault as DiskFault;
use tokio::sync::mpsc;
use tracing::warn;

use crate::fault::{Aim, Fault, Kind, Step};
use crate::network::{CLIENTS, Link};
use crate::raft::RAFT;
use crate::world::World;

/// A node that was asked to stop has ended after this time.
const STOPS_WITHIN_MS: u64 = 90_000;
/// The longest wait of a fault for its moment.
const AIMS_FOR_MS: u64 = 2_000;
/// A vote has arrived after this time, on a near link.
const AFTER_VOTE_MS: u64 = 5;

/// A message to the process of the clients.
pub enum Order {
    /// With the node that the step is about.
    Take(Step, usize),
    OneFaultIsLeft(Kind),
}

pub struct Injector {
    waiting: Vec<Fault>,
    active: Vec<Fault>,
    last_end_ms: u64,
    has_one_left: bool,
    latest_ack: Option<Micros>,
    /// Dropped when the last fault has ended.
    orders: Option<mpsc::UnboundedSender<Order>>,
}

impl Injector {
    pub fn new(faults: Vec<Fault>, orders: mpsc::UnboundedSender<Order>) -> Self {
        Self {
            waiting: faults,
            active: Vec::new(),
            last_end_ms: 0,
            has_one_left: false,
            latest_ack: None,
            orders: Some(orders),
        }
    }

    /// `load_ms` is the time since the start of the load.
    pub fn act(&mut self, world: &mut World, load_ms: u64, recorder: &Recorder) -> Result<(), String> {
        let waits_for_ack = self.waiting.iter().any(|it| it.aim == Some(Aim::NextAck));
        let ack = waits_for_ack.then(|| recorder.latest_ack()).flatten();
        self.aim(load_ms, ack > self.latest_ack);
        self.latest_ack = self.latest_ack.max(ack);
        for fault in self.waiting.extract_if(.., |it| it.aim.is_none() && it.at_ms <= load_ms) {
            warn!("{fault}");
            match (&fault.kind, &self.orders) {
                (Kind::Operator(step), Some(orders)) => {
                    drop(orders.send(Order::Take(step.clone(), fault.node)))
                }
                _ => begin(world, &fault),
            }
            self.active.push(fault);
        }
        for fault in self.active.extract_if(.., |it| it.at_ms + it.lasts_ms <= load_ms) {
            warn!("fault {} ends", fault.number);
            end(world, &fault);
            self.last_end_ms = load_ms;
        }
        if self.waiting.is_empty()
            && self.active.len() == 1
            && !std::mem::replace(&mut self.has_one_left, true)
        {
            self.orders
                .iter()
                .for_each(|it| drop(it.send(Order::OneFaultIsLeft(self.active[0].kind.clone()))));
        }
        if self.orders.is_some() && self.waiting.is_empty() && self.active.is_empty() {
            match world.nodes.iter().find(|it| !it.stays()) {
                None => self.orders = None,
                Some(it) if load_ms > self.last_end_ms + STOPS_WITHIN_MS => {
                    return Err(format!("node {} does not stop", it.machine.number));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Gives the faults that are due their nodes and times.
    fn aim(&mut self, load_ms: u64, has_new_ack: bool) {
        let mut news = RAFT.with_borrow_mut(|it| std::mem::take(&mut it.news));
        for fault in self.waiting.iter_mut().filter(|it| it.at_ms <= load_ms) {
            let Some(aim) = fault.aim else { continue };
            let (node, delay_ms) = match aim {
                Aim::Leader(group) => (RAFT.with_borrow(|it| it.leader(group)), 0),
                Aim::NextAck if has_new_ack => (None, 0),
                _ if let Some(at) = news.iter().position(|it| it.0 == aim) => {
                    (Some(news.remove(at).1), AFTER_VOTE_MS)
                }
                _ if load_ms < fault.at_ms + AIMS_FOR_MS => continue,
                _ => (None, 0),
            };
            (fault.node, fault.at_ms, fault.aim) = (node.unwrap_or(fault.node), load_ms + delay_ms, None);
        }
    }
}

fn begin(world: &mut World, fault: &Fault) {
    let (until_ms, network) = (world.now_ms + fault.lasts_ms, &world.network);
    let is_hit = |id| id == fault.node || fault.kind.hits_all();
    for node in world.nodes.iter_mut().filter(|it| is_hit(it.machine.number)) {
        let (machine, disk) = (&node.machine, node.machine.disk.borrow().clone());
        match fault.kind {
            Kind::Kill => node.kill(network),
            Kind::Stop => node.ask_to_stop(),
            Kind::Pause => node.paused_until_ms = node.paused_until_ms.max(until_ms),
            Kind::PowerLoss { after_changes: Some(changes) } => {
                disk.fail_at(changes, DiskFault::Crash { after_bytes: 77 })
            }
            Kind::PowerLoss { after_changes: None } | Kind::PowerLossOfAll => node.lose_power(network),
            Kind::Wipe => node.wipe(network),
            Kind::FailedSync { after_changes, .. } => disk.fail_at(after_changes, DiskFault::WriteBack),
            Kind::SlowDisk { sync_ms } => machine.sync_ms.update(|it| it + sync_ms),
            Kind::StalledDisk => machine.stalled_until_ms.update(|it| it.max(until_ms)),
            Kind::ClockJump { by_ms } => machine.clock_error_ms.update(|it| it + by_ms),
            _ => {}
        }
        if let Kind::Kill | Kind::Stop | Kind::PowerLoss { .. } | Kind::PowerLossOfAll | Kind::Wipe =
            fault.kind
        {
            let is_late = node.machine.number == fault.node;
            let until_ms = if is_late { until_ms } else { until_ms.min(world.now_ms + 2_000) };
            node.down_until_ms = node.down_until_ms.max(until_ms);
        }
    }
    change_links(world, fault, 1);
}

fn end(world: &World, fault: &Fault) {
    let machine = &world.nodes[fault.node - 1].machine;
    match fault.kind {
        Kind::SlowDisk { sync_ms } => machine.sync_ms.update(|it| it - sync_ms),
        Kind::ClockJump { by_ms } => machine.clock_error_ms.update(|it| it - by_ms),
        // The disk may have been idle. It must not fail after the last fault.
        Kind::PowerLoss { .. } | Kind::FailedSync { .. } => {
            let hit =
                world.nodes.iter().filter(|it| it.machine.number == fault.node || fault.kind.hits_all());
            for node in hit {
                node.machine.disk.borrow().fail_at(u64::MAX / 2, DiskFault::Error(ErrorKind::Other));
            }
        }
        _ => change_links(world, fault, -1),
    }
}

/// `sign` is 1 at the start of a fault, and -1 at its end.
fn change_links(world: &World, fault: &Fault, sign: i32) {
    let (node, nodes) = (fault.node, world.nodes.len());
    for other in (CLIENTS..=nodes).filter(|it| *it != node) {
        for way in [(node, other), (other, node)] {
            let change = |link: &mut Link| match fault.kind {
                Kind::Isolate { from_clients: true } => link.cuts += sign,
                _ if other == CLIENTS => {}
                Kind::Isolate { .. } => link.cuts += sign,
                Kind::Cut { further } if (node + further) % nodes == other % nodes => link.cuts += sign,
                Kind::SlowLinks { delay_ms } => link.delay_ms += i64::from(sign) * delay_ms,
                Kind::LongWritesLost { above_bytes, outgoing, incoming }
                    if (outgoing && way.0 == node) || (incoming && way.1 == node) =>
                {
                    link.longest_bytes = (sign > 0).then_some(above_bytes);
                }
                _ => {}
            };
            world.network.change_link(way, change);
        }
    }
}
