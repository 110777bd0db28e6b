//! Makes text of keys and values: by a guess, or as the viewer has chosen.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

use milena_filter::{Shown, as_text, header_number};
use milena_records::{Record, RecordHeader};
use milena_registry_client::number_keys;
use milena_schema_formats::{RecordPart, SchemaId, json};

use crate::http::PageResult;
use crate::schemas::{Purpose, Registered, Schemas};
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
    pub schema: Option<SchemaId>,
    /// The address of that schema's page.
    pub schema_page: Option<String>,
    /// Why it is not decoded as the record or the viewer asks.
    pub failure: Option<String>,
}

impl<'a> Decoded<'a> {
    fn new(format: &'static str, text: impl Into<Cow<'a, str>>) -> Self {
        Self { format, text: text.into(), binary: None, schema: None, schema_page: None, failure: None }
    }

    /// Text if it is printable, else hex.
    pub fn guess(bytes: Option<&'a [u8]>) -> Self {
        let Some(bytes) = bytes else { return Self::new("null", "") };
        as_text(bytes).map_or_else(|| Self::hex(bytes), |it| Self::new("text", it))
    }

    pub fn header(header: &RecordHeader<'a>) -> Self {
        header_number(header)
            .map_or_else(|| Self::guess(header.value), |it| Self::new("integer", it.to_string()))
    }

    fn hex(bytes: &'a [u8]) -> Self {
        Self { binary: Some(bytes), ..Self::new("hex", hex::encode(&bytes[..bytes.len().min(HEX_BYTES)])) }
    }

    pub fn whole(self) -> Cow<'a, str> {
        self.binary.map_or(self.text, |it| hex::encode(it).into())
    }

    fn string(&self) -> Option<Cow<'_, str>> {
        Some(json::unescaped(self.text.strip_prefix('"')?.strip_suffix('"')?))
    }

    /// Whether it is this text. A string of a schema may be given without its quotes.
    pub fn is(&self, text: &str) -> bool {
        self.text == text || (self.schema.is_some() && self.string().is_some_and(|it| it == text))
    }
}

/// How the keys, or the values, of a topic are decoded.
struct Part<'a> {
    /// One of [`FORMATS`].
    format: &'a str,
    /// The subject that serializers use by default.
    subject: String,
    kind: RecordPart,
    /// The schema of the previous record, which spares a search most lookups.
    last: RefCell<Option<(SchemaId, Rc<Registered>)>>,
}

/// The schema that a record names for its key or its value.
enum Named<'r> {
    /// With the bytes that follow the id.
    InFront(SchemaId, &'r [u8]),
    /// With the rest of the header.
    InHeader(SchemaId, &'r [u8]),
    /// The header has no id.
    Damaged,
}

impl Part<'_> {
    fn known(&self, id: SchemaId) -> Option<Rc<Registered>> {
        match &*self.last.borrow() {
            Some((last, schema)) if *last == id => Some(Rc::clone(schema)),
            _ => None,
        }
    }

    /// As in Confluent's deserializers, the last header comes before the bytes.
    fn named<'r>(&self, record: &Record<'r>, bytes: &'r [u8]) -> Option<Named<'r>> {
        let header = record
            .headers
            .filter(|it| it.key == self.kind.header().as_bytes())
            .last()
            .and_then(|it| it.value);
        match header.map(SchemaId::split) {
            Some(found) => Some(found.map_or(Named::Damaged, |(id, rest)| Named::InHeader(id, rest))),
            None => SchemaId::split(bytes).map(|(id, rest)| Named::InFront(id, rest)),
        }
    }
}

pub(crate) struct RecordDecoder<'a> {
    /// Whether the viewer has chosen no format.
    pub is_automatic: bool,
    schemas: Schemas<'a>,
    key: Part<'a>,
    value: Part<'a>,
    has_used_schema: Cell<bool>,
}

impl<'a> RecordDecoder<'a> {
    /// For the topic that the request names. Fails for a viewer who may see no records.
    pub fn new(visit: &Visit<'a>) -> PageResult<Self> {
        Self::of(visit, visit.params.text("topic"), ["key_as", "value_as"].map(|it| visit.params.text(it)))
    }

    pub fn automatic(visit: &Visit<'a>, topic: &str) -> PageResult<Self> {
        Self::of(visit, topic, [""; 2])
    }

