//! Asks a registry for a schema and its references, as Confluent's deserializers do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::future::join_all;
use milena_fetch::{FetchError, WebFolder};
use milena_formats::{AvroSchema, ProtobufSchema, SchemaId};
use serde_json::Value;

use super::cache::Cache;
use super::{FRESH, Schema};

/// Longest wait for one answer.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Most schemas that one schema may refer to, directly or not.
const REFERENCES: usize = 64;
/// References that are fetched at the same time.
const AT_ONCE: usize = 6;

pub(super) const ENCODED: &str = "a rule of the schema encrypts or encodes the payload";

/// A schema registry.
pub struct SchemaRegistry {
    folder: WebFolder,
    authorization: Option<String>,
}

pub(super) enum LookupError {
    /// Further lookups would wait too.
    Silent,
    /// The status of the answer.
    Refused(String),
    Other(String),
}

impl fmt::Display for LookupError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => formatter.write_str("the registry does not answer in time"),
            Self::Refused(status) => write!(formatter, "the registry answers {status}"),
            Self::Other(why) => formatter.write_str(why),
        }
    }
}

type Found<T> = Result<T, LookupError>;

/// A schema's reference to another one.
struct Reference {
    /// By which the schema imports it.
    name: String,
    /// With its context.
    subject: String,
    path: String,
}

impl SchemaRegistry {
    /// The registry at `url`; `user` is `name:password`.
    pub fn new(url: &str, user: Option<&str>) -> Result<Self, &'static str> {
        // The address is not repeated: it may contain a password.
        let folder = WebFolder::new(url).map_err(|_| "the schema registry needs an address as http://HOST:PORT or https://HOST, without a user; https needs trusted certificates")?;
        Ok(Self { folder, authorization: user.map(|it| format!("Basic {}", BASE64_STANDARD.encode(it))) })
    }

    pub(super) async fn schema(
        &self,
        id: SchemaId,
        subject: &str,
        kept: &Cache<String, Rc<Value>>,
    ) -> Found<Schema> {
        let root = match id {
            SchemaId::Number(_) => {
                self.find(&format!("schemas/ids/{id}"), &format!("subject={}", encoded(subject))).await?
            }
            SchemaId::Guid(_) => self.get(&format!("schemas/guids/{id}")).await?,
        };
        let refusal = |why: &str| LookupError::Other(why.to_owned());
        if root["ruleSet"]["encodingRules"].as_array().into_iter().flatten().any(|it| it["disabled"] != true)
        {
            return Err(refusal(ENCODED));
        }
        let kind = root["schemaType"].as_str().unwrap_or("AVRO");
        match kind {
            "JSON" => return Ok(Schema::Json),
            "AVRO" | "PROTOBUF" => {}
            _ => return Err(refusal("the schema is not of Avro, JSON Schema or Protobuf")),
        }
        let owner = self.owner(&root, id, subject).await?;
        let fetched = self.references(&root, &owner, kept).await?;
        let mut named = Vec::new();
        order(&root, &owner, &fetched, &mut BTreeSet::new(), &mut named);
        let parsed = match kind {
            "PROTOBUF" => ProtobufSchema::parse_named(text(&root), &named).map(Schema::Protobuf),
            _ => {
                let texts: Vec<_> = named.into_iter().map(|it| it.1).collect();
                AvroSchema::parse(text(&root), &texts).map(Schema::Avro)
            }
        };
        parsed.map_err(|it| refusal(it.0))
    }

    /// The subject of a schema, whose context its references share. Older registries do not send it with the schema.
    async fn owner(&self, root: &Value, id: SchemaId, subject: &str) -> Found<String> {
        if let Some(owner) = root["subject"].as_str() {
            return Ok(owner.to_owned());
        } else if matches!(id, SchemaId::Guid(_)) || references_of(root, "").is_empty() {
            return Ok(String::new());
        }
        let owners = match self
            .get(&format!("schemas/ids/{id}/subjects?subject={}&deleted=true", encoded(subject)))
            .await
        {
            // A registry without this endpoint has no contexts either.
            Err(LookupError::Refused(status)) if status.starts_with('4') => Value::Null,
            owners => owners?,
        };
        Ok(owners[0].as_str().unwrap_or_default().to_owned())
    }

    /// All schemas that `root` refers to, directly or not, by path.
    async fn references(
        &self,
        root: &Value,
        owner: &str,
        kept: &Cache<String, Rc<Value>>,
    ) -> Found<BTreeMap<String, Rc<Value>>> {
        let (mut open, mut seen, mut fetched) =
            (references_of(root, owner), BTreeSet::new(), BTreeMap::new());
        while !open.is_empty() {
            let mut wanted = std::mem::take(&mut open);
            wanted.retain(|it| seen.insert(it.path.clone()));
            if seen.len() > REFERENCES {
                return Err(LookupError::Other(format!("the schema has more than {REFERENCES} references")));
            }
            for some in wanted.chunks(AT_ONCE) {
                let answers = join_all(some.iter().map(|it| self.reference(&it.path, kept))).await;
                for (reference, schema) in some.iter().zip(answers) {
                    let schema = schema?;
                    open.extend(references_of(&schema, reference.owner(&schema)));
                    fetched.insert(reference.path.clone(), schema);
                }
            }
        }
        Ok(fetched)
    }

    async fn reference(&self, path: &String, kept: &Cache<String, Rc<Value>>) -> Found<Rc<Value>> {
        if let Some(schema) = kept.fresh(path) {
            return Ok(schema);
        }
        // Old records still need a subject that has been deleted.
        let schema = Rc::new(self.find(path, "deleted=true").await?);
        kept.put(path.clone(), Rc::clone(&schema), FRESH);
        Ok(schema)
    }

    /// Asks again without the query if nothing is found. A subject need not be named after its topic; Confluent's
    /// registry then takes the id of its default context by itself, and others answer 404.
    async fn find(&self, path: &str, query: &str) -> Found<Value> {
        match self.get(&format!("{path}?{query}")).await {
            Err(LookupError::Refused(status)) if status.starts_with("404") => self.get(path).await,
            found => found,
        }
    }

    async fn get(&self, path: &str) -> Found<Value> {
        let answer = tokio::time::timeout(TIMEOUT, self.folder.get(path, self.authorization.clone())).await;
        let body = answer.map_err(|_| LookupError::Silent)?.map_err(|error| match error {
            FetchError::Status { status, .. } => LookupError::Refused(status),
            error => LookupError::Other(format!("the registry cannot be read: {error}")),
        })?;
        serde_json::from_slice(&body)
            .map_err(|_| LookupError::Other("the registry does not answer with JSON".to_owned()))
    }
}

