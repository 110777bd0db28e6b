//! Makes the model from the texts of schemas. Defaults are checked afterwards, when all types are known.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::logical::Logical;
use super::model::{Field, Heading, Indexed, Kind, Model, Type, TypeId, is_same_definition};
use super::name::{Name, is_identifier};
use crate::Invalid;
use crate::budget::shortened;
use crate::tree::{Json, Syntax, number};

/// The keys that are no properties. A type drops those that its kind has no use for.
const TYPE_KEYS: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values"];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

type Result<T = ()> = std::result::Result<T, Invalid>;

/// Which faults are refused. Each level includes those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Strictness {
    /// Faults that leave the encoding of values unknown.
    #[default]
    Readable,
    /// Duplicates and malformed attributes.
    Stored,
    /// Characters that Avro does not allow in names.
    New,
}

#[derive(Default)]
pub(super) struct Parser {
    types: Vec<Type>,
    named: BTreeMap<Name, TypeId>,
    roots: Vec<TypeId>,
    strictness: Strictness,
    /// The innermost named type or field, for refusals.
    place: Option<String>,
}

impl Parser {
    /// Reads a reference. The last text is the schema itself.
    pub fn add(&mut self, text: &str, strictness: Strictness) -> Result {
        self.strictness = strictness;
        let tree = Syntax::AvroSchema.parse(text)?.with_numbers(number::as_integer_or_double);
        let root = self.any_type(&tree, &Arc::default())?;
        self.roots.push(root);
        Ok(())
    }

    pub fn type_count(&self) -> usize {
        self.types.len()
    }

    pub fn require_definitions(&self) -> Result {
        match self.named.iter().find(|it| matches!(self.types[*it.1].kind, Kind::Undefined)) {
            Some((name, _)) => {
                Err(Invalid(format!("unknown type `{name}`: define it, or add a reference to it")))
            }
            None => Ok(()),
        }
    }

    pub fn finish(mut self) -> Model {
        // A name that its namespace lacks may mean a later type without a namespace.
        let fallbacks: BTreeMap<_, _> = (self.named.iter())
            .filter(|it| matches!(self.types[*it.1].kind, Kind::Undefined))
            .filter_map(|(name, id)| Some((*id, *self.named.get(&name.without_namespace())?)))
            .collect();
        for part in self.types.iter_mut().flat_map(|it| it.kind.parts_mut()) {
            *part = *fallbacks.get(part).unwrap_or(part);
        }
        let root = self.roots.pop().expect("a text was added");
        Model { types: self.types, root, referenced: self.roots }
    }

    fn any_type(&mut self, json: &Json, namespace: &Arc<str>) -> Result<TypeId> {
        let keyword = match json {
            Json::Array(branches) => return self.union(branches, namespace),
            Json::Text(name) => return self.primitive_or_name(name, json, namespace),
            Json::Object(_) => self.text(json, "type")?,
            _ => return Err(self.refusal("a type must be a string, an object or an array")),
        };
        let kind = match keyword {
            "record" | "error" | "enum" | "fixed" => return self.definition(keyword, json, namespace),
            "array" => Kind::Array(self.type_at(json, "items", namespace)?),
            "map" => Kind::Map(self.type_at(json, "values", namespace)?),
            name => return self.primitive_or_name(name, json, namespace),
        };
        Ok(self.push(with_properties(kind, json)))
    }

    fn type_at(&mut self, json: &Json, key: &str, namespace: &Arc<str>) -> Result<TypeId> {
        let inner = json.get(key).ok_or_else(|| self.refusal(&format!("`{key}` is missing")))?;
        self.any_type(inner, namespace)
    }

    fn primitive_or_name(&mut self, written: &str, json: &Json, namespace: &Arc<str>) -> Result<TypeId> {
        if let Some(kind) = Kind::primitive(written) {
            return Ok(self.push(with_properties(kind, json)));
        }
        let name = Name::new(written, namespace)?;
        let known = self.named.get(&name).or(self.named.get(&Name::new(written, &Arc::default())?)).copied();
        Ok(known.unwrap_or_else(|| self.declare(&name)))
    }

