//! The formats in which keys and values stand in the JSON of a request or an answer.

use std::rc::Rc;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use milena_records::Record;
use milena_registry_client::{Choice, Codec, Encoder, Entry, Format, RecordPart, Unions, subject_path};
use milena_schema_formats::json::{self, JsonPiece};
use serde_json::json;
use serde_json::value::RawValue;

use crate::problem::{Answer, Problem};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Embedded {
    Binary,
    Json,
    Text,
    Schema(Format),
}

/// Each with its media type in version 2.
const ALL: [(Embedded, &str); 6] = [
    (Embedded::Binary, "application/vnd.kafka.binary.v2+json"),
    (Embedded::Json, "application/vnd.kafka.json.v2+json"),
    (Embedded::Text, "application/vnd.kafka.string.v2+json"),
    (Embedded::Schema(Format::Avro), "application/vnd.kafka.avro.v2+json"),
    (Embedded::Schema(Format::Json), "application/vnd.kafka.jsonschema.v2+json"),
    (Embedded::Schema(Format::Protobuf), "application/vnd.kafka.protobuf.v2+json"),
];

impl Embedded {
    pub fn named(name: &str) -> Answer<Self> {
        let found = Self::in_header(&format!("application/vnd.kafka.{}.v2+json", name.to_lowercase())).next();
        found.ok_or_else(|| {
            Problem::new(
                42204,
                format!("the format {name} is not binary, json, string, avro, jsonschema or protobuf"),
            )
        })
    }

    /// The formats whose media types a header has.
    pub fn in_header(header: &str) -> impl Iterator<Item = Self> {
        ALL.into_iter().filter(move |it| header.contains(it.1)).map(|it| it.0)
    }

    pub fn media_type(self) -> &'static str {
        ALL.into_iter().find(|it| it.0 == self).expect("all are listed").1
    }

    pub fn name(self) -> String {
        self.media_type().split('.').nth(2).unwrap_or_default().to_uppercase()
    }

    /// The schema that a request names, or whose text it registers. `None` for the formats without one.
    pub async fn encoder(
        self,
        codec: &mut Codec,
        subject: String,
        mut choice: Choice,
        text: Option<&str>,
    ) -> Answer<Option<Rc<Encoder>>> {
        let Self::Schema(format) = self else { return Ok(None) };
        if let Some(text) = text.filter(|_| !matches!(choice, Choice::Id(_))) {
            let entry = Entry {
                schema: text.to_owned(),
                schema_type: Some(format.name().to_owned()),
                ..Entry::default()
            };
            let registered =
                codec.registry.post(&(subject_path("/subjects", &subject) + "/versions"), &entry).await;
            let registered = registered
                .map_err(|it| if it.status == 422 { Problem::new(42205, it.message) } else { it.into() })?;
            choice = Choice::Id(registered["id"].as_u64().unwrap_or_default() as u32);
        }
        Ok(codec.encoder(subject, choice).await?)
    }

    pub fn bytes(
        self,
        data: Option<&RawValue>,
        encoder: Option<&Encoder>,
        part: RecordPart,
    ) -> Answer<Option<Vec<u8>>> {
        let (Some(data), name) = (data.map(RawValue::get), part.name()) else { return Ok(None) };
        let text = || {
            serde_json::from_str::<String>(data)
                .map_err(|_| Problem::new(422, format!("the {name} must be a string")))
        };
        Ok(Some(match (self, encoder) {
            (Self::Binary, _) => from_base64(&text()?).map_err(|it| it.at(name))?,
            (Self::Text, _) => text()?.into_bytes(),
            (Self::Json, _) => as_proxy(data.as_bytes(), part).unwrap_or_else(|| compact(data)).into_bytes(),
            (Self::Schema(_), Some(encoder)) => {
                let mut bytes = encoder.encode(data.as_bytes(), None, part, Unions::Wrapped)?;
                if let Some((_, payload)) =
                    milena_schema_formats::framed(&bytes).filter(|_| encoder.format == Format::Json)
                    && let Some(printed) = as_proxy(payload, part)
                {
                    bytes.splice(bytes.len() - payload.len().., printed.bytes());
                }
                bytes
            }
            (Self::Schema(_), None) => {
                let code = if part == RecordPart::Key { 42201 } else { 42202 };
                return Err(Problem::new(
                    code,
                    format!("the request has a {name}, but neither {name}_schema nor {name}_schema_id"),
                ));
            }
        }))
    }

    /// The JSON of a key or value. A key that does not have the format is given as a string, as most keys are one.
    pub async fn json(
        self,
        codec: &mut Codec,
        (topic, record): (&str, &Record<'_>),
        part: RecordPart,
    ) -> Answer<String> {
        let Some(bytes) = (if part == RecordPart::Key { record.key } else { record.value }) else {
            return Ok("null".to_owned());
        };
        let as_text = || {
            str::from_utf8(bytes).map(|it| json!(it).to_string()).map_err(|_| "it is not UTF-8".to_owned())
        };
        let otherwise = |why: &str| if part == RecordPart::Key { as_text() } else { Err(why.to_owned()) };
        let json = match self {
            Self::Binary => Ok(json!(BASE64_STANDARD.encode(bytes)).to_string()),
            Self::Text => as_text(),
            Self::Json => serde_json::from_slice::<&RawValue>(bytes)
                .map(|it| it.get().to_owned())
                .or_else(|_| otherwise("it is not JSON")),
            Self::Schema(_) => match codec.decode((topic, record), part, Unions::Wrapped).await? {
                Some(decoded) => decoded.map(|it| it.json),
                None => otherwise("it names no schema"),
            },
        };
        json.map_err(|why| {
            Problem::new(
                50002,
                format!("the {} at offset {} cannot be read: {why}", part.name(), record.offset),
            )
        })
    }
}

pub(super) fn from_base64(text: &str) -> Answer<Vec<u8>> {
    BASE64_STANDARD_NO_PAD
        .decode(text.trim_end_matches('='))
        .map_err(|it| Problem::new(422, format!("it is not base64: {it}")))
}

/// A key as Confluent's proxy prints it, because its bytes choose the partition. A value keeps all its digits.
fn as_proxy(json: &[u8], part: RecordPart) -> Option<String> {
    (part == RecordPart::Key).then(|| json::as_jackson(str::from_utf8(json).ok()?))?
}

/// Without blanks.
fn compact(text: &str) -> String {
    let mut out = String::new();
    json::format(text, &mut |kind, piece| {
        out.push_str(if kind == JsonPiece::Layout { piece.trim() } else { piece })
    });
    out
}
