//! Lists subjects and contexts, and reads their versions.

use std::collections::BTreeSet;

use milena_security::Operation::Describe;
use serde_json::json;

use super::target::version_number;
use super::{Call, Reply};
use crate::entry::{Entry, to_json};
use crate::{Code, Refusal, Version, subject};

/// Most entries of `/schemas`.
const MOST_SCHEMAS: usize = 1_000;

impl<'a> Call<'a> {
    pub(super) fn subjects(&self) -> Reply {
        let (registry, prefix) = (self.at.registry, self.target.prefix(subject::ANY_CONTEXT));
        let listed = registry.all().filter(|it| subject::has_prefix(&it.subject, &prefix) && self.lists(it));
        let mut names = Vec::from_iter(listed.map(|it| &*it.subject));
        names.dedup();
        if self.target.flag("deletedOnly") {
            names.retain(|it| registry.live(it).next().is_none());
        }
        Ok(to_json(&self.target.page(names, usize::MAX)))
    }

    pub(super) fn schemas(&self) -> Reply {
        let prefix = self.target.prefix("");
        let listed =
            self.at.registry.all().filter(|it| subject::has_prefix(&it.subject, &prefix) && self.lists(it));
        let mut listed = Vec::from_iter(listed);
        if self.target.flag("latestOnly") {
            listed = latest(listed);
        }
        Ok(to_json(&Vec::from_iter(self.target.page(listed, MOST_SCHEMAS).into_iter().map(Entry::from))))
    }

    /// The latest version of each subject, or all of one, without their texts.
    pub(super) fn overview(&self, subject: Option<String>) -> Reply {
        let registry = self.at.registry;
        let listed = match &subject {
            Some(subject) => self
                .versions(subject)
                .map(|_| registry.versions(subject).filter(|it| self.lists(it)).collect())?,
            None => latest(registry.all().filter(|it| self.lists(it)).collect()),
        };
        let rows = listed.iter().map(|it| {
            let (subject, level) =
                (&*it.subject, registry.config(&it.subject, self.at.policy).compatibility_level);
            to_json(&json!({
                "subject": subject, "version": it.number, "id": it.id, "type": it.content.format,
                "compatibility": level, "deleted": it.is_deleted, "time_ms": it.time_ms,
            }))
        });
        Ok(format!("[{}]", Vec::from_iter(rows).join(",")))
    }

    pub(super) fn contexts(&self) -> Reply {
        let mut names = BTreeSet::from([subject::DEFAULT]);
        names.extend(self.at.registry.contexts.values().filter(|it| !it.is_deleted).map(|it| &*it.name));
        names.retain(|it| it.starts_with(self.target.text("contextPrefix").unwrap_or_default()));
        Ok(to_json(&self.target.page(names, usize::MAX)))
    }

    pub(super) fn versions(&self, subject: &str) -> Reply {
        self.require(Describe, subject)?;
        let with_deleted =
            ["deleted", "deletedOnly", "deletedAsNegative"].iter().any(|it| self.target.flag(it));
        let mut all =
            Vec::from_iter(self.at.registry.versions(subject).filter(|it| with_deleted || !it.is_deleted));
        if all.is_empty() {
            return Err(Refusal::no_subject(subject));
        }
        all.retain(|it| it.is_deleted || !self.target.flag("deletedOnly"));
        let sign = if self.target.flag("deletedAsNegative") { -1 } else { 1 };
        let numbers = all.iter().map(|it| if it.is_deleted { sign * it.number } else { it.number });
        Ok(to_json(&self.target.page(numbers, usize::MAX)))
    }

    pub(super) fn by_version(&self, subject: &str, number: &str, rest: &[&str]) -> Reply {
        let with_deleted = self.target.flag("deleted") || rest == ["referencedby"];
        let number = version_number(number)?;
        let found = self.version(subject, number, with_deleted).or_else(|refusal| {
            match self.namesakes(subject).iter().find_map(|it| self.version(it, number, with_deleted).ok()) {
                // Milena's tools neither guess the context of the records that they write, nor write them without a schema.
                Some(other) if rest == ["milena-bundle"] => Err(Code::NotPermitted.because(format!(
                    "there is no subject {subject}, but {}; make that its alias, or choose the schema none",
                    other.subject
                ))),
                found => found.ok_or(refusal),
            }
        });
        if !found.as_ref().is_ok_and(|it| self.may_read(it)) {
            self.require(Describe, subject)?;
        }
        match (found?, rest) {
            (version, []) => Ok(to_json(&self.entry(version)?)),
            (version, ["referencedby"]) => {
                let ids = self.at.registry.referrers(version).filter(|it| self.lists(it)).map(|it| it.id);
                Ok(to_json(&self.target.page(BTreeSet::from_iter(ids), usize::MAX)))
            }
            (version, rest) => self.part_of(version, rest),
        }
    }

    pub(super) fn by_metadata(&self, subject: &str) -> Reply {
        self.require(Describe, subject)?;
        let has_all = |it: &Version| {
            let mut wanted = self.target.all("key").zip(self.target.all("value"));
            it.content.metadata().is_some_and(|own| {
                wanted.all(|(key, value)| own.properties.get(key).is_some_and(|it| it == value))
            })
        };
        let found = self.at.registry.versions(subject).rfind(|it| self.lists(it) && has_all(it));
        Ok(to_json(&self.entry(found.ok_or_else(|| self.no_schema_in(subject))?)?))
    }

    /// The version with a number, or the latest that is not deleted.
    pub(super) fn version(
        &self,
        subject: &str,
        number: Option<i32>,
        with_deleted: bool,
    ) -> Result<&'a Version, Refusal> {
        let (registry, counts) = (self.at.registry, |it: &&Version| with_deleted || !it.is_deleted);
        let found = number.map_or_else(|| registry.live(subject).next(), |it| registry.version(subject, it));
        found.filter(counts).ok_or_else(|| match registry.versions(subject).find(counts) {
            Some(_) => Code::NoVersion.because(format!("Version {} not found.", number.unwrap_or(-1))),
            None => Refusal::no_subject(subject),
        })
    }

    /// For a subject without a context, those with its name in the other contexts.
    pub(super) fn namesakes(&self, subject: &str) -> Vec<String> {
        let all = self.at.registry.contexts.keys().map(|context| subject::within(context, subject));
        all.filter(|it| it != subject && self.shows(it)).collect()
    }

    /// Whether a list has this version.
    pub(super) fn lists(&self, version: &Version) -> bool {
        (!version.is_deleted || self.target.flag("deleted") || self.target.flag("deletedOnly"))
            && self.shows(&version.subject)
    }

    pub(super) fn no_schema_in(&self, subject: &str) -> Refusal {
        match self.at.registry.versions(subject).any(|it| self.lists(it)) {
            true => Code::NoSchema.because("Schema not found"),
            false => Refusal::no_subject(subject),
        }
    }
}

fn latest(sorted: Vec<&Version>) -> Vec<&Version> {
    sorted.chunk_by(|one, other| one.subject == other.subject).map(|it| it[it.len() - 1]).collect()
}
