//! The schema registry on three real Raft nodes, under kills, power loss, pauses and partitions.
//!
//! Leaders propose changes without waiting for each other, which is harsher than the product.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_config::BrokerConfig;
use milena_registry::api::{self, Outcome, Recency, Situation};
use milena_registry::entry::{Entry, to_json};
use milena_registry::stored::Command;
use milena_registry::transfer::Item;
use milena_registry::{ParsedSchemas, Policy, Registry};
use milena_reports::registry::RegistryRequest;
use milena_state_machine::{Changes, GroupId, Replicated};
use prost::Message;

use crate::consensus::{Consensus, News};
use crate::quorum::{Nodes, Replica};
use crate::random::Random;

const NODES: usize = 3;
const STEPS: u64 = 1_500;
/// The last steps have no faults.
const CALM_STEPS: u64 = 300;
const STEP_US: u64 = 10_000;
/// The subject that is deleted again and again. No other one loses a version.
const SCRATCH: &str = "/subjects/scratch";

struct World {
    random: Random,
    raft: Nodes<Registry>,
    /// Each node's applied index and state.
    states: [(u64, Registry); NODES],
    parsed: ParsedSchemas,
    policy: Policy,
    /// The text of every id that any node has ever had.
    meanings: BTreeMap<i32, String>,
    /// The ids in lasting subjects that a client has been given.
    acknowledged: Vec<i32>,
    /// By ticket, the id that a proposal would give.
    proposed: BTreeMap<u64, i32>,
    /// By ticket: the node that was asked, the id, and the index that the leader has confirmed.
    reads: BTreeMap<u64, (usize, i32, Option<u64>)>,
    tickets: u64,
}

/// Runs one seed, and returns how many schemas were acknowledged. The error says what an oracle has found.
pub fn run(seed: u64) -> Result<usize, String> {
    let mut world = World {
        random: Random::new(seed, 0),
        raft: Nodes::new(seed, &[1_000_000; NODES]),
        states: Default::default(),
        parsed: ParsedSchemas::default(),
        policy: Policy::of(&BrokerConfig::new(Default::default()).expect("the defaults are valid")),
        meanings: BTreeMap::new(),
        acknowledged: Vec::new(),
        proposed: BTreeMap::new(),
        reads: BTreeMap::new(),
        tickets: 0,
    };
    for step in 0..STEPS + CALM_STEPS {
        world.run_until(step * STEP_US)?;
        match step {
            0 | STEPS => world.heal(),
            1..STEPS => (0..2).try_for_each(|_| world.act())?,
            _ => {}
        }
    }
    (0..NODES)
        .try_for_each(|node| world.acknowledged.iter().try_for_each(|id| world.check_found(node, *id)))?;
    Ok(world.acknowledged.len())
}

impl World {
    fn act(&mut self) -> Result<(), String> {
        let node = self.random.below(NODES);
        self.tickets += 1;
        match self.random.below(1_000) {
            0..8 => self.heal(),
            _ if !self.raft.runs(node) => {}
            8..11 => {
                let power_lost = self.random.per_mille(500);
                self.stop(node, power_lost);
            }
            11 => Vec::from_iter((0..NODES).filter(|it| self.raft.runs(*it)))
                .into_iter()
                .for_each(|it| self.stop(it, true)),
            12..14 => self.raft.pause(node, 60 * STEP_US),
            14..18 => (0..NODES)
                .flat_map(|it| [(node, it), (it, node)])
                .for_each(|(from, to)| self.raft.connect(from, to, from == to)),
            18..100 => self.read(node)?,
            100..700 if self.raft.leader(node) == Some(node) => self.change(node),
            _ => {}
        }
        self.take_news()
    }

    fn stop(&mut self, node: usize, power_lost: bool) {
        self.raft.stop(node, power_lost);
        self.states[node] = Default::default();
    }

    fn heal(&mut self) {
        for node in 0..NODES {
            (0..NODES).for_each(|other| self.raft.connect(node, other, true));
            if !self.raft.runs(node) {
                self.raft.start(node);
            }
        }
    }

