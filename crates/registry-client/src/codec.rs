//! Encodes JSON with a schema of a registry, and decodes the keys and values that name one.

use std::collections::HashMap;
use std::rc::Rc;
use std::str::FromStr;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use milena_client::Client;
use milena_records::Record;
use milena_registry::entry::{Bundle, RuleSet};
use milena_registry::validation::part_of;
use milena_schema_formats::{Format, RecordPart, Schema, SchemaId, SchemaSource, Unions, frame_prefix, json};
use serde_json::Value;

use crate::{RegistryClient, RegistryError, number_keys};

/// Most memory of the schemas that are kept. Any producer chooses the ids.
const KEPT_BYTES: usize = 8 << 20;
/// What the smallest schema, or a failed lookup, counts for.
const LEAST_BYTES: usize = 2 << 10;
/// Time after which all is looked up again.
const FRESH: Duration = Duration::from_secs(60);

/// The schema with which to encode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Choice {
    /// The bytes stay as they are.
    None,
    /// The latest version of the subject, if that exists.
    IfAny,
    Latest,
    Version(i32),
    /// The schema with this id.
    Id(u32),
}

/// A key or value as JSON.
#[derive(Debug)]
pub struct Decoded {
    /// The id of its schema.
    pub id: u32,
    /// The name of its Protobuf message, unless that is the first of its file.
    pub message: Option<String>,
    /// On one line.
    pub json: String,
}

/// A parsed schema with its id.
pub struct Encoder {
    pub id: u32,
    /// Its number in a subject, in the one that was asked for if that has it.
    pub version: Option<i32>,
    pub format: Format,
    schema: Box<dyn Schema>,
    rules: RuleSet,
    guid: Option<String>,
    subject: Option<String>,
    /// Whether its values are only strings.
    is_text: bool,
}

type Lookup = Result<Rc<Encoder>, RegistryError>;

/// The schemas that one client has used lately.
pub struct Codec {
    /// Their source.
    pub registry: RegistryClient,
    /// Whether decoded Protobuf has the names of fields as its file has them, not in camel case.
    pub keeps_field_names: bool,
    /// The subject says in which context an id counts.
    by_id: HashMap<(SchemaId, String), Lookup>,
    chosen: HashMap<(Choice, String), Option<Rc<Encoder>>>,
    bytes: usize,
    since: Instant,
}

impl Codec {
    /// With the permissions of this client.
    pub fn new(client: &Client) -> Self {
        Self::of(RegistryClient::of(client))
    }

    /// With any registry.
    pub fn of(registry: RegistryClient) -> Self {
        Self {
            registry,
            keeps_field_names: false,
            by_id: HashMap::new(),
            chosen: HashMap::new(),
            bytes: 0,
            since: Instant::now(),
        }
    }

    /// Makes [`Codec::encoder`] ask again for the latest versions.
    pub fn refresh(&mut self) {
        self.chosen.clear();
        self.by_id.retain(|_, it| it.is_ok());
    }

    /// The schema that is chosen of a subject.
    pub async fn encoder(
        &mut self,
        subject: String,
        choice: Choice,
    ) -> Result<Option<Rc<Encoder>>, RegistryError> {
        let version = match choice {
            Choice::None => return Ok(None),
            Choice::Id(id) => return self.by_id(SchemaId::Number(id), subject).await.map(Some),
            Choice::Version(number) => Some(number),
            Choice::IfAny | Choice::Latest => None,
        };
        if let Some(known) = self.chosen.get(&(choice, subject.clone())) {
            return Ok(known.clone());
        }
        let found = match self.registry.bundle_of(&subject, version).await {
            Err(error) if error.status == 404 && choice == Choice::IfAny => None,
            Err(error) => return Err(error),
            Ok(bundle) => Some(self.keep((SchemaId::Number(id_of(&bundle)), subject.clone()), Ok(bundle))?),
        };
        self.chosen.insert((choice, subject), found.clone());
        Ok(found)
    }

