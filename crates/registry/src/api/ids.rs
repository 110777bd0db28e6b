//! Reads schemas by id and by GUID.

use std::collections::BTreeSet;

use milena_schema_formats::Form;
use serde_json::json;

use super::{Call, Recency, Reply, no_route};
use crate::entry::{Bundle, Entry, to_json};
use crate::{Code, Refusal, Version, parsed, subject};

impl<'a> Call<'a> {
    pub(super) fn by_id(&mut self, id: &str, rest: &[&str]) -> Reply {
        let (users, is_certain) = self.users_of(id.parse().map_err(|_| no_route())?);
        let (version, wants_last_id) = (self.readable(&users, id)?, self.target.flag("fetchMaxId"));
        if is_certain && !wants_last_id && matches!(rest, [] | ["schema"]) {
            self.recency = Recency::Any;
        }
        let listed = users.iter().filter(|it| self.lists(it)).map(|it| (&*it.subject, it.number));
        match rest {
            [] if wants_last_id => {
                let mut entry = json!(Entry { id: None, ..self.entry(version)? });
                entry["maxId"] = self.at.registry.last_id(version.context()).into();
                Ok(entry.to_string())
            }
            [] => Ok(to_json(&Entry { id: None, ..self.entry(version)? })),
            ["subjects"] => {
                Ok(to_json(&self.target.page(BTreeSet::from_iter(listed.map(|it| it.0)), usize::MAX)))
            }
            ["versions"] => {
                let pairs =
                    listed.map(|(subject, version)| json!({ "subject": subject, "version": version }));
                Ok(to_json(&self.target.page(pairs, usize::MAX)))
            }
            rest => self.part_of(version, rest),
        }
    }

    pub(super) fn by_guid(&mut self, guid: &str, rest: &[&str]) -> Reply {
        let number = u128::from_str_radix(&guid.replace('-', ""), 16);
        let users = Vec::from_iter(number.into_iter().flat_map(|it| self.at.registry.with_guid(it)));
        let version = self.readable(&users, guid)?;
        match rest {
            [] => {
                self.recency = Recency::Any;
                Ok(to_json(&Entry { id: None, subject: None, version: None, ..self.entry(version)? }))
            }
            ["ids"] => {
                let ids = BTreeSet::from_iter(
                    users.iter().filter(|it| self.may_read(it)).map(|it| (it.context(), it.id)),
                );
                Ok(to_json(&Vec::from_iter(
                    ids.iter().map(|(context, id)| json!({ "context": context, "id": id })),
                )))
            }
            rest => self.part_of(version, rest),
        }
    }

    /// The routes that every way to a schema has.
    pub(super) fn part_of(&self, version: &Version, rest: &[&str]) -> Reply {
        match rest {
            ["schema"] => Ok(self.entry(version)?.schema),
            ["milena-bundle"] => {
                let references = parsed::references(self.at.registry, version.context(), &version.content);
                Ok(to_json(&Bundle {
                    entry: version.into(),
                    references: references.map_err(Refusal::invalid_schema)?,
                }))
            }
            _ => Err(no_route()),
        }
    }

    /// A version in the form that the parameter `format` asks for.
    pub(super) fn entry(&self, version: &Version) -> Result<Entry, Refusal> {
        let form =
            match (self.target.text("format").map(str::to_lowercase).as_deref(), &*version.content.format) {
                (Some("resolved"), "AVRO") => Form::Resolved,
                (Some("serialized"), "PROTOBUF") => Form::Serialized,
                _ => return Ok(version.into()),
            };
        let parsed = self.at.parsed.of(self.at.registry, version).map_err(Refusal::invalid_schema)?;
        Ok(Entry { schema: parsed.schema.print(form), ..version.into() })
    }

    /// The versions with an id in the context that the request means, and whether a newer state would mean the same one.
    /// A subject without a context is looked for in all of them.
    fn users_of(&self, id: i32) -> (Vec<&'a Version>, bool) {
        let named = subject::within(&self.target.context, self.target.text("subject").unwrap_or_default());
        let (named, mut users) =
            (self.at.registry.without_alias(named), Vec::from_iter(self.at.registry.with_id(id)));
        let (context, name) = subject::split(&named);
        let is_certain =
            context != subject::DEFAULT || name.is_empty() || users.iter().any(|it| *it.subject == named);
        let elsewhere = users.iter().copied().find(|it| !is_certain && subject::split(&it.subject).1 == name);
        users.retain(|it| it.context() == elsewhere.map_or(context, Version::context));
        users.sort_by_key(|it| (subject::split(&it.subject).1 != name, it.is_deleted));
        (users, is_certain)
    }

    fn readable(&self, users: &[&'a Version], id: &str) -> Result<&'a Version, Refusal> {
        users.iter().copied().find(|it| self.may_read(it)).ok_or_else(|| match users {
            [] => Code::NoSchema.because(format!("Schema {id} not found")),
            _ => Code::Denied.because(format!(
                "User is denied reading schema {id}; it needs an ACL for Describe on the topic of a subject that has it"
            )),
        })
    }
}
