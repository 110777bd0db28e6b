//! Schemas from the cluster's registry, or from another one. Any producer chooses the ids, so
//! lookups and the cache are bounded.

mod built_in;
mod cache;
mod registry;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use milena_client::Client;
use milena_formats::{AvroSchema, ProtobufSchema, SchemaId, Undecodable};
use serde_json::Value;

pub use registry::SchemaRegistry;

use crate::visit::Visit;
use cache::Cache;
use registry::LookupError;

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

impl Schema {
    /// The name of the format, and the payload as JSON. `in_header` is what follows the id if that is in a header: for
    /// Protobuf, the path to the message's type.
    pub fn decode(
        &self,
        in_header: Option<&[u8]>,
        payload: &[u8],
    ) -> Result<(&'static str, String), Undecodable> {
        Ok(match (self, in_header) {
            (Self::Avro(it), _) => ("Avro", it.decode(payload)?),
            (Self::Protobuf(it), None) => ("Protobuf", it.decode(payload)?),
            (Self::Protobuf(it), Some(path)) => ("Protobuf", it.decode_at(path, payload)?),
            (Self::Json, _) => (
                "JSON Schema",
                str::from_utf8(payload).map_err(|_| Undecodable("it is not text"))?.to_owned(),
            ),
        })
    }
}

type SchemaLookup = Result<Rc<Schema>, String>;

/// What the registry has answered lately.
#[derive(Default)]
pub(crate) struct SchemaCache {
    /// By id and subject; in the cluster's own registry also by user.
    schemas: Cache<(SchemaId, String), SchemaLookup>,
    /// By path.
    references: Cache<String, Rc<Value>>,
}

/// The lookups of one request.
pub(crate) struct Schemas<'a> {
    registry: Option<&'a SchemaRegistry>,
    cache: &'a SchemaCache,
    failures: Cell<usize>,
    client: &'a Client,
    user: &'a str,
}

impl<'a> Schemas<'a> {
    pub fn new(visit: &Visit<'a>) -> Self {
        let (registry, cache) = (visit.site.options.registry.as_ref(), &visit.site.schemas);
        Self { registry, cache, client: visit.client, user: &visit.session.user, failures: Cell::new(0) }
    }

    /// Looks up a schema. The subject tells the registry in which of its contexts the id counts.
    pub async fn load(&self, id: SchemaId, subject: &str) {
        let key = self.key(id, subject);
        if self.cache.schemas.fresh(&key).is_some() || self.failures.get() >= FAILURES {
            return;
        }
        let lookup = match self.registry {
            Some(registry) => registry.schema(id, subject, &self.cache.references).boxed_local(),
            None => built_in::schema(self.client, id, subject).boxed_local(),
        };
        let (found, lasts, failures) = match tokio::time::timeout(TIMEOUT, lookup).await {
            Ok(Ok(schema)) => (Ok(Rc::new(schema)), FRESH, 0),
            Ok(Err(error @ LookupError::Silent)) => (Err(error.to_string()), RETRY, FAILURES),
            Ok(Err(error)) => (Err(error.to_string()), RETRY, 1),
            Err(_) => (
                Err("its references are still being fetched; load the page again".to_owned()),
                Duration::ZERO,
                FAILURES,
            ),
        };
        self.failures.update(|it| it + failures);
        self.cache.schemas.put(key, found, lasts);
    }

    /// What [`Self::load`] has found.
    pub fn get(&self, id: SchemaId, subject: &str) -> SchemaLookup {
        self.cache
            .schemas
            .last(&self.key(id, subject))
            .unwrap_or_else(|| Err("too many lookups have failed".to_owned()))
    }

    fn key(&self, id: SchemaId, subject: &str) -> (SchemaId, String) {
        (id, format!("{subject}\0{}", if self.registry.is_none() { self.user } else { "" }))
    }
}
