//! The simulated world: the event queue, the brokers and the clients.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_config::{BrokerConfig, TopicConfig};
use milena_levels::Level;
use milena_metadata::decide::features;
use milena_metadata::records::{ConfigSet, PartitionSet, TopicCreated};
use milena_metadata::{Broker, BrokerEpoch, BrokerId, Command, Image, Partition, Record, Resource};
use milena_partition::IsrLimits;
use milena_wire::Uuid;

use crate::client::Producer;
use crate::handling::Acts;
use crate::message::Event;
use crate::network::Network;
use crate::node::Node;
use crate::oracle::{Promised, Violation};
use crate::plan::Plan;
use crate::promise::broken_promise;
use crate::queue::{Queue, Time};
use crate::raft::Raft;
use crate::random::Random;
use crate::report::{Report, Stats};

/// Id of the one topic.
pub(crate) const TOPIC: Uuid = Uuid([7; 16]);

pub(crate) const TOPIC_NAME: &str = "orders";

/// How long the cluster may take to recover when nothing fails any more, in microseconds.
const RECOVERY_US: Time = 60_000_000;

/// Interval between checks for recovery.
const LOOK_US: Time = 200_000;

/// How to run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Keep a line per notable event.
    pub trace: bool,
}

pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) plan: Plan,
    pub(crate) random: Random,
    pub(crate) queue: Queue<Event>,
    pub(crate) network: Network,
    pub(crate) raft: Raft,
    pub(crate) nodes: Vec<Node>,
    pub(crate) clients: Vec<Producer>,
    pub(crate) next_producer: u32,
    /// Producers that wait for all in-sync replicas.
    pub(crate) acks_all: BTreeSet<u32>,
    pub(crate) config: BrokerConfig,
    pub(crate) topic_config: Arc<TopicConfig>,
    pub(crate) isr_limits: IsrLimits,
    pub(crate) promised: Vec<Promised>,
    pub(crate) violation: Option<Violation>,
    pub(crate) stats: Stats,
    /// Set in the runs of [`crate::handling`].
    pub(crate) acts: Option<Acts>,
    /// Faults are over.
    pub(crate) healing: bool,
    lines: Option<Vec<String>>,
    hash: u64,
}

/// Runs a plan to its end, or to the first violation. A panic of a state machine is one.
pub fn run(plan: &Plan, options: &Options) -> Report {
    World::new(plan, options).report()
}