    /// With one of [`FORMATS`] for keys, and one for values.
    pub fn of(visit: &Visit<'a>, topic: &str, formats: [&'a str; 2]) -> PageResult<Self> {
        visit.check_trusted()?;
        let [key, value] =
            [(RecordPart::Key, formats[0]), (RecordPart::Value, formats[1])].map(|(kind, format)| Part {
                format,
                subject: kind.subject(topic),
                kind,
                last: RefCell::default(),
            });
        Ok(Self {
            is_automatic: formats == [""; 2],
            schemas: Schemas::new(visit),
            key,
            value,
            has_used_schema: Cell::new(false),
        })
    }

    /// The flag with which `milena consume` decodes the records that were shown.
    pub fn flag(&self, visit: &Visit<'_>) -> Option<&'static str> {
        (self.has_used_schema.get() && visit.has_own_registry()).then_some("--decode")
    }

    /// Fetches the schemas that a record names.
    pub async fn prepare(&self, record: &Record<'_>) {
        for (bytes, part) in [(record.value, &self.value), (record.key, &self.key)] {
            let named = bytes.filter(|_| part.format.is_empty()).and_then(|it| part.named(record, it));
            if let Some(Named::InFront(id, _) | Named::InHeader(id, _)) = named
                && part.known(id).is_none()
            {
                self.schemas.load(id, &part.subject, number_keys::is_possible(record, part.kind)).await;
                part.last.replace(self.schemas.get(id, &part.subject).ok().map(|it| (id, it)));
            }
        }
    }

    pub fn key<'r>(&self, record: &Record<'r>) -> Decoded<'r> {
        self.decode(record, record.key, &self.key, Purpose::Display)
    }

    pub fn value<'r>(&self, record: &Record<'r>) -> Decoded<'r> {
        self.decode(record, record.value, &self.value, Purpose::Display)
    }

    pub fn key_names_schema(&self, record: &Record<'_>) -> bool {
        record.key.is_some_and(|it| self.key.named(record, it).is_some())
    }

    /// A key or value for a filter.
    pub fn shown(&self, record: &Record<'_>, part: RecordPart, purpose: Purpose) -> Shown {
        let (bytes, part) =
            if part == RecordPart::Key { (record.key, &self.key) } else { (record.value, &self.value) };
        if part.format.is_empty() && bytes.is_none_or(|it| part.named(record, it).is_none()) {
            return Shown::Bytes;
        }
        match self.decode(record, bytes, part, purpose) {
            Decoded { failure: Some(why), binary: Some(_), .. } => Shown::Undecodable(why),
            Decoded { format: "Protobuf", text, .. } => Shown::Protobuf(text.into_owned()),
            Decoded { schema: Some(_), text, .. } => Shown::Json(text.into_owned()),
            _ if part.format.is_empty() => Shown::Bytes,
            // A text is found in the hex, and in the characters beside it.
            Decoded { binary: Some(bytes), text, .. } if purpose == Purpose::Display => {
                Shown::Text(format!("{text}\n{}", String::from_utf8_lossy(bytes)))
            }
            it => Shown::Text(it.whole().into_owned()),
        }
    }

    /// Key and value for programs: times stay numbers.
    pub fn exported<'r>(&self, record: &Record<'r>) -> [Decoded<'r>; 2] {
        [(record.key, &self.key), (record.value, &self.value)]
            .map(|(bytes, part)| self.decode(record, bytes, part, Purpose::Export))
    }

    /// The fields with which another page decodes in the same way.
    pub fn fields(&self) -> [(&str, &str); 2] {
        [("key_as", self.key.format), ("value_as", self.value.format)]
    }

    fn decode<'r>(
        &self,
        record: &Record<'r>,
        bytes: Option<&'r [u8]>,
        part: &Part<'_>,
        purpose: Purpose,
    ) -> Decoded<'r> {
        let Some(bytes) = bytes else { return Decoded::guess(None) };
        // Big-endian, as Kafka's serializers write numbers.
        let bits =
            || bytes[1..].iter().fold(i64::from(bytes[0] as i8), |sum, byte| sum << 8 | i64::from(*byte));
        let as_hex = |failure| Decoded { failure, ..Decoded::hex(bytes) };
        match (part.format, bytes.len()) {
            ("text", _) => Decoded::new("text", String::from_utf8_lossy(bytes)),
            ("hex", _) => as_hex(None),
            ("integer", 1 | 2 | 4 | 8) => Decoded::new("integer", bits().to_string()),
            ("float", 4) => Decoded::new("float", format!("{:?}", f32::from_bits(bits() as u32))),
            ("float", 8) => Decoded::new("float", format!("{:?}", f64::from_bits(bits() as u64))),
            (format @ ("integer" | "float"), length) => {
                as_hex(Some(format!("no {format} has {length} bytes")))
            }
            _ => self.by_schema(record, bytes, part, purpose).unwrap_or_else(|failure| {
                // Binary formats can look like text, such as a number that is one digit.
                let guess = Decoded::guess(Some(bytes));
                match failure {
                    Some(_) if !json::is_document(&guess.text) => as_hex(failure),
                    _ => Decoded { failure, ..guess },
                }
            }),
        }
    }

    /// The error has a reason if the record names a schema.
    fn by_schema<'r>(
        &self,
        record: &Record<'r>,
        bytes: &'r [u8],
        part: &Part<'_>,
        purpose: Purpose,
    ) -> Result<Decoded<'r>, Option<String>> {
        let (id, in_header, payload) = match part.named(record, bytes).ok_or(None)? {
            Named::InFront(id, payload) => (id, None, payload),
            Named::InHeader(id, rest) => (id, Some(rest), bytes),
            Named::Damaged => {
                return Err(Some(format!("not decoded: the header {} names no schema", part.kind.header())));
            }
        };
        let may_be_number = number_keys::is_possible(record, part.kind);
        let failure = |why: &str| (!may_be_number).then(|| format!("not decoded with schema {id}: {why}"));
        let found = part
            .known(id)
            .map_or_else(|| self.schemas.get(id, &part.subject), Ok)
            .map_err(|it| failure(&it))?;
        if may_be_number && number_keys::is_foreign(found.subject.as_deref(), &part.subject) {
            return Err(None);
        }
        let (format, json) = found.schema.decode(in_header, payload, purpose).map_err(|it| failure(it.0))?;
        self.has_used_schema.set(true);
        Ok(Decoded { schema: Some(id), schema_page: found.page.clone(), ..Decoded::new(format, json) })
    }
}
