//! Reads and writes another registry through Confluent's API.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use milena_admin::failure::{Failure, Outcome};
use milena_registry::entry::{Entry, to_json};
use milena_registry::subject;
use milena_registry::transfer::Item;
use serde_json::{Value, json};

use super::{id_of, name_of, other_guids, subject_of, versions};
use crate::client::encoded;
use crate::{RegistryClient, RegistryError, subject_path};

/// Subjects that are read at the same time.
const AT_ONCE: usize = 4;

pub(super) async fn read(registry: &RegistryClient) -> Outcome<Vec<Item>> {
    let mut subjects: BTreeSet<String> = registry.call("GET", "/subjects?deleted=true", "").await?;
    let contexts: Vec<String> = optional(registry, "/contexts")
        .await?
        .and_then(|it| serde_json::from_value(it).ok())
        .unwrap_or_default();
    let mut scopes =
        BTreeSet::from_iter(contexts.iter().map(|it| subject::within(&subject::context_named(it), "")));
    for scope in scopes.iter().filter(|it| !it.is_empty()) {
        let target = format!("/subjects?deleted=true&subjectPrefix={}", encoded(scope));
        subjects.append(&mut registry.call("GET", &target, "").await?);
    }
    scopes.extend(["", subject::GLOBAL].map(str::to_owned).into_iter().take(if contexts.is_empty() {
        1
    } else {
        2
    }));
    let items: Vec<_> = stream::iter(scopes.union(&subjects))
        .map(|it| read_scope(registry, it))
        .buffered(AT_ONCE)
        .try_concat()
        .await?;
    let mut highest = BTreeMap::new();
    for (subject, id) in versions(&items).filter_map(|it| Some((subject_of(it), it.id?))) {
        highest
            .entry(subject::split(subject).0)
            .and_modify(|it| *it = (id, subject).max(*it))
            .or_insert((id, subject));
    }
    let mut all = Vec::new();
    for (name, (id, subject)) in highest {
        let found =
            optional(registry, &format!("/schemas/ids/{id}?fetchMaxId=true&subject={}", encoded(subject)))
                .await?;
        let last_id = found.and_then(|it| it["maxId"].as_i64()?.try_into().ok()).map_or(id, |it| id.max(it));
        all.push(Item::Context { name: name.to_owned(), last_id });
    }
    Ok([all, items].concat())
}

async fn read_scope(registry: &RegistryClient, scope: &str) -> Result<Vec<Item>, RegistryError> {
    let (mut items, path) = (Vec::new(), subject_path("/subjects", scope) + "/versions");
    if !subject::split(scope).1.is_empty() {
        let live: Vec<i32> = registry.find(&path).await?.unwrap_or_default();
        for number in registry.call::<Vec<i32>>("GET", &format!("{path}?deleted=true"), "").await? {
            let entry = registry.entry(&format!("{path}/{number}?deleted=true")).await?;
            let (subject, deleted) = (Some(scope.to_owned()), Some(!live.contains(&number)));
            items.push(Item::Schema(Entry { subject, version: Some(number), deleted, ..entry }.into()));
        }
    }
    if let Some(Value::Object(config)) = optional(registry, &subject_path("/config", scope)).await? {
        items.push(Item::Config { subject: scope.to_owned(), config });
    }
    if let Some(mode) =
        optional(registry, &subject_path("/mode", scope)).await?.unwrap_or_default()["mode"].as_str()
    {
        items.push(Item::Mode { subject: scope.to_owned(), mode: mode.to_owned() });
    }
    Ok(items)
}

/// Not every registry has every route.
async fn optional(registry: &RegistryClient, target: &str) -> Result<Option<Value>, RegistryError> {
    registry
        .find(target)
        .await
        .or_else(|it| if [405, 422, 501].contains(&it.status) { Ok(None) } else { Err(it) })
}

