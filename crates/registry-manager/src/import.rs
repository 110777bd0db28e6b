//! Imports the schemas of a backup or of a mirror's source.

use std::fmt;
use std::sync::Arc;

use milena_registry::api::IMPORT_PATH;
use milena_registry::entry::to_json;
use milena_registry::transfer::{GivenUp, Imported, Item, Page};
use milena_reports::registry::RegistryRequest;

use crate::RegistryManager;

/// Why schemas are not imported.
#[derive(Debug)]
pub enum ImportError {
    /// Another attempt may succeed.
    Unavailable(String),
    /// The registry does not take them.
    Refused(String),
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unavailable(why) | Self::Refused(why)) = self;
        write!(f, "the schemas cannot be stored: {why}")
    }
}

impl RegistryManager {
    /// Imports items with their ids. It can be repeated.
    pub async fn import(self: &Arc<Self>, items: Vec<Item>, is_dry_run: bool) -> Result<(), ImportError> {
        let mut items = items.into_iter();
        while let Some(page) = Page::take(&mut items) {
            self.post_import(if is_dry_run { "?dryRun=true" } else { "" }, &to_json(&page)).await?;
        }
        Ok(())
    }

    /// Moves these versions out of their subjects, all in one change. It can be repeated.
    pub async fn give_up(self: &Arc<Self>, versions: &GivenUp) -> Result<(), ImportError> {
        self.post_import("?giveUp=true", &to_json(versions)).await
    }

    async fn post_import(self: &Arc<Self>, query: &str, body: &str) -> Result<(), ImportError> {
        let request = RegistryRequest::new("POST", &format!("{IMPORT_PATH}{query}"), body);
        let response = Arc::clone(self).answer(None, request).await;
        match serde_json::from_str::<Imported>(&response.body) {
            Ok(imported) => imported.conflicts.into_iter().try_for_each(|it| Err(ImportError::Refused(it))),
            Err(_) if response.status >= 500 => Err(ImportError::Unavailable(response.body)),
            Err(_) => Err(ImportError::Refused(response.body)),
        }
    }
}
