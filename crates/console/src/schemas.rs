//! Schemas from a registry with Confluent's API. Any producer chooses the ids, so lookups and the cache are bounded.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use milena_fetch::{FetchError, WebFolder};
use milena_formats::{AvroSchema, ProtobufSchema, Undecodable};
use serde_json::Value;

/// Longest wait for a schema with its references.
const PATIENCE: Duration = Duration::from_secs(3);
/// Time after which a failed lookup is repeated.
const RETRY: Duration = Duration::from_secs(10);
/// Most schemas that are kept.
const KEPT: usize = 256;
/// Most schemas that one schema may refer to, directly or not.
const REFERENCES: usize = 64;
/// Failed lookups after which a request makes no further ones.
const FAILURES: usize = 16;

/// A schema registry.
pub struct SchemaRegistry {
    folder: WebFolder,
    authorization: Option<String>,
}

pub(crate) enum Schema {
    Avro(AvroSchema),
    Json,
    Protobuf(ProtobufSchema),
}

impl Schema {
    /// The name of the format, and the payload as JSON.
    pub fn decode(&self, payload: &[u8]) -> Result<(&'static str, String), Undecodable> {
        Ok(match self {
            Self::Avro(it) => ("Avro", it.decode(payload)?),
            Self::Protobuf(it) => ("Protobuf", it.decode(payload)?),
            Self::Json => (
                "JSON Schema",
                str::from_utf8(payload).map_err(|_| Undecodable("it is not text"))?.to_owned(),
            ),
        })
    }
}

impl SchemaRegistry {
    /// The registry at `url`; `user` is `name:password`.
    pub fn new(url: &str, user: Option<&str>) -> Result<Self, &'static str> {
        // The address is not repeated: it may contain a password.
        let folder = WebFolder::new(url).map_err(|_| "the schema registry needs an address as http://HOST:PORT or https://HOST, without a user; https needs trusted certificates")?;
        Ok(Self { folder, authorization: user.map(|it| format!("Basic {}", BASE64_STANDARD.encode(it))) })
    }

    async fn get(&self, path: &str) -> Result<Value, String> {
        let body = self.folder.get(path, self.authorization.clone()).await.map_err(|error| match error {
            FetchError::Status { status, .. } => format!("the registry answers {status}"),
            error => format!("the registry cannot be read: {error}"),
        })?;
        serde_json::from_slice(&body).map_err(|_| "the registry does not answer with JSON".to_owned())
    }

    async fn schema(&self, id: u32) -> Result<Schema, String> {
        let root = self.get(&format!("schemas/ids/{id}")).await?;
        let parsed = match root["schemaType"].as_str() {
            Some("JSON") => Ok(Schema::Json),
            Some("PROTOBUF") => {
                ProtobufSchema::parse(text(&root), &self.references(&root).await?).map(Schema::Protobuf)
            }
            _ => AvroSchema::parse(text(&root), &self.references(&root).await?).map(Schema::Avro),
        };
        parsed.map_err(|it| it.0.to_owned())
    }

    async fn references(&self, root: &Value) -> Result<Vec<String>, String> {
        let (mut open, mut seen, mut texts) = (reference_paths(root), BTreeSet::new(), Vec::new());
        while let Some(path) = open.pop() {
            if !seen.insert(path.clone()) {
                continue;
            }
            if seen.len() > REFERENCES {
                return Err(format!("the schema has more than {REFERENCES} references"));
            }
            let schema = self.get(&path).await?;
            open.extend(reference_paths(&schema));
            texts.push(text(&schema).to_owned());
        }
        Ok(texts)
    }
}

fn text(schema: &Value) -> &str {
    schema["schema"].as_str().unwrap_or_default()
}

fn reference_paths(schema: &Value) -> Vec<String> {
    let path = |it: &Value| {
        let subject: String = form_urlencoded::byte_serialize(it["subject"].as_str()?.as_bytes()).collect();
        Some(format!("subjects/{}/versions/{}", subject.replace('+', "%20"), it["version"].as_i64()?))
    };
    schema["references"].as_array().into_iter().flatten().filter_map(path).collect()
}

type SchemaLookup = Result<Rc<Schema>, String>;

/// The results of lookups by schema id, with their time.
pub(crate) type SchemaCache = RefCell<HashMap<u32, (Instant, SchemaLookup)>>;

/// The lookups of one request.
pub(crate) struct Schemas<'a> {
    registry: Option<&'a SchemaRegistry>,
    cache: &'a SchemaCache,
    failures: Cell<usize>,
}

impl<'a> Schemas<'a> {
    pub fn new(registry: Option<&'a SchemaRegistry>, cache: &'a SchemaCache) -> Self {
        Self { registry, cache, failures: Cell::new(0) }
    }

    /// Looks up the schema of a key or value, if it names one.
    pub async fn load(&self, bytes: Option<&[u8]>) {
        let (Some(registry), Some((id, _))) = (self.registry, bytes.and_then(milena_formats::framed)) else {
            return;
        };
        let is_known =
            self.cache.borrow().get(&id).is_some_and(|(at, found)| found.is_ok() || at.elapsed() < RETRY);
        if is_known || self.failures.get() >= FAILURES {
            return;
        }
        let found =
            tokio::time::timeout(PATIENCE, Box::pin(registry.schema(id))).await.unwrap_or_else(|_| {
                self.failures.set(FAILURES);
                Err("the registry does not answer in time".to_owned())
            });
        self.failures.update(|it| it + usize::from(found.is_err()));
        let mut cache = self.cache.borrow_mut();
        if cache.len() >= KEPT {
            // Failures go first, then the oldest schema.
            let least = cache.iter().min_by_key(|(_, (at, found))| (found.is_ok(), *at)).map(|(id, _)| *id);
            cache.retain(|id, _| Some(*id) != least);
        }
        cache.insert(id, (Instant::now(), found.map(Rc::new)));
    }

    /// What [`Self::load`] has found.
    pub fn get(&self, id: u32) -> SchemaLookup {
        match (self.registry, self.cache.borrow().get(&id)) {
            (None, _) => Err("no schema registry is configured".to_owned()),
            (_, None) => Err("too many lookups have failed".to_owned()),
            (_, Some((_, found))) => found.clone(),
        }
    }
}
