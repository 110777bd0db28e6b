//! Makes text of keys and values: by a guess, or as the viewer has chosen.

use std::borrow::Cow;

use milena_formats::{framed, hex};
use milena_records::Record;

use crate::http::PageResult;
use crate::schemas::Schemas;
use crate::visit::Visit;

/// The choices of the fields `key_as` and `value_as`.
pub(crate) const FORMATS: [(&str, &str); 5] =
    [("", "automatic"), ("text", "text"), ("hex", "hex"), ("integer", "integer"), ("float", "float")];

/// Bytes of a binary value that lists and searches see as hex.
const HEX_BYTES: usize = 1_024;

/// A key or value as text.
pub(crate) struct Decoded<'a> {
    /// `null`, one of [`FORMATS`], or the format of a schema.
    pub format: &'static str,
    /// Of hex only the beginning.
    pub text: Cow<'a, str>,
    /// The bytes, if they are shown as hex.
    pub binary: Option<&'a [u8]>,
    /// The id of the schema that has decoded it.
    pub schema: Option<u32>,
    /// Why it is shown as hex.
    pub failure: Option<String>,
}

impl<'a> Decoded<'a> {
    fn new(format: &'static str, text: impl Into<Cow<'a, str>>) -> Self {
        Self { format, text: text.into(), binary: None, schema: None, failure: None }
    }

    /// Text if it is printable, else hex.
    pub fn guess(bytes: Option<&'a [u8]>) -> Self {
        let Some(bytes) = bytes else { return Self::new("null", "") };
        let has_controls =
            || bytes.iter().fold(false, |any, it| any | (*it < b' ' && !it.is_ascii_whitespace()));
        match str::from_utf8(bytes) {
            Ok(text) if !has_controls() => Self::new("text", text),
            _ => Self::hex(bytes),
        }
    }

    fn hex(bytes: &'a [u8]) -> Self {
        Self { binary: Some(bytes), ..Self::new("hex", hex(&bytes[..bytes.len().min(HEX_BYTES)])) }
    }

    pub fn whole(self) -> Cow<'a, str> {
        self.binary.map_or(self.text, |it| hex(it).into())
    }

    /// Whether it is this text. A string of a schema may be given without its quotes.
    pub fn is(&self, text: &str) -> bool {
        self.text == text || (self.schema.is_some() && self.text.trim_matches('"') == text)
    }
}

pub(crate) struct RecordDecoder<'a> {
    schemas: Schemas<'a>,
    key_format: &'a str,
    value_format: &'a str,
}

impl<'a> RecordDecoder<'a> {
    /// Fails for a viewer who may see no records.
    pub fn new(visit: &Visit<'a>) -> PageResult<Self> {
        visit.check_trusted()?;
        let schemas = Schemas::new(visit.site.options.registry.as_ref(), &visit.site.schemas);
        Ok(Self {
            schemas,
            key_format: visit.params.text("key_as"),
            value_format: visit.params.text("value_as"),
        })
    }

    /// Fetches the schemas that a record names.
    pub async fn prepare(&self, record: &Record<'_>) {
        for (bytes, format) in [(record.value, self.value_format), (record.key, self.key_format)] {
            self.schemas.load(bytes.filter(|_| format.is_empty())).await;
        }
    }

    pub fn key<'r>(&self, record: &Record<'r>) -> Decoded<'r> {
        self.decode(record.key, self.key_format)
    }

    pub fn value<'r>(&self, record: &Record<'r>) -> Decoded<'r> {
        self.decode(record.value, self.value_format)
    }

    /// The fields with which another page decodes in the same way.
    pub fn fields(&self) -> [(&str, &str); 2] {
        [("key_as", self.key_format), ("value_as", self.value_format)]
    }

    fn decode<'r>(&self, bytes: Option<&'r [u8]>, format: &str) -> Decoded<'r> {
        let Some(bytes) = bytes else { return Decoded::guess(None) };
        // Big-endian, as Kafka's serializers write numbers.
        let bits =
            || bytes[1..].iter().fold(i64::from(bytes[0] as i8), |sum, byte| sum << 8 | i64::from(*byte));
        let as_hex = |failure| Decoded { failure, ..Decoded::hex(bytes) };
        match (format, bytes.len(), framed(bytes)) {
            ("text", ..) => Decoded::new("text", String::from_utf8_lossy(bytes)),
            ("hex", ..) => as_hex(None),
            ("integer", 1 | 2 | 4 | 8, _) => Decoded::new("integer", bits().to_string()),
            ("float", 4, _) => Decoded::new("float", format!("{:?}", f32::from_bits(bits() as u32))),
            ("float", 8, _) => Decoded::new("float", format!("{:?}", f64::from_bits(bits() as u64))),
            ("integer" | "float", length, _) => as_hex(Some(format!("no {format} has {length} bytes"))),
            (_, _, Some((id, payload))) => {
                match self.schemas.get(id).and_then(|it| it.decode(payload).map_err(|it| it.0.to_owned())) {
                    Ok((format, json)) => Decoded { schema: Some(id), ..Decoded::new(format, json) },
                    Err(why) => as_hex(Some(format!("not decoded with schema {id}: {why}"))),
                }
            }
            _ => Decoded::guess(Some(bytes)),
        }
    }
}
