//! Makes a file of a descriptor, which a client has sent or the parser has made of a text.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
};

use super::{OptionsByPath, tag};
use crate::protobuf::text::{Spelling, is_word, unescaped};
use crate::protobuf::tree::{
    Block, Definitions, Enum, EnumValue, Field, FieldType, File, Import, Label, Message, Method, RangeItem,
    Ranges, Scalar, Service, Setting, Value, option,
};

struct Reader<'a> {
    options: OptionsByPath,
    /// `None` for a client's descriptor.
    spelling: Option<&'a Spelling<'a>>,
    is_proto3: bool,
    /// Of the part that is being read.
    path: Vec<i32>,
}

/// The messages of one scope. Groups and maps take theirs out.
#[derive(Default)]
struct Siblings {
    messages: Vec<Option<Message>>,
    positions: BTreeMap<String, usize>,
    /// For each entry message that the parser has made up, in the order of the fields.
    maps: VecDeque<FieldType>,
}

pub(in crate::protobuf) fn to_tree(
    file: &FileDescriptorProto,
    options: OptionsByPath,
    spelling: Option<&Spelling<'_>>,
) -> File {
    let mut reader = Reader { options, spelling, is_proto3: file.syntax() == "proto3", path: Vec::new() };
    let mut siblings = reader.siblings(tag::file::MESSAGE, &file.message_type);
    let written_syntax = spelling.and_then(|it| it.span(&[tag::file::SYNTAX])).map(|_| "proto2".to_owned());
    File {
        syntax: file.syntax.clone().filter(|it| !it.is_empty()).or(written_syntax),
        package: file.package().to_owned(),
        imports: reader.imports(file),
        options: reader.options(),
        definitions: Definitions {
            extends: reader.extends(tag::file::EXTENSION, &file.extension, &mut siblings),
            enums: reader.each(tag::file::ENUM, &file.enum_type, Reader::enumeration),
            messages: siblings.messages.into_iter().flatten().collect(),
        },
        services: reader.each(tag::file::SERVICE, &file.service, Reader::service),
    }
}