    fn union(&mut self, branches: &[Json], namespace: &Arc<str>) -> Result<TypeId> {
        let (mut ids, mut seen) = (Vec::new(), BTreeSet::new());
        for json in branches {
            self.require(json.as_array().is_none(), || "a union cannot be a branch of a union".to_owned())?;
            let id = self.any_type(json, namespace)?;
            let branch = &self.types[id];
            let is_new =
                seen.insert(if branch.heading.is_some() { ("", id) } else { (branch.kind.keyword(), 0) });
            self.require(is_new, || format!("a union has the branch `{}` twice", branch.label()))?;
            ids.push(id);
        }
        Ok(self.push(Type::plain(Kind::Union(ids))))
    }

    fn definition(&mut self, keyword: &str, json: &Json, enclosing: &Arc<str>) -> Result<TypeId> {
        let heading = self.heading(keyword, json, enclosing)?;
        let id = self.declare(&heading.name);
        let outer = self.place.replace(format!("{keyword} `{}`", heading.name));
        let kind = match keyword {
            "enum" => self.enumeration(json),
            "fixed" => self.fixed(json),
            _ => self.record(json, &heading.name),
        }?;
        self.place = outer;
        let defined = Type { heading: Some(heading), ..with_properties(kind, json) };
        if matches!(self.types[id].kind, Kind::Undefined) || self.strictness == Strictness::Readable {
            self.types[id] = defined;
        } else if !is_same_definition(&self.types, &self.types[id], &defined) {
            return Err(self.refusal(&format!("`{}` has two different definitions", defined.label())));
        }
        Ok(id)
    }

    fn heading(&self, keyword: &str, json: &Json, enclosing: &Arc<str>) -> Result<Box<Heading>> {
        let namespace =
            json.get("namespace").and_then(Json::as_str).map_or_else(|| enclosing.clone(), Arc::from);
        let name = Name::new(self.text(json, "name")?, &namespace)?;
        let full = name.to_string();
        self.require_name(name.is_valid(), &full)?;
        self.require(Kind::primitive(&full).is_none(), || {
            format!("`{full}` is the name of a primitive type")
        })?;
        let mut aliases = Vec::new();
        for written in self.aliases(json)? {
            let alias = Name::new(&written, &name.namespace)?;
            self.require_name(is_identifier(&alias.simple), &written)?;
            aliases.push(alias);
        }
        let (doc, is_error) = (optional_text(json, "doc"), keyword == "error");
        Ok(Box::new(Heading { name, doc, aliases: distinct(aliases), is_error }))
    }

    fn enumeration(&self, json: &Json) -> Result<Kind> {
        let mut symbols = Indexed::new();
        for symbol in self.list(json, "symbols")? {
            let symbol = symbol.as_str().ok_or_else(|| self.refusal("a symbol must be a string"))?;
            self.require_name(is_identifier(symbol), symbol)?;
            let is_new = symbols.push(symbol, symbol.to_owned());
            self.require(is_new, || format!("the symbol `{}` occurs twice", shortened(symbol)))?;
        }
        let default = optional_text(json, "default");
        let is_symbol = default.as_ref().is_none_or(|it| symbols.position(it).is_some());
        self.require(is_symbol, || "the default is not one of the symbols".to_owned())?;
        Ok(Kind::Enum { symbols, default })
    }

    fn fixed(&self, json: &Json) -> Result<Kind> {
        let reason = || format!("`size` must be an integer from 0 to {}", i32::MAX);
        let size = json.get("size").and_then(Json::as_number).ok_or_else(|| self.refusal(&reason()))?;
        self.require(i32::try_from(size).is_ok(), reason)?;
        Ok(Kind::Fixed(size))
    }

    fn record(&mut self, json: &Json, record: &Name) -> Result<Kind> {
        let mut fields = Indexed::new();
        for json in self.list(json, "fields")? {
            let name = self.text(json, "name")?;
            self.require_name(is_identifier(name), name)?;
            let outer = self.place.replace(format!("field `{}` of `{record}`", shortened(name)));
            let type_id = self.type_at(json, "type", &record.namespace)?;
            let is_new = fields.push(name, self.field(name, type_id, json)?);
            self.place = outer;
            self.require(is_new, || format!("the field `{}` occurs twice", shortened(name)))?;
        }
        Ok(Kind::Record(fields))
    }

