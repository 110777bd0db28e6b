//! Builds the graph, and refuses what is no schema. It works through a queue, so a chain of references takes no stack.
//!
//! The target of a dynamic reference depends on the path to it. So the graph has a subschema once for each dynamic scope
//! in which it is reached, and its users see only plain references.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::documents::{Documents, DynamicScope, Identity, Place};
use super::graph::{Children, Graph, Subschema};
use super::keywords::{Draft, Keyword, Scope, Takes};
use crate::Invalid;
use crate::budget::shortened;
use crate::tree::Json;

/// How often the graph may hold the data of the documents. A `$ref` into a `const` makes a second copy.
const MAX_COPIES: usize = 4;
/// Most memory of the subschemas within dynamic scopes, and what a part of their text counts for.
const MAX_SCOPED_BYTES: usize = 32 << 20;
const BYTES_PER_PART: usize = 128;

pub(super) fn load(documents: &Documents<'_>, is_new: bool) -> Result<Graph, Invalid> {
    match is_new {
        true => load_as(documents, Reading::New),
        false => load_as(documents, Reading::Stored).or_else(|_| load_as(documents, Reading::Static)),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// Refuses what could not be checked as the standard says.
    New,
    /// Ignores malformed keywords.
    Stored,
    /// Also resolves references as release 0.9.0 did, whose schemas must open: only the root overrides a dynamic anchor,
    /// and every `$id` counts.
    Static,
}

fn load_as(documents: &Documents<'_>, reading: Reading) -> Result<Graph, Invalid> {
    let (queue, ids, scopes) = Default::default();
    let mut loader = Loader { documents, reading, queue, ids, scopes };
    loader.enqueue(documents.root, Origin::Reference("#"), Rc::default());
    let (mut graph, mut weight, mut scoped_bytes) = (Graph::new(), 0, 0);
    while graph.len() < loader.queue.len() {
        let id = graph.len();
        let subschema =
            loader.subschema(id).map_err(|reason| Invalid(format!("{}: {reason}", loader.path(id))))?;
        let (place, _, scope) = &loader.queue[id];
        match scope.is_empty() {
            true => weight += subschema.values.iter().map(|it| it.1.weight()).sum::<usize>(),
            false => scoped_bytes += subschema.bytes() + BYTES_PER_PART * place.json.weight(),
        }
        if scoped_bytes > MAX_SCOPED_BYTES {
            return Err(Invalid(format!(
                "the paths through dynamic anchors take more than {MAX_SCOPED_BYTES} bytes; use `$anchor` and `$ref`"
            )));
        }
        if weight > MAX_COPIES * documents.weight {
            return Err(Invalid(format!(
                "references into values make the schema more than {MAX_COPIES} times as large"
            )));
        }
        graph.push(subschema);
    }
    (0..graph.len()).for_each(|id| drop_self_reference(&mut graph, id));
    Ok(graph)
}

struct Loader<'a> {
    documents: &'a Documents<'a>,
    reading: Reading,
    /// By position in the graph.
    queue: Vec<(Place<'a>, Origin<'a>, Rc<DynamicScope<'a>>)>,
    ids: BTreeMap<(Identity, *const DynamicScope<'a>), usize>,
    /// Gives equal scopes one address.
    scopes: BTreeSet<Rc<DynamicScope<'a>>>,
}

/// How a subschema was first reached.
enum Origin<'a> {
    Reference(&'a str),
    Child { parent: usize, path: String },
}

impl<'a> Loader<'a> {
    fn subschema(&mut self, id: usize) -> Result<Subschema, String> {
        let Place { json, draft, is_referenced, .. } = self.queue[id].0;
        if let Some(wanted) = Takes::Schema.fault(json, draft) {
            return Err(format!("expected {wanted}"));
        }
        if self.reading == Reading::New {
            check_dialect(self.documents, self.queue[id].0)?;
        }
        let constant = if let Json::Bool(constant) = json { Some(*constant) } else { None };
        let mut subschema = Subschema { draft, constant, values: Vec::new(), children: Vec::new() };
        let is_only_reference = draft < Draft::Modern && json.get("$ref").is_some();
        for (key, value) in json.as_object().unwrap_or_default() {
            let counts =
                |it: &&Keyword| !is_only_reference || it.name == "$ref" || it.scope == Scope::Annotation;
            let Some(keyword) = draft.keyword(key).filter(counts) else { continue };
            match keyword.takes.fault(value, draft) {
                None => self.add(id, keyword, value, &mut subschema)?,
                Some(_) if (is_referenced || self.reading != Reading::New) && key != "type" => {}
                Some(wanted) => return Err(format!("`{key}` must be {wanted}")),
            }
        }
        if draft == Draft::Modern {
            respell_tuple(&mut subschema);
        }
        Ok(subschema)
    }

    fn add(
        &mut self,
        id: usize,
        keyword: &Keyword,
        value: &'a Json,
        to: &mut Subschema,
    ) -> Result<(), String> {
        let name = keyword.name;
        match (keyword.takes, value) {
            (Takes::Reference, Json::Text(reference)) => {
                // The graph has one reference for each subschema.
                if to.has("$ref") && self.reading == Reading::New {
                    return Err(format!("`{name}` stands beside another reference; move it into an `allOf`"));
                }
                to.children.retain(|it| it.0 != "$ref");
                to.children.push(("$ref", Children::One(self.target(id, name, reference)?)));
            }
            (Takes::Schemas | Takes::SchemaOrSchemas, Json::Array(items)) => {
                to.children.push((name, self.list(id, name, items)?));
            }
            (Takes::Schema | Takes::SchemaOrSchemas, _) => {
                to.children.push((name, Children::One(self.child(id, name.to_owned(), value)?)));
            }
            (Takes::SchemasByName | Takes::SchemasByPattern, Json::Object(members)) => {
                to.children.push((name, self.named(id, name, members.iter().collect())?));
            }
            (Takes::NamesOrSchemasByName, Json::Object(members)) => {
                let (names, schemas): (Vec<_>, _) = members.iter().partition(|it| it.1.as_array().is_some());
                to.values.push(("dependentRequired", Json::Object(names.into_iter().cloned().collect())));
                to.children.push(("dependentSchemas", self.named(id, name, schemas)?));
            }
            _ => to.values.push((name, value.clone())),
        }
        Ok(())
    }

    fn target(&mut self, from: usize, keyword: &str, reference: &'a str) -> Result<usize, String> {
        let (documents, is_static) = (self.documents, self.reading == Reading::Static);
        let (place, _, scope) = &self.queue[from];
        let found = documents.resolve_without_own_id(*place, reference).filter(|_| !is_static);
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let mut target = *place;
        match found.or_else(|| documents.resolve(*place, reference)) {
            Some(found) => target = found,
            None if Draft::named(address).is_none() => {
                return Err(format!(
                    "`{}` is neither in the schema nor in one of its references",
                    shortened(reference)
                ));
            }
            None if self.reading == Reading::New => {
                return Err(format!(
                    "meta-schemas are not built in; register `{address}`, and add a reference with that name"
                ));
            }
            None => target.json = &Json::Bool(true),
        }
        if keyword != "$ref"
            && let Some(name) = documents.dynamic_anchor(target).filter(|it| *it == fragment || is_static)
        {
            target = documents.overridden(target, name, scope);
        }
        self.reach(from, target, Origin::Reference(reference))
    }

    fn list(&mut self, parent: usize, keyword: &str, items: &'a [Json]) -> Result<Children, String> {
        let mut ids = BTreeMap::new();
        let id = |(at, json)| {
            ids.entry(json).or_insert_with(|| self.child(parent, format!("{keyword}/{at}"), json)).clone()
        };
        items.iter().enumerate().map(id).collect::<Result<_, _>>().map(Children::List)
    }

    fn named(
        &mut self,
        parent: usize,
        keyword: &str,
        members: Vec<&'a (String, Json)>,
    ) -> Result<Children, String> {
        let mut id = |key, json| self.child(parent, format!("{keyword}/{}", shortened(key)), json);
        let ids = members.into_iter().map(|(key, json)| Ok((key.clone(), id(key, json)?)));
        ids.collect::<Result<_, _>>().map(Children::Named)
    }

    fn child(&mut self, parent: usize, path: String, json: &'a Json) -> Result<usize, String> {
        self.reach(parent, self.documents.within(self.queue[parent].0, json), Origin::Child { parent, path })
    }

    fn reach(&mut self, from: usize, place: Place<'a>, origin: Origin<'a>) -> Result<usize, String> {
        let mut scope = Rc::clone(&self.queue[from].2);
        if self.reading != Reading::Static
            && let Some(wider) = self.documents.enter(&scope, self.queue[from].0, place)?
        {
            scope = self.scopes.get(&wider).cloned().unwrap_or_else(|| Rc::new(wider));
            self.scopes.insert(Rc::clone(&scope));
        }
        Ok(self.enqueue(place, origin, scope))
    }

    fn enqueue(&mut self, place: Place<'a>, origin: Origin<'a>, scope: Rc<DynamicScope<'a>>) -> usize {
        *self.ids.entry((place.json, Rc::as_ptr(&scope))).or_insert_with(|| {
            self.queue.push((place, origin, scope));
            self.queue.len() - 1
        })
    }

    fn path(&self, id: usize) -> String {
        match &self.queue[id].1 {
            Origin::Reference(reference) => shortened(reference).into_owned(),
            Origin::Child { parent, path } => format!("{}/{path}", self.path(*parent)),
        }
    }
}

/// A document is read in one draft. Refuses a subschema whose own `$schema` may give it another meaning.
fn check_dialect<'a>(documents: &Documents<'a>, place: Place<'a>) -> Result<(), String> {
    let Some(address) = documents.member(place.resource, "$schema").and_then(Json::as_str) else {
        return Ok(());
    };
    let (named, is_reference) = (Draft::named(address), place.json.get("$ref").is_some());
    if named == Some(place.draft) {
        return Ok(());
    }
    let counts = |draft: Draft, key: &str| {
        let is_hidden = is_reference && draft < Draft::Modern && key != "$ref";
        draft.keyword(key).is_some_and(|it| it.scope != Scope::Annotation) && !is_hidden
    };
    let differs = |key: &&String| match named {
        Some(named) => counts(named, key) != counts(place.draft, key),
        None => counts(Draft::Modern, key) && place.draft.keyword(key).is_none(),
    };
    let has_vocabulary = || {
        documents.resolve(place, address).is_some_and(|it| documents.member(it.json, "$vocabulary").is_some())
    };
    match (place.json.as_object().unwrap_or_default().iter().map(|it| &it.0).find(differs), named) {
        (Some(key), Some(_)) => {
            Err(format!("`{key}` means something else in the draft around it; make this part a reference"))
        }
        (Some(key), None) => Err(format!(
            "`{key}` needs a `$schema` that names a draft, such as `https://json-schema.org/draft/2020-12/schema`"
        )),
        (None, None) if place.is_resource() && has_vocabulary() => {
            Err("the `$vocabulary` of a meta-schema is not read; let `$schema` name a draft".to_owned())
        }
        (None, _) => Ok(()),
    }
}

/// A subschema that lists itself in its `allOf` asks for nothing more by that.
fn drop_self_reference(graph: &mut Graph, id: usize) {
    let is_itself = |it: &Subschema| it.one("$ref") == Some(id) && it.keywords().count() == 1;
    let others = Vec::from_iter(graph[id].list("allOf").iter().copied().filter(|it| !is_itself(&graph[*it])));
    if let Some((_, parts)) = graph[id].children.iter_mut().find(|it| it.0 == "allOf" && !others.is_empty()) {
        *parts = Children::List(others);
    }
}

/// 2020-12 renamed the keywords of tuples.
fn respell_tuple(subschema: &mut Subschema) {
    let superseded = if subschema.is_tuple() { "prefixItems" } else { "additionalItems" };
    subschema.children.retain(|it| it.0 != superseded);
    if subschema.has("prefixItems") {
        for (keyword, _) in &mut subschema.children {
            *keyword = match *keyword {
                "prefixItems" => "items",
                "items" => "additionalItems",
                other => other,
            };
        }
    }
}