    /// `None` if the part is null or names no schema. The inner error says why it cannot be decoded; the outer one is that
    /// of a registry which does not answer.
    pub fn decode<'a>(
        &'a mut self,
        (topic, record): (&'a str, &'a Record<'a>),
        part: RecordPart,
        unions: Unions,
    ) -> LocalBoxFuture<'a, Result<Option<Result<Decoded, String>>, RegistryError>> {
        Box::pin(async move {
            Ok(self.decode_in((topic, record), part, &|_| unions).await?.map(|found| found.map(|it| it.1)))
        })
    }

    /// As [`Self::decode`], with a style for each format.
    pub(crate) async fn decode_in(
        &mut self,
        (topic, record): (&str, &Record<'_>),
        part: RecordPart,
        style: &dyn Fn(Format) -> Unions,
    ) -> Result<Option<Result<(Format, Decoded), String>>, RegistryError> {
        let Some((_, Some(framed))) = part_of(record, part) else { return Ok(None) };
        // A consumer of version 2 has said that its keys have a schema.
        let may_be_number = style(Format::Avro) == Unions::Plain && number_keys::is_possible(record, part);
        let it = match self.by_id(framed.id, part.subject(topic)).await {
            Err(error) if error.status >= 500 => return Err(error),
            Err(_) if may_be_number => return Ok(None),
            Err(error) => return Ok(Some(Err(error.message))),
            Ok(it)
                if may_be_number && number_keys::is_foreign(it.subject.as_deref(), &part.subject(topic)) =>
            {
                return Ok(None);
            }
            Ok(it) if it.rules.encodes_payloads() => {
                return Ok(Some(Err(format!("a rule of schema {} encodes it", it.id))));
            }
            Ok(it) => it,
        };
        let decoded = framed.open(it.format).and_then(|(path, payload)| {
            let message = if matches!(path[..], [] | [0]) { None } else { it.schema.record_name(&path) };
            let json = match self.keeps_field_names {
                true => it.schema.to_json_as_declared(&path, payload, style(it.format))?,
                false => it.schema.to_json(&path, payload, style(it.format))?,
            };
            Ok((it.format, Decoded { id: it.id, message, json }))
        });
        if may_be_number && decoded.is_err() && it.subject != Some(part.subject(topic)) {
            return Ok(None);
        }
        Ok(Some(decoded.map_err(|why| format!("it does not fit schema {}: {why}", it.id))))
    }

    async fn by_id(&mut self, id: SchemaId, subject: String) -> Lookup {
        let key = (id, subject);
        if let Some(known) = self.by_id.get(&key).filter(|_| self.since.elapsed() < FRESH) {
            return known.clone();
        }
        match self.registry.bundle(id, &key.1).await {
            Err(error) if error.status >= 500 => Err(error),
            found => self.keep(key, found),
        }
    }

    fn keep(&mut self, key: (SchemaId, String), found: Result<Bundle, RegistryError>) -> Lookup {
        if self.bytes > KEPT_BYTES || self.since.elapsed() >= FRESH {
            (self.by_id, self.chosen, self.bytes, self.since) =
                (HashMap::new(), HashMap::new(), 0, Instant::now());
        }
        // An import can put another schema at the id of one that was deleted permanently.
        let guid = found.as_ref().ok().map(|it| &it.entry.guid);
        if self.by_id.get(&key).is_some_and(|known| known.as_ref().ok().map(|it| &it.guid) != guid) {
            self.by_id.remove(&key);
        }
        let parse = || {
            self.bytes += LEAST_BYTES;
            let bundle = found?;
            let (id, text, references) = (id_of(&bundle), &bundle.entry.schema, &bundle.references);
            let invalid = |why: &str| RegistryError::invalid(format!("schema {id} is not valid: {why}"));
            let format =
                Format::named(bundle.entry.format()).ok_or_else(|| invalid("its type is not known"))?;
            let schema = format
                .parse(SchemaSource { text, references, is_new: false })
                .map_err(|it| invalid(&it.0))?;
            // Two large schemas, as of a key and its value, must not displace each other with each record.
            self.bytes += schema.bytes().min(KEPT_BYTES / 3);
            Ok(Rc::new(Encoder {
                id,
                version: bundle.entry.version,
                guid: bundle.entry.guid,
                subject: bundle.entry.subject,
                is_text: serde_json::from_str(text).is_ok_and(|it| is_text(&it)),
                format,
                schema,
                rules: bundle.entry.rule_set.unwrap_or_default(),
            }))
        };
        self.by_id.entry(key).or_insert_with(parse).clone()
    }
}

