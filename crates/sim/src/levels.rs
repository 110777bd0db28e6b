//! Releases that differ in one cluster: brokers are replaced by newer ones and by older ones, and the level that the
//! cluster writes at rises in between.
//!
//! The decisions are the product's: what may be written, and when the level may rise. An older release is modelled as the
//! product with a shorter table of what it can read. Raft is a log that is always right.
//!
//! The oracles: every node that has applied an entry has the same metadata there as the others, so none has skipped any;
//! an entry that a node cannot read stops it, and that only happens to one that was replaced by an older release after it
//! was asked what it knows.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use milena_config::BrokerConfig;
use milena_levels::{FEATURE, Level};
use milena_metadata::decide::brokers::{self, Kept, Registration};
use milena_metadata::decide::features::{FeatureUpdate, UpgradeType, update};
use milena_metadata::decide::upgrade::{Member, ReleaseReport, due};
use milena_metadata::records::{ConfigSet, FeatureSet};
use milena_metadata::{BrokerId, Command, Image, Outcome, Record, Resource, State};
use milena_state_machine::Changes;
use milena_wire::Uuid;

use crate::promise::broken_promise;
use crate::random::Random;

pub const STEPS: u64 = 450;

const NODES: usize = 5;
/// Stands for a kind of record that came with the second level.
const NEW_KIND: &str = "of.the.second.level";
/// How many steps a node has to run before the level rises by itself.
const SETTLED: Duration = Duration::from_secs(60);

/// What a run came to.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Ran {
    /// The step at which the level rose.
    pub raised_at: Option<u64>,
    /// Entries of the kind that came with the second level.
    pub new_entries: usize,
    /// Nodes that stopped before an entry that they could not read.
    pub stopped: usize,
    /// Changes of the level that were refused.
    pub refused: usize,
    /// The promise that was broken.
    pub violation: Option<String>,
}

/// What an older release does with an entry that it cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unreadable {
    Stops,
    /// The node passes over it, as the first release did.
    IsSkipped,
}

/// Runs a cluster under the seed, then gives every node the newest release and compares them.
pub fn run(seed: u64, unreadable: Unreadable) -> Ran {
    let mut world = World::new(seed, unreadable);
    let violation = broken_promise(|| {
        world.begin();
        (0..STEPS).for_each(|_| world.step());
        world.come_to_rest();
    });
    Ran { violation, ..world.ran }
}

struct Node {
    id: BrokerId,
    /// The newest level that its release knows.
    newest: Level,
    started_at: u64,
    state: State,
    /// What it has stored of its state.
    stored: BTreeMap<Bytes, Bytes>,
    /// Entries that it has behind it.
    applied: usize,
    /// It has met an entry that it cannot read.
    is_stopped: bool,
}

impl Node {
    fn new(id: usize) -> Self {
        Node {
            id: BrokerId(id as i32),
            newest: Level::FIRST,
            started_at: 0,
            state: State::default(),
            stored: BTreeMap::new(),
            applied: 0,
            is_stopped: false,
        }
    }

    /// Whether its release can read the entry.
    fn reads(&self, command: &Command) -> bool {
        command.records.iter().all(|record| match record {
            Record::FeatureSet(FeatureSet { name, level }) if name == FEATURE => {
                Level::of_feature(*level) <= self.newest
            }
            record => !is_new(record) || self.newest > Level::FIRST,
        })
    }

    /// Begins anew with another release on the same directory.
    fn restart(&mut self, newest: Level, now: u64) {
        self.state = State::restore(self.stored.clone()).expect("this release wrote it");
        (self.newest, self.started_at) = (newest, now);
        // A directory says at which level it was written.
        self.is_stopped = self.state.image().level() > newest;
    }
}

struct World {
    random: Random,
    config: BrokerConfig,
    unreadable: Unreadable,
    now: u64,
    nodes: Vec<Node>,
    log: Vec<Bytes>,
    /// The metadata after each entry, as the first node applied it.
    images: Vec<Image>,
    /// What the nodes said when they were last asked, and when that was.
    members: Vec<Member>,
    asked_at: u64,
    /// When the nodes had been asked on whose word the level rose.
    raised_on_word_of: u64,
    ran: Ran,
}

impl World {
    fn new(seed: u64, unreadable: Unreadable) -> Self {
        World {
            random: Random::new(seed, 0x1e7e15),
            config: BrokerConfig::new(Default::default()).expect("no setting is wrong"),
            unreadable,
            now: 0,
            nodes: (0..NODES).map(Node::new).collect(),
            log: Vec::new(),
            images: Vec::new(),
            members: Vec::new(),
            asked_at: 0,
            raised_on_word_of: 0,
            ran: Ran::default(),
        }
    }

    fn begin(&mut self) {
        for id in 0..NODES {
            let own = BrokerId(id as i32);
            let request = Registration {
                id: own,
                incarnation: Uuid((id as u128 + 1).to_be_bytes()),
                cluster_id: None,
                kept: Kept::default(),
                predecessor_is_gone: true,
                gone: Vec::new(),
                endpoints: Vec::new(),
                rack: None,
                log_dirs: Vec::new(),
                absent: Default::default(),
                peer_address: String::new(),
                broker_only: false,
            };
            let registered = brokers::register(self.image(0), &self.config, &request).unwrap();
            self.commit(0, registered.records);
            let epoch = self.image(0).broker(own).unwrap().epoch;
            let unfenced = brokers::unfence(self.image(0), &self.config, own, epoch).unwrap();
            self.commit(0, unfenced.records);
        }
    }

