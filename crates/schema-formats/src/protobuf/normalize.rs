//! Rewrites a file so that spellings with the same meaning are printed alike. Messages keep their order, because records
//! name them by position. This resolves every name, so it also finds the faults for which a new schema is refused.

use std::collections::BTreeSet;
use std::mem::take;

use super::text::integer;
use super::tree::{
    Block, Definitions, Enum, Field, FieldType, File, Message, RangeItem, Ranges, Scalar, Setting, Value,
    camel_case, full_name, grouped,
};
use super::types::{Kind, Types};
use super::{Result, invalid};

struct Normalizer<'a> {
    types: &'a Types,
    first_fault: Option<String>,
    is_described: bool,
}

/// Unknown names stay as they are.
pub(super) fn normalized(types: &Types) -> File {
    Normalizer { types, first_fault: None, is_described: false }.file()
}

/// As [`normalized`], without what differs between a file and its descriptor: the options that are not read from that,
/// and the names for JSON that some compilers fill in.
pub(super) fn as_described(types: &Types) -> File {
    Normalizer { types, first_fault: None, is_described: true }.file()
}

pub(super) fn validate(types: &Types) -> Result {
    let mut normalizer = Normalizer { types, first_fault: None, is_described: false };
    normalizer.file();
    normalizer.first_fault.map_or(Ok(()), |it| Err(invalid(it)))
}

impl Normalizer<'_> {
    fn file(&mut self) -> File {
        let mut file = self.types.root().tree.clone();
        let scope = &file.package;
        file.syntax.take_if(|it| it == "proto2");
        file.imports.sort();
        file.imports.dedup();
        self.options(scope, &mut file.options);
        self.definitions(scope, &mut file.definitions);
        self.refuse_duplicates(scope, file.services.iter().map(|it| &it.name));
        for service in &mut file.services {
            self.options(scope, &mut service.options);
            for method in &mut service.methods {
                self.options(scope, &mut method.options);
                method.messages.iter_mut().for_each(|it| self.qualify(scope, &method.name, &mut it.0));
            }
        }
        file
    }

    fn refuse(&mut self, scope: &str, name: &str, why: &str) {
        self.first_fault.get_or_insert_with(|| format!("{}: {why}", full_name(scope, name)));
    }

    fn refuse_duplicates<'a>(&mut self, scope: &str, mut names: impl Iterator<Item = &'a String>) {
        let mut seen = BTreeSet::new();
        if let Some(name) = names.find(|it| !seen.insert(*it)) {
            self.refuse(scope, name, "the name is defined twice");
        }
    }

    fn definitions(&mut self, scope: &str, Definitions { messages, enums, extends }: &mut Definitions) {
        self.refuse_duplicates(
            scope,
            messages.iter().map(|it| &it.name).chain(enums.iter().map(|it| &it.name)),
        );
        messages.retain(|it| !it.is_map_entry());
        messages.iter_mut().for_each(|it| self.message(scope, it));
        enums.iter_mut().for_each(|it| self.enumeration(scope, it));
        for Block { name, fields, .. } in extends.iter_mut() {
            self.qualify(scope, fields.first().map_or("", |it| &it.name), name);
        }
        *extends = Block::joined(take(extends));
        extends.iter_mut().for_each(|it| self.fields(scope, &mut it.fields));
    }

    fn message(&mut self, scope: &str, message: &mut Message) {
        let (scope, mut numbers) = (&full_name(scope, &message.name), BTreeSet::new());
        if let Some((field, _)) = message.all_fields().find(|it| !numbers.insert(it.0.number)) {
            self.refuse(scope, &field.name, &format!("the field number {} is used twice", field.number));
        }
        self.ranges(scope, &mut message.reserved);
        self.ranges(scope, &mut message.extensions);
        self.options(scope, &mut message.options);
        for field in &mut message.fields {
            if let Some(map) = self.as_map(scope, &field.kind) {
                (field.label, field.kind) = (None, map);
            }
        }
        self.fields(scope, &mut message.fields);
        for oneof in &mut message.oneofs {
            self.options(scope, &mut oneof.options);
            self.fields(scope, &mut oneof.fields);
        }
        message.oneofs.sort_by_key(|it| it.fields.first().map(|it| it.number));
        self.definitions(scope, &mut message.definitions);
    }

    /// The map that the name of an entry message stands for.
    fn as_map(&self, scope: &str, kind: &FieldType) -> Option<FieldType> {
        let FieldType::Named(name) = kind else { return None };
        let entry = Some(&self.types[self.types.resolve(scope, name)?]).filter(|it| it.is_map_entry)?;
        let Kind::Scalar(key) = entry.field(1)?.kind else { return None };
        let value = match &entry.field(2)?.kind {
            Kind::Scalar(scalar) => FieldType::Scalar(*scalar),
            Kind::Enum(id) | Kind::Message(id) | Kind::Group(id) => {
                FieldType::Named(format!(".{}", self.types[*id].name))
            }
            Kind::Unknown(name) => FieldType::Named(name.clone()),
        };
        Some(FieldType::Map(key, Box::new(value)))
    }

    fn fields(&mut self, scope: &str, fields: &mut [Field]) {
        fields.sort_by_key(|it| it.number);
        for Field { name, kind, options, .. } in fields {
            self.field_type(scope, name, kind);
            if self.is_described {
                options.retain(|it| it.name != "json_name" || it.value.as_str() != Some(&camel_case(name)));
            }
            // Bytes that look like a number must not be rewritten as one.
            let is_bytes = matches!(kind, FieldType::Scalar(Scalar::Bytes));
            let verbatim: Vec<_> = options.extract_if(.., |it| is_bytes && it.name == "default").collect();
            self.options(scope, options);
            let at = options.partition_point(|it| &*it.name < "default");
            options.splice(at..at, verbatim);
        }
    }

    fn field_type(&mut self, scope: &str, field: &str, kind: &mut FieldType) {
        match kind {
            FieldType::Scalar(_) => {}
            FieldType::Named(name) => self.qualify(scope, field, name),
            FieldType::Map(_, value) => self.field_type(scope, field, value),
            FieldType::Group(body) => self.message(scope, body),
        }
    }

    /// `user` is the field or method that names the type.
    fn qualify(&mut self, scope: &str, user: &str, name: &mut String) {
        match self.types.resolve(scope, name).map(|id| &self.types[id]) {
            Some(found) if !found.is_map_entry => *name = format!(".{}", found.name),
            Some(_) => {
                self.refuse(scope, user, &format!("{name} is the entry of a map, which cannot stand here"))
            }
            None => self.refuse(
                scope,
                user,
                &format!("unknown type {name}; define it or add a reference to its file"),
            ),
        }
    }

    fn enumeration(&self, scope: &str, source: &mut Enum) {
        self.ranges(scope, &mut source.reserved);
        self.options(scope, &mut source.options);
        source.values.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        source.values.iter_mut().for_each(|it| self.options(scope, &mut it.options));
    }

    fn ranges(&self, scope: &str, statements: &mut Vec<Ranges>) {
        for Ranges { items, mut options } in take(statements) {
            self.options(scope, &mut options);
            for mut item in items {
                if let RangeItem::Numbers { first, last } = &mut item {
                    last.take_if(|it| it == first);
                }
                statements.push(Ranges { items: vec![item], options: options.clone() });
            }
        }
        statements.sort_by(|a, b| a.items.cmp(&b.items));
    }

    /// A custom option whose definition is known gets its full name and, unless it is repeated, a single value.
    fn options(&self, scope: &str, options: &mut Vec<Setting>) {
        let custom = |name, value| Setting { name, is_custom: true, path: Vec::new(), value };
        let mut parts = Vec::new();
        for option in take(options) {
            match option.is_custom.then(|| self.types.resolve_extension(scope, &option.name)).flatten() {
                Some((name, false)) => parts.push((name, option.whole_value())),
                Some((name, true)) => options.push(custom(name, option.whole_value())),
                None => options.push(option),
            }
        }
        options.extend(grouped(parts).into_iter().map(|(name, parts)| custom(name, merged(parts))));
        options.retain(|it| !self.is_described || super::descriptor::keeps(it));
        options.sort_by(|a, b| a.name.cmp(&b.name));
        for option in options {
            match &mut option.value {
                Value::List(elements) => elements.iter_mut().for_each(|it| self.value(scope, it)),
                value => self.value(scope, value),
            }
        }
    }

    fn value(&self, scope: &str, value: &mut Value) {
        match value {
            Value::Text(_) => {}
            Value::Word(word) => *word = number(word).unwrap_or_else(|| take(word)),
            Value::List(elements) => {
                elements.iter_mut().for_each(|it| self.value(scope, it));
                if elements.len() == 1 {
                    *value = elements.remove(0);
                }
            }
            Value::Aggregate(entries) => {
                for (key, value) in entries.iter_mut() {
                    let extension = key.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
                    if let Some((name, _)) = extension.and_then(|it| self.types.resolve_extension(scope, it))
                    {
                        *key = format!("[{name}]");
                    }
                    self.value(scope, value);
                }
                entries.retain(|it| !it.1.elements().is_empty());
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                entries.dedup_by(|a, b| a.0 == b.0);
            }
        }
    }
}

