//! The nodes and the network between them. Each process has its turn in every millisecond.

use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::oneshot;

use crate::machine::{Machine, Process};
use crate::network::{CLIENTS, Network};
use crate::node::Node;
use crate::plan::Plan;
use crate::raft::RAFT;

/// The time of the simulation, for the log.
pub static NOW_MS: AtomicU64 = AtomicU64::new(0);

pub struct World {
    pub network: Network,
    /// By their ids, from 1 on.
    pub nodes: Vec<Node>,
    pub now_ms: u64,
    /// Raft's rules hold only within one history, on disks that never go back.
    pub judges_raft: bool,
    clients: Rc<Machine>,
}

impl World {
    pub fn new(plan: &Plan) -> Self {
        let (network, cluster) = (Network::new(plan.seed), plan.cluster);
        let nodes = 1..=cluster.nodes;
        for (from, to) in nodes.clone().flat_map(|from| nodes.clone().map(move |to| (from, to))) {
            network.change_link((from, to), |link| {
                link.delay_ms =
                    if from != to && from.min(to) <= cluster.distant { cluster.distance_ms } else { 0 };
                link.lost_per_mille = cluster.lost_per_mille;
            });
        }
        let nodes = nodes.map(|id| Node::new(plan, id)).collect();
        Self { network, nodes, now_ms: 0, judges_raft: true, clients: Machine::new(plan, CLIENTS) }
    }

    /// Runs a process of `clients` to its end. `act` is called before each millisecond.
    pub fn run<T: Send + 'static>(
        &mut self,
        clients: impl Future<Output = Result<T, String>> + Send + 'static,
        mut act: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<T, String> {
        let (ended, mut end) = oneshot::channel();
        let mut clients =
            Process::start(&self.clients, &self.network, async { drop(ended.send(clients.await)) });
        loop {
            act(self)?;
            self.step()?;
            clients.turn();
            if let Ok(result) = end.try_recv() {
                self.network.end_process(CLIENTS);
                return result;
            }
        }
    }

    /// Lets time pass without clients.
    pub fn pass(&mut self, ms: u64) -> Result<(), String> {
        (0..ms).try_for_each(|_| self.step())
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += 1;
        NOW_MS.store(self.now_ms, Ordering::Relaxed);
        self.nodes
            .iter()
            .map(|it| &it.machine)
            .chain([&self.clients])
            .for_each(|it| it.now_ms.set(self.now_ms));
        self.network.advance(self.now_ms);
        self.nodes.iter_mut().try_for_each(|it| it.turn(&self.network))?;
        RAFT.with_borrow_mut(|it| it.violation.take()).filter(|_| self.judges_raft).map_or(Ok(()), Err)
    }
}