    fn field(&self, name: &str, type_id: TypeId, json: &Json) -> Result<Field> {
        let written = json.get("order").map_or("ascending", |it| it.as_str().unwrap_or_default());
        let order =
            ["ascending", "descending", "ignore"].into_iter().find(|it| it.eq_ignore_ascii_case(written));
        self.require(order.is_some(), || "`order` must be ascending, descending or ignore".to_owned())?;
        let default = json.get("default").map(|default| match self.types[type_id].kind {
            Kind::Float | Kind::Double => {
                super::defaults::quoted_float(default).map_or(default.clone(), number::double)
            }
            _ => default.clone(),
        });
        Ok(Field {
            name: name.to_owned(),
            type_id,
            doc: optional_text(json, "doc"),
            default,
            order: order.filter(|it| *it != "ascending"),
            aliases: distinct(self.aliases(json)?),
            properties: properties(json, |key| FIELD_KEYS.contains(&key)),
        })
    }

    fn aliases(&self, json: &Json) -> Result<Vec<String>> {
        let Some(aliases) = json.get("aliases") else { return Ok(Vec::new()) };
        let names: Option<Vec<_>> =
            aliases.as_array().and_then(|all| all.iter().map(|it| it.as_str().map(str::to_owned)).collect());
        self.require(names.is_some(), || "`aliases` must be an array of strings".to_owned())?;
        Ok(names.unwrap_or_default())
    }

    /// Gives a name its position. It may be used before it is defined.
    fn declare(&mut self, name: &Name) -> TypeId {
        *self.named.entry(name.clone()).or_insert_with(|| {
            let heading = Heading { name: name.clone(), doc: None, aliases: Vec::new(), is_error: false };
            self.types.push(Type { heading: Some(heading.into()), ..Type::plain(Kind::Undefined) });
            self.types.len() - 1
        })
    }

    fn push(&mut self, new: Type) -> TypeId {
        self.types.push(new);
        self.types.len() - 1
    }

    fn text<'a>(&self, json: &'a Json, key: &str) -> Result<&'a str> {
        json.get(key).and_then(Json::as_str).ok_or_else(|| self.refusal(&format!("`{key}` must be a string")))
    }

    fn list<'a>(&self, json: &'a Json, key: &str) -> Result<&'a [Json]> {
        json.get(key)
            .and_then(Json::as_array)
            .ok_or_else(|| self.refusal(&format!("`{key}` must be an array")))
    }

    fn require(&self, holds: bool, reason: impl FnOnce() -> String) -> Result {
        if holds || self.strictness < Strictness::Stored { Ok(()) } else { Err(self.refusal(&reason())) }
    }

    fn require_name(&self, is_valid: bool, name: &str) -> Result {
        self.require(is_valid || self.strictness < Strictness::New, || {
            format!(
                "invalid name `{}`: use ASCII letters, digits and `_`, and no digit first",
                shortened(name)
            )
        })
    }

    fn refusal(&self, reason: &str) -> Invalid {
        Invalid(self.place.as_ref().map_or_else(|| reason.to_owned(), |place| format!("{place}: {reason}")))
    }
}

fn with_properties(kind: Kind, json: &Json) -> Type {
    let is_enum = matches!(kind, Kind::Enum { .. });
    let properties = properties(json, |key| TYPE_KEYS.contains(&key) || (is_enum && key == "default"));
    Type { logical: Logical::of(&kind, &properties).map(Box::new), kind, heading: None, properties }
}

fn properties(json: &Json, is_reserved: impl Fn(&str) -> bool) -> Json {
    Json::Object(
        json.as_object().unwrap_or_default().iter().filter(|it| !is_reserved(&it.0)).cloned().collect(),
    )
}

fn optional_text(json: &Json, key: &str) -> Option<String> {
    json.get(key)?.as_str().map(str::to_owned)
}

fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|it| seen.insert(it.clone()));
    items
}
