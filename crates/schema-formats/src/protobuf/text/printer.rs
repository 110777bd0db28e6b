//! Prints a file in the layout of Confluent's registry. The text identifies a schema, so every blank matters.

use super::tokens::ESCAPES;
use crate::protobuf::tree::{
    Block, Definitions, Enum, Field, FieldType, File, MAX_FIELD_NUMBER, Message, Method, RangeItem, Ranges,
    Service, Setting, Value, keyword,
};

#[derive(Default)]
struct Printer {
    out: String,
    depth: usize,
}

pub(in crate::protobuf) fn print(file: &File) -> String {
    let mut out = Printer::default();
    if let Some(syntax) = &file.syntax {
        out.put(&format!("syntax = {};\n", quoted(syntax)));
    }
    if !file.package.is_empty() {
        out.put(&format!("package {};\n", file.package));
    }
    out.section(&file.imports, |out, it| {
        out.put(&format!("import {}{};\n", if it.is_public { "public " } else { "" }, quoted(&it.path)));
    });
    out.section(&file.options, Printer::option_statement);
    out.types(&file.definitions);
    out.section(&file.definitions.extends, |out, it| out.block("extend", it));
    out.section(&file.services, Printer::service);
    out.out
}

impl Printer {
    /// Adds to the current line. Empty lines are indented too, by one level less: see [`Self::gap`].
    fn put(&mut self, text: &str) {
        if self.out.ends_with('\n') {
            self.out.extend(std::iter::repeat_n("  ", self.depth));
        }
        self.out.push_str(text);
    }

    /// Ends the line of an opening brace, or else adds an empty line that is indented like that brace.
    fn gap(&mut self) {
        let depth = self.depth;
        self.depth = depth.saturating_sub(1);
        self.put("\n");
        self.depth = depth;
    }

    fn section<T>(&mut self, items: impl IntoIterator<Item = T>, print: impl Fn(&mut Self, T)) {
        for (at, item) in items.into_iter().enumerate() {
            if at == 0 {
                self.gap();
            }
            print(self, item);
        }
    }

    fn indented(&mut self, start: &str, end: &str, body: impl FnOnce(&mut Self)) {
        self.put(start);
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.put(end);
    }

    fn types(&mut self, Definitions { messages, enums, .. }: &Definitions) {
        if messages.len() + enums.len() > 0 {
            self.gap();
        }
        for message in messages {
            self.put(&format!("message {}", message.name));
            self.body(message);
        }
        enums.iter().for_each(|it| self.enumeration(it));
    }

    fn body(&mut self, message: &Message) {
        self.indented(" {", "}\n", |out| {
            out.section(&message.reserved, |out, it| out.ranges("reserved", it));
            out.section(&message.options, Self::option_statement);
            out.fields(&message.fields, &message.oneofs);
            out.section(&message.extensions, |out, it| out.ranges("extensions", it));
            out.section(&message.definitions.extends, |out, it| out.block("extend", it));
            out.types(&message.definitions);
        });
    }

    fn block(&mut self, keyword: &str, block: &Block) {
        self.indented(&format!("{keyword} {} {{", block.name), "}\n", |out| {
            out.section(&block.options, Self::option_statement);
            out.fields(&block.fields, &[]);
        });
    }

    fn fields(&mut self, fields: &[Field], oneofs: &[Block]) {
        self.section(fields.iter().filter(|it| it.group().is_none()), Self::field);
        self.section(oneofs, |out, it| out.block("oneof", it));
        self.section(fields.iter().filter(|it| it.group().is_some()), Self::field);
    }

    fn field(&mut self, field: &Field) {
        let label = field.label.map(|it| keyword(it.as_str_name()) + " ").unwrap_or_default();
        let name = field.group().map_or(&field.name, |it| &it.name);
        self.put(&format!("{label}{} {name} = {}", type_name(&field.kind), field.number));
        self.inline_options(&field.options);
        match field.group() {
            Some(body) => self.body(body),
            None => self.put(";\n"),
        }
    }

