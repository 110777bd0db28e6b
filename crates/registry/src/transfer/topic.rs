//! The topic in which the registries of Confluent, Karapace and Redpanda keep their state.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Item;
use crate::entry::{Entry, to_json};
use crate::subject;

/// Its usual name.
pub const TOPIC: &str = "_schemas";

/// The state that the records of such a topic add up to.
#[derive(Debug, Default)]
pub struct TopicReplay {
    versions: BTreeMap<(String, i32), Entry>,
    /// By type of key and scope.
    settings: BTreeMap<(String, String), Item>,
    last_ids: BTreeMap<String, i32>,
    /// Redpanda's records that did not get the offset which they expected.
    pub misplaced: u64,
    /// The records with other types of keys, by type.
    pub unknown: BTreeMap<String, u64>,
}

impl TopicReplay {
    /// Applies a record. Keys are compared as JSON, because writers order their fields differently.
    pub fn record(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let object = |what: &str, bytes| match serde_json::from_slice(bytes) {
            Ok(found @ Value::Object(_)) => Ok(found),
            _ => Err(format!("the {what} at offset {offset} is no JSON object")),
        };
        let key = object("key", key)?;
        let value =
            value.filter(|it| !matches!(*it, b"" | b"null")).map(|it| object("value", it)).transpose()?;
        if let Some(id) = value
            .as_ref()
            .filter(|_| key["keytype"] == "SCHEMA")
            .and_then(|it| i32::try_from(it["id"].as_i64()?).ok())
        {
            let context = subject::split(key["subject"].as_str().unwrap_or_default()).0;
            self.last_ids.entry(context.to_owned()).and_modify(|it| *it = id.max(*it)).or_insert(id);
        }
        match key["seq"].as_i64().filter(|it| value.is_some() && *it != offset) {
            Some(seq) if seq > offset => {
                return Err(format!("the record at offset {offset} was written at {seq}, so this is a copy"));
            }
            Some(_) => self.misplaced += 1,
            None => {
                return self.apply(&key, value).ok_or_else(|| {
                    format!("the record at offset {offset} lacks a field, or has a wrong one")
                });
            }
        }
        Ok(())
    }

    /// The state.
    pub fn items(self) -> Vec<Item> {
        let contexts = self.last_ids.into_iter().map(|(name, last_id)| Item::Context { name, last_id });
        contexts
            .chain(self.versions.into_values().map(|it| Item::Schema(it.into())))
            .chain(self.settings.into_values())
            .collect()
    }

    fn apply(&mut self, key: &Value, value: Option<Value>) -> Option<()> {
        let subject = subject::within(subject::DEFAULT, key["subject"].as_str().unwrap_or_default());
        let number = |it: &Value| i32::try_from(it["version"].as_i64()?).ok().filter(|it| *it >= 0);
        match (key["keytype"].as_str()?, value) {
            ("SCHEMA", Some(value)) => {
                let entry: Entry = serde_json::from_str(&value.to_string()).ok()?;

                self.versions.insert(
                    (subject.clone(), number(key)?),
                    Entry { subject: Some(subject), version: number(key), ..entry },
                );
            }
            ("SCHEMA", None) => drop(self.versions.remove(&(subject, number(key)?))),
            (kind @ ("CONFIG" | "MODE"), None) => drop(self.settings.remove(&(kind.to_owned(), subject))),
            (kind @ "CONFIG", Some(Value::Object(config))) => {
                self.settings.insert((kind.to_owned(), subject.clone()), Item::Config { subject, config });
            }
            (kind @ "MODE", Some(value)) => {
                let mode = value["mode"].as_str()?.to_owned();
                self.settings.insert((kind.to_owned(), subject.clone()), Item::Mode { subject, mode });
            }
            ("DELETE_SUBJECT", Some(value)) => {
                // Redpanda writes no version, or 0.
                let last = number(&value).filter(|it| *it > 0).unwrap_or(i32::MAX);
                self.versions
                    .range_mut((subject.clone(), 0)..=(subject, last))
                    .for_each(|(_, it)| it.deleted = Some(true));
            }
            ("CLEAR_SUBJECT", Some(_)) => self.versions.retain(|(own, _), it| {
                it.deleted != Some(true)
                    || (*own != subject && (subject::split(own).0, "") != subject::split(&subject))
            }),
            ("DELETE_SUBJECT" | "CLEAR_SUBJECT" | "CONTEXT" | "NOOP", _) => {}
            (other, _) => *self.unknown.entry(other.to_owned()).or_default() += 1,
        }
        Some(())
    }
}

impl Item {
    /// Key and value of its record in such a topic. The keys have Confluent's bytes, by which compaction compares them.
    pub fn to_record(&self) -> Option<(String, String)> {
        let setting = |kind: &str, subject: &str, mut value: Value| match subject {
            "" => (format!(r#"{{"keytype":"{kind}","magic":0}}"#), value.to_string()),
            subject => {
                value["subject"] = subject.into();
                (
                    format!(r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#, json!(subject)),
                    value.to_string(),
                )
            }
        };
        Some(match self {
            Self::Context { name, .. } if name == subject::DEFAULT => return None,
            Self::Context { name, .. } => (
                format!(r#"{{"keytype":"CONTEXT","tenant":"default","context":{},"magic":0}}"#, json!(name)),
                json!({ "tenant": "default", "context": name }).to_string(),
            ),
            Self::Schema(it) => (
                format!(
                    r#"{{"keytype":"SCHEMA","subject":{},"version":{},"magic":1}}"#,
                    json!(it.subject),
                    json!(it.version)
                ),
                to_json(&Entry {
                    guid: None,
                    ts: None,
                    schema_type: it.schema_type.clone().filter(|it| it != "AVRO"),
                    ..*it.clone()
                }),
            ),
            Self::Config { subject, config } => setting("CONFIG", subject, config.clone().into()),
            Self::Mode { subject, mode } => setting("MODE", subject, json!({ "mode": mode })),
        })
    }
}
