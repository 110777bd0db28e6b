//! Imports the schemas of a backup or of a mirror's source.

use std::fmt;
use std::sync::Arc;

use milena_registry::api::IMPORT_PATH;
use milena_registry::entry::to_json;
use milena_registry::transfer::{Imported, Item, Page};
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
        let (mut items, target) =
            (items.into_iter(), format!("{IMPORT_PATH}{}", if is_dry_run { "?dryRun=true" } else { "" }));
        while let Some(page) = Page::take(&mut items) {
            let response =
                Arc::clone(self).answer(None, RegistryRequest::new("POST", &target, &to_json(&page))).await;
            match serde_json::from_str::<Imported>(&response.body) {
                Ok(imported) => {
                    imported.conflicts.into_iter().try_for_each(|it| Err(ImportError::Refused(it)))?
                }
                Err(_) if response.status >= 500 => return Err(ImportError::Unavailable(response.body)),
                Err(_) => return Err(ImportError::Refused(response.body)),
            }
        }
        Ok(())
    }
}
