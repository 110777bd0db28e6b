//! Reads a schema with its references: from a cluster at once, from another registry as Confluent's deserializers do.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures_util::future::{LocalBoxFuture, join_all};
use milena_registry::entry::{Bundle, Entry};
use milena_schema_formats::SchemaId;

use crate::client::encoded;
use crate::{RegistryClient, RegistryError, subject_path};

/// Most schemas that one schema may refer to, directly or not.
const REFERENCES: usize = 64;
/// References that are fetched at the same time.
const AT_ONCE: usize = 6;
/// Time after which a reference is fetched again.
const FRESH: Duration = Duration::from_secs(60);

/// The latest references by their paths. A lookup that its caller has given up goes on with these.
pub(crate) type KeptReferences = Mutex<VecDeque<(String, Instant, Entry)>>;

type Found<T> = Result<T, RegistryError>;

/// A schema's reference to another one.
struct Link {
    /// By which the schema imports it.
    name: String,
    /// With its context.
    subject: String,
    path: String,
}

impl RegistryClient {
    /// Reads a schema with its references. The subject says in which context an id counts.
    pub fn bundle(&self, id: SchemaId, subject: &str) -> LocalBoxFuture<'_, Result<Bundle, RegistryError>> {
        let kind = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
        let (path, query) = (format!("/schemas/{kind}/{id}"), format!("subject={}", encoded(subject)));
        Box::pin(async move {
            let Some(kept) = self.kept_references() else {
                return self.call("GET", &format!("{path}/milena-bundle?{query}"), "").await;
            };
            let SchemaId::Number(id) = id else { return self.complete(self.entry(&path).await?, kept).await };
            let mut entry = Entry { id: Some(id as i32), ..self.entry_with(&path, &query).await? };
            // References share the context of their schema's subject, which older registries do not send.
            if entry.subject.is_none() && !entry.references.is_empty() {
                entry.subject = match self
                    .call::<Vec<String>>("GET", &format!("{path}/subjects?{query}&deleted=true"), "")
                    .await
                {
                    // A registry without this route has no contexts either.
                    Err(error) if error.status < 500 => None,
                    subjects => subjects?.into_iter().next(),
                };
            }
            self.complete(entry, kept).await
        })
    }

    /// As [`Self::bundle`], for a version of a subject, by default the latest.
    pub(crate) async fn bundle_of(&self, subject: &str, version: Option<i32>) -> Found<Bundle> {
        let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
        let path = format!("{}/versions/{version}", subject_path("/subjects", subject));
        match self.kept_references() {
            Some(kept) => self.complete(self.entry(&path).await?, kept).await,
            None => self.call("GET", &format!("{path}/milena-bundle"), "").await,
        }
    }

    async fn complete(&self, entry: Entry, kept: &KeptReferences) -> Found<Bundle> {
        let (mut open, mut seen, mut fetched) = (links(&entry), BTreeSet::new(), BTreeMap::new());
        while !open.is_empty() {
            let mut wanted = std::mem::take(&mut open);
            wanted.retain(|it| seen.insert(it.path.clone()));
            if seen.len() > REFERENCES {
                return Err(RegistryError::invalid(format!(
                    "the schema has more than {REFERENCES} references"
                )));
            }
            for some in wanted.chunks(AT_ONCE) {
                for (link, found) in
                    some.iter().zip(join_all(some.iter().map(|it| self.follow(it, kept))).await)
                {
                    open.extend(links(fetched.entry(link.path.clone()).or_insert(found?)));
                }
            }
        }
        let mut references = Vec::new();
        order(&entry, &fetched, &mut BTreeSet::new(), &mut references);
        Ok(Bundle { entry, references })
    }

    async fn follow(&self, link: &Link, kept: &KeptReferences) -> Found<Entry> {
        if let Some(known) =
            kept.lock().unwrap().iter().find(|it| it.0 == link.path && it.1.elapsed() < FRESH)
        {
            return Ok(known.2.clone());
        }
        // Old records still need a subject that has been deleted. A missing one must not look like a missing schema.
        let found = self.entry_with(&link.path, "deleted=true").await;
        let mut entry = found.map_err(|it| match it.status {
            404 => RegistryError::invalid(format!("reference {}: {}", link.subject, it.message)),
            _ => it,
        })?;
        entry.subject =
            entry.subject.filter(|it| context(it).is_some()).or_else(|| Some(link.subject.clone()));
        let mut kept = kept.lock().unwrap();
        kept.push_front((link.path.clone(), Instant::now(), entry.clone()));
        kept.truncate(4 * REFERENCES);
        Ok(entry)
    }

    /// Asks again without the query if nothing is found. A subject need not be named after its topic; Confluent's
    /// registry then takes the id of its default context by itself, and others answer 404.
    async fn entry_with(&self, path: &str, query: &str) -> Found<Entry> {
        match self.find(&format!("{path}?{query}")).await? {
            Some(entry) => Ok(entry),
            None => self.entry(path).await,
        }
    }
}

/// Lists names and texts of the references, each after its own. If two have the same name, the first counts.
fn order(
    entry: &Entry,
    fetched: &BTreeMap<String, Entry>,
    seen: &mut BTreeSet<String>,
    named: &mut Vec<(String, String)>,
) {
    for link in links(entry) {
        // The limit also bounds the depth: many names can lead to one path.
        if let Some(found) = fetched.get(&link.path)
            && seen.len() < 4 * REFERENCES
            && seen.insert(link.name.clone())
        {
            order(found, fetched, seen, named);
            named.push((link.name, found.schema.clone()));
        }
    }
}

/// A reference without a context is in that of its schema.
fn links(entry: &Entry) -> Vec<Link> {
    Vec::from_iter(entry.references.iter().filter_map(|it| {
        let subject = match (context(&it.subject), entry.subject.as_deref().and_then(context)) {
            (None, Some(context)) => format!(":.{context}:{}", it.subject),
            _ => it.subject.clone(),
        };
        let path = format!("{}/versions/{}", subject_path("/subjects", &subject), it.version?);
        Some(Link { name: if it.name.is_empty() { &path } else { &it.name }.clone(), subject, path })
    }))
}

/// The context of a subject of the form `:.CONTEXT:NAME`.
fn context(subject: &str) -> Option<&str> {
    Some(subject.strip_prefix(":.")?.split_once(':')?.0)
}
