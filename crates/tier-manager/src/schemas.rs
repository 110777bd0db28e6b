//! Backs up and restores the schema registry, without which records cannot be decoded.

use milena_host::thread::spawn_blocking;
use milena_registry::entry::to_json;
use milena_registry::transfer::{Item, Page};
use milena_tier::backup::SchemaContext;
use milena_tier::survey::Survey;
use milena_tier::{TierError, schemas};
use milena_transfer::{Kind, SCHEMA_ID_MARGIN};
use milena_wire::Uuid;

use crate::TierManager;

impl TierManager {
    /// Writes a backup unless the store has a sound one of this revision.
    pub(crate) async fn back_up_schemas(&self, store_id: Uuid) -> Result<(), String> {
        if !self.registry.catch_up().await {
            return Err("too few voters answer".to_owned());
        }
        let (state, store) = (self.registry.state(), &self.downloads.store);
        let revision = state.revision();
        // A backup names reserved ids too. Without an export beside it, the schemas would count as lost.
        if revision == 0 && self.image().registry().reserved_ids == 0 {
            return Ok(());
        }
        let known = self.downloads.observed().sound_schemas.take();
        if let Ok(Some(sound)) = schemas::find(store, store_id, revision, known).await {
            self.downloads.observed().sound_schemas = Some(sound);
        } else {
            let export =
                spawn_blocking(move || to_json(&Page { revision, items: state.items_from(0).collect() }));
            let export = export.await.map_err(|it| it.to_string())?.into();
            schemas::write(store, store_id, (revision, milena_random::word()), export)
                .await
                .map_err(|it| it.to_string())?;
        }
        Ok(())
    }

    pub(crate) fn schema_contexts(&self) -> Vec<SchemaContext> {
        let reserved = Some((".".to_owned(), self.image().registry().reserved_ids)).filter(|it| it.1 > 0);
        Vec::from_iter(
            self.registry
                .state()
                .last_ids()
                .chain(reserved)
                .map(|(name, last_id)| SchemaContext { name, last_id }),
        )
    }
}

/// What a restore imports, and the number of versions in it. Ids skip ahead even if the schemas are lost.
pub(crate) async fn items(survey: &Survey) -> Result<(Vec<Item>, usize), TierError> {
    let mut items = Vec::from_iter(
        survey.contexts().iter().map(|it| Item::Context { name: it.name.clone(), last_id: it.last_id }),
    );
    if survey.faults.iter().any(|it| it.0 == Kind::Schemas) {
        items.push(Item::Context { name: ".".to_owned(), last_id: 0 });
    }
    if let Some(export) = survey.schemas.clone() {
        let page = spawn_blocking(move || serde_json::from_slice::<Page>(&export).ok()).await.ok().flatten();
        items.extend(
            page.ok_or_else(|| {
                TierError::Refused("the schemas are of a later release; restore with that".to_owned())
            })?
            .items,
        );
    }
    for item in &mut items {
        if let Item::Context { last_id, .. } = item {
            *last_id = last_id.saturating_add(SCHEMA_ID_MARGIN);
        }
    }
    let versions = items.iter().filter(|it| matches!(it, Item::Schema(_))).count();
    Ok((items, versions))
}
