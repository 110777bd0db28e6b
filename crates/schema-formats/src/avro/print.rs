//! Prints a schema as Confluent's registry does. Ids and GUIDs depend on every byte of it.

use std::collections::BTreeSet;

use super::defaults;
use super::model::{Field, Heading, Kind, Model, Type, TypeId};
use crate::tree::{Json, MAX_NESTING};
use crate::{Form, Invalid};

/// A type is defined at its first use, so the printed text can be nested deeper than the given one.
pub(super) fn check_nesting(model: &Model) -> Result<(), Invalid> {
    let is_too_deep = |form| tree(model, form).nesting() > MAX_NESTING;
    match is_too_deep(Form::Plain) || (!model.referenced.is_empty() && is_too_deep(Form::Resolved)) {
        true => Err(Invalid(format!(
            "with its types written out, the schema is nested deeper than {MAX_NESTING} levels"
        ))),
        false => Ok(()),
    }
}

pub(super) fn tree(model: &Model, form: Form) -> Json {
    let defined = model.referenced.iter().copied().filter(|_| form != Form::Resolved).collect();
    Printer { model, is_normalized: form == Form::Normalized, defined }.any_type(model.root, "", 0)
}

struct Printer<'a> {
    model: &'a Model,
    is_normalized: bool,
    /// The types that are printed as their names.
    defined: BTreeSet<TypeId>,
}

#[derive(Default)]
struct Members(Vec<(String, Json)>);

impl Printer<'_> {
    fn any_type(&mut self, id: TypeId, enclosing: &str, depth: usize) -> Json {
        let it = &self.model[id];
        match (&it.kind, it.name()) {
            // Only `check_nesting` gets here, and refuses the schema.
            _ if depth > MAX_NESTING => Json::Null,
            (_, Some(name)) if !self.defined.insert(id) => Json::Text(name.relative_to(enclosing)),
            (Kind::Union(branches), _) => {
                Json::Array(branches.iter().map(|it| self.any_type(*it, enclosing, depth + 1)).collect())
            }
            _ => match self.definition(it, enclosing, depth + 1).0 {
                members if members.len() == 1 => it.kind.keyword().into(),
                members => Json::Object(members),
            },
        }
    }

    fn definition(&mut self, it: &Type, enclosing: &str, depth: usize) -> Members {
        let mut members = self.opening(it, enclosing);
        let namespace = it.name().map_or(enclosing, |name| &name.namespace);
        match &it.kind {
            Kind::Array(item) => members.add("items", self.any_type(*item, namespace, depth)),
            Kind::Map(item) => members.add("values", self.any_type(*item, namespace, depth)),
            Kind::Fixed(size) => members.add("size", Json::Number(size.to_string())),
            Kind::Enum { symbols, default } => {
                members.add("symbols", texts(symbols.to_vec()));
                members.add_some("default", default.as_deref());
            }
            Kind::Record(fields) => {
                let fields = fields.iter().map(|it| self.field(it, namespace, depth + 2));
                members.add("fields", Json::Array(fields.collect()));
            }
            _ => {}
        }
        let leading = it.logical.as_ref().map(|logical| logical.leading_keys(&it.kind));
        members.0.extend(self.properties(&it.properties, leading.unwrap_or_default()));
        members.add_some("aliases", it.heading.as_ref().and_then(|it| self.aliases(it)));
        members
    }

    fn opening(&self, it: &Type, enclosing: &str) -> Members {
        let mut members = Members::default();
        let is_error = it.heading.as_ref().is_some_and(|it| it.is_error) && !self.is_normalized;
        members.add("type", if is_error { "error" } else { it.kind.keyword() });
        if let Some(Heading { name, doc, .. }) = it.heading.as_deref() {
            members.add("name", &*name.simple);
            members.add_some("namespace", Some(&*name.namespace).filter(|it| *it != enclosing));
            members.add_some("doc", doc.as_deref().filter(|it| !(self.is_normalized && it.is_empty())));
        }
        members
    }

    fn aliases(&self, heading: &Heading) -> Option<Json> {
        let mut aliases: Vec<_> = heading.aliases.iter().collect();
        if self.is_normalized {
            aliases.sort_by_key(ToString::to_string);
        }
        let written = aliases.iter().map(|it| it.relative_to(&heading.name.namespace));
        (!aliases.is_empty()).then(|| texts(written.collect()))
    }

    fn field(&mut self, field: &Field, namespace: &str, depth: usize) -> Json {
        let (mut default, mut aliases) = (field.default.clone(), field.aliases.clone());
        if self.is_normalized {
            default =
                default.and_then(|it| defaults::normalized(self.model, field.type_id, &it)).map(Json::sorted);
            aliases.sort();
        }
        let mut members = Members::default();
        members.add("name", &*field.name);
        members.add("type", self.any_type(field.type_id, namespace, depth));
        members.add_some("doc", field.doc.as_deref());
        members.add_some("default", default);
        members.add_some("order", field.order);
        members.add_some("aliases", (!aliases.is_empty()).then(|| texts(aliases)));
        members.0.extend(self.properties(&field.properties, &[]));
        Json::Object(members.0)
    }

    fn properties(&self, properties: &Json, leading: &[&str]) -> Vec<(String, Json)> {
        if !self.is_normalized {
            return properties.as_object().unwrap_or_default().to_vec();
        }
        let mut members = properties.clone().sorted().as_object().unwrap_or_default().to_vec();
        members.sort_by_key(|it| !leading.contains(&&*it.0));
        members
    }
}

impl Members {
    fn add(&mut self, key: &str, value: impl Into<Json>) {
        self.0.push((key.to_owned(), value.into()));
    }

    fn add_some(&mut self, key: &str, value: Option<impl Into<Json>>) {
        self.0.extend(value.map(|it| (key.to_owned(), it.into())));
    }
}

fn texts(texts: Vec<String>) -> Json {
    Json::Array(texts.into_iter().map(Json::Text).collect())
}