/// A cluster that is up: every broker registered by the first entry, the topic created by the same.
fn genesis(plan: &Plan) -> Command {
    let image = Image::default();
    let mut records = features::format(&image, "sim", Level::NEWEST).records;
    for node in 0..plan.nodes {
        records.push(Record::BrokerRegistered(Broker {
            id: BrokerId(node as i32),
            epoch: BrokerEpoch(0),
            incarnation: Uuid([node as u8 + 1; 16]),
            endpoints: Vec::new(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
            peer_address: String::new(),
            broker_only: false,
        }));
    }
    records.push(Record::TopicCreated(TopicCreated { id: TOPIC, name: TOPIC_NAME.to_owned() }));
    records.push(Record::ConfigSet(ConfigSet {
        resource: Resource::Topic(TOPIC_NAME.to_owned()),
        name: "min.insync.replicas".to_owned(),
        value: Some(plan.min_isr.to_string()),
    }));
    for partition in 0..plan.partitions {
        let replicas: Vec<BrokerId> =
            (0..3).map(|at| BrokerId(((partition + at) % plan.nodes) as i32)).collect();
        records.push(Record::PartitionSet(PartitionSet {
            topic: TOPIC,
            index: partition as i32,
            partition: Partition::new(replicas.clone(), replicas, plan.min_isr),
        }));
    }
    Command { decided_at: 0, records }
}

/// The topic's settings for its logs. Small index intervals make short logs use their indexes.
fn topic_config(plan: &Plan, broker: &BrokerConfig) -> TopicConfig {
    let settings = [
        ("segment.ms", plan.segment_ms.to_string()),
        ("milena.write.caching", (!plan.flushes_each_batch).to_string()),
        ("index.interval.bytes", "512".to_owned()),
    ];
    let settings = settings.into_iter().map(|(name, value)| (name.into(), value));
    let policy = plan.compacts.then(|| ("cleanup.policy".into(), "compact,delete".into()));
    let overrides = settings.chain(policy).collect();
    TopicConfig::validate(&overrides, broker).expect("the settings are valid");
    TopicConfig::resolve(&overrides, broker)
}

impl World {
    pub(crate) fn new(plan: &Plan, options: &Options) -> Self {
        let mut random = Random::new(plan.seed, 2);
        let drift = plan.drift_ppm;
        let nodes: Vec<Node> = (0..plan.nodes)
            .map(|number| {
                let rate = 1_000_000 - drift + random.range(0, 2 * drift + 1);
                Node::new(plan.partitions, plan.nodes, rate, Uuid([number as u8 + 1; 16]))
            })
            .collect();
        let mut next_producer = 0;
        let mut acks_all = BTreeSet::new();
        let clients = (0..plan.producers)
            .map(|_| {
                let streams: Vec<(u32, bool)> = (0..plan.partitions)
                    .map(|_| {
                        next_producer += 1;
                        let all = !random.per_mille(plan.leader_acks_per_mille);
                        if all {
                            acks_all.insert(next_producer);
                        }
                        (next_producer, all)
                    })
                    .collect();
                Producer::new(streams.into_iter())
            })
            .collect();
        let config = BrokerConfig::new(Default::default()).expect("defaults are acceptable");
        Self {
            now: 0,
            plan: plan.clone(),
            random,
            queue: Queue::default(),
            network: Network::new(plan.nodes),
            raft: Raft::new(),
            nodes,
            clients,
            next_producer: next_producer + 1,
            acks_all,
            topic_config: Arc::new(topic_config(plan, &config)),
            config,
            isr_limits: IsrLimits::default(),
            promised: (0..plan.partitions).map(|_| Promised::default()).collect(),
            violation: None,
            stats: Stats::default(),
            acts: None,
            healing: false,
            lines: options.trace.then(Vec::new),
            hash: plan.seed,
        }
    }

    /// Adds a trace line, if tracing is on.
    pub(crate) fn trace(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.lines.is_some() {
            let line = format!("{:>12.6} {}", self.now as f64 / 1e6, line(self));
            self.lines.get_or_insert_default().push(line);
        }
    }

    /// Runs the plan.
    pub(crate) fn report(&mut self) -> Report {
        if let Some(text) = broken_promise(|| self.run()) {
            self.violate(|| format!("panic: {text}"));
        }
        Report {
            seed: self.plan.seed,
            stats: std::mem::take(&mut self.stats),
            simulated_us: self.now,
            trace_hash: self.hash,
            violation: self.violation.take(),
            trace: self.lines.take().unwrap_or_default(),
        }
    }

    fn run(&mut self) {
        self.raft.found(&genesis(&self.plan));
        self.start_raft();
        let begin = self.now;
        for node in 0..self.nodes.len() {
            let life = self.nodes[node].life;
            self.queue.push(begin + 1 + node as u64, Event::Push { node, life });
            self.queue.push(begin + 1_000 + self.random.range(0, 50_000), Event::Tick { node, life });
        }
        for client in 0..self.clients.len() {
            self.queue.push(begin + 5_000, Event::ClientTick { client });
        }
        self.queue.push(begin + 5_000, Event::ConsumerTick { consumer: 0 });
        for (number, (at, _)) in self.plan.faults.iter().enumerate() {
            self.queue.push(*at, Event::Fault { number });
        }
        let mut heal_until = None;
        let mut look_at = 0;
        while self.violation.is_none() {
            let Some((at, event)) = self.queue.pop() else { break };
            self.now = at;
            self.stats.events += 1;
            self.handle(event);
            if self.stats.events.is_multiple_of(8192) {
                let (node, partition) =
                    (self.random.below(self.nodes.len()), self.random.below(self.plan.partitions));
                self.oracle_derived(node, partition);
            }
            match heal_until {
                None if self.stats.events >= self.plan.events => {
                    self.heal();
                    heal_until = Some(self.now + RECOVERY_US);
                }
                Some(until) if self.now >= look_at => {
                    look_at = self.now + LOOK_US;
                    match self.unsettled() {
                        None => {
                            self.oracle_end();
                            break;
                        }
                        Some(what) if self.now > until => {
                            let stuck =
                                self.nodes.iter().map(|it| format!("{:?}", it.proposals)).collect::<Vec<_>>();
                            self.trace(|_| stuck.join("\n"));
                            self.violate(|| format!("liveness: {what}, though nothing fails any more"));
                        }
                        Some(_) => {}
                    }
                }
                _ => {}
            }
        }
    }

    /// Ends all faults. A paused node resumes by itself and receives its waiting messages in order.
    fn heal(&mut self) {
        self.trace(|_| "nothing fails any more".to_owned());
        self.healing = true;
        self.network.heal();
        for node in 0..self.nodes.len() {
            self.start(node);
        }
    }

    fn mix(&mut self, kind: u64, node: usize) {
        let word = self.now ^ kind << 56 ^ (node as u64) << 48;
        self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
    }

    fn handle(&mut self, event: Event) {
        let (kind, node, life) = match &event {
            Event::ToNode { to, to_life, .. } => (1, *to, Some(*to_life)),
            Event::Produce { to, to_life, .. } => (2, *to, Some(*to_life)),
            Event::Tick { node, life } => (3, *node, Some(*life)),
            Event::Refetch { node, life, .. } => (4, *node, Some(*life)),
            Event::LateRead { node, life, .. } => (5, *node, Some(*life)),
            Event::Push { node, life } => (6, *node, Some(*life)),
            Event::ToClient { to, .. } => (7, *to, None),
            Event::ClientTick { client } => (8, *client, None),
            Event::ConsumerTick { consumer } => (9, *consumer, None),
            Event::RaftTick => (10, 0, None),
            Event::RaftCommit { .. } => (11, 0, None),
            Event::Restart { node } => (12, *node, None),
            Event::Fault { number } => (13, *number, None),
            Event::Heal { number } => (14, *number, None),
        };
        self.mix(kind, node);
        if kind <= 6 {
            let it = &self.nodes[node];
            if !it.up || life.is_some_and(|life| life != it.life) {
                return;
            }
            if it.paused_until > self.now {
                let at = it.paused_until;
                return self.queue.push(at, event);
            }
        }
        match event {
            Event::ToNode { to, from, message, .. } => {
                if self.network.reaches(from, to) {
                    self.on_message(to, from, message);
                }
            }
            Event::ToClient { to, generation, partition, sequence, answer } => {
                self.on_answer(to, generation, partition, sequence, answer);
            }
            Event::Produce { to, request, .. } => self.on_produce(to, request),
            Event::Tick { node, .. } => self.on_tick(node),
            Event::Refetch { node, partition, .. } => self.send_position(node, partition),
            Event::LateRead { node, partition, number, .. } => self.on_late_read(node, partition, number),
            Event::ClientTick { client } => self.on_client_tick(client),
            Event::ConsumerTick { consumer } => self.on_consumer_tick(consumer),
            Event::RaftTick => self.on_raft_tick(),
            Event::RaftCommit { term } => self.on_raft_commit(term),
            Event::Push { node, .. } => self.on_push(node),
            Event::Restart { node } => self.start(node),
            Event::Fault { number } if !self.healing => self.inject_fault(number),
            Event::Heal { number } if !self.healing => self.end_fault(number),
            Event::Fault { .. } | Event::Heal { .. } => {}
        }
        if kind <= 6 {
            self.restart_if_failed(node);
        }
    }
}
