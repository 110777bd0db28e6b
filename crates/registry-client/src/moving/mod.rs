//! Moves the whole state between the cluster's registry and a file, a topic or another registry.

mod topic;
mod web;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{counted, some_of};
use milena_client::Client;
use milena_registry::api::IMPORT_PATH;
use milena_registry::entry::{Entry, to_json};
use milena_registry::subject;
use milena_registry::transfer::{Imported, Item, Page};
use serde::Serialize;

use crate::RegistryClient;
pub use milena_registry::transfer::TOPIC;

/// How often an export begins again because the registry has changed.
const ATTEMPTS: usize = 10;

/// Where schemas come from, or go to.
pub enum Place {
    /// A file of JSON.
    File(PathBuf),
    /// A topic in the format of `_schemas`, and its cluster.
    Topic(Client, String),
    /// Another registry.
    Web(RegistryClient),
}

#[derive(Debug, Default, Serialize)]
pub struct Moved {
    /// The versions that the source has.
    pub versions: usize,
    /// Those that the target lacked.
    pub new: usize,
    /// Why nothing was moved.
    pub conflicts: Vec<String>,
    /// What differs, or was left out.
    pub notes: Vec<String>,
}

/// Imports into a cluster, on request into one context. It looks for conflicts first, and compares every version last.
pub fn import<'a>(
    client: &'a Client,
    from: &'a Place,
    context: Option<&'a str>,
    is_dry_run: bool,
) -> LocalBoxFuture<'a, Outcome<Moved>> {
    Box::pin(async move {
        let (own, mut moved) = (RegistryClient::of(client), Moved::default());
        let mut items = from.read(&mut moved.notes).await?;
        if context.is_some_and(|name| !items.iter_mut().all(|it| it.move_into(&subject::context_named(name))))
        {
            return Err(Failure::new("the source has contexts of its own, whose ids would clash in one")
                .hint("leave out --context"));
        }
        if !matches!(from, Place::File(_)) {
            drop_modes_of_contexts(&mut items, &mut moved.notes);
        }
        moved.notes.extend(replacements(&items, &all_of(&own).await?));
        moved.versions = versions(&items).count();
        Imported { versions: moved.new, conflicts: moved.conflicts } =
            send(&own, &items, "?dryRun=true").await?;
        moved.conflicts.extend(ambiguous_ids(&items));
        if !is_dry_run && moved.conflicts.is_empty() {
            let late = send(&own, &items, "").await?.conflicts;
            compare(&items, &all_of(&own).await?, &mut moved.notes).map_err(|it| it.hint(late.join("; ")))?;
        }
        Ok(moved)
    })
}

/// Exports the registry of a cluster.
pub fn export<'a>(client: &'a Client, to: &'a Place) -> LocalBoxFuture<'a, Outcome<Moved>> {
    Box::pin(async move {
        let mut items = all_of(&RegistryClient::of(client)).await?;
        let mut moved = Moved { versions: versions(&items).count(), ..Moved::default() };
        if !matches!(to, Place::File(_)) {
            drop_modes_of_contexts(&mut items, &mut moved.notes);
        }
        match to {
            Place::File(path) => {
                let text = format!(
                    "{{\"items\":[\n{}\n]}}\n",
                    Vec::from_iter(items.iter().map(to_json)).join(",\n")
                );
                std::fs::write(path, text)
                    .map_err(|it| Failure::new(format!("cannot write {}: {it}", path.display())))?;
                return Ok(moved);
            }
            Place::Topic(client, name) => topic::write(client, name, &items).await?,
            Place::Web(registry) => web::write(registry, &items, &mut moved.notes).await?,
        }
        moved.notes.extend(forgotten_ids(&items));
        Ok(moved)
    })
}

impl Place {
    async fn read(&self, notes: &mut Vec<String>) -> Outcome<Vec<Item>> {
        match self {
            Self::File(path) => {
                let bytes = std::fs::read(path)
                    .map_err(|it| Failure::new(format!("cannot read {}: {it}", path.display())))?;
                let text = milena_config::text::decode_exactly(&bytes)
                    .map_err(|it| Failure::new(format!("cannot read {}: {it}", path.display())))?;
                let page = serde_json::from_str::<Page>(&text);
                Ok(page
                    .map_err(|it| {
                        Failure::new(format!("{} is no file of `milena schema export`: {it}", path.display()))
                    })?
                    .items)
            }
            Self::Topic(client, name) => topic::read(client, name, notes).await,
            Self::Web(registry) => web::read(registry).await,
        }
    }
}

/// The items of one revision of the cluster's registry.
async fn all_of(own: &RegistryClient) -> Outcome<Vec<Item>> {
    for _ in 0..ATTEMPTS {
        let (mut items, mut revision) = (Vec::new(), None);
        loop {
            let page: Page = own.call("GET", &format!("/milena/export?offset={}", items.len()), "").await?;
            match page.items {
                _ if *revision.get_or_insert(page.revision) != page.revision => break,
                none if none.is_empty() => return Ok(items),
                more => items.extend(more),
            }
        }
    }
    Err(Failure::new("the registry changes faster than it can be read")
        .hint("set its mode to READONLY for a moment"))
}