impl Reader<'_> {
    fn each<T, U>(
        &mut self,
        tag: i32,
        parts: impl IntoIterator<Item = T>,
        mut read: impl FnMut(&mut Self, T) -> U,
    ) -> Vec<U> {
        let mut results = Vec::new();
        for (at, part) in (0..).zip(parts) {
            self.path.extend([tag, at]);
            results.push(read(self, part));
            self.path.truncate(self.path.len() - 2);
        }
        results
    }

    fn options(&mut self) -> Vec<Setting> {
        self.options.remove(&self.path).unwrap_or_default()
    }

    fn imports(&self, file: &FileDescriptorProto) -> Vec<Import> {
        let [public, weak] = [&file.public_dependency, &file.weak_dependency].map(BTreeSet::from_iter);
        let mut imports = Vec::new();
        for (at, path) in (0..).zip(&file.dependency).filter(|it| !weak.contains(&it.0)) {
            let written = self.spelling.and_then(|it| it.string(&[tag::file::DEPENDENCY, at]));
            imports.push(Import {
                is_public: public.contains(&at),
                path: written.map_or_else(|| path.clone(), |it| tidy_path(&it)),
            });
        }
        imports.sort_by_key(|it| it.is_public);
        imports
    }

    fn siblings(&mut self, tag: i32, messages: &[DescriptorProto]) -> Siblings {
        let mut siblings = Siblings::default();
        self.each(tag, messages, |reader, message| match &message.field[..] {
            [key, value]
                if reader.spelling.is_some() && message.options.as_ref().is_some_and(|it| it.map_entry()) =>
            {
                siblings.maps.push_back(FieldType::Map(key.r#type(), Box::new(simple_type(value))));
            }
            _ => {
                siblings.positions.insert(message.name().to_owned(), siblings.messages.len());
                siblings.messages.push(Some(reader.message(message)));
            }
        });
        siblings
    }

    fn message(&mut self, message: &DescriptorProto) -> Message {
        let mut siblings = self.siblings(tag::message::MESSAGE, &message.nested_type);
        let (fields, oneofs) = self.fields(message, &mut siblings);
        let reserved = message.reserved_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)));
        let extensions = message.extension_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)));
        Message {
            name: message.name().to_owned(),
            reserved: self.ranges(tag::message::RESERVED_RANGE, reserved.collect(), &message.reserved_name),
            options: self.options(),
            fields,
            oneofs,
            extensions: self.ranges(tag::message::EXTENSION_RANGE, extensions.collect(), &[]),
            definitions: Definitions {
                extends: self.extends(tag::message::EXTENSION, &message.extension, &mut siblings),
                enums: self.each(tag::message::ENUM, &message.enum_type, Self::enumeration),
                messages: siblings.messages.into_iter().flatten().collect(),
            },
        }
    }

    fn fields(&mut self, message: &DescriptorProto, siblings: &mut Siblings) -> (Vec<Field>, Vec<Block>) {
        let mut fields = Vec::new();
        let mut oneofs = self.each(tag::message::ONEOF, &message.oneof_decl, |reader, it| Block {
            name: it.name().to_owned(),
            options: reader.options(),
            fields: Vec::new(),
        });
        self.each(tag::message::FIELD, &message.field, |reader, it| {
            let field = reader.field(it, siblings);
            match it.oneof_index.filter(|_| !it.proto3_optional()).and_then(|at| oneofs.get_mut(at as usize))
            {
                Some(oneof) => oneof.fields.push(Field { label: None, ..field }),
                None => fields.push(field),
            }
        });
        oneofs.retain(|it| !it.fields.is_empty());
        (fields, oneofs)
    }

    fn field(&mut self, field: &FieldDescriptorProto, siblings: &mut Siblings) -> Field {
        let kind = siblings.take(field).unwrap_or_else(|| simple_type(field));
        let has_label = !matches!(kind, FieldType::Map(..))
            && (!self.is_proto3 || field.proto3_optional() || field.label() == Label::Repeated);
        Field {
            label: has_label.then(|| field.label()),
            kind,
            name: field.name().to_owned(),
            number: field.number(),
            options: self.field_options(field),
        }
    }

    fn field_options(&mut self, field: &FieldDescriptorProto) -> Vec<Setting> {
        let mut options = self.options();
        let default = field
            .default_value
            .clone()
            .map(|it| if field.r#type() == Scalar::Bytes { unescaped(&it) } else { it });
        let default = option(&options, "default").map(str::to_owned).or(default);
        let json_name = option(&options, "json_name").map(str::to_owned).or_else(|| field.json_name.clone());
        options.retain(|it| it.is_custom || !matches!(&*it.name, "default" | "json_name"));
        if let Some(default) = default {
            // Confluent prints even bytes without quotes. We add them where the text could not be read again.
            let is_bare = field.r#type() != Scalar::String && is_word(&default);
            options.push(Setting::new(
                "default",
                if is_bare { Value::Word(default) } else { Value::Text(default) },
            ));
        }
        options.extend(json_name.map(|it| Setting::new("json_name", Value::Text(it))));
        options
    }

    fn extends(&mut self, tag: i32, fields: &[FieldDescriptorProto], siblings: &mut Siblings) -> Vec<Block> {
        let (mut blocks, mut previous) = (Vec::<Block>::new(), None);
        self.each(tag, fields, |reader, it| {
            let head =
                reader.spelling.and_then(|it| it.span(&[&reader.path[..], &[tag::field::EXTENDEE]].concat()));
            let field = reader.field(it, siblings);
            match blocks.last_mut().filter(|_| head.is_some() && head == previous) {
                Some(block) => block.fields.push(field),
                None => blocks.push(Block {
                    name: it.extendee().to_owned(),
                    options: Vec::new(),
                    fields: vec![field],
                }),
            }
            previous = head;
        });
        if self.spelling.is_some() { blocks } else { Block::joined(blocks) }
    }

    fn ranges(&mut self, tag: i32, ranges: Vec<(i32, i32)>, names: &[String]) -> Vec<Ranges> {
        let mut statements = Vec::<Ranges>::new();
        self.each(tag, ranges, |reader, (first, last)| {
            let (spelling, path) = (reader.spelling, &reader.path);
            let last = spelling.map_or(first != last, |it| it.is_range(path)).then_some(last);
            let item = spelling
                .and_then(|it| it.string(path))
                .map_or(RangeItem::Numbers { first, last }, RangeItem::Name);
            match statements.last_mut().filter(|_| spelling.is_some_and(|it| it.follows_comma(path))) {
                Some(statement) => statement.items.push(item),
                None => statements.push(Ranges { items: vec![item], options: reader.options() }),
            }
        });
        statements.extend(
            names.iter().map(|it| Ranges { items: vec![RangeItem::Name(it.clone())], options: Vec::new() }),
        );
        statements
    }

    fn enumeration(&mut self, source: &EnumDescriptorProto) -> Enum {
        let reserved = source.reserved_range.iter().map(|it| (it.start(), it.end())).collect();
        Enum {
            name: source.name().to_owned(),
            reserved: self.ranges(tag::enumeration::RESERVED_RANGE, reserved, &source.reserved_name),
            options: self.options(),
            values: self.each(tag::enumeration::VALUE, &source.value, |reader, it| EnumValue {
                name: it.name().to_owned(),
                number: it.number(),
                options: reader.options(),
            }),
        }
    }

    fn service(&mut self, service: &ServiceDescriptorProto) -> Service {
        let methods = self.each(tag::service::METHOD, &service.method, |reader, it| Method {
            name: it.name().to_owned(),
            messages: [
                (it.input_type().to_owned(), it.client_streaming()),
                (it.output_type().to_owned(), it.server_streaming()),
            ],
            options: reader.options(),
        });
        Service { name: service.name().to_owned(), options: self.options(), methods }
    }
}

impl Siblings {
    /// The type of a group or a map.
    fn take(&mut self, field: &FieldDescriptorProto) -> Option<FieldType> {
        match field.r#type() {
            // The parser resolves no names, so it gives this type to maps only.
            Scalar::Message => self.maps.pop_front(),
            Scalar::Group => {
                let at = self.positions.get(field.type_name().rsplit('.').next()?)?;
                Some(FieldType::Group(Box::new(self.messages[*at].take()?)))
            }
            _ => None,
        }
    }
}

/// Without `./` and doubled slashes, as Confluent prints it.
fn tidy_path(path: &str) -> String {
    let parts: Vec<_> = path.split('/').filter(|it| !matches!(*it, "" | ".")).collect();
    let root = if path.starts_with('/') { "/" } else { "" };
    if parts.is_empty() { path.to_owned() } else { format!("{root}{}", parts.join("/")) }
}

fn simple_type(field: &FieldDescriptorProto) -> FieldType {
    match field.type_name() {
        "" => FieldType::Scalar(field.r#type()),
        name => FieldType::Named(name.to_owned()),
    }
}
