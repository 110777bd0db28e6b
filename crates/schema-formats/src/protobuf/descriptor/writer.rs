//! Encodes the descriptor of a file. The structs of `prost-types` have no room for Confluent's options.

use std::collections::BTreeSet;

use super::{options, tag};
use crate::protobuf::payload::wire::Encoder;
use crate::protobuf::text::integer;
use crate::protobuf::tree::{
    Definitions, Enum, Field, FieldType, Label, Message, RangeItem, Ranges, Scalar, Service, Setting,
    full_name, option,
};
use crate::protobuf::types::{LinkedFile, Types};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    /// Everything, with names as they are written: registering the descriptor gives the same text again.
    Client,
    /// What payloads depend on, with full names. The rest could only make the library refuse the file.
    JsonMapping,
}

struct Writer<'a> {
    types: &'a Types,
    file: &'a LinkedFile,
    purpose: Purpose,
    /// Paths of the files whose types are named.
    used: BTreeSet<&'a str>,
}

/// The descriptor, and the paths that it imports.
pub(super) fn write<'a>(
    types: &'a Types,
    file: &'a LinkedFile,
    purpose: Purpose,
) -> (Vec<u8>, BTreeSet<&'a str>) {
    let (mut writer, tree) = (Writer { types, file, purpose, used: BTreeSet::new() }, &file.tree);
    let mut out = writer.start("File", &file.path, &tree.options);
    if !tree.package.is_empty() {
        out.bytes(tag::file::PACKAGE, &tree.package);
    }
    let tags = [tag::file::MESSAGE, tag::file::ENUM, tag::file::EXTENSION];
    writer.definitions(&tree.package, &tree.definitions, tags, &mut out);
    for service in tree.services.iter().filter(|_| purpose == Purpose::Client) {
        out.bytes(tag::file::SERVICE, writer.service(service));
    }
    if let Some(syntax) = &tree.syntax {
        out.bytes(tag::file::SYNTAX, syntax);
    }
    let imports = writer.imports(&mut out);
    (out.sorted(), imports)
}