async fn send(own: &RegistryClient, items: &[Item], query: &str) -> Outcome<Imported> {
    let (mut rest, mut sum) = (items.iter().cloned(), Imported::default());
    while let Some(page) = Page::take(&mut rest) {
        let imported: Imported = own.call("POST", &format!("{IMPORT_PATH}{query}"), &to_json(&page)).await?;
        sum.versions += imported.versions;
        sum.conflicts.extend(imported.conflicts);
    }
    Ok(sum)
}

fn versions(items: &[Item]) -> impl Iterator<Item = &Entry> {
    items.iter().filter_map(|it| if let Item::Schema(entry) = it { Some(&**entry) } else { None })
}

fn subject_of(entry: &Entry) -> &str {
    entry.subject.as_deref().unwrap_or_default()
}

fn name_of(entry: &Entry) -> String {
    format!(
        "version {} of {}",
        entry.version.unwrap_or_default(),
        subject::within(subject::DEFAULT, subject_of(entry))
    )
}

/// The old registry is made read-only for a move.
fn drop_modes_of_contexts(items: &mut Vec<Item>, notes: &mut Vec<String>) {
    items.retain(|item| match item {
        Item::Mode { subject, mode } if subject::split(subject).1.is_empty() => {
            let context = subject::split(subject).0;
            notes.extend(
                (mode != "READWRITE")
                    .then(|| format!("the mode {mode} of the context {context} is not moved")),
            );
            false
        }
        _ => true,
    });
}

/// Context and id.
fn id_of(entry: &Entry) -> (&str, i32) {
    (subject::split(subject_of(entry)).0, entry.id.unwrap_or_default())
}

/// The levels that `items` replace, and the ids that they take of those which `present` may once have given out.
fn replacements(items: &[Item], present: &[Item]) -> Vec<String> {
    let level = |item: &Item| match item {
        Item::Config { subject, config } => {
            Some((subject.clone(), config.get("compatibilityLevel").cloned().unwrap_or_default()))
        }
        _ => None,
    };
    let (levels, used) = (
        BTreeMap::from_iter(items.iter().filter_map(level)),
        BTreeSet::from_iter(versions(present).map(id_of)),
    );
    let note = |item: &Item| {
        if let Item::Context { name, last_id } = item {
            let ids = versions(items)
                .map(id_of)
                .filter(|it| it.0 == name && it.1 <= *last_id && !used.contains(it));
            let ids = Some(BTreeSet::from_iter(ids.map(|it| it.1))).filter(|it| !it.is_empty())?;
            return Some(format!(
                "these ids of the context {name} may have had other schemas here: {}",
                some_of(ids)
            ));
        }
        let (scope, old) = level(item)?;
        let new = levels.get(&scope).filter(|it| **it != old)?;
        Some(format!("the level of /config/{scope} changes from {old} to {new}"))
    };
    present.iter().filter_map(note).collect()
}

/// A registry that had two leaders at once has given ids twice.
fn ambiguous_ids(items: &[Item]) -> Vec<String> {
    let mut first = BTreeMap::new();
    Vec::from_iter(versions(items).filter_map(|it| {
        let other = *first.entry(id_of(it)).or_insert(it);
        let differs = other != it && other.content() != it.content();
        differs.then(|| {
            format!(
                "{} and {} share an id in the source; delete one of them there, permanently",
                name_of(other),
                name_of(it)
            )
        })
    }))
}

fn compare(wanted: &[Item], found: &[Item], notes: &mut Vec<String>) -> Outcome {
    let found = BTreeMap::from_iter(versions(found).map(|it| (name_of(it), it)));
    let mut renamed = Vec::new();
    for entry in versions(wanted) {
        let same = found.get(&name_of(entry)).filter(|it| (it.id, &it.schema) == (entry.id, &entry.schema));
        let same = same.ok_or_else(|| {
            Failure::new(format!("the import is not whole: {} is missing, or differs", name_of(entry)))
        })?;
        renamed.extend((entry.guid.is_some() && entry.guid != same.guid).then(|| name_of(entry)));
    }
    notes.extend(other_guids(&renamed));
    Ok(())
}

fn other_guids(names: &[String]) -> Option<String> {
    let count = counted(names.len(), "version");
    (!names.is_empty()).then(|| {
        format!(
            "the target has another GUID for {count}, so records with it in a header cannot be read: {}",
            some_of(names.iter())
        )
    })
}

/// Other registries count on from the highest id that they have.
fn forgotten_ids(items: &[Item]) -> impl Iterator<Item = String> {
    items.iter().filter_map(|item| {
        let Item::Context { name, last_id } = item else { return None };
        let ids =
            versions(items).filter(|it| subject::split(subject_of(it)).0 == name).filter_map(|it| it.id);
        let highest = ids.max().unwrap_or(0);
        (highest < *last_id).then(|| {
            format!(
                "the target will give out the ids {} to {last_id} of the context {name} again",
                highest + 1
            )
        })
    })
}