    fn step(&mut self) {
        self.now += 1;
        let node = self.random.below(NODES);
        match self.random.below(20) {
            0 | 1 => {
                let newest = Level(self.random.range(1, Level::NEWEST.0 as u64 + 1) as i16);
                // As time goes by, upgrades win.
                let newest = if self.random.range(0, STEPS) < self.now { Level::NEWEST } else { newest };
                self.nodes[node].restart(newest, self.now);
            }
            2 => self.ask(),
            3 | 4 => self.raise(node),
            5..12 => self.write(node),
            _ => {
                let count = 1 + self.random.below(5);
                self.apply(node, count);
            }
        }
    }

    fn image(&self, node: usize) -> &Image {
        self.nodes[node].state.image()
    }

    /// Asks all nodes what they know. One that has stopped does not answer.
    fn ask(&mut self) {
        self.asked_at = self.now;
        let said = |node: &Node| ReleaseReport {
            release: node.newest.row().unwrap().release.to_owned(),
            newest: node.newest,
            up_for: Duration::from_secs(self.now - node.started_at),
        };
        let member = |node: &Node| Member { id: node.id, said: (!node.is_stopped).then(|| said(node)) };
        self.members = self.nodes.iter().map(member).collect();
    }

    /// Whether the node can lead: for that it has to apply everything.
    fn leads(&mut self, node: usize) -> bool {
        self.apply(node, usize::MAX);
        !self.nodes[node].is_stopped
    }

    /// The controller raises the level, by itself or because an operator wants it. An earlier release does not know how.
    fn raise(&mut self, node: usize) {
        if !self.leads(node)
            || self.nodes[node].newest < Level::NEWEST
            || self.image(node).level() == Level::NEWEST
        {
            return;
        }
        let by_itself = due(self.image(node), &self.members, SETTLED);
        let level = by_itself.unwrap_or(Level::NEWEST).0;
        let wanted = [FeatureUpdate { name: FEATURE.to_owned(), level, upgrade: UpgradeType::Upgrade }];
        match update(self.image(node), self.nodes[node].id, &wanted, &self.members, false) {
            Ok(decision) => {
                self.commit(node, decision.records);
                self.ran.raised_at = Some(self.now);
                self.raised_on_word_of = self.asked_at;
            }
            Err(refusal) => {
                assert_eq!(by_itself, None, "due, and then refused: {refusal}");
                self.ran.refused += 1;
            }
        }
    }

    /// The controller writes something, of the new kind if the cluster's level allows it.
    fn write(&mut self, node: usize) {
        if !self.leads(node) {
            return;
        }
        let is_new = self.image(node).level() > Level::FIRST && self.random.per_mille(500);
        let name = if is_new { NEW_KIND } else { "num.partitions" };
        self.ran.new_entries += usize::from(is_new);
        let value = Some(self.now.to_string());
        self.commit(
            node,
            vec![Record::ConfigSet(ConfigSet {
                resource: Resource::ALL_BROKERS,
                name: name.to_owned(),
                value,
            })],
        );
    }

    fn commit(&mut self, node: usize, records: Vec<Record>) {
        let command = Command::on(self.image(node), records).expect("the level allows it");
        self.log.push(command.encode());
        self.apply(node, 1);
    }

    /// The node goes on in the log, by so many entries at most.
    fn apply(&mut self, node: usize, count: usize) {
        for at in (self.nodes[node].applied..self.log.len()).take(count) {
            let it = &mut self.nodes[node];
            if it.is_stopped {
                return;
            }
            if !it.reads(&Command::decode(&self.log[at]).unwrap()) {
                match self.unreadable {
                    Unreadable::IsSkipped => it.applied += 1,
                    Unreadable::Stops => {
                        it.is_stopped = true;
                        self.ran.stopped += 1;
                        let (id, since, asked) = (it.id, it.started_at, self.raised_on_word_of);
                        assert!(
                            since > asked,
                            "node {id}, started at {since} and asked at {asked}, cannot read entry {at}"
                        );
                    }
                }
                continue;
            }
            let mut changes = Changes::default();
            let outcome = it.state.apply(at as u64 + 1, &self.log[at], &mut changes);
            assert_eq!(outcome, Ok(Outcome::Applied), "entry {at} at node {}", it.id);
            it.applied += 1;
            for (key, value) in changes.take() {
                match value {
                    Some(value) => it.stored.insert(key, value),
                    None => it.stored.remove(&key),
                };
            }
            match self.images.get(at) {
                Some(image) => assert_eq!(it.state.image(), image, "node {} after entry {at}", it.id),
                None => self.images.push(it.state.image().clone()),
            }
        }
    }

    fn come_to_rest(&mut self) {
        for node in 0..NODES {
            self.nodes[node].restart(Level::NEWEST, self.now);
            self.apply(node, usize::MAX);
            assert_eq!(self.nodes[node].applied, self.log.len(), "node {node} does not go on");
        }
        self.now += SETTLED.as_secs();
        self.ask();
        self.raise(0);
        assert_eq!(self.image(0).level(), Level::NEWEST, "the level does not rise");
    }
}

fn is_new(record: &Record) -> bool {
    matches!(record, Record::ConfigSet(ConfigSet { name, .. }) if name == NEW_KIND)
}
