//! Backs up and restores the schema registry, without which records cannot be decoded.

use std::sync::Arc;

use milena_registry::api::IMPORT_PATH;
use milena_registry::entry::to_json;
use milena_registry::transfer::{Imported, Item, Page};
use milena_reports::registry::RegistryRequest;
use milena_tier::schemas;
use milena_wire::Uuid;
use tokio::task::spawn_blocking;

use crate::TierManager;

/// More ids than a context gives out after its last backup. Restored records may name them.
const ID_MARGIN: i32 = 100_000;

impl TierManager {
    /// Writes a backup unless the registry has the revision that was `written` last.
    pub(crate) async fn back_up_schemas(&self, store_id: Uuid, written: &mut u64) -> Result<(), String> {
        if !self.registry.catch_up().await {
            return Err("too few voters answer".to_owned());
        }
        let state = self.registry.state();
        let revision = state.revision();
        if revision != *written {
            let export =
                spawn_blocking(move || to_json(&Page { revision, items: state.items_from(0).collect() }));
            let export = export.await.map_err(|it| it.to_string())?.into();
            let writing =
                schemas::write(&self.downloads.store, store_id, (revision, milena_random::word()), export);
            writing.await.map_err(|it| it.to_string())?;
            *written = revision;
        }
        Ok(())
    }

    /// Imports the schemas of the cluster `source`, if it had any.
    pub(crate) async fn restore_schemas(&self, source: Uuid, is_dry_run: bool) -> Result<(), String> {
        let failed = |why: &dyn ToString| format!("the schemas cannot be restored: {}", why.to_string());
        let Some(export) = schemas::newest(&self.downloads.store, source).await.map_err(|it| failed(&it))?
        else {
            return Ok(());
        };
        let all = spawn_blocking(move || serde_json::from_slice::<Page>(&export))
            .await
            .map_err(|it| failed(&it))?;
        let mut items = all.map_err(|it| failed(&it))?.items.into_iter().map(|item| match item {
            Item::Context { name, last_id } => {
                Item::Context { name, last_id: last_id.saturating_add(ID_MARGIN) }
            }
            item => item,
        });
        let target = format!("{IMPORT_PATH}{}", if is_dry_run { "?dryRun=true" } else { "" });
        while let Some(page) = Page::take(&mut items) {
            let response = Arc::clone(&self.registry)
                .answer(None, RegistryRequest::new("POST", &target, &to_json(&page)))
                .await;
            let imported: Imported =
                serde_json::from_str(&response.body).map_err(|_| failed(&response.body))?;
            imported.conflicts.first().map_or(Ok(()), |it| Err(failed(it)))?;
        }
        Ok(())
    }
}
