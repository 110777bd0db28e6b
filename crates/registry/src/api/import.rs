//! Takes and gives the state as it is, for `milena schema import`, `export` and backups.

use milena_state_machine::{Changes, Replicated};

use super::{Call, Recency, Reply};
use crate::entry::{Entry, to_json};
use crate::settings::{Config, checked_mode};
use crate::stored::Setting;
use crate::stored::record::Kind;
use crate::transfer::{Exported, GivenUp, Imported, Item, Page};
use crate::{Code, Refusal, Registry, Version, subject};

impl Call<'_> {
    pub(super) fn export(&mut self) -> Reply {
        self.require_cluster()?;
        self.recency = Recency::Required;
        let offset = self.target.text("offset").and_then(|it| it.parse().ok()).unwrap_or(0);
        let page = Page::take(&mut self.at.registry.items_from(offset)).unwrap_or_default();
        let page = Page { revision: self.at.registry.revision(), ..page };
        Ok(to_json(&Exported { page, reserved_ids: Some(self.at.policy.reserved_ids).filter(|it| *it > 0) }))
    }

    /// Changes nothing if an item has a conflict. Modes and compatibility do not count, and texts need not parse.
    pub(super) fn import(&mut self) -> Reply {
        self.require_cluster()?;
        if self.target.flag("giveUp") {
            return self.give_up();
        }
        let (mut next, mut result) = (self.at.registry.clone(), Imported::default());
        for item in self.read::<Page>()?.items {
            match self.records_for(&next, &item) {
                Ok(records) => {
                    result.versions += usize::from(matches!(item, Item::Schema(_)) && !records.is_empty());
                    records.iter().for_each(|it| next.replay(it.clone(), &mut Changes::ignored()));
                    self.records.extend(records);
                }
                Err(refusal) => result.conflicts.push(refusal.message),
            }
        }
        self.check_space(next.bytes().saturating_sub(self.at.registry.bytes()))?;
        if self.target.flag("dryRun") || !result.conflicts.is_empty() {
            self.records.clear();
        }
        Ok(to_json(&result))
    }

    fn give_up(&mut self) -> Reply {
        self.records = self.read::<GivenUp>()?.records(self.at.registry);
        for record in &self.records {
            if let Kind::VersionSet(moved) = record {
                subject::check(&moved.subject)?;
            }
        }
        if self.target.flag("dryRun") {
            self.records.clear();
        }
        Ok(to_json(&Imported::default()))
    }

    fn records_for(&self, registry: &Registry, item: &Item) -> Result<Vec<Kind>, Refusal> {
        let setting = |scope: &str, value: String| {
            subject::check_scope(scope)
                .map(|()| Setting { scope: subject::within(subject::DEFAULT, scope), value })
        };
        Ok(match item {
            Item::Schema(entry) => {
                let version = self.imported(entry)?;
                check_unchanged(registry, &version)?;
                // A deletion on either side stays.
                match registry.version(&version.subject, version.number) {
                    Some(known) if known.is_deleted || !version.is_deleted => Vec::new(),
                    _ => registry
                        .raised(version.context(), version.id)
                        .into_iter()
                        .chain([version.record()])
                        .collect(),
                }
            }
            Item::Config { subject, config } => {
                vec![Kind::ConfigSet(setting(subject, to_json(&Config::checked(config.clone())?.fields()))?)]
            }
            Item::Mode { subject, mode } => vec![Kind::ModeSet(setting(subject, checked_mode(mode)?)?)],
            Item::Context { name, last_id } => {
                Vec::from_iter(registry.raised(&subject::context_named(name), *last_id))
            }
        })
    }

    fn imported(&self, entry: &Entry) -> Result<Version, Refusal> {
        let subject = subject::within(subject::DEFAULT, entry.subject.as_deref().unwrap_or_default());
        subject::check(&subject)?;
        let (Some(number @ 1..), Some(id @ 0..)) = (entry.version, entry.id) else {
            return Err(Refusal::invalid_schema(format!(
                "a schema of {subject} lacks its version or its id"
            )));
        };
        let (is_deleted, time_ms, content) =
            (entry.deleted == Some(true), entry.ts.unwrap_or(self.at.now_ms), entry.content());
        self.check_size(&content).map_err(|it| it.code.because(format!("{subject}: {}", it.message)))?;
        Ok(Version {
            subject: subject.into(),
            number,
            id,
            is_deleted,
            time_ms,
            content: content.into(),
            digests: Default::default(),
        })
    }
}

/// Refuses a version that would give an id, or a number in its subject, another meaning.
pub(crate) fn check_unchanged(registry: &Registry, version: &Version) -> Result<(), Refusal> {
    let Version { subject, number, id, .. } = version;
    let other = registry.with_id(*id).find(|it| it.context() == version.context());
    if let Some(other) = other.filter(|it| it.content != version.content) {
        return Err(Code::NotPermitted.because(format!(
            "Overwrite new schema with id {id} is not permitted: version {number} of {subject} differs from version {} of {}",
            other.number, other.subject
        )));
    }
    match registry.version(subject, *number).filter(|it| it.id != *id) {
        Some(other) => Err(Code::NotPermitted
            .because(format!("version {number} of {subject} has schema {}, not {id}", other.id))),
        None => Ok(()),
    }
}
