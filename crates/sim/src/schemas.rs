//! The schema registry on three nodes that lag and restart, over a log that is always right.
//!
//! Any node proposes changes, whatever it has applied and without waiting for the last one. That is harsher than the
//! product.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_config::BrokerConfig;
use milena_registry::api::{self, Outcome, Recency, Situation};
use milena_registry::entry::{Entry, to_json};
use milena_registry::stored::Command;
use milena_registry::transfer::Item;
use milena_registry::{ParsedSchemas, Policy, Registry};
use milena_reports::registry::RegistryRequest;
use milena_state_machine::{Changes, Replicated};

use crate::random::Random;

const NODES: usize = 3;
const STEPS: u64 = 3_000;
/// The subject that is deleted again and again. No other one loses a version.
const SCRATCH: &str = "/subjects/scratch";

#[derive(Default)]
struct Node {
    /// Entries of the log.
    applied: usize,
    registry: Registry,
    stored: BTreeMap<Bytes, Bytes>,
}

struct World {
    random: Random,
    /// Each command with its proposer, and the id in a lasting subject that it would give.
    log: Vec<(Command, usize, Option<i32>)>,
    nodes: [Node; NODES],
    parsed: ParsedSchemas,
    policy: Policy,
    /// The text of every id that any node has ever had.
    meanings: BTreeMap<i32, String>,
    /// The ids in lasting subjects that a client has been given.
    acknowledged: Vec<i32>,
}

/// Runs one seed, and returns how many schemas were acknowledged. The error says what an oracle has found.
pub fn run(seed: u64) -> Result<usize, String> {
    let mut world = World {
        random: Random::new(seed, 0),
        log: Vec::new(),
        nodes: Default::default(),
        parsed: ParsedSchemas::default(),
        policy: Policy::of(&BrokerConfig::new(Default::default()).expect("the defaults are valid")),
        meanings: BTreeMap::new(),
        acknowledged: Vec::new(),
    };
    (0..STEPS).try_for_each(|_| world.act())?;
    (0..NODES).try_for_each(|node| world.catch_up(node))?;
    (0..NODES)
        .try_for_each(|node| world.acknowledged.iter().try_for_each(|id| world.check_found(node, *id)))?;
    Ok(world.acknowledged.len())
}

impl World {
    fn act(&mut self) -> Result<(), String> {
        let node = self.random.below(NODES);
        match self.random.below(100) {
            0 => self.restart(node),
            1..10 => self.read(node)?,
            10..25 => self.change(node),
            _ => self.apply(node)?,
        }
        Ok(())
    }

    fn restart(&mut self, node: usize) {
        let Node { registry, stored, .. } = &mut self.nodes[node];
        *registry = Registry::default();
        registry.replay_stored(stored.clone()).expect("it was stored by the same code");
    }

    fn change(&mut self, node: usize) {
        let body = to_json(&Entry {
            schema: format!(r#"{{"type":"int","n":{}}}"#, self.random.below(300)),
            ..Entry::default()
        });
        let request = match self.random.below(6) {
            0 => RegistryRequest::new("POST", &format!("{SCRATCH}/versions"), &body),
            kind @ 1..4 => RegistryRequest::new("DELETE", &format!("{SCRATCH}?permanent={}", kind > 1), ""),
            subject => RegistryRequest::new("POST", &format!("/subjects/{subject}/versions"), &body),
        };
        let Outcome { response, command: Some(command), .. } = self.answer(node, &request) else { return };
        let entry = serde_json::from_str::<Entry>(&response.body)
            .ok()
            .filter(|_| !request.target.starts_with(SCRATCH));
        self.log.push((command, node, entry.and_then(|it| it.id)));
    }

    /// A client asks any node for the newest id that it knows.
    fn read(&mut self, node: usize) -> Result<(), String> {
        let Some(&id) = self.acknowledged.last() else { return Ok(()) };
        if self.by_id(node, id).recency == Recency::Required {
            self.catch_up(node)?;
        }
        self.check_found(node, id)
    }

    fn catch_up(&mut self, node: usize) -> Result<(), String> {
        (self.nodes[node].applied..self.log.len()).try_for_each(|_| self.apply(node))
    }

    fn apply(&mut self, node: usize) -> Result<(), String> {
        let (it, mut changes) = (&mut self.nodes[node], Changes::default());
        let Some((command, proposer, id)) = self.log.get(it.applied) else { return Ok(()) };
        it.applied += 1;
        if !it.registry.apply(command.clone(), &mut changes) {
            return Ok(());
        }
        self.acknowledged.extend(id.filter(|_| *proposer == node));
        for (key, value) in changes.take() {
            match value {
                Some(value) => it.stored.insert(key, value),
                None => it.stored.remove(&key),
            };
        }
        self.check_meanings(node)
    }

    fn check_meanings(&mut self, node: usize) -> Result<(), String> {
        for item in self.nodes[node].registry.items_from(0) {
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
                registry: &self.nodes[node].registry,
                parsed: &self.parsed,
                policy: &self.policy,
                may: &|_| true,
                now_ms: 0,
            },
            request,
        )
    }
}
