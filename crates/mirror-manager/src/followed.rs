//! Copies what belongs to no topic: schemas, quotas and the settings of groups. A failure here is reported, and does not
//! hold up topics and offsets.

use milena_metadata::Image;
use milena_metadata::decide::Decision;
use milena_metadata::mirror::Mirror;
use milena_registry::transfer::Item;
use milena_transfer::{Kind, SCHEMA_ID_MARGIN, follow};

use crate::MirrorManager;
use crate::source::{Setting, Settings, Source, SourceGroups, SourceSchemas, SourceSettings};

/// Most settings in one command.
const COMMAND_RECORDS: usize = 1_000;

/// What was last read of them.
#[derive(Default)]
pub(crate) struct Followed {
    pub(crate) schemas: SourceSchemas,
    pub(crate) settings: SourceSettings,
    /// Why the source's schemas are not all here.
    pub(crate) schemas_error: Option<String>,
    /// The values that were copied last.
    copied: Settings,
    has_reserved_ids: bool,
}

impl Followed {
    /// With `is_dry_run` it only finds out what would be left out.
    pub(crate) async fn copy_schemas(&mut self, manager: &MirrorManager, source: &Source, is_dry_run: bool) {
        let copied = async {
            let has_work = self.schemas.refresh(source).await? || self.schemas_error.is_some();
            if !has_work || self.schemas.items.is_empty() {
                return Ok(());
            }
            let registry = manager.registry.as_ref().ok_or("this broker has no registry")?;
            let (items, conflicts) = registry.state().lacking(&self.schemas.items, SCHEMA_ID_MARGIN);
            // Two clusters that mirror each other would otherwise raise their ids for ever.
            if !self.has_reserved_ids || items.iter().any(|it| !matches!(it, Item::Context { .. })) {
                registry.import(items, is_dry_run).await.map_err(|it| it.to_string())?;
                self.has_reserved_ids = true;
            }
            conflicts.first().map_or(Ok(()), |first| {
                Err(format!(
                    "{} differ from those here, so records may be read with the wrong schema ({first})",
                    conflicts.len()
                ))
            })
        };
        self.schemas_error = copied.await.err();
    }

    /// As [`Followed::copy_schemas`]. A value that was set here stays.
    pub(crate) async fn copy_settings(
        &mut self,
        manager: &MirrorManager,
        (source, mirror, groups): (&Source, &Mirror, &SourceGroups),
        is_dry_run: bool,
    ) -> Result<(), String> {
        self.settings = SourceSettings::read(source, mirror, groups, &manager.image()).await;
        // What cannot be read has not been removed.
        let unread = self
            .copied
            .clone()
            .into_iter()
            .filter(|(it, _)| self.settings.unreadable.contains_key(&it.kind()));
        let now: Settings = unread.chain(self.settings.values.clone()).collect();
        let compare = |image: &Image| follow(&self.copied, &now, |it: &Setting| it.value_in(image));
        self.settings.left_out.extend(
            compare(&manager.image())
                .1
                .iter()
                .map(|it| it.left_out("it has another value here; delete that to take the source's")),
        );
        // They may have been copied, and removed at the source while this broker did not follow it.
        let own = Setting::all_in(&manager.image()).into_iter().filter(|it| {
            !now.contains_key(it)
                && !self.copied.contains_key(it)
                && !self.settings.unreadable.contains_key(&it.kind())
                && mirror.topics.included == ["*"]
        });
        self.settings.left_out.extend(own.map(|it| it.left_out("only this cluster has it, and it stays")));
        if !is_dry_run {
            manager
                .change_all(|image| {
                    let records =
                        compare(image).0.into_iter().filter_map(|(it, value)| it.record(value, image));
                    Decision { records: records.take(COMMAND_RECORDS).collect(), answer: () }
                })
                .await?;
            self.copied = now;
        }
        Ok(())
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
        let failed =
            self.settings.unreadable.iter().chain(self.schemas_error.iter().map(|why| (&Kind::Schemas, why)));
        failed.map(|(kind, why)| format!("{}: {why}", kind.name())).chain(self.left_out().map(|it| it.1))
    }
}
