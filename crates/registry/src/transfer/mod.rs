//! The whole state as a list of items, which is the form of an export and of a backup.

mod failback;
mod topic;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::api::import::check_unchanged;
use crate::entry::{Entry, to_json};
use crate::settings::Config;
use crate::{Registry, Version, subject};
pub use failback::GivenUp;
pub use topic::{TOPIC, TopicReplay};

/// A page ends with the item that brings it to this size.
const PAGE_BYTES: usize = 512 << 10;

/// A part of the state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// A context. These come first, so that no id is given out which an import still brings.
    Context {
        /// With its dot.
        name: String,
        /// The highest id that it has had.
        last_id: i32,
    },
    /// A version of a subject.
    Schema(Box<Entry>),
    /// The config of a subject or context.
    Config {
        /// Empty for the default context.
        subject: String,
        /// As `GET /config` has it.
        config: Map<String, Value>,
    },
    Mode {
        /// Empty for the default context.
        subject: String,
        mode: String,
    },
}

/// As many items as fit one request.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// In an export, the revision of the state.
    #[serde(default)]
    pub revision: u64,
    pub items: Vec<Item>,
}

/// The answer to an export.
#[derive(Debug, Serialize, Deserialize)]
pub struct Exported {
    /// The items.
    #[serde(flatten)]
    pub page: Page,
    /// The first id of a new context is above this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserved_ids: Option<i32>,
}

/// The result of importing a page.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Imported {
    /// The versions that the registry did not have in this form.
    pub versions: usize,
    /// Why the page was not imported.
    pub conflicts: Vec<String>,
}

impl Page {
    /// The next page of `items`, if there are any.
    pub fn take(items: &mut dyn Iterator<Item = Item>) -> Option<Self> {
        let (mut page, mut bytes) = (Self::default(), 0);
        while bytes < PAGE_BYTES
            && let Some(item) = items.next()
        {
            bytes += to_json(&item).len();
            page.items.push(item);
        }
        (bytes > 0).then_some(page)
    }
}

impl Registry {
    /// The highest id that each context has had.
    pub fn last_ids(&self) -> impl Iterator<Item = (String, i32)> {
        self.contexts.values().map(|it| (it.name.clone(), it.last_id))
    }

    /// Splits the items of a mirror's source: those that this registry lacks, and why others contradict it. Ids skip
    /// `margin` beyond the source's. A source is often made read-only before a move, so its global mode stays behind.
    pub fn lacking(&self, items: &[Item], margin: i32) -> (Vec<Item>, Vec<String>) {
        let (mut last_ids, mut lacking, mut conflicts) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut note_id = |context: &str, id: i32| {
            _ = last_ids.entry(context.to_owned()).and_modify(|it| *it = id.max(*it)).or_insert(id)
        };
        for item in items {
            let is_lacking = match item {
                Item::Context { name, last_id } => {
                    note_id(name, *last_id);
                    false
                }
                Item::Schema(entry) => {
                    let (subject, number, id) = (
                        entry.subject.as_deref().unwrap_or_default(),
                        entry.version.unwrap_or(0),
                        entry.id.unwrap_or(0),
                    );
                    let version = Version {
                        subject: subject.into(),
                        number,
                        id,
                        is_deleted: entry.deleted == Some(true),
                        time_ms: 0,
                        content: entry.content().into(),
                        digests: Default::default(),
                    };
                    note_id(version.context(), id);
                    check_unchanged(self, &version).map_err(|it| conflicts.push(it.message)).is_ok()
                        && self.version(subject, number).is_none_or(|it| version.is_deleted && !it.is_deleted)
                }
                Item::Config { subject, config } => {
                    conflicts.is_empty() && Config::stored(self.configs.get(subject)).fields() != *config
                }
                Item::Mode { subject, mode } => {
                    conflicts.is_empty()
                        && !subject.is_empty()
                        && self.modes.get(subject).is_none_or(|it| **it != **mode)
                }
            };
            lacking.extend(is_lacking.then(|| item.clone()));
        }
        let contexts =
            last_ids.into_iter().map(|(name, id)| Item::Context { name, last_id: id.saturating_add(margin) });
        (contexts.chain(lacking).collect(), conflicts)
    }

    /// The state without its first `skipped` items.
    pub fn items_from(&self, skipped: usize) -> impl Iterator<Item = Item> {
        let contexts =
            self.contexts.values().map(|it| Item::Context { name: it.name.clone(), last_id: it.last_id });
        let configs = self.configs.iter().map(|(it, json)| Item::Config {
            subject: it.clone(),
            config: Config::stored(Some(json)).fields(),
        });
        let modes =
            self.modes.iter().map(|(it, mode)| Item::Mode { subject: it.clone(), mode: mode.to_string() });
        let after_contexts = skipped.saturating_sub(self.contexts.len());
        let versions = self.all().skip(after_contexts).map(|it| Item::Schema(Box::new(it.into())));
        contexts
            .skip(skipped)
            .chain(versions)
            .chain(configs.chain(modes).skip(after_contexts.saturating_sub(self.version_count())))
    }
}

impl Item {
    /// Moves an item of the default context into another one. Returns false for other items.
    pub fn move_into(&mut self, context: &str) -> bool {
        let subject = match self {
            Self::Context { name, .. } => {
                return std::mem::replace(name, context.to_owned()) == subject::DEFAULT;
            }
            Self::Schema(entry) if entry.references.iter().any(|it| it.subject.starts_with(":.")) => {
                return false;
            }
            Self::Schema(entry) => entry.subject.get_or_insert_default(),
            Self::Config { subject, .. } | Self::Mode { subject, .. } => subject,
        };
        let (own, name) = subject::split(subject);
        let is_default = own == subject::DEFAULT;
        *subject = subject::within(context, name);
        is_default
    }
}
