//! Parses stored schemas with their references, and keeps the results within a limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

use milena_schema_formats::{Form, Format, Invalid, Schema, SchemaSource};

use crate::stored::Content;
use crate::{Registry, Version, subject};

/// Most schemas that one may refer to, directly or not.
const MAX_REFERENCES: usize = 1_000;
/// Most bytes of these.
const MAX_REFERENCED_BYTES: usize = 8 << 20;
/// Most memory of the parsed schemas that are kept. The newest one stays even if it is larger.
pub(crate) const KEPT_BYTES: usize = 96 << 20;
/// What the smallest schema counts for.
const LEAST_BYTES: usize = 2 << 10;

/// The schemas that were parsed lately.
#[derive(Default)]
pub struct ParsedSchemas(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    /// By the address of the content.
    schemas: BTreeMap<usize, Arc<Parsed>>,
    /// The oldest first. Holding a content keeps its address from being used again.
    order: VecDeque<Arc<Content>>,
    bytes: usize,
}

pub(crate) struct Parsed {
    pub format: Format,
    pub schema: Box<dyn Schema>,
    pub bytes: usize,
}

impl ParsedSchemas {
    /// The digest of a version in a form. Only the first question parses it.
    pub(crate) fn digest(&self, registry: &Registry, version: &Version, form: Form) -> Option<u64> {
        let print = || match self.of(registry, version) {
            Ok(it) => Some(it.schema.print(form)),
            // An import may still bring a missing reference. Any other fault stays.
            Err(_) => references(registry, version.context(), &version.content).ok().map(|_| String::new()),
        };
        version.digests.get(form, print)
    }

    pub(crate) fn of(&self, registry: &Registry, version: &Version) -> Result<Arc<Parsed>, Invalid> {
        let address = |content: &Arc<Content>| Arc::as_ptr(content).addr();
        if let Some(known) = self.0.lock().unwrap().schemas.get(&address(&version.content)) {
            return Ok(Arc::clone(known));
        }
        let parsed = Arc::new(Parsed::new(registry, version.context(), &version.content, false)?);
        let kept = &mut *self.0.lock().unwrap();
        if kept.schemas.insert(address(&version.content), Arc::clone(&parsed)).is_none() {
            kept.order.push_back(Arc::clone(&version.content));
            kept.bytes += parsed.bytes;
        }
        while kept.order.len() > 1
            && let Some(oldest) = kept.order.pop_front_if(|_| kept.bytes > KEPT_BYTES)
        {
            kept.bytes -= kept.schemas.remove(&address(&oldest)).map_or(0, |it| it.bytes);
        }
        Ok(parsed)
    }
}

impl Parsed {
    pub fn new(registry: &Registry, context: &str, content: &Content, is_new: bool) -> Result<Self, Invalid> {
        let unknown = || Invalid(format!("the type {:.40} is not AVRO, PROTOBUF or JSON", content.format));
        let format = Format::named(&content.format).ok_or_else(unknown)?;
        let references = &references(registry, context, content)?;
        let schema = format.parse(SchemaSource { text: &content.text, references, is_new })?;
        let bytes = LEAST_BYTES + content.text.len() + schema.bytes();
        Ok(Self { format, schema, bytes })
    }
}

/// Names and texts of all that a schema refers to, each after its own references. Of two with one name the first counts.
pub(crate) fn references(
    registry: &Registry,
    context: &str,
    content: &Content,
) -> Result<Vec<(String, String)>, Invalid> {
    let (mut found, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
    let mut open = vec![(None, context, content.references.iter())];
    while let Some((own, context, rest)) = open.last_mut() {
        let Some(next) = rest.find(|it| seen.insert(&it.name)) else {
            found.extend(own.take());
            open.pop();
            continue;
        };
        let version = registry.version(&subject::within(context, &next.subject), next.version);
        let version = version.ok_or_else(|| missing(&next.subject, next.version))?;
        bytes += version.content.text.len();
        if seen.len() > MAX_REFERENCES || bytes > MAX_REFERENCED_BYTES {
            return Err(Invalid(format!(
                "it refers to more than {MAX_REFERENCES} schemas, or to more than 8 MiB"
            )));
        }
        let own = (next.name.clone(), version.content.text.clone());
        open.push((Some(own), version.context(), version.content.references.iter()));
    }
    Ok(found)
}

pub(crate) fn missing(subject: &str, version: i32) -> Invalid {
    Invalid(format!("No schema reference found for subject \"{subject}\" and version {version}"))
}
