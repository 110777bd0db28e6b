//! A node with its supervisor: starts the product's [`Server`] as `milena serve` does, and again after each end.

use std::rc::Rc;

use milena_broker::Server;
use milena_config::load::{Loaded, Sources};
use milena_log::fs::MemoryFs;
use rand::RngExt;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::machine::{Machine, Process};
use crate::network::{Network, address};
use crate::plan::{Cluster, Plan, Survivors};
use crate::raft::RAFT;

pub const CLIENT_PORT: u16 = 9092;
const PEER_PORT: u16 = 9093;
/// No real file can have this path, so what bypasses the simulated disk finds nothing and writes nothing.
pub const DATA_DIR: &str = "/proc/milena/data";
/// The end of the reason for which `milena serve` replaces its process by a new one.
const ASKS_FOR_RESTART: &str = "start this node again";
/// The error of a sync after the disk has lost writes. A node that stops for it must quote it.
const LOST_WRITES: &str = "a write-back has failed";
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const RESTART_MS: u64 = 100;

pub struct Node {
    pub machine: Rc<Machine>,
    pub settings: Vec<String>,
    running: Option<Running>,
    /// The supervisor starts no process before.
    pub down_until_ms: u64,
    pub paused_until_ms: u64,
    /// The cluster is beyond repair, so it may give up.
    pub may_stop: bool,
}

struct Running {
    process: Process,
    stop: CancellationToken,
    /// An error is why it has ended unasked.
    end: oneshot::Receiver<Result<(), String>>,
}

impl Node {
    pub fn new(plan: &Plan, id: usize) -> Self {
        let Cluster { voters, controllers, .. } = plan.cluster;
        let list = Vec::from_iter((1..=voters).map(|it| format!("{it}@{}", address(it, PEER_PORT))));
        let mut settings = vec![
            format!("node.id={id}"),
            format!("controller.quorum.voters={}", list.join(",")),
            "offsets.topic.num.partitions=2".to_owned(),
            milena_drill::table::BROKER_SETTING.to_owned(),
        ];
        let (clients, peers) = (address(id, CLIENT_PORT), address(id, PEER_PORT));
        if id <= controllers {
            settings.extend(
                ["process.roles=controller", "controller.listener.names=CONTROLLER"].map(String::from),
            );
            settings.push(format!("listeners=CONTROLLER://{peers}"));
        } else {
            settings.extend([
                format!("listeners=PLAINTEXT://{clients}"),
                format!("milena.peer.listener={peers}"),
            ]);
            settings.extend((controllers == voters).then(|| "process.roles=broker".to_owned()));
        }
        Self {
            machine: Machine::new(plan, id),
            settings,
            running: None,
            down_until_ms: plan.starts_ms[id - 1],
            paused_until_ms: 0,
            may_stop: false,
        }
    }

    /// Gives the node its millisecond. An error is why it has stopped unasked.
    pub fn turn(&mut self, network: &Network) -> Result<(), String> {
        let now_ms = self.machine.now_ms.get();
        if self.running.is_none() && now_ms >= self.down_until_ms {
            self.start(network)?;
        }
        let Some(running) = self.running.as_mut().filter(|_| now_ms >= self.paused_until_ms) else {
            return Ok(());
        };
        running.process.turn();
        let end = running.end.try_recv();
        if self.machine.disk.borrow().is_dead() {
            self.lose_power(network);
        } else if let Ok(end) = end {
            self.kill(network);
            self.down_until_ms = self.down_until_ms.max(now_ms + RESTART_MS);
            let Err(why) = end else { return Ok(()) };
            let (node, has_lost_writes) = (self.machine.number, why.contains(LOST_WRITES));
            (has_lost_writes || self.may_stop || why.ends_with(ASKS_FOR_RESTART))
                .ok_or_else(|| format!("node {node} has stopped unasked: {why}"))?;
            warn!(node, why, "the supervisor starts the node again");
            // Without a new mount, reads still find what a failed sync has lost.
            if has_lost_writes && self.machine.dice.borrow_mut().random_bool(0.3) {
                self.machine.disk.borrow().abort(|_, synced, _| synced);
            }
        }
        Ok(())
    }

    pub fn ask_to_stop(&self) {
        self.running.iter().for_each(|it| it.stop.cancel());
    }

    /// Whether it runs, and has not been asked to stop.
    pub fn stays(&self) -> bool {
        self.running.as_ref().is_some_and(|it| !it.stop.is_cancelled())
    }

    pub fn kill(&mut self, network: &Network) {
        (self.running, self.paused_until_ms) = (None, 0);
        network.end_process(self.machine.number);
        self.machine.disk.borrow().restart();
    }

    pub fn lose_power(&mut self, network: &Network) {
        warn!(node = self.machine.number, "the power is gone");
        network.lose_power(self.machine.number);
        self.kill(network);
        let mut dice = self.machine.dice.borrow_mut();
        let disk = self.machine.disk.borrow();
        match self.machine.cluster.survivors {
            Survivors::None => disk.lose_power(|_, synced, _| synced),
            Survivors::Beginnings => {
                disk.lose_power(|_, synced, written| dice.random_range(synced..=written))
            }
            Survivors::AnySectors => disk.lose_sectors(|| dice.random_bool(0.5)),
        }
        self.machine.booted_ms.set(self.machine.now_ms.get());
    }

    pub fn put_back(&mut self, snapshot: MemoryFs, network: &Network) {
        self.machine.disk.replace(snapshot);
        self.lose_power(network);
    }

    pub fn wipe(&mut self, network: &Network) {
        self.kill(network);
        self.machine.disk.replace(MemoryFs::new());
        RAFT.with_borrow_mut(|it| it.lose_disk(self.machine.number));
    }

    fn start(&mut self, network: &Network) -> Result<(), String> {
        let sources = Sources {
            set: self.settings.clone(),
            environment: vec![("CLUSTER_ID".to_owned(), CLUSTER_ID.to_owned())],
            data_dir: Some(DATA_DIR.to_owned()),
            ..Sources::default()
        };
        let loaded = sources.load().map_err(|error| error.to_string())?;
        let (stop, (ended, end)) = (CancellationToken::new(), oneshot::channel());
        let serving = serve(loaded, stop.clone());
        let process = Process::start(&self.machine, network, async { drop(ended.send(serving.await)) });
        self.running = Some(Running { process, stop, end });
        Ok(())
    }
}

async fn serve(loaded: Loaded, stop: CancellationToken) -> Result<(), String> {
    let Some(started) = stop.run_until_cancelled(Server::start(loaded, &Handle::current())).await else {
        return Ok(());
    };
    let server = started.map_err(|error| error.to_string())?;
    let granted = async {
        stop.cancelled().await;
        server.request_stop().await;
    };
    let end = tokio::select! {
        () = granted => Ok(()),
        why = server.failed() => Err(why),
    };
    if !end.as_ref().is_err_and(|why| why.ends_with(ASKS_FOR_RESTART)) {
        server.stop().await;
    }
    end
}