impl<'a> Writer<'a> {
    /// No library loads a descriptor that imports a missing file, or that uses a known one without importing it.
    fn imports(&self, out: &mut Encoder) -> BTreeSet<&'a str> {
        let is_for_client = self.purpose == Purpose::Client;
        let declared = self.file.tree.imports.iter().map(|it| (&*it.path, it.is_public));
        let implied =
            self.used.iter().filter(|it| !is_for_client || self.types.is_known(it)).map(|it| (*it, false));
        let mut imports = BTreeSet::new();
        for (path, is_public) in declared.chain(implied) {
            if *path != *self.file.path && self.types.file(path).is_some() && imports.insert(path) {
                out.bytes(tag::file::DEPENDENCY, path);
                // The library follows public imports by recursion, without a limit.
                if is_public && is_for_client {
                    out.number(tag::file::PUBLIC_DEPENDENCY, imports.len() as i32 - 1);
                }
            }
        }
        imports
    }

    fn start<'b>(&self, owner: &str, name: &str, options: impl IntoIterator<Item = &'b Setting>) -> Encoder {
        let mut out = named(name);
        let is_needed = |it: &&Setting| match &*it.name {
            "default" | "json_name" => false,
            "packed" | "map_entry" | "allow_alias" => true,
            _ => self.purpose == Purpose::Client,
        };
        options::encode(owner, options.into_iter().filter(is_needed), &mut out);
        out
    }

    fn definitions(
        &mut self,
        scope: &str,
        all: &Definitions,
        [messages, enums, extensions]: [i32; 3],
        out: &mut Encoder,
    ) {
        all.messages.iter().for_each(|it| out.bytes(messages, self.message(scope, it)));
        all.enums.iter().for_each(|it| out.bytes(enums, self.enumeration(it)));
        for extend in &all.extends {
            let (extendee, _) = self.resolve(scope, &extend.name);
            for field in &extend.fields {
                let mut encoded = self.field(scope, field, messages, out);
                encoded.bytes(tag::field::EXTENDEE, &extendee);
                out.bytes(extensions, encoded.sorted());
            }
        }
    }

    fn message(&mut self, scope: &str, message: &Message) -> Vec<u8> {
        use tag::message::{ENUM, EXTENSION, EXTENSION_RANGE, MESSAGE, RESERVED_NAME, RESERVED_RANGE};
        let (scope, is_entry) = (full_name(scope, &message.name), message.is_map_entry());
        // The library panics on an entry of another shape.
        let options = message.options.iter().filter(|it| is_entry || !it.name.ends_with("map_entry"));
        let mut out = self.start("Message", &message.name, options);
        // Before the messages of maps and groups, so that the others keep their positions.
        self.definitions(&scope, &message.definitions, [MESSAGE, ENUM, EXTENSION], &mut out);
        self.fields(&scope, message, &mut out);
        ranges(&message.extensions, [EXTENSION_RANGE, RESERVED_NAME], 1, &mut out);
        if self.purpose == Purpose::Client {
            ranges(&message.reserved, [RESERVED_RANGE, RESERVED_NAME], 1, &mut out);
        }
        out.sorted()
    }

    /// The members of oneofs come first, as in Confluent's descriptors.
    fn fields(&mut self, scope: &str, message: &Message, out: &mut Encoder) {
        let mut oneofs: Vec<_> = message.oneofs.iter().map(|it| it.name.clone()).collect();
        let mut names: BTreeSet<_> =
            message.all_fields().map(|it| &it.0.name).chain(&oneofs).cloned().collect();
        let members = message
            .oneofs
            .iter()
            .enumerate()
            .flat_map(|(at, it)| it.fields.iter().map(move |it| (it, Some(at))));
        for (field, mut oneof) in members.chain(message.fields.iter().map(|it| (it, None))) {
            if self.is_proto3_optional(field) {
                let name = format!("_{}", field.name);
                oneof = Some(oneofs.len());
                oneofs.push(if names.insert(name.clone()) { name } else { format!("X{name}") });
            }
            let mut encoded = self.field(scope, field, tag::message::MESSAGE, out);
            if let Some(at) = oneof {
                encoded.number(tag::field::ONEOF_INDEX, at as i32);
            }
            out.bytes(tag::message::FIELD, encoded.sorted());
        }
        oneofs.iter().for_each(|it| out.bytes(tag::message::ONEOF, named(it).0));
    }

    /// The message of a map or a group is added to `owner`, under the tag `messages`.
    fn field(&mut self, scope: &str, field: &Field, messages: i32, owner: &mut Encoder) -> Encoder {
        let mut out = self.start("Field", &field.name, &field.options);
        let mut define = |message: &Message| {
            owner.bytes(messages, self.message(scope, message));
            format!(".{}", full_name(scope, &message.name))
        };
        let (name, kind) = match &field.kind {
            FieldType::Scalar(kind) => (String::new(), *kind),
            FieldType::Named(name) => self.resolve(scope, name),
            FieldType::Map(key, value) => {
                (define(&Message::map_entry(&field.name, *key, value)), Scalar::Message)
            }
            FieldType::Group(body) => (define(body), Scalar::Group),
        };
        let implied =
            if matches!(field.kind, FieldType::Map(..)) { Label::Repeated } else { Label::Optional };
        out.number(tag::field::NUMBER, field.number);
        out.number(tag::field::LABEL, field.label.unwrap_or(implied).into());
        out.number(tag::field::TYPE, kind.into());
        if !name.is_empty() {
            out.bytes(tag::field::TYPE_NAME, name);
        }
        if let Some(default) = self.default(field, kind) {
            out.bytes(tag::field::DEFAULT, default);
        }
        if let Some(name) = option(&field.options, "json_name") {
            out.bytes(tag::field::JSON_NAME, name);
        }
        if self.is_proto3_optional(field) {
            out.number(tag::field::PROTO3_OPTIONAL, 1);
        }
        out
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        self.file.tree.is_proto3() && field.label == Some(Label::Optional)
    }

    fn default(&self, field: &Field, kind: Scalar) -> Option<String> {
        let is_needed = self.purpose == Purpose::Client && !self.file.tree.is_proto3();
        let text = option(&field.options, "default").filter(|_| is_needed)?;
        Some(match kind {
            Scalar::String => text.to_owned(),
            Scalar::Bytes => text.chars().map(escaped_byte).collect(),
            _ => integer(text).map_or_else(|| text.to_owned(), |it| it.to_string()),
        })
    }

    fn resolve(&mut self, scope: &str, name: &str) -> (String, Scalar) {
        let Some(id) = self.types.resolve(scope, name) else { return (name.to_owned(), Scalar::Message) };
        let found = &self.types[id];
        self.used.insert(&found.path);
        let name = if self.purpose == Purpose::Client { name.to_owned() } else { format!(".{}", found.name) };
        (name, if found.is_enum { Scalar::Enum } else { Scalar::Message })
    }

    fn enumeration(&self, source: &Enum) -> Vec<u8> {
        use tag::enumeration::{RESERVED_NAME, RESERVED_RANGE, VALUE};
        let mut out = self.start("Enum", &source.name, &source.options);
        let mut values: Vec<_> = source.values.iter().collect();
        // Normalizing puts negative values first, where proto3 demands zero.
        if self.file.tree.is_proto3()
            && let Some(zero) = values.iter().position(|it| it.number == 0)
        {
            values[..=zero].rotate_right(1);
        }
        for value in values {
            let mut encoded = self.start("EnumValue", &value.name, &value.options);
            encoded.number(tag::enum_value::NUMBER, value.number);
            out.bytes(VALUE, encoded.sorted());
        }
        if self.purpose == Purpose::Client {
            ranges(&source.reserved, [RESERVED_RANGE, RESERVED_NAME], 0, &mut out);
        }
        out.sorted()
    }

    fn service(&mut self, service: &Service) -> Vec<u8> {
        use tag::method::{CLIENT_STREAMING, INPUT, OUTPUT, SERVER_STREAMING};
        let mut out = self.start("Service", &service.name, &service.options);
        for method in &service.methods {
            let mut encoded = self.start("Method", &method.name, &method.options);
            let tags = [(INPUT, CLIENT_STREAMING), (OUTPUT, SERVER_STREAMING)];
            for ((name, is_stream), (name_tag, stream_tag)) in method.messages.iter().zip(tags) {
                encoded.bytes(name_tag, self.resolve(&self.file.tree.package, name).0);
                if *is_stream {
                    encoded.number(stream_tag, 1);
                }
            }
            out.bytes(tag::service::METHOD, encoded.sorted());
        }
        out.sorted()
    }
}

fn named(name: &str) -> Encoder {
    let mut out = Encoder::default();
    out.bytes(tag::NAME, name);
    out
}

/// `past_last` is 1 where the end of a range is exclusive, and else 0.
fn ranges(statements: &[Ranges], [numbers, names]: [i32; 2], past_last: i32, out: &mut Encoder) {
    for statement in statements {
        for item in &statement.items {
            match item {
                RangeItem::Name(name) => out.bytes(names, name),
                RangeItem::Numbers { first, last } => {
                    let mut range = Encoder::default();
                    range.number(tag::range::START, *first);
                    range.number(tag::range::END, last.unwrap_or(*first).saturating_add(past_last));
                    options::encode("Range", statement.options.iter(), &mut range);
                    out.bytes(numbers, range.0);
                }
            }
        }
    }
}

fn escaped_byte(letter: char) -> String {
    match letter {
        '\\' | '"' | '\'' => format!("\\{letter}"),
        '\0'..' ' | '\x7f'..='\u{ff}' => format!("\\{:03o}", u32::from(letter)),
        _ => letter.to_string(),
    }
}
