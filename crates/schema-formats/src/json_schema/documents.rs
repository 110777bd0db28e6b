//! Finds the target of a `$ref` in a schema and its references. An address is only a name: nothing is opened.

use std::collections::BTreeMap;
use std::rc::Rc;

use url::Url;

use super::keywords::Draft;
use crate::Invalid;
use crate::tree::Json;

/// The address of a schema without `$id`.
const DEFAULT_BASE: &str = "milena://schema/";
/// Longest address. Each `$id` is resolved against the one around it, and holds a copy of it.
const MAX_ADDRESS_BYTES: usize = 2048;
/// Most dynamic anchors of a resource, and on a path through resources.
const MAX_DYNAMIC_ANCHORS: usize = 32;
/// The name under which a `$recursiveAnchor` is a dynamic anchor.
const RECURSIVE: &str = "";

/// The identity of a value: equal values in different places can mean different things.
pub(super) type Identity = *const Json;

/// For each dynamic anchor that the root lacks, the first resource with it on the path to a subschema.
pub(super) type DynamicScope<'a> = BTreeMap<&'a str, Identity>;

/// A value in a document.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub json: &'a Json,
    pub draft: Draft,
    document: &'a Json,
    /// The document, or the innermost subschema with an address of its own.
    pub resource: &'a Json,
    /// Whether it lies in a reference.
    pub is_referenced: bool,
}

