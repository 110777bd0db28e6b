//! An upper bound on boon's work for one value.
//!
//! It visits each subschema that could apply to each part of the value. Like boon, it stops at a wrong `type`.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::budget::{BYTES_PER_STEP, Budget, Stop};
use crate::json_schema::graph::{Graph, ROOT, Subschema};
use crate::tree::Json;

/// The steps for a payload are these, and those for reading the schema once.
const BASE_STEPS: usize = 10_000;
const STEPS_PER_BYTE: usize = 256;
/// For a payload of any length: boon needs memory for each step that fails.
const MAX_STEPS: usize = 2_000_000;
/// Most subschemas within each other, references included. In a debug build boon takes 14 KiB of stack for each.
const MAX_DEPTH: usize = 120;
/// How many entries of an `enum` or a `required` are compared in the time of one step.
const ENTRIES_PER_STEP: usize = 16;

/// The steps for the keywords of each subschema.
pub(super) struct Costs {
    each: Vec<usize>,
    total: usize,
    /// These take one more level, for the reference to them.
    definitions: BTreeSet<usize>,
}

impl Costs {
    pub fn new(graph: &Graph, definitions: BTreeSet<usize>) -> Self {
        let cost = |subschema: &Subschema| {
            let lists = ["type", "enum", "const", "required", "dependentRequired"];
            lists.iter().filter_map(|it| subschema.value(it)).map(Json::weight).sum::<usize>()
                / ENTRIES_PER_STEP
        };
        let each: Vec<_> = graph.iter().map(cost).collect();
        Self { total: each.len() + each.iter().sum::<usize>(), each, definitions }
    }

    /// The steps that a check takes at most, unless they are too many for a payload of this length.
    pub fn steps(&self, graph: &Graph, value: &Value, payload_bytes: usize) -> Result<usize, Stop> {
        let steps = MAX_STEPS.min(BASE_STEPS + self.total + STEPS_PER_BYTE * payload_bytes);
        let mut estimate = Estimate { graph, costs: self, budget: Budget::new(steps, MAX_DEPTH) };
        estimate.visit(ROOT, value, 0)?;
        Ok(estimate.budget.spent)
    }
}

struct Estimate<'a> {
    graph: &'a Graph,
    costs: &'a Costs,
    budget: Budget,
}

impl Estimate<'_> {
    fn visit(&mut self, id: usize, value: &Value, depth: usize) -> Result<(), Stop> {
        let depth = depth + usize::from(self.costs.definitions.contains(&id));
        self.budget.enter(depth)?;
        self.budget.spend(self.costs.each[id])?;
        let subschema = &self.graph[id];
        if subschema.value("type").is_some() && !subschema.texts("type").any(|it| may_have_type(value, it)) {
            return Ok(());
        }
        for (keyword, children) in &subschema.children {
            let depth = match *keyword {
                "$ref" => depth,
                "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" | "dependentSchemas" => {
                    depth + 1
                }
                _ => continue,
            };
            children.ids().try_for_each(|child| self.visit(child, value, depth))?;
        }
        match value {
            Value::Object(members) => self.object(subschema, members, depth + 1),
            Value::Array(items) => self.array(subschema, items, depth + 1),
            Value::String(text) => self.budget.spend(text.len() / BYTES_PER_STEP),
            _ => Ok(()),
        }
    }

    fn object(
        &mut self,
        subschema: &Subschema,
        members: &Map<String, Value>,
        depth: usize,
    ) -> Result<(), Stop> {
        let (properties, patterns) = (subschema.named("properties"), subschema.named("patternProperties"));
        let rest = subschema.one("additionalProperties").or(subschema.one("unevaluatedProperties"));
        let names = subschema.one("propertyNames");
        self.budget.spend(members.len() / ENTRIES_PER_STEP)?;
        for (key, value) in members {
            self.budget.spend((1 + patterns.len()) * (key.len() / BYTES_PER_STEP))?;
            for id in properties.get(key).or(rest.as_ref()).into_iter().chain(patterns.values()) {
                self.visit(*id, value, depth)?;
            }
            if let Some(id) = names {
                self.visit(id, &key.as_str().into(), depth)?;
            }
        }
        Ok(())
    }

    fn array(&mut self, subschema: &Subschema, items: &[Value], depth: usize) -> Result<(), Stop> {
        let (rest, contains) = (subschema.one("unevaluatedItems"), subschema.one("contains"));
        let is_hashed = subschema.value("uniqueItems") == Some(&Json::Bool(true));
        self.budget.spend(if is_hashed {
            items.iter().map(weight).sum()
        } else {
            items.len() / ENTRIES_PER_STEP
        })?;
        for (position, item) in items.iter().enumerate() {
            for id in subschema.item(position).or(rest).into_iter().chain(contains) {
                self.visit(id, item, depth)?;
            }
        }
        Ok(())
    }
}

fn may_have_type(value: &Value, name: &str) -> bool {
    matches!(
        (value, name),
        (Value::Null, "null")
            | (Value::Bool(_), "boolean")
            | (Value::Number(_), "number" | "integer")
            | (Value::String(_), "string")
            | (Value::Array(_), "array")
            | (Value::Object(_), "object")
    )
}

fn weight(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / BYTES_PER_STEP,
        Value::Array(items) => items.iter().map(weight).sum(),
        Value::Object(members) => {
            members.iter().map(|(key, it)| key.len() / BYTES_PER_STEP + weight(it)).sum()
        }
        _ => 0,
    }
}
