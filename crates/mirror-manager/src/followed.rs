//! Copies what belongs to no topic: schemas, quotas and the settings of groups. A failure here is reported, and does not
//! hold up topics and offsets.

use std::collections::BTreeMap;

use milena_metadata::decide::{Decision, registry};
use milena_metadata::mirror::{Mirror, Setting};
use milena_metadata::records::MirroredSettingSet;
use milena_metadata::{Image, Record};
use milena_registry::transfer::{GivenUp, Item};
use milena_reports::readiness::NEEDED;
use milena_transfer::{Kind, SCHEMA_ID_MARGIN, follow};

use crate::MirrorManager;
use crate::error::MirrorError;
use crate::source::settings::{self, Settings, SourceSettings, kind_of, left_out};
use crate::source::{Source, SourceGroups, SourceSchemas};

/// Most settings in one command.
const COMMAND_RECORDS: usize = 1_000;

/// What was last read of them.
#[derive(Default)]
pub(crate) struct Followed {
    pub(crate) schemas: SourceSchemas,
    pub(crate) settings: SourceSettings,
    /// Why the source's schemas are not all here.
    pub(crate) schemas_error: Option<String>,
    has_reserved_ids: bool,
    has_reserved_first_ids: bool,
}

impl Followed {
    /// With `dry_run` it only finds out what would be left out once these versions are given up.
    pub(crate) async fn copy_schemas(
        &mut self,
        manager: &MirrorManager,
        source: &Source,
        dry_run: Option<&GivenUp>,
    ) {
        let is_dry_run = dry_run.is_some();
        let copied = async {
            let has_work = self.schemas.refresh(source).await? || self.schemas_error.is_some();
            // The source may be lost right after its first schema, or the first of a context.
            if !is_dry_run && !self.schemas.is_absent && !self.has_reserved_first_ids {
                let last = self.schemas.reserved_ids.saturating_add(SCHEMA_ID_MARGIN);
                manager.change(|image| registry::reserve_ids(image, last)).await?;
                self.has_reserved_first_ids = manager.image().registry().reserved_ids >= last;
            }
            if !has_work || self.schemas.items.is_empty() {
                return Ok(());
            }
            let registry = manager
                .registry
                .as_ref()
                .ok_or_else(|| MirrorError::Refused("this broker has no registry".to_owned()))?;
            let (items, mut conflicts) = registry.state().lacking(&self.schemas.items, SCHEMA_ID_MARGIN);
            if let Some(given_up) = dry_run {
                (_, conflicts) =
                    given_up.preview(&registry.state()).lacking(&self.schemas.items, SCHEMA_ID_MARGIN);
            }
            // Two clusters that mirror each other would otherwise raise their ids for ever.
            if !self.has_reserved_ids || items.iter().any(|it| !matches!(it, Item::Context { .. })) {
                registry.import(items, is_dry_run).await?;
                self.has_reserved_ids = true;
            }
            conflicts.first().map_or(Ok(()), |first| {
                Err(MirrorError::Refused(format!(
                    "{} differ from those here, so records may be read with the wrong schema ({first})",
                    conflicts.len()
                )))
            })
        };
        self.schemas_error = copied.await.err().map(|it| it.to_string());
    }

    /// With `is_dry_run` it only finds out what would be left out. A value that was set here stays.
    pub(crate) async fn copy_settings(
        &mut self,
        manager: &MirrorManager,
        image: &Image,
        (source, mirror, groups): (&Source, &Mirror, &SourceGroups),
        is_dry_run: bool,
    ) -> Result<(), MirrorError> {
        self.settings = SourceSettings::read(source, mirror, groups, image).await;
        let (before, here) = (image.mirrors().source_settings(&mirror.name), settings::all_in(image));
        let SourceSettings { values, unreadable, left_out: named } = &mut self.settings;
        // What cannot be read has not been removed.
        let unread = before.clone().into_iter().filter(|(it, _)| unreadable.contains_key(&kind_of(it)));
        let now: Settings = unread.chain(values.clone()).collect();
        let (_, kept) = follow(&before, &now, |it| here.get(it).cloned());
        named.extend(
            kept.iter().map(|it| left_out(it, "it has another value here; delete that to take the source's")),
        );
        let own = here.keys().filter(|it| {
            !now.contains_key(it)
                && !before.contains_key(it)
                && !unreadable.contains_key(&kind_of(it))
                && mirror.topics.included == ["*"]
        });
        named.extend(own.map(|it| left_out(it, "only this cluster has it, and it stays")));
        if !is_dry_run {
            manager.change_all(|image| Self::next_changes(image, mirror, &now)).await?;
        }
        Ok(())
    }

    /// A value and its note are in the same command, so that a crash cannot make a copied value pass for an own one.
    fn next_changes(image: &Image, mirror: &Mirror, now: &Settings) -> Decision<()> {
        if image.mirrors().get(&mirror.name).is_none() {
            return Decision::unchanged(());
        }
        let (before, here) = (image.mirrors().source_settings(&mirror.name), settings::all_in(image));
        let (changes, _) = follow(&before, now, |it| here.get(it).cloned());
        let mut changes = BTreeMap::from_iter(changes);
        let mut records = Vec::new();
        for setting in now.keys().chain(before.keys().filter(|it| !now.contains_key(it))) {
            records.extend(changes.remove(setting).and_then(|value| settings::record(setting, value, image)));
            if before.get(setting) != now.get(setting) {
                records.push(noted(mirror, setting, now.get(setting)));
            }
            if records.len() >= COMMAND_RECORDS {
                break;
            }
        }
        Decision { records, answer: () }
    }

    /// Phrases about single things that are not copied.
    pub(crate) fn left_out(&self) -> impl Iterator<Item = (Kind, String)> {
        let partial = self.schemas.is_partial.then(|| {
            "the registry's configs, and schemas of other topics: they need Alter on the source's cluster"
                .to_owned()
        });
        self.settings.left_out.iter().cloned().chain(partial.map(|it| (Kind::Schemas, it)))
    }

    /// All that the status names.
    pub(crate) fn report(&self) -> impl Iterator<Item = String> {
        let unread = self.settings.unreadable.iter().map(|(kind, why)| format!("{}: {why}", kind.name()));
        let schemas = self.schemas_error.iter().map(|why| format!("schemas: {why}{NEEDED}"));
        unread.chain(schemas).chain(self.left_out().map(|it| it.1))
    }
}

/// Lets those values of this cluster follow the source that it has too. In a failback the source's are the newer ones.
pub(crate) fn adopt_settings(image: &Image, mirror: &Mirror, theirs: &Settings) -> Decision<()> {
    let (stored, here) = (image.mirrors().source_settings(&mirror.name), settings::all_in(image));
    let shared = here.iter().filter(|(it, _)| theirs.contains_key(it) && !stored.contains_key(it));
    Decision {
        records: shared.take(COMMAND_RECORDS).map(|(it, value)| noted(mirror, it, Some(value))).collect(),
        answer: (),
    }
}

fn noted(mirror: &Mirror, setting: &Setting, value: Option<&String>) -> Record {
    MirroredSettingSet { mirror: mirror.name.clone(), setting: setting.clone(), value: value.cloned() }.into()
}