pub(super) struct Documents<'a> {
    pub root: Place<'a>,
    /// The sum of [`Json::weight`] over all documents.
    pub weight: usize,
    /// The resources by address, and the references also by name.
    resources: BTreeMap<String, Place<'a>>,
    addresses: BTreeMap<Identity, Rc<Url>>,
    /// By resource and name.
    anchors: BTreeMap<(Identity, &'a str), Place<'a>>,
    dynamic_anchors: BTreeMap<(Identity, &'a str), Place<'a>>,
    /// The resource around each resource.
    outer: BTreeMap<Identity, &'a Json>,
    /// The members of all objects: a linear search through thousands of definitions for each `$ref` is too slow.
    members: BTreeMap<(Identity, &'a str), &'a Json>,
}

impl Place<'_> {
    pub fn is_resource(self) -> bool {
        std::ptr::eq(self.json, self.resource)
    }
}

impl<'a> Documents<'a> {
    pub fn new(root: &'a Json, references: &'a [(&str, Json)]) -> Result<Self, Invalid> {
        let document = |json: &'a Json, default, is_referenced| {
            let draft = json.get("$schema").and_then(Json::as_str).and_then(Draft::named).unwrap_or(default);
            Place { json, draft, document: json, resource: json, is_referenced }
        };
        let root = document(root, Draft::Seven, false);
        let (resources, addresses, anchors, dynamic_anchors, outer, members) = Default::default();
        let mut documents =
            Self { root, weight: 0, resources, addresses, anchors, dynamic_anchors, outer, members };
        documents.add(root, default_base())?;
        let base = documents.address(root);
        for (name, json) in references {
            let place = document(json, root.draft, true);
            documents.resources.insert(name.trim_end_matches('#').to_owned(), place);
            documents.add(place, joined(&base, name).unwrap_or_else(default_base))?;
        }
        Ok(documents)
    }

    /// The place of a value that lies in `outer`.
    pub fn within(&self, outer: Place<'a>, json: &'a Json) -> Place<'a> {
        let is_resource = self.addresses.contains_key(&(json as Identity));
        Place { json, resource: if is_resource { json } else { outer.resource }, ..outer }
    }

    pub fn resolve(&self, from: Place<'a>, reference: &str) -> Option<Place<'a>> {
        // Generators give each property an `$id`, and still mean the whole document by `#`.
        let in_document = || self.resolve_strictly(Place { resource: from.document, ..from }, reference);
        self.resolve_strictly(from, reference).or_else(in_document)
    }

    fn resolve_strictly(&self, from: Place<'a>, reference: &str) -> Option<Place<'a>> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = self.resource(from, address)?;
        let fragment = percent_encoding::percent_decode_str(fragment).decode_utf8_lossy();
        let by_pointer = match fragment.strip_prefix('/') {
            // Confluent's registry also finds `#/$defs/a` among the `definitions`.
            Some(pointer) => self.follow(resource, pointer).or_else(|| {
                self.follow(resource, &format!("definitions/{}", pointer.strip_prefix("$defs/")?))
            }),
            None => fragment.is_empty().then_some(resource),
        };
        by_pointer.or_else(|| self.anchor(resource, &fragment))
    }

    /// Before 2019-09 a `$ref` hides the `$id` beside it. `None` if there is no such `$id`, or the reference needs it.
    pub fn resolve_without_own_id(&self, from: Place<'a>, reference: &str) -> Option<Place<'a>> {
        let resource = self.outer.get(&(from.json as Identity)).filter(|_| from.draft < Draft::Modern)?;
        self.resolve_strictly(Place { resource, ..from }, reference)
    }

    /// The target of a dynamic reference that [`Documents::resolve`] has led to `target`, whose anchor is `name`.
    pub fn overridden(&self, target: Place<'a>, name: &str, scope: &DynamicScope<'a>) -> Place<'a> {
        let within = |resource: Identity| self.dynamic_anchors.get(&(resource, name)).copied();
        within(self.root.json).or_else(|| within(*scope.get(name)?)).unwrap_or(target)
    }

    /// The name by which a dynamic reference to this value can be overridden.
    pub fn dynamic_anchor(&self, place: Place<'a>) -> Option<&'a str> {
        let is_recursive =
            place.is_resource() && self.member(place.json, "$recursiveAnchor") == Some(&Json::Bool(true));
        self.member(place.json, "$dynamicAnchor").and_then(Json::as_str).or(is_recursive.then_some(RECURSIVE))
    }

    /// The scope after a step between two subschemas; `None` if it stays the same.
    pub fn enter(
        &self,
        scope: &DynamicScope<'a>,
        from: Place<'a>,
        to: Place<'a>,
    ) -> Result<Option<DynamicScope<'a>>, String> {
        let (root, resource) = (self.root.json as Identity, to.resource as Identity);
        if resource == root || std::ptr::eq(resource, from.resource) {
            return Ok(None);
        }
        let anchors = self.dynamic_anchors.range((resource, RECURSIVE)..).take_while(|it| it.0.0 == resource);
        let mut wider = scope.clone();
        for (count, (&(_, name), _)) in (1..).zip(anchors) {
            if !self.dynamic_anchors.contains_key(&(root, name)) {
                wider.entry(name).or_insert(resource);
            }
            if wider.len().max(count) > MAX_DYNAMIC_ANCHORS {
                return Err(format!(
                    "more than {MAX_DYNAMIC_ANCHORS} dynamic anchors apply; use `$anchor` and `$ref`"
                ));
            }
        }
        Ok((wider.len() > scope.len()).then_some(wider))
    }

    fn resource(&self, from: Place<'a>, address: &str) -> Option<Place<'a>> {
        if address.is_empty() {
            return Some(Place { json: from.resource, ..from });
        }
        let by_address = joined(&self.address(from), address).and_then(|it| self.resources.get(it.as_str()));
        by_address.or_else(|| self.resources.get(address)).copied()
    }

    fn follow(&self, start: Place<'a>, pointer: &str) -> Option<Place<'a>> {
        pointer.split('/').try_fold(start, |place, token| {
            let json = match place.json {
                Json::Array(items) => items.get(token.parse::<usize>().ok()?),
                object => self.member(object, &token.replace("~1", "/").replace("~0", "~")),
            };
            Some(self.within(place, json?))
        })
    }

    pub fn member(&self, object: &Json, key: &str) -> Option<&'a Json> {
        self.members.get(&(object as Identity, key)).copied()
    }

    fn anchor(&self, within: Place<'a>, name: &str) -> Option<Place<'a>> {
        self.anchors.get(&(within.resource as Identity, name)).copied()
    }

    fn address(&self, place: Place<'a>) -> Rc<Url> {
        self.addresses[&(place.resource as Identity)].clone()
    }

    fn add(&mut self, document: Place<'a>, address: Url) -> Result<(), Invalid> {
        self.weight += document.json.weight();
        self.add_resource(document, address)?;
        let mut pending = vec![document];
        while let Some(place) = pending.pop() {
            let place = self.add_names(place)?;
            for (key, value) in place.json.as_object().unwrap_or_default() {
                self.members.insert((place.json, key), value);
            }
            if let Some(name) = self.dynamic_anchor(place) {
                self.dynamic_anchors.insert((place.resource, name), place);
            }
            pending.extend(place.json.children().map(|json| Place { json, ..place }));
        }
        Ok(())
    }

    /// Notes the address and the anchors that a value gives itself.
    fn add_names(&mut self, mut place: Place<'a>) -> Result<Place<'a>, Invalid> {
        let text = |key| place.json.get(key).and_then(Json::as_str).unwrap_or_default();
        let id = text(if place.draft == Draft::Four { "id" } else { "$id" });
        let (address, fragment) = id.split_once('#').unwrap_or((id, ""));
        let anchors = [fragment, text("$anchor"), text("$dynamicAnchor")];
        let outer = self.address(place);
        if !address.is_empty()
            && let Some(address) = joined(&outer, address).filter(|it| *it != *outer)
        {
            self.outer.insert(place.json, place.resource);
            place.resource = place.json;
            self.add_resource(place, address)?;
        }
        for name in anchors.into_iter().filter(|it| !it.is_empty()) {
            self.anchors.insert((place.resource, name), place);
        }
        Ok(place)
    }

    fn add_resource(&mut self, place: Place<'a>, address: Url) -> Result<(), Invalid> {
        if address.as_str().len() > MAX_ADDRESS_BYTES {
            return Err(Invalid(format!(
                "an `$id` or the name of a reference is longer than {MAX_ADDRESS_BYTES} bytes"
            )));
        }
        self.resources.entry(address.to_string()).or_insert(place);
        self.addresses.insert(place.json, address.into());
        Ok(())
    }
}

fn default_base() -> Url {
    Url::parse(DEFAULT_BASE).expect("the constant is a URL")
}

fn joined(base: &Url, address: &str) -> Option<Url> {
    // Nothing is relative to a URN.
    let mut url = base.join(address).or_else(|_| default_base().join(address)).ok()?;
    url.set_fragment(None);
    Some(url)
}
