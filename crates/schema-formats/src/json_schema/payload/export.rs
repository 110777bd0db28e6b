//! Writes the graph as one document of draft 2020-12 for boon.
//!
//! So boon follows the same references as the estimate of its work, and does not see what Confluent's registry accepts
//! against the meta-schema, such as a name that is required twice. `format` is left out: it is only an annotation.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::decimals;
use crate::json_schema::graph::{Children, Graph, ROOT, Subschema};
use crate::json_schema::keywords::{Scope, Takes};
use crate::json_schema::pattern;
use crate::tree::Json;

/// A subschema with a longer pointer becomes a definition. boon keeps the pointer of each subschema, and takes much
/// stack for each level when it checks the document against the meta-schema.
const MAX_POINTER_BYTES: usize = 80;

/// The schema, negated twice: boon collects no details below `not`.
pub(super) const VERDICT: &str = "#/$defs/verdict";

type Result<T = Value> = serde_json::Result<T>;

#[derive(Default)]
pub(super) struct Document {
    pub json: Value,
    /// The pointers of the subschemas that have no reference in them, the inner ones first.
    pub self_contained: Vec<String>,
    /// How many others there are.
    pub referring: usize,
    /// The subschemas that boon reaches through a reference.
    pub definitions: BTreeSet<usize>,
}

pub(super) fn document(graph: &Graph) -> Result<Document> {
    let (pending, document) = Default::default();
    let mut export = Export { graph, shared: shared(graph), pending, document };
    export.document.json =
        json!({ "$defs": { "verdict": { "not": { "not": { "$ref": export.reference(ROOT) } } } } });
    while let Some(id) = export.pending.pop() {
        export.document.json["$defs"][id.to_string()] = export.subschema(&graph[id], pointer(id))?;
    }
    Ok(export.document)
}

pub(super) fn pointer(id: usize) -> String {
    format!("#/$defs/{id}")
}

struct Export<'a> {
    graph: &'a Graph,
    shared: BTreeSet<usize>,
    pending: Vec<usize>,
    document: Document,
}

impl Export<'_> {
    fn subschema(&mut self, subschema: &Subschema, at: String) -> Result {
        if let Some(constant) = constant(subschema) {
            self.document.self_contained.push(at);
            return Ok(constant.into());
        }
        let (mut out, referring_before) = (values(subschema)?, self.document.referring);
        for (keyword, children) in &subschema.children {
            let spelling = match (*keyword, children) {
                (_, Children::List(ids)) if ids.is_empty() => continue,
                ("items", Children::List(_)) => "prefixItems",
                // Here both mean the same, but boon's paths count `items` from the end of the tuple.
                ("additionalItems", _) if subschema.is_tuple() && subschema.children.len() == 2 => {
                    "unevaluatedItems"
                }
                ("additionalItems", _) if subschema.is_tuple() => "items",
                ("additionalItems" | "$defs", _) => continue,
                _ => keyword,
            };
            out.insert(spelling.to_owned(), self.children(keyword, children, format!("{at}/{spelling}"))?);
        }
        match subschema.has("$ref") || self.document.referring > referring_before {
            true => self.document.referring += 1,
            false => self.document.self_contained.push(at),
        }
        Ok(out.into())
    }

    fn children(&mut self, keyword: &str, children: &Children, at: String) -> Result {
        let named = |(name, id): (&String, &usize)| {
            let key = if keyword == "patternProperties" { pattern::translated(name) } else { name.clone() };
            self.child(*id, format!("{at}/{}", token(&key))).map(|child| (key, child))
        };
        match children {
            Children::Named(ids) => ids.iter().map(named).collect(),
            Children::One(id) if keyword == "$ref" => Ok(self.reference(*id).into()),
            Children::One(id) => self.child(*id, at),
            Children::List(ids) => {
                (0..ids.len()).map(|it| self.child(ids[it], format!("{at}/{it}"))).collect()
            }
        }
    }

    fn child(&mut self, id: usize, at: String) -> Result {
        let subschema = &self.graph[id];
        if self.shared.contains(&id) || (at.len() > MAX_POINTER_BYTES && !subschema.children.is_empty()) {
            self.document.referring += 1;
            return Ok(json!({ "$ref": self.reference(id) }));
        }
        self.subschema(subschema, at)
    }

    fn reference(&mut self, id: usize) -> String {
        if self.document.definitions.insert(id) {
            self.pending.push(id);
        }
        pointer(id)
    }
}

/// An empty list of choices allows nothing, and the meta-schema forbids it.
fn constant(subschema: &Subschema) -> Option<bool> {
    let lacks_branches = |keyword| subschema.has(keyword) && subschema.list(keyword).is_empty();
    let lacks_types = subschema.has("type") && subschema.texts("type").next().is_none();
    subschema
        .constant
        .or((lacks_branches("anyOf") || lacks_branches("oneOf") || lacks_types).then_some(false))
}

/// A key as a part of a pointer in a URL.
fn token(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1").replace('%', "%25")
}

/// The subschemas that are used in several places.
fn shared(graph: &Graph) -> BTreeSet<usize> {
    let mut used = BTreeSet::new();
    let uses = graph.iter().flat_map(|it| &it.children).flat_map(|it| it.1.ids());
    uses.filter(|it| !used.insert(*it)).collect()
}

fn values(subschema: &Subschema) -> Result<Map<String, Value>> {
    let mut out = Map::new();
    for &(name, ref value) in &subschema.values {
        let is_integer = subschema.draft.keyword(name).is_some_and(|it| it.takes == Takes::Integer);
        let is_set = |flag| subschema.value(flag) == Some(&Json::Bool(true));
        let plain = || serde_json::from_str(&value.to_string());
        let (name, value) = match (name, value) {
            _ if subschema.draft.scope(name) == Scope::Annotation => continue,
            ("format", _) | ("exclusiveMinimum" | "exclusiveMaximum", Json::Bool(_)) => continue,
            ("minimum", _) if is_set("exclusiveMinimum") => ("exclusiveMinimum", plain()?),
            ("maximum", _) if is_set("exclusiveMaximum") => ("exclusiveMaximum", plain()?),
            ("multipleOf", Json::Number(text)) => decimals::keyword(text),
            ("pattern", Json::Text(text)) => (name, pattern::translated(text).into()),
            ("required" | "type", Json::Array(_)) => (name, distinct_texts(value)),
            ("dependentRequired", Json::Object(all)) => {
                (name, all.iter().map(|it| (&it.0, distinct_texts(&it.1))).collect())
            }
            _ if is_integer => (name, (value.as_number().unwrap_or(0.0_f64) as u64).into()),
            _ => (name, plain()?),
        };
        out.insert(name.to_owned(), value);
    }
    Ok(out)
}

fn distinct_texts(list: &Json) -> Value {
    list.children().filter_map(Json::as_str).collect::<BTreeSet<_>>().into_iter().collect()
}