pub(super) async fn write(registry: &RegistryClient, items: &[Item], notes: &mut Vec<String>) -> Outcome {
    let (mut ordered, present) = (references_first(items), read(registry).await?);
    let by_name = BTreeMap::from_iter(versions(&present).map(|it| (name_of(it), it)));
    ordered.retain(|it| {
        by_name.get(&name_of(it)).is_none_or(|other| (other.id, other.deleted) != (it.id, it.deleted))
    });
    check_free(items, &by_name)?;
    let call = async |method, target: String, body: Value| {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        registry
            .call::<Value>(method, &target, &body)
            .await
            .map_err(|it| Failure::from(it).at(&format!("{method} {target}")))
    };
    let mut renamed = Vec::new();
    for entry in &ordered {
        let mode = subject_path("/mode", subject_of(entry));
        call("PUT", format!("{mode}?force=true"), json!({ "mode": "IMPORT" })).await?;
        let registered = register(registry, entry).await;
        call("DELETE", mode, Value::Null).await?;
        renamed.extend((!registered.map_err(|it| it.at(&name_of(entry)))?).then(|| name_of(entry)));
    }
    for entry in ordered.iter().rev().filter(|it| it.deleted == Some(true)) {
        call(
            "DELETE",
            format!("{}/versions/{}", subject_path("/subjects", subject_of(entry)), to_json(&entry.version)),
            Value::Null,
        )
        .await?;
    }
    for (target, body) in
        items.iter().filter(|it| matches!(it, Item::Mode { .. }) || !present.contains(it)).filter_map(setting)
    {
        call("PUT", target, body).await?;
    }
    notes.extend(other_guids(&renamed));
    Ok(())
}

/// Confluent's registry would overwrite a version that has another id. It may have printed a text with other blanks.
fn check_free(items: &[Item], present: &BTreeMap<String, &Entry>) -> Outcome {
    let by_id = BTreeMap::from_iter(present.values().map(|it| (id_of(it), it)));
    let letters = |it: &Entry| String::from_iter(it.schema.split_whitespace());
    let is_taken = |it: &&Entry| {
        present.get(&name_of(it)).is_some_and(|other| other.id != it.id)
            || by_id.get(&id_of(it)).is_some_and(|other| letters(other) != letters(it))
    };
    let taken = versions(items).find(is_taken).map(name_of);
    taken.map_or(Ok(()), |it| {
        Err(Failure::new(format!("the target has another schema at the id or the place of {it}")))
    })
}

/// Returns whether it has kept its GUID. The target prints the schema anew.
async fn register(registry: &RegistryClient, entry: &Entry) -> Outcome<bool> {
    let request = Entry { subject: None, guid: None, ts: None, deleted: None, ..entry.clone() };
    let answer =
        registry.post(&(subject_path("/subjects", subject_of(entry)) + "/versions"), &request).await?;
    match answer["id"] == json!(entry.id) {
        true => Ok(answer["guid"].is_null() || answer["guid"] == json!(entry.guid)),
        false => Err(Failure::new(format!("the target has given it the id {}", answer["id"]))),
    }
}

fn setting(item: &Item) -> Option<(String, Value)> {
    match item.clone() {
        Item::Config { subject, mut config } => {
            config.remove("compatibilityLevel").map(|it| config.insert("compatibility".to_owned(), it));
            Some((subject_path("/config", &subject), config.into()))
        }
        Item::Mode { subject, mode } => {
            Some((subject_path("/mode", &subject) + "?force=true", json!({ "mode": mode })))
        }
        Item::Context { .. } | Item::Schema(_) => None,
    }
}

fn references_first(items: &[Item]) -> Vec<&Entry> {
    let mut rest =
        BTreeMap::from_iter(versions(items).map(|it| ((subject_of(it).to_owned(), it.version), it)));
    let (mut ordered, mut open) = (Vec::new(), Vec::new());
    while let Some(entry) = open.pop().or_else(|| Some(rest.pop_first()?.1)) {
        let context = subject::split(subject_of(entry)).0;
        match entry
            .references
            .iter()
            .find_map(|it| rest.remove(&(subject::within(context, &it.subject), it.version)))
        {
            Some(needed) => open.extend([entry, needed]),
            None => ordered.push(entry),
        }
    }
    ordered
}