/// The value of an option that is set several times. Aggregates add up; of other values the last one counts.
fn merged(parts: Vec<Value>) -> Value {
    let (mut entries, mut last) = (Vec::new(), None);
    for part in parts {
        match part {
            Value::Aggregate(more) => entries.extend(more),
            other => last = Some(other),
        }
    }
    let distinct = |(key, values): (_, Vec<Value>)| {
        let mut seen = BTreeSet::new();
        let elements =
            values.iter().flat_map(Value::elements).filter(|it| values.len() == 1 || seen.insert(*it));
        (key, Value::List(elements.cloned().collect()))
    };
    last.unwrap_or_else(|| Value::Aggregate(grouped(entries).into_iter().map(distinct).collect()))
}

/// A number as Confluent normalizes it: decimal, without an exponent, and rounded to three places.
fn number(word: &str) -> Option<String> {
    if let Some(whole) = integer(word) {
        return Some(whole.to_string());
    }
    let double = word.parse::<f64>().ok().filter(|it| it.is_finite() && word.contains(['.', 'e', 'E']))?;
    // Java reads it as a float if that keeps all its digits.
    let single = double as f32;
    let value = if single.to_string() == double.to_string() { single.into() } else { double };
    let mut text = value.to_string();
    if text.split_once('.').is_some_and(|it| it.1.len() > 3) {
        text = format!("{value:.3}").trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    Some(if text == "-0" { "0".to_owned() } else { text })
}
