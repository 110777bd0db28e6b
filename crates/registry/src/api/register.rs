//! Adds a version to a subject.

use milena_security::Operation::{Describe, Write};

use super::draft::Draft;
use super::{Call, Recency, Reply};
use crate::content::VERSION_PROPERTY;
use crate::entry::{Entry, to_json};
use crate::settings::{Config, IMPORT};
use crate::stored::Content;
use crate::stored::record::Kind;
use crate::{Code, Refusal, Version, subject};

impl<'a> Call<'a> {
    pub(super) fn register(&mut self, subject: &str) -> Reply {
        subject::check(subject)?;
        self.require(Describe, subject)?;
        let (request, config) =
            (self.registration(subject)?, self.at.registry.config(subject, self.at.policy));
        let draft = self.draft(subject, &request, &config, false)?;
        let has_additions = config.default_metadata.as_ref().or(config.override_metadata.as_ref()).is_some()
            || config.default_rule_set.as_ref().or(config.override_rule_set.as_ref()).is_some();
        let version = match self.known(subject, &request, &draft).filter(|_| !has_additions) {
            Some(known) => known.clone(),
            None if request.id.is_some() || self.at.registry.mode(subject) == IMPORT => {
                self.add_with_id(subject, &request, draft)?
            }
            None => self.add_next(subject, &request, &config, draft)?,
        };
        if self.records.is_empty() {
            self.recency = Recency::Preferred;
        }
        Ok(to_json(&Entry { subject: None, ts: None, deleted: None, ..self.entry(&version)? }))
    }

    /// The request. Without a schema it changes only the metadata or the rules of the latest version.
    fn registration(&self, subject: &str) -> Result<Entry, Refusal> {
        let mut request: Entry = self.read()?;
        let has_tags = |name| self.read::<serde_json::Value>().is_ok_and(|it| !it[name][0].is_null());
        if ["schemaTagsToAdd", "schemaTagsToRemove"]
            .into_iter()
            .any(|it| self.body.contains(it) && has_tags(it))
        {
            return Err(Refusal::invalid_schema(
                "tags are not edited here; write them into the schema or its metadata",
            ));
        }
        let has_extras = request.metadata.is_some() || request.rule_set.is_some() || self.body.trim() == "{}";
        if let Some(latest) =
            self.at.registry.live(subject).next().filter(|_| request.schema.trim().is_empty() && has_extras)
        {
            let Entry { schema, schema_type, references, metadata, rule_set, .. } = latest.into();
            let (metadata, rule_set) = (request.metadata.or(metadata), request.rule_set.or(rule_set));
            request = Entry { schema, schema_type, references, metadata, rule_set, ..request };
        }
        let in_metadata = || request.metadata.as_ref()?.properties.get(VERSION_PROPERTY)?.parse().ok();
        let next = self.next_number(subject).ok();
        request.version =
            request.version.filter(|it| *it != 0).or_else(|| in_metadata().filter(|it| Some(*it) == next));
        request.id = request.id.filter(|it| *it > 0);
        Ok(request)
    }

    /// The live version that a request asks for. With the number -1 only the latest counts.
    fn known(&self, subject: &str, request: &Entry, draft: &Draft) -> Option<&'a Version> {
        let live =
            self.at.registry.live(subject).take(if request.version == Some(-1) { 1 } else { usize::MAX });
        let fits = |it: &&Version| {
            request.id.is_none_or(|id| id == it.id)
                && request.version.is_none_or(|number| [-1, it.number].contains(&number))
        };
        self.same(draft, live.filter(fits).collect())
    }

    fn add_next(
        &mut self,
        subject: &str,
        request: &Entry,
        config: &Config,
        mut draft: Draft,
    ) -> Result<Version, Refusal> {
        let (registry, number) = (self.at.registry, self.next_number(subject)?);
        draft.inherit(registry.live(subject).next(), config, number, request.version.is_some());
        if let Some(known) = self.known(subject, request, &draft) {
            return Ok(known.clone());
        }
        self.require(Write, subject)?;
        registry.check_writable(subject)?;
        self.draft(subject, request, config, true)?;
        if request.version.is_some_and(|it| it != -1 && it != number) {
            return Err(Refusal::invalid_schema(format!(
                "Version is not one more than previous version; the next is {number}"
            )));
        }
        let compatibility = self.compare(&draft, config, registry.live(subject).collect());
        if !compatibility.messages.is_empty() {
            return Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                compatibility.messages.join(", ")
            )));
        }
        self.warnings = compatibility.warnings;
        let id = self.id_for(subject::split(subject).0, &draft.content)?;
        let replaced = registry
            .versions(subject)
            .filter(|it| it.id == id && it.is_deleted && registry.referrers(it).next().is_none());
        self.records.extend(replaced.map(|it| Kind::VersionRemoved(it.key())));
        self.add(subject, (number, id), draft)
    }

    fn add_with_id(&mut self, subject: &str, request: &Entry, draft: Draft) -> Result<Version, Refusal> {
        self.at.registry.check_writable(subject)?;
        let refusal = |why: &str| Code::NotPermitted.because(format!("Subject {subject} is not in {why}"));
        let id =
            request.id.ok_or_else(|| refusal("read-write mode; in the mode IMPORT a schema needs an id"))?;
        if self.at.registry.mode(subject) != IMPORT {
            return Err(refusal("import mode, which alone lets a client choose an id"));
        }
        self.require_cluster()?;
        if let Some(known) = self.known(subject, request, &draft) {
            return Ok(known.clone());
        }
        let number = request.version.filter(|it| *it > 0).map_or_else(|| self.next_number(subject), Ok)?;
        self.add(subject, (number, id), draft)
    }

    fn add(&mut self, subject: &str, (number, id): (i32, i32), draft: Draft) -> Result<Version, Refusal> {
        let (registry, time_ms, content) = (self.at.registry, self.at.now_ms, draft.content.into());
        let version = Version {
            subject: subject.into(),
            number,
            id,
            is_deleted: false,
            time_ms,
            content,
            digests: Default::default(),
        };
        super::import::check_unchanged(registry, &version)?;
        self.check_size(&version.content)?;
        self.check_space(version.bytes())?;
        if registry.versions(subject).count() >= self.at.policy.max_versions {
            return Err(Code::NotPermitted.because(format!(
                "subject {subject} has as many versions as milena.registry.max.versions allows; delete some permanently"
            )));
        }
        self.records.extend(registry.raised(version.context(), id).into_iter().chain([version.record()]));
        Ok(version)
    }

    pub(super) fn next_number(&self, subject: &str) -> Result<i32, Refusal> {
        let next =
            self.at.registry.versions(subject).next_back().map_or(Some(1), |it| it.number.checked_add(1));
        next.ok_or_else(|| {
            Code::NotPermitted.because(format!("subject {subject} has the highest possible version"))
        })
    }

    fn id_for(&self, context: &str, content: &Content) -> Result<i32, Refusal> {
        let same = self
            .at
            .registry
            .with_guid(content.guid())
            .filter(|it| it.context() == context && *it.content == *content);
        let id = same.map(|it| it.id).max().or(self
            .at
            .registry
            .last_id(context)
            .max(self.at.policy.reserved_ids)
            .checked_add(1));
        id.ok_or_else(|| {
            Code::NotPermitted.because(format!("context {context} has given out the highest possible id"))
        })
    }
}