    fn ranges(&mut self, keyword: &str, ranges: &Ranges) {
        let items = ranges.items.iter().map(|item| match item {
            RangeItem::Name(name) => quoted(name),
            RangeItem::Numbers { first, last: None } => first.to_string(),
            RangeItem::Numbers { first, last: Some(MAX_FIELD_NUMBER..) } => format!("{first} to max"),
            RangeItem::Numbers { first, last: Some(last) } => format!("{first} to {last}"),
        });
        self.put(&format!("{keyword} {}", items.collect::<Vec<_>>().join(", ")));
        self.inline_options(&ranges.options);
        self.put(";\n");
    }

    fn enumeration(&mut self, Enum { name, reserved, options, values }: &Enum) {
        self.indented(&format!("enum {name} {{"), "}\n", |out| {
            if reserved.len() + options.len() + values.len() > 0 {
                out.gap();
            }
            reserved.iter().for_each(|it| out.ranges("reserved", it));
            options.iter().for_each(|it| out.option_statement(it));
            for value in values {
                out.put(&format!("{} = {}", value.name, value.number));
                out.inline_options(&value.options);
                out.put(";\n");
            }
        });
    }

    fn service(&mut self, service: &Service) {
        self.indented(&format!("service {} {{", service.name), "}\n", |out| {
            out.section(&service.options, Self::option_statement);
            out.section(&service.methods, Self::method);
        });
    }

    fn method(&mut self, Method { name, messages, options }: &Method) {
        let [request, response] = messages
            .each_ref()
            .map(|(name, is_stream)| format!("{}{name}", if *is_stream { "stream " } else { "" }));
        self.put(&format!("rpc {name} ({request}) returns ({response})"));
        if !options.is_empty() {
            self.indented(" {", "}", |out| out.section(options, Self::option_statement));
        }
        self.put(";\n");
    }

    fn option_statement(&mut self, option: &Setting) {
        self.put("option ");
        self.option(option);
        self.put(";\n");
    }

    fn inline_options(&mut self, options: &[Setting]) {
        if !options.is_empty() {
            self.put(" ");
            self.bracketed(options, Self::option);
        }
    }

    fn option(&mut self, Setting { name, is_custom, path, value }: &Setting) {
        self.put(&if *is_custom { format!("({name})") } else { name.clone() });
        path.iter().for_each(|part| self.put(&format!(".{part}")));
        self.put(" = ");
        match value {
            Value::List(elements) => self.bracketed(elements, Self::value),
            _ => self.value(value),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.put(word),
            Value::Text(text) => self.put(&quoted(text)),
            Value::List(elements) => self.one_per_line("[\n", "]", elements, Self::value),
            Value::Aggregate(entries) => self.one_per_line("{\n", "}", entries, |out, (key, value)| {
                out.put(&format!("{key}: "));
                out.value(value);
            }),
        }
    }

    fn bracketed<T>(&mut self, items: &[T], print: fn(&mut Self, &T)) {
        let [only] = items else { return self.one_per_line("[\n", "]", items, print) };
        self.put("[");
        print(self, only);
        self.put("]");
    }

    fn one_per_line<T>(&mut self, start: &str, end: &str, items: &[T], print: fn(&mut Self, &T)) {
        self.indented(start, end, |out| {
            for (at, item) in items.iter().enumerate() {
                print(out, item);
                out.put(if at + 1 < items.len() { ",\n" } else { "\n" });
            }
        });
    }
}

fn type_name(kind: &FieldType) -> String {
    match kind {
        FieldType::Scalar(scalar) => keyword(scalar.as_str_name()),
        FieldType::Named(name) => name.clone(),
        FieldType::Map(key, value) => format!("map<{}, {}>", keyword(key.as_str_name()), type_name(value)),
        FieldType::Group(_) => "group".to_owned(),
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for letter in text.chars() {
        match ESCAPES.iter().find(|it| it.1 == letter) {
            Some((escape, _)) => out.extend(['\\', *escape]),
            None => out.push(letter),
        }
    }
    out + "\""
}