impl Encoder {
    /// The bytes that a serializer would write. `message` names a Protobuf message other than the first. A text that is no
    /// value of the schema is also tried as a string, as keys are mostly given.
    pub fn encode(
        &self,
        json: &[u8],
        message: Option<&str>,
        part: RecordPart,
        style: Unions,
    ) -> Result<Vec<u8>, RegistryError> {
        let misfit = |why: &str| self.misfit(part, why);
        if self.rules.changes_values() {
            return Err(misfit(
                "that has rules which change or encrypt values, and only Confluent's serializers run them",
            ));
        }
        let json =
            str::from_utf8(json).map_err(|_| misfit("it is not UTF-8"))?.trim_start_matches('\u{feff}');
        let path = message.map(|it| {
            self.schema.message_named(it).ok_or_else(|| misfit(&format!("that has no message {it}")))
        });
        let path = path.transpose()?.unwrap_or_default();
        let may_be_text = (self.is_text || !json.trim_start().starts_with(['{', '[']))
            && (part == RecordPart::Key || self.format == Format::Avro);
        let encode = |json: &str| self.schema.encode_as(&path, json, style);
        let payload = encode(json).or_else(|why| match may_be_text && style == Unions::Plain {
            true => encode(&serde_json::json!(json).to_string()).map_err(|_| why),
            false => Err(why),
        });
        Ok([frame_prefix(self.id, self.format, &path), payload.map_err(|why| misfit(&why.0))?].concat())
    }

    /// As [`Self::encode`], for the content of a JSON string. It is read as JSON only if the schema takes no such
    /// string, or is a JSON schema that may mean a document: many of those name no type.
    pub(crate) fn encode_string(
        &self,
        text: &[u8],
        message: Option<&str>,
        part: RecordPart,
    ) -> Result<Vec<u8>, RegistryError> {
        let (content, as_json) =
            (String::from_utf8_lossy(text), || self.encode(text, message, part, Unions::Plain));
        if self.format == Format::Protobuf
            || self.rules.changes_values()
            || message.is_some()
            || (self.format == Format::Json && !self.is_text && json::is_document(&content))
        {
            return as_json();
        }
        match self.schema.encode_as(&[], &Value::from(content).to_string(), Unions::Plain) {
            Ok(payload) => Ok([frame_prefix(self.id, self.format, &[]), payload].concat()),
            Err(why) if self.is_text => Err(self.misfit(part, &why.0)),
            Err(_) => as_json(),
        }
    }

    fn misfit(&self, part: RecordPart, why: &str) -> RegistryError {
        RegistryError::invalid(format!("the {} does not fit schema {}: {why}", part.name(), self.id))
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match &*text.to_lowercase() {
            "none" => Ok(Self::None),
            "latest" => Ok(Self::Latest),
            id => id
                .parse()
                .map(Self::Id)
                .map_err(|_| format!("'{text}' is not latest, none or the id of a schema")),
        }
    }
}

/// Avro and JSON Schema say this in the same way.
fn is_text(schema: &Value) -> bool {
    match schema {
        Value::Array(types) => types.iter().all(|it| it == "null" || is_text(it)),
        Value::Object(_) => is_text(&schema["type"]),
        name => name == "string",
    }
}

fn id_of(bundle: &Bundle) -> u32 {
    bundle.entry.id.unwrap_or_default() as u32
}
