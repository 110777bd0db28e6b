//! Checks that produced records name a schema of their subject, and on request that they are values of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_config::{NameStrategy, SchemaRules};
use milena_records::{BatchRecords, MAX_RECORD_ERRORS, Prefix, Prefixes, Record};
use milena_schema_formats::{Format, Framed, Invalid, RecordPart, SchemaId};

use crate::parsed::{KEPT_BYTES, Parsed};
use crate::{ParsedSchemas, Registry, Version, subject};

/// The records of a batch that break the rules of their topic. A newer state may have the schemas that they name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Violations {
    pub count: u64,
    /// Of the first ones, the index in the batch and the reason.
    pub records: Vec<(i32, String)>,
}

/// The key or value of a record, and its schema if it names one. As in deserializers, the last header comes first.
#[inline]
pub fn part_of<'a>(record: &Record<'a>, part: RecordPart) -> Option<(&'a [u8], Option<Framed<'a>>)> {
    let bytes = if part == RecordPart::Key { record.key } else { record.value }?;
    let header = (record.headers.len() > 0)
        .then(|| record.headers.filter(|it| it.key == part.header().as_bytes()).last());
    Some((bytes, Framed::of(header.flatten().and_then(|it| it.value), bytes)))
}

/// Checks the records of a batch. A null passes, and so does a soft-deleted version.
pub fn check(
    (registry, parsed): (&Registry, &ParsedSchemas),
    (topic, rules): (&str, SchemaRules),
    batch: &BatchRecords,
) -> Violations {
    let mut parts =
        [(RecordPart::Key, rules.key), (RecordPart::Value, rules.value)].map(|(part, strategy)| {
            Some(PartCheck {
                registry,
                parsed,
                topic,
                part,
                rules,
                strategy: strategy?,
                passed: None,
                found: BTreeMap::new(),
                found_bytes: 0,
            })
        });
    let mut violations = Violations::default();
    for (index, record) in (0..).zip(batch) {
        let reason = match &record {
            Ok(record) => parts.iter_mut().flatten().find_map(|it| it.record(record).err()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(reason) = reason {
            violations.count += 1;
            violations
                .records
                .extend((violations.records.len() < MAX_RECORD_ERRORS).then_some((index, reason)));
        }
    }
    violations
}

/// Whether the prefixes of a batch show that [`check`] would pass it.
pub fn passes_by_prefixes(
    registry: &Registry,
    (topic, rules): (&str, SchemaRules),
    prefixes: &Prefixes,
) -> bool {
    let passes = |part: RecordPart, found: Option<&[Prefix]>| {
        let subject = registry.without_alias(part.subject(topic));
        let is_known = |it: &Prefix| {
            milena_schema_formats::framed(it).is_some_and(|(id, _)| registry.has_id(&subject, id as i32))
        };
        !prefixes.may_have_header(part.header()) && found.is_some_and(|all| all.iter().all(is_known))
    };
    !rules.needs_parsing()
        && (rules.key.is_none() || passes(RecordPart::Key, prefixes.of_keys()))
        && (rules.value.is_none() || passes(RecordPart::Value, prefixes.of_values()))
}

/// Checks the keys, or the values, of one batch.
struct PartCheck<'a> {
    registry: &'a Registry,
    parsed: &'a ParsedSchemas,
    topic: &'a str,
    part: RecordPart,
    rules: SchemaRules,
    strategy: NameStrategy,
    /// The last id that has passed, if nothing else of a record counts.
    passed: Option<SchemaId>,
    /// By id, or `None` for the subject's latest version. A schema that does not parse is tried once.
    found: BTreeMap<Option<SchemaId>, Result<Arc<Parsed>, Invalid>>,
    found_bytes: usize,
}

impl<'a> PartCheck<'a> {
    #[inline]
    fn record(&mut self, record: &Record<'_>) -> Result<(), String> {
        let checked = match part_of(record, self.part) {
            None => return Ok(()),
            Some((_, Some(framed))) if Some(framed.id) == self.passed => return Ok(()),
            Some((_, Some(framed))) => self.framed(framed),
            Some((bytes, None)) => self.unframed(bytes),
        };
        checked.map_err(|why| format!("the {} {why:.500}", self.part.name()))
    }

    fn framed(&mut self, framed: Framed<'_>) -> Result<(), String> {
        let id = framed.id;
        if !self.rules.needs_parsing() {
            return self.version(id, Some(self.part.subject(self.topic))).map(|_| self.passed = Some(id));
        }
        if !self.found.contains_key(&Some(id)) {
            let subject = (self.strategy == NameStrategy::Topic).then(|| self.part.subject(self.topic));
            if self.found_bytes > KEPT_BYTES {
                return Err(
                    "is in a batch whose schemas take too much memory together; send smaller batches"
                        .to_owned(),
                );
            }
            let parsed = self.parsed.of(self.registry, self.version(id, subject)?);
            self.found_bytes += parsed.as_ref().map_or(0, |it| it.bytes);
            self.found.insert(Some(id), parsed);
        }
        let parsed = self.found[&Some(id)]
            .as_ref()
            .map_err(|why| format!("names schema {id}, which is not valid: {why}"))?;
        let misfit = |why| format!("does not fit schema {id}: {why}");
        let (message, payload) = framed.open(parsed.format).map_err(misfit)?;
        if self.strategy != NameStrategy::Topic {
            let name = parsed
                .schema
                .record_name(&message)
                .ok_or_else(|| format!("names no record of schema {id}"))?;
            let subject =
                if self.strategy == NameStrategy::Record { name } else { format!("{}-{name}", self.topic) };
            self.version(id, Some(subject))?;
        }
        if self.rules.checks_payloads {
            parsed.schema.check(&message, payload).map_err(misfit)
        } else {
            Ok(())
        }
    }

    /// Plain JSON is checked against the latest version.
    fn unframed(&mut self, bytes: &[u8]) -> Result<(), String> {
        let subject = || self.registry.without_alias(self.part.subject(self.topic));
        if !self.found.contains_key(&None) {
            let latest = self.registry.live(&subject()).next();
            let latest =
                latest.filter(|it| self.rules.checks_payloads && it.content.format == Format::Json.name());
            let latest =
                latest.ok_or("has no schema id; write it with the serializer of a schema registry")?;
            self.found.insert(None, self.parsed.of(self.registry, latest));
        }
        let checked = self.found[&None].clone().and_then(|it| it.schema.check(&[], bytes));
        checked.map_err(|why| format!("does not fit the latest schema of {}: {why}", subject()))
    }

    /// A version with this id in a subject, or else in the default context.
    fn version(&self, id: SchemaId, subject: Option<String>) -> Result<&'a Version, String> {
        let subject = subject.map(|it| self.registry.without_alias(it));
        let fits = |it: &&Version| {
            subject.as_ref().map_or(it.context() == subject::DEFAULT, |name| **name == *it.subject)
        };
        let found = match id {
            SchemaId::Number(id) => self.registry.with_id(id as i32).find(fits),
            SchemaId::Guid(guid) => self.registry.with_guid(u128::from_be_bytes(guid)).find(fits),
        };
        let place = || subject.as_ref().map_or("the registry".to_owned(), |it| format!("subject {it}"));
        found.ok_or_else(|| format!("names schema {id}, which is not in {}", place()))
    }
}
