//! A broker: its process life, its disk, its clock and the metadata that it knows.

use std::collections::BTreeMap;

use milena_metadata::decide::brokers::Kept;
use milena_metadata::{BrokerEpoch, BrokerId, Delta, Image};
use milena_partition::Lives;
use milena_replica::Now;
use milena_replica::lives;
use milena_wire::Uuid;

use crate::control::Proposal;
use crate::disk::Disk;
use crate::hosted::Hosted;
use crate::message::{Event, Message, Produce};
use crate::queue::Time;
use crate::world::{TOPIC, World};

/// A broker's tick interval, in microseconds of its own clock.
const TICK_US: Time = 50_000;

/// A broker.
pub(crate) struct Node {
    /// Counts process starts.
    pub(crate) life: u32,
    pub(crate) up: bool,
    pub(crate) paused_until: Time,
    /// The clock runs at so many millionths of the true speed.
    pub(crate) rate_ppm: u64,
    /// Entries of the quorum's log that it has applied.
    pub(crate) applied: usize,
    pub(crate) image: Image,
    pub(crate) incarnation: Uuid,
    /// Epoch of this process, once it knows of its registration.
    pub(crate) epoch: Option<BrokerEpoch>,
    /// What its data directory says about the last processes.
    pub(crate) kept: Kept,
    /// For the oracles: whether the disk really has all that was written since the last registration.
    pub(crate) has_all_data: bool,
    /// Set during a controlled shutdown: how long the broker will stay down.
    pub(crate) stopping: Option<u64>,
    /// Lost a tail, and has not been in sync since.
    pub(crate) tainted: bool,
    pub(crate) disk: Disk,
    /// For the oracles: the log end offsets when the process stopped.
    pub(crate) ends: Vec<i64>,
    pub(crate) hosted: Vec<Option<Hosted>>,
    /// Requests that were refused because their partition was not here.
    pub(crate) retried: Vec<Produce>,
    pub(crate) lives: Lives,
    pub(crate) proposals: BTreeMap<u64, Proposal>,
    pub(crate) next_number: u64,
    /// Term in which it believes to lead the quorum.
    pub(crate) believes: Option<u64>,
    /// When it got the last heartbeat of each broker, by its own clock.
    pub(crate) heartbeat_ms: Vec<i64>,
}

impl Node {
    pub(crate) fn new(partitions: usize, nodes: usize, rate_ppm: u64, incarnation: Uuid) -> Self {
        let mut disk = Disk::new(partitions);
        let kept = disk.open(incarnation);
        Self {
            life: 0,
            up: true,
            paused_until: 0,
            rate_ppm,
            applied: 0,
            image: Image::default(),
            incarnation,
            epoch: None,
            kept,
            has_all_data: false,
            stopping: None,
            tainted: false,
            disk,
            ends: vec![0; partitions],
            retried: Vec::new(),
            hosted: (0..partitions).map(|_| None).collect(),
            lives: Lives::default(),
            proposals: BTreeMap::new(),
            next_number: 0,
            believes: None,
            heartbeat_ms: vec![0; nodes],
        }
    }
}

impl World {
    /// Whether the process runs and its clock goes.
    pub(crate) fn runs(&self, node: usize) -> bool {
        self.nodes[node].up && self.nodes[node].paused_until <= self.now
    }

    /// The node's own monotonic clock.
    pub(crate) fn now_ms(&self, node: usize) -> i64 {
        (self.now as u128 * u128::from(self.nodes[node].rate_ppm) / 1_000_000_000) as i64
    }

    /// Both clocks of the node; its wall clock begins in 1970.
    pub(crate) fn clock(&self, node: usize) -> Now {
        let now_ms = self.now_ms(node);
        Now { unix_ms: now_ms, monotonic_ms: now_ms }
    }

    /// Starts a process: it knows what it had applied, and must register anew.
    pub(crate) fn start(&mut self, node: usize) {
        let incarnation =
            Uuid((u128::from(self.random.bits()) << 64 | u128::from(self.random.bits())).to_be_bytes());
        let it = &mut self.nodes[node];
        if it.up {
            return;
        }
        it.up = true;
        it.life += 1;
        it.incarnation = incarnation;
        it.kept = it.disk.open(incarnation);
        let life = it.life;
        self.trace(|_| format!("node {node} starts, life {life}"));
        self.queue.push(self.now + 1_000, Event::Tick { node, life });
    }

