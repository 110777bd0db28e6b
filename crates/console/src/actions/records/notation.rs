//! A key or value as text to edit, and that text as bytes again.

use milena_records::Record;
use milena_schema_formats::json::{self, JsonPiece};
use milena_schema_formats::{Format, Framed, RecordPart, Schema, SchemaSource, Unions};
use serde_json::Value;

use crate::records::decode::{Decoded, RecordDecoder};
use crate::records::typed::{from_hex, from_quoted};
use crate::visit::Visit;

pub(super) struct Editable {
    /// It has no carriage return and no zero, which browsers would change.
    pub text: String,
    /// Names the notation for the viewer.
    pub label: String,
    notation: Notation,
    schema: Option<Writer>,
}

enum Notation {
    Text {
        line_end: &'static str,
    },
    /// A string of JSON, for text with mixed line ends.
    Quoted,
    Hex,
}

/// The schema with which a key or value was written.
struct Writer {
    schema: Box<dyn Schema>,
    format: Format,
    message: Vec<usize>,
    /// What stands before the payload. It is empty if a header names the schema.
    prefix: Vec<u8>,
}

impl Editable {
    pub async fn new(
        visit: &Visit<'_>,
        decoder: &RecordDecoder<'_>,
        (topic, record): (&str, &Record<'_>),
        part: RecordPart,
    ) -> Self {
        let (bytes, shown) = match part {
            RecordPart::Key => (record.key, decoder.key(record)),
            RecordPart::Value => (record.value, decoder.value(record)),
        };
        let Some(bytes) = bytes else { return Self::text("null", "") };
        let header =
            record.headers.filter(|it| it.key_text() == part.header()).last().and_then(|it| it.value);
        let why = match Framed::of(header, bytes).filter(|_| shown.schema.is_some()) {
            Some(framed) => {
                match Self::with_schema(visit, &part.subject(topic), (framed, bytes), &shown).await {
                    Ok(editable) => return editable,
                    Err(why) => Some(why),
                }
            }
            None if shown.binary.is_none() => return Self::text("text", &shown.text),
            None => shown.failure,
        };
        let label = why.map_or_else(|| "hex".to_owned(), |why| format!("hex; {why}"));
        Self { text: hex::encode(bytes), label, notation: Notation::Hex, schema: None }
    }

    pub fn bytes_of(&self, text: &str) -> Result<Vec<u8>, String> {
        let bytes = match self.notation {
            Notation::Text { line_end } => text.replace('\n', line_end).into_bytes(),
            Notation::Quoted => from_quoted(text)?,
            Notation::Hex => from_hex(text)?,
        };
        let Some(Writer { schema, format, message, prefix }) = &self.schema else { return Ok(bytes) };
        let payload = match format {
            // Encoding would add defaults.
            Format::Json => schema.check(message, &bytes).map(|()| bytes),
            Format::Avro | Format::Protobuf => schema.encode_as(message, text, Unions::Plain),
        };
        Ok([&prefix[..], &payload.map_err(|why| format!("it does not fit its schema: {why}"))?].concat())
    }

    fn text(label: &str, text: &str) -> Self {
        let plain = text.replace('\r', "");
        let (text, label, notation) = match ["\n", "\r\n"]
            .into_iter()
            .find(|it| plain.replace('\n', it) == text)
        {
            Some(line_end) if !text.contains('\0') => (plain, label.to_owned(), Notation::Text { line_end }),
            _ => (Value::from(text).to_string(), format!("{label}, as a string of JSON"), Notation::Quoted),
        };
        Self { text, label, notation, schema: None }
    }

    async fn with_schema(
        visit: &Visit<'_>,
        subject: &str,
        (framed, bytes): (Framed<'_>, &[u8]),
        shown: &Decoded<'_>,
    ) -> Result<Self, String> {
        let bundle = visit.registry().bundle(framed.id, subject).await.map_err(|it| it.message)?;
        let format = Format::named(bundle.entry.format()).ok_or("the type of its schema is not known")?;
        if bundle.entry.rule_set.as_ref().is_some_and(|it| it.changes_values()) {
            return Err("its schema has rules that change or encrypt values".to_owned());
        }
        if format == Format::Protobuf && has_unknown_fields(&shown.text) {
            return Err("JSON would lose the fields that its schema lacks".to_owned());
        }
        let source =
            SchemaSource { text: &bundle.entry.schema, references: &bundle.references, is_new: false };
        let schema = format.parse(source).map_err(|it| it.0)?;
        let (message, payload) = framed.open(format).map_err(|it| it.0)?;
        let mut text = String::new();
        if format == Format::Json {
            text += &shown.text;
        } else {
            let line = schema.to_json_as_declared(&message, payload, Unions::Plain).map_err(|it| it.0)?;
            json::format(&line, &mut |_, piece| text += piece);
        }
        let prefix = bytes[..bytes.len() - payload.len()].to_vec();
        let label = format!("{}, schema {}", shown.format, framed.id);
        Ok(Self { schema: Some(Writer { schema, format, message, prefix }), ..Self::text(&label, &text) })
    }
}

/// The console shows such fields of Protobuf by their numbers.
fn has_unknown_fields(shown: &str) -> bool {
    let mut found = false;
    json::format(shown, &mut |piece, token| {
        found |= piece == JsonPiece::Name && token.trim_matches('"').parse::<u64>().is_ok();
    });
    found
}