impl Reference {
    /// The subject under which the registry has found it.
    fn owner<'a>(&'a self, schema: &'a Value) -> &'a str {
        schema["subject"].as_str().filter(|it| context(it).is_some()).unwrap_or(&self.subject)
    }
}

/// Lists names and texts of the references, each after its own. If two have the same name, the first counts.
fn order(
    schema: &Value,
    owner: &str,
    fetched: &BTreeMap<String, Rc<Value>>,
    seen: &mut BTreeSet<String>,
    named: &mut Vec<(String, String)>,
) {
    for reference in references_of(schema, owner) {
        // The limit also bounds the depth: many names can lead to one path.
        if let Some(schema) = fetched.get(&reference.path)
            && seen.len() < 4 * REFERENCES
            && seen.insert(reference.name.clone())
        {
            order(schema, reference.owner(schema), fetched, seen, named);
            named.push((reference.name, text(schema).to_owned()));
        }
    }
}

fn text(schema: &Value) -> &str {
    schema["schema"].as_str().unwrap_or_default()
}

/// A reference without a context is in that of the subject `owner`.
fn references_of(schema: &Value, owner: &str) -> Vec<Reference> {
    let reference = |it: &Value| {
        let subject = it["subject"].as_str()?;
        let subject = match (context(subject), context(owner)) {
            (None, Some(context)) => format!(":.{context}:{subject}"),
            _ => subject.to_owned(),
        };
        let version = it["version"].as_i64()?;
        let path = format!("subjects/{}/versions/{version}", encoded(&subject));
        Some(Reference { name: it["name"].as_str().unwrap_or(&path).to_owned(), subject, path })
    };
    schema["references"].as_array().into_iter().flatten().filter_map(reference).collect()
}

/// The context of a subject of the form `:.CONTEXT:NAME`.
fn context(subject: &str) -> Option<&str> {
    Some(subject.strip_prefix(":.")?.split_once(':')?.0)
}

fn encoded(subject: &str) -> String {
    form_urlencoded::byte_serialize(subject.as_bytes()).collect::<String>().replace('+', "%20")
}