    fn change(&mut self, leader: usize) {
        let body = to_json(&Entry {
            schema: format!(r#"{{"type":"int","n":{}}}"#, self.random.below(300)),
            ..Entry::default()
        });
        let request = match self.random.below(6) {
            0 => RegistryRequest::new("POST", &format!("{SCRATCH}/versions"), &body),
            kind @ 1..4 => RegistryRequest::new("DELETE", &format!("{SCRATCH}?permanent={}", kind > 1), ""),
            subject => RegistryRequest::new("POST", &format!("/subjects/{subject}/versions"), &body),
        };
        let Outcome { response, command: Some(command), .. } = self.answer(leader, &request) else { return };
        let entry = serde_json::from_str::<Entry>(&response.body)
            .ok()
            .filter(|_| !request.target.starts_with(SCRATCH));
        self.proposed.extend(entry.and_then(|it| Some((self.tickets, it.id?))));
        self.raft.propose(leader, self.tickets, command.encode_to_vec().into());
    }

    /// A client asks any node for the newest id that it knows.
    fn read(&mut self, node: usize) -> Result<(), String> {
        let Some(&id) = self.acknowledged.last() else { return Ok(()) };
        if self.by_id(node, id).recency != Recency::Required {
            return self.check_found(node, id);
        }
        if let Some(leader) = self.raft.leader(node).filter(|it| self.raft.runs(*it)) {
            self.reads.insert(self.tickets, (node, id, None));
            self.raft.read(leader, self.tickets);
        }
        Ok(())
    }

    fn run_until(&mut self, time: u64) -> Result<(), String> {
        while self.raft.next_at() <= time {
            self.raft.step();
            self.take_news()?;
        }
        self.raft.advance(time);
        Ok(())
    }

    fn take_news(&mut self) -> Result<(), String> {
        for news in self.raft.take_news()? {
            match news {
                News::Restored { node, index, state } | News::Applied { node, index, state, .. } => {
                    self.check_meanings(&state)?;
                    self.states[node] = (index, state);
                }
                News::Proposed { ticket, outcome: Ok((_, true)) } => {
                    self.acknowledged.extend(self.proposed.remove(&ticket))
                }
                News::Read { ticket, index } => drop(self.reads.entry(ticket).and_modify(|it| it.2 = index)),
                News::Proposed { .. } | News::Leads { .. } => {}
            }
        }
        let due = Vec::from_iter(
            self.reads
                .extract_if(.., |_, (node, _, index)| index.is_some_and(|it| it <= self.states[*node].0)),
        );
        due.into_iter().try_for_each(|(_, (node, id, _))| self.check_found(node, id))
    }

    fn check_meanings(&mut self, state: &Registry) -> Result<(), String> {
        for item in state.items_from(0) {
            if let Item::Schema(entry) = item
                && let Entry { id: Some(id), schema, .. } = *entry
                && *self.meanings.entry(id).or_insert(schema.clone()) != schema
            {
                return Err(format!("id {id} has two schemas"));
            }
        }
        Ok(())
    }

    fn check_found(&self, node: usize, id: i32) -> Result<(), String> {
        let found = self.by_id(node, id).response.body;
        if found == self.meanings[&id] {
            Ok(())
        } else {
            Err(format!("node {node} denies an acknowledged schema: {found}"))
        }
    }

    fn by_id(&self, node: usize, id: i32) -> Outcome {
        self.answer(node, &RegistryRequest::new("GET", &format!("/schemas/ids/{id}/schema"), ""))
    }

    fn answer(&self, node: usize, request: &RegistryRequest) -> Outcome {
        api::answer(
            Situation {
                registry: &self.states[node].1,
                parsed: &self.parsed,
                policy: &self.policy,
                may: &|_| true,
                now_ms: 0,
            },
            request,
        )
    }
}

impl Replica for Registry {
    type View = Self;
    type Answer = bool;
    const GROUP: GroupId = GroupId::SCHEMAS;

    fn restored(pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Self {
        let mut registry = Self::default();
        registry.replay_stored(pairs).expect("it was stored by the same code");
        registry
    }

    fn apply(&mut self, _index: u64, command: &Bytes, changes: &mut Changes) -> bool {
        Self::apply(self, Command::decode(&**command).expect("it was written by the same code"), changes)
    }

    fn view(&self) -> Self {
        self.clone()
    }
}
