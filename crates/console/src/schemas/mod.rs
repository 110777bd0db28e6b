//! Schemas from the cluster's registry, or from another one. Any producer chooses the ids, so
//! lookups and the cache are bounded.

mod cache;
mod registry;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use milena_registry_client::{Entry, RegistryClient, RegistryError};
use milena_schema_formats::{AvroSchema, ProtobufSchema, SchemaId, Undecodable};

pub use registry::SchemaRegistry;

use crate::http::url;
use crate::visit::Visit;
use cache::Cache;

/// Longest wait for a schema with its references. The next request goes on with those that have arrived.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Time after which a schema is fetched again: a registry that is set up anew gives the same ids to other schemas.
const FRESH: Duration = Duration::from_secs(60);
/// Time after which a failed lookup is repeated.
const RETRY: Duration = Duration::from_secs(10);
/// Failed lookups after which a request makes no further ones.
const FAILURES: usize = 16;

pub(crate) enum Schema {
    Avro(AvroSchema),
    Json,
    Protobuf(ProtobufSchema),
}

/// What a payload is decoded for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Display,
    /// As displayed, and with the fields that Protobuf leaves out because they have their default.
    Filter,
    /// Times stay numbers.
    Export,
}

/// A schema with its place in the registry.
pub(crate) struct Registered {
    pub schema: Schema,
    pub subject: Option<String>,
    /// The address of its page. Only the cluster's own registry has pages.
    pub page: Option<String>,
}

impl Schema {
    fn parse(entry: &Entry, references: Vec<(String, String)>) -> Result<Self, Undecodable> {
        match entry.format() {
            _ if entry.rule_set.as_ref().is_some_and(|it| it.encodes_payloads()) => {
                Err(Undecodable("a rule of the schema encrypts or encodes the payload"))
            }
            "JSON" => Ok(Self::Json),
            "PROTOBUF" => ProtobufSchema::parse_named(&entry.schema, &references).map(Self::Protobuf),
            "AVRO" => {
                AvroSchema::parse(&entry.schema, &Vec::from_iter(references.into_iter().map(|it| it.1)))
                    .map(Self::Avro)
            }
            _ => Err(Undecodable("the schema is not of Avro, JSON Schema or Protobuf")),
        }
    }

    /// The name of the format, and the payload as JSON. `in_header` is what follows the id if that is in a header: for
    /// Protobuf, the path to the message's type.
    pub fn decode(
        &self,
        in_header: Option<&[u8]>,
        payload: &[u8],
        purpose: Purpose,
    ) -> Result<(&'static str, String), Undecodable> {
        let shows_times = purpose != Purpose::Export;
        Ok(match (self, in_header) {
            (Self::Avro(it), _) if shows_times => ("Avro", it.decode_with_times(payload)?),
            (Self::Avro(it), _) => ("Avro", it.decode(payload)?),
            (Self::Protobuf(it), path) => {
                let it = it.showing_times(shows_times);
                let it = if purpose == Purpose::Filter { it.showing_defaults() } else { it };
                ("Protobuf", path.map_or_else(|| it.decode(payload), |path| it.decode_at(path, payload))?)
            }
            (Self::Json, _) => (
                "JSON Schema",
                str::from_utf8(payload).map_err(|_| Undecodable("it is not text"))?.to_owned(),
            ),
        })
    }
}

type SchemaLookup = Result<Rc<Registered>, String>;

/// What the registry has answered lately.
#[derive(Default)]
pub(crate) struct SchemaCache {
    /// By id and subject; in the cluster's own registry also by user.
    schemas: Cache<(SchemaId, String), SchemaLookup>,
}

/// The lookups of one request.
pub(crate) struct Schemas<'a> {
    registry: RegistryClient,
    cache: &'a SchemaCache,
    /// Of certain ids, and of guessed ones.
    failures: [Cell<usize>; 2],
    /// The viewer, if the registry is the cluster's own.
    user: Option<&'a str>,
}

impl<'a> Schemas<'a> {
    pub fn new(visit: &Visit<'a>) -> Self {
        let user = visit.has_own_registry().then_some(&*visit.session.user);
        Self { registry: visit.registry(), cache: &visit.site.schemas, user, failures: Default::default() }
    }

    /// Looks up a schema. The subject tells the registry in which of its contexts the id counts.
    pub async fn load(&self, id: SchemaId, subject: &str, is_guess: bool) {
        let (key, failed) = (self.key(id, subject), &self.failures[usize::from(is_guess)]);
        if self.cache.schemas.fresh(&key).is_some() || failed.get() >= FAILURES {
            return;
        }
        let (found, lasts, failures) = match tokio::time::timeout(TIMEOUT, self.look_up(id, subject)).await {
            Ok(Ok(schema)) => (Ok(Rc::new(schema)), FRESH, 0),
            // Further lookups would wait too.
            Ok(Err(error)) if error.status == 504 => (Err(error.message), RETRY, FAILURES),
            Ok(Err(error)) if error.status == 404 && self.user.is_some() => {
                let why = "no schema registry is configured, and the cluster has no such schema";
                (Err(why.to_owned()), RETRY, 1)
            }
            Ok(Err(error)) => (Err(error.message), RETRY, 1),
            Err(_) => (
                Err("its references are still being fetched; load the page again".to_owned()),
                Duration::ZERO,
                FAILURES,
            ),
        };
        failed.update(|it| it + failures);
        self.cache.schemas.put(key, found, lasts);
    }

    /// What [`Self::load`] has found.
    pub fn get(&self, id: SchemaId, subject: &str) -> SchemaLookup {
        self.cache
            .schemas
            .last(&self.key(id, subject))
            .unwrap_or_else(|| Err("too many lookups have failed".to_owned()))
    }

    async fn look_up(&self, id: SchemaId, subject: &str) -> Result<Registered, RegistryError> {
        let bundle = self.registry.bundle(id, subject).await?;
        let schema = Schema::parse(&bundle.entry, bundle.references)
            .map_err(|it| RegistryError { status: 422, message: it.0.to_owned() })?;
        let Entry { subject, version, deleted, .. } = bundle.entry;
        let place = subject.as_deref().zip(version).filter(|_| self.user.is_some() && deleted != Some(true));
        let page = place.map(|(subject, version)| {
            url("subject", &[("subject", subject), ("version", &version.to_string())])
        });
        Ok(Registered { schema, subject, page })
    }

    fn key(&self, id: SchemaId, subject: &str) -> (SchemaId, String) {
        (id, format!("{subject}\0{}", self.user.unwrap_or_default()))
    }
}