    /// Ends a process. What it had in memory is gone, connections are reset.
    pub(crate) fn stop(&mut self, node: usize, power_lost: bool) {
        let it = &mut self.nodes[node];
        if !it.up {
            return;
        }
        it.up = false;
        it.paused_until = 0;
        it.life += 1;
        it.stopping = None;
        it.believes = None;
        it.proposals.clear();
        it.lives = Lives::default();
        it.has_all_data = (it.epoch.take().is_some() || it.has_all_data) && !power_lost;
        if power_lost {
            it.disk.begin_last_flush(it.hosted.iter_mut().flatten().map(|it| &mut it.replica));
        }
        for (hosted, end) in it.hosted.iter_mut().zip(&mut it.ends) {
            *end = hosted.take().map_or(*end, |it| it.replica.log_end().0);
        }
        it.disk.close();
        if power_lost {
            it.tainted = true;
            it.disk.lose_power(&mut self.random);
        }
    }

    /// Ends a process and starts it again later.
    pub(crate) fn kill(&mut self, node: usize, down_ms: u64) {
        self.stop(node, false);
        self.queue.push(self.now + down_ms * 1_000, Event::Restart { node });
    }

    pub(crate) fn on_tick(&mut self, node: usize) {
        let (life, rate) = (self.nodes[node].life, self.nodes[node].rate_ppm);
        self.queue.push(self.now + TICK_US * 1_000_000 / rate, Event::Tick { node, life });
        self.tick_control(node);
        for partition in 0..self.plan.partitions {
            self.tick_partition(node, partition);
        }
        let it = &mut self.nodes[node];
        if self.plan.flushes_each_batch && it.epoch.is_some() && self.random.per_mille(300) {
            let replicas =
                it.hosted.iter().enumerate().filter_map(|(at, it)| Some((at, &it.as_ref()?.replica)));
            it.disk.keep_journal(&mut self.random, replicas);
        }
    }

    /// Applies newly committed metadata on a broker.
    pub(crate) fn on_push(&mut self, node: usize) {
        if !self.raft.leader.is_some_and(|leader| self.network.both_ways(leader, node)) {
            return;
        }
        while self.nodes[node].applied < self.raft.committed() {
            self.apply_next(node);
            // Sometimes the broker is slow, and applies the rest later.
            if self.random.per_mille(50) {
                break;
            }
        }
        self.drive_all(node);
    }

    fn apply_next(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        it.applied += 1;
        let after = self.raft.images[it.applied].clone();
        let before = std::mem::replace(&mut it.image, after.clone());
        let id = BrokerId(node as i32);
        if it.epoch.is_none() {
            let own = after.broker(id).filter(|broker| broker.incarnation == it.incarnation);
            let Some(own) = own else { return };
            let epoch = own.epoch;
            it.epoch = Some(epoch);
            it.lives = lives(&after);
            self.trace(|_| format!("node {node} is registered, epoch {epoch}"));
            for partition in 0..self.plan.partitions {
                let Some(record) = after.stored_partition(TOPIC, partition as i32) else { continue };
                self.apply_partition(node, partition, &record.clone());
            }
            return self.nodes[node].disk.mark_running(epoch);
        }
        let delta = Delta::between(&before, &after);
        if !delta.brokers.is_empty() {
            it.lives = lives(&after);
            let all = it.lives.clone();
            it.hosted.iter_mut().flatten().for_each(|hosted| hosted.replica.see_brokers(&all));
        }
        for change in &delta.partitions {
            self.apply_partition(node, change.index as usize, &change.after);
        }
        for partition in 0..self.plan.partitions {
            self.settle(node, partition);
        }
    }

    /// Sends a message from process to process.
    pub(crate) fn send(&mut self, from: usize, to: usize, message: Message) {
        let to_life = self.nodes[to].life;
        let delay = if from == to { 10 } else { self.network.delay(&self.plan, &mut self.random) };
        if self.network.reaches(from, to) {
            self.queue.push(self.now + delay, Event::ToNode { to, to_life, from, message });
        }
    }

    pub(crate) fn on_message(&mut self, to: usize, from: usize, message: Message) {
        match message {
            Message::Position { partition, follower, number, position } => {
                self.on_position(to, partition, follower, number, position);
            }
            Message::Response { partition, response } => self.on_response(to, partition, &response),
            Message::Propose { number, command } => self.on_propose(to, from, number, command),
            Message::Proposed { number, outcome } => self.on_proposed(to, number, outcome),
            Message::Heartbeat { epoch, wants_fence, wants_shutdown } => {
                self.on_heartbeat(to, from, epoch, wants_fence, wants_shutdown);
            }
        }
    }
}
