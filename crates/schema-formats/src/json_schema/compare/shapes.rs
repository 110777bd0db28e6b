//! Splits each subschema into shapes, each with one kind of restriction.
//!
//! Confluent's verdicts depend on this split: `{"type":"string","enum":["a"]}` counts as `allOf` with two parts, a list
//! of types as `anyOf`, and `{"minLength":1}` as a string.

use std::collections::BTreeSet;

use crate::budget::BYTES_PER_STEP;
use crate::json_schema::graph::{Children, Graph, Subschema};
use crate::json_schema::keywords::{Draft, Scope};
use crate::tree::Json;

/// The shape of a subschema has the position that it has in the graph. The parts come after all of those.
pub(super) struct Shapes<'a>(Vec<Shape<'a>>);

pub(super) struct Shape<'a> {
    pub kind: Kind<'a>,
    /// It has the keywords.
    pub source: &'a Subschema,
    /// The steps that it takes to read them.
    pub weight: usize,
}

#[derive(PartialEq, Eq)]
pub(super) enum Kind<'a> {
    Anything,
    Nothing,
    /// With a value of `type`.
    Type(&'a str),
    Enum,
    Const,
    Condition,
    Not(usize),
    Reference(usize),
    Combined(Combination),
}

#[derive(PartialEq, Eq)]
pub(super) struct Combination {
    /// `allOf`, `anyOf` or `oneOf`.
    pub keyword: &'static str,
    pub parts: Vec<usize>,
    /// Whether the schema has other keywords that amount to it.
    pub is_implied: bool,
}

impl<'a> Shapes<'a> {
    pub fn new(graph: &'a Graph) -> Self {
        let empty = |source| Shape { kind: Kind::Anything, source, weight: weight(source) };
        let mut shapes = Self(graph.iter().map(empty).collect());
        for (id, source) in graph.iter().enumerate() {
            let mut kinds = general_kinds(source);
            let types: Vec<_> =
                source.texts("type").collect::<BTreeSet<_>>().into_iter().map(Kind::Type).collect();
            match source.value("type") {
                Some(Json::Array(_)) => kinds.push(shapes.implied("anyOf", id, types)),
                _ => kinds.extend(types),
            }
            kinds.extend(undeclared_types(source).into_iter().map(Kind::Type));
            shapes.0[id].kind = match kinds.len() {
                2.. => shapes.implied("allOf", id, kinds),
                _ => kinds.pop().unwrap_or(Kind::Anything),
            };
        }
        (0..shapes.0.len()).for_each(|id| shapes.spread_parts(id));
        shapes
    }

    fn implied(&mut self, keyword: &'static str, whole: usize, kinds: Vec<Kind<'a>>) -> Kind<'a> {
        let (first, Shape { source, weight, .. }) = (self.0.len(), &self.0[whole]);
        let (source, weight) = (*source, *weight);
        self.0.extend(kinds.into_iter().map(|kind| Shape { kind, source, weight }));
        Kind::Combined(Combination { keyword, parts: (first..self.0.len()).collect(), is_implied: true })
    }

    /// Since draft 2019-09, Confluent's registry counts each shape of a branch as a branch of its own.
    fn spread_parts(&mut self, id: usize) {
        if let Kind::Combined(written @ Combination { is_implied: false, .. }) = &self[id].kind
            && self[id].source.draft == Draft::Modern
        {
            let parts = written.parts.iter().flat_map(|part| match &self[*part].kind {
                Kind::Combined(inner) if inner.is_implied && !inner.is_choice() => inner.parts.clone(),
                _ => vec![*part],
            });
            self.0[id].kind = Kind::Combined(Combination { parts: parts.collect(), ..*written });
        }
    }
}

impl<'a> std::ops::Index<usize> for Shapes<'a> {
    type Output = Shape<'a>;

    fn index(&self, id: usize) -> &Shape<'a> {
        &self.0[id]
    }
}

impl Shape<'_> {
    /// How a description names it.
    pub fn label(&self) -> String {
        let keyword = match &self.kind {
            Kind::Anything => return "no restriction".to_owned(),
            Kind::Type(name) => return format!("the type `{name}`"),
            Kind::Combined(it) if it.is_implied && it.is_choice() => return "a list of types".to_owned(),
            Kind::Combined(it) if it.is_implied => return "several kinds of restrictions".to_owned(),
            Kind::Combined(it) => it.keyword,
            Kind::Nothing => "false",
            Kind::Enum => "enum",
            Kind::Const => "const",
            Kind::Condition => "if",
            Kind::Not(_) => "not",
            Kind::Reference(_) => "$ref",
        };
        format!("`{keyword}`")
    }

    /// As in Confluent's registry, a default behind `$ref` does not count, nor does `null` since draft 2019-09.
    pub fn has_default(&self) -> bool {
        self.source.value("default").is_some_and(|it| *it != Json::Null || self.source.draft < Draft::Modern)
    }
}

impl Combination {
    pub fn is_choice(&self) -> bool {
        self.keyword != "allOf"
    }
}

/// The shapes of the keywords that restrict values of any type.
fn general_kinds(source: &Subschema) -> Vec<Kind<'_>> {
    let combined = |keyword| {
        let mut seen = BTreeSet::new();
        let parts = source.list(keyword).iter().copied().filter(|it| seen.insert(*it)).collect();
        source.has(keyword).then_some(Kind::Combined(Combination { keyword, parts, is_implied: false }))
    };
    let has_outcome = source.draft < Draft::Modern && (source.has("then") || source.has("else"));
    let kinds = [
        (source.constant == Some(false)).then_some(Kind::Nothing),
        source.one("$ref").map(Kind::Reference),
        source.has("enum").then_some(Kind::Enum),
        source.has("const").then_some(Kind::Const),
        source.one("not").map(Kind::Not),
        (source.has("if") || has_outcome).then_some(Kind::Condition),
    ];
    kinds.into_iter().chain(["allOf", "anyOf", "oneOf"].map(combined)).flatten().collect()
}

/// The types that have keywords here, but are not in `type`.
fn undeclared_types(source: &Subschema) -> BTreeSet<&str> {
    let scopes = source.keywords().map(|it| source.draft.scope(it));
    let mut types: BTreeSet<_> =
        scopes.filter_map(|it| if let Scope::Only(name) = it { Some(name) } else { None }).collect();
    for declared in source.texts("type") {
        types.remove(if declared == "integer" { "number" } else { declared });
    }
    types
}

fn weight(source: &Subschema) -> usize {
    let counts = |keyword| source.draft.scope(keyword) != Scope::Annotation;
    let values = source.values.iter().filter(|it| counts(it.0)).map(|it| it.1.weight() - 1);
    let children = source.children.iter().filter(|it| counts(it.0)).map(|it| match &it.1 {
        Children::One(_) => 0,
        Children::List(ids) => ids.len(),
        Children::Named(ids) => ids.keys().map(|it| 1 + it.len() / BYTES_PER_STEP).sum(),
    });
    values.chain(children).sum()
}
