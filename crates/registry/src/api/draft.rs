//! The schema of a request, and the stored version that is the same.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use milena_schema_formats::{Form, Format};
use milena_security::Operation::Describe;
use prost::Message;

use super::{Call, Recency, Reply};
use crate::content::VERSION_PROPERTY;
use crate::digests::digest;
use crate::entry::{Entry, to_json};
use crate::parsed::{Parsed, missing};
use crate::settings::Config;
use crate::stored::Content;
use crate::{Code, Refusal, Version, subject};

/// A schema as it would be stored.
pub(super) struct Draft {
    pub content: Content,
    pub parsed: Parsed,
    /// That form, with its digest.
    normalized: OnceCell<(String, u64)>,
}

impl<'a> Call<'a> {
    pub(super) fn look_up(&mut self, subject: &str) -> Reply {
        self.require(Describe, subject)?;
        let (request, mut refusal) = (self.read::<Entry>()?, self.no_schema_in(subject));
        for candidate in [subject.to_owned()].into_iter().chain(self.namesakes(subject)) {
            match self.look_up_in(&candidate, &request) {
                Ok(Some(found)) => {
                    self.recency = Recency::Preferred;
                    return Ok(to_json(&self.entry(found)?));
                }
                Err(invalid) if candidate == subject => refusal = invalid,
                _ => {}
            }
        }
        if refusal.code == Code::NoSchema {
            refusal
                .message
                .extend(Format::named(request.format()).and_then(|it| it.lookup_advice(&request.schema)));
        }
        Err(refusal)
    }

    fn look_up_in(&self, subject: &str, request: &Entry) -> Result<Option<&'a Version>, Refusal> {
        let versions = || self.at.registry.versions(subject).rev().filter(|it| self.lists(it));
        if versions().next().is_none() {
            return Ok(None);
        }
        // An imported text may not parse.
        let (verbatim, config) = (request.content(), self.at.registry.config(subject, self.at.policy));
        let mut draft = match self.draft(subject, request, &config, false) {
            Ok(draft) => draft,
            Err(refusal) => {
                return versions().find(|it| *it.content == verbatim).map(Some).ok_or(refusal);
            }
        };
        let number = verbatim.property(VERSION_PROPERTY);
        let wanted =
            || versions().filter(|it| number.as_ref().is_none_or(|number| *number == it.number.to_string()));
        let find = |draft: &Draft| {
            self.same(draft, wanted().collect()).or_else(|| wanted().find(|it| self.is_equivalent(draft, it)))
        };
        // Serializers send neither metadata nor rules.
        Ok(find(&draft).or_else(|| {
            draft.inherit(self.at.registry.live(subject).next(), &config, 0, false);
            find(&draft)
        }))
    }

    /// Parses and prints a schema. A new one is checked in full, and may not refer to deleted versions.
    pub(super) fn draft(
        &self,
        subject: &str,
        request: &Entry,
        config: &Config,
        is_new: bool,
    ) -> Result<Draft, Refusal> {
        let (context, mut content) = (subject::split(subject).0, request.content());
        self.check_size(&content)?;
        if content.text.trim().is_empty() {
            return Err(Refusal::invalid_schema("Empty schema; the field \"schema\" must have its text"));
        }
        for reference in &mut content.references {
            let (subject, number) = (subject::within(context, &reference.subject), Some(reference.version));
            let found = self.version(&subject, number.filter(|it| *it != -1), !is_new).ok();
            if !found.is_some_and(|it| self.may_read(it)) {
                self.require(Describe, &subject)?;
            }
            reference.version =
                found.ok_or_else(|| Refusal::invalid_schema(missing(&subject, reference.version)))?.number;
        }
        let is_strict = is_new && config.validate_new_schemas != Some(false);
        let parsed = self.parse(subject, &content, is_strict)?;
        let normalizes = self.target.flag("normalize") || config.normalize == Some(true);
        content.text = parsed.schema.print(if normalizes { Form::Normalized } else { Form::Plain });
        if normalizes {
            content.references.sort_by_cached_key(|it| (it.subject.clone(), it.version, it.name.clone()));
            content.references.dedup();
        }
        Ok(Draft {
            content: content.completed(request.metadata.as_ref(), request.rule_set.as_ref()),
            parsed,
            normalized: OnceCell::new(),
        })
    }

    /// Older registries took schemas that the strict rules refuse, so such a refusal names the way out.
    fn parse(&self, subject: &str, content: &Content, is_strict: bool) -> Result<Parsed, Refusal> {
        let parse = |is_strict| Parsed::new(self.at.registry, subject::split(subject).0, content, is_strict);
        let parsed = parse(is_strict)
            .and_then(|it| if is_strict { it.schema.require_checkable().map(|()| it) } else { Ok(it) });
        parsed.map_err(|why| {
            let way_out = (is_strict && parse(false).is_ok()).then(|| {
                let body = r#"{"validateNewSchemas": false}"#;
                format!("; to register it as it is, send {body} with PUT to /config/{subject}")
            });
            let (format, way_out) = (&content.format, way_out.unwrap_or_default());
            Refusal::invalid_schema(format!("{why} (read as {format:.40}){way_out}"))
        })
    }

    pub(super) fn check_size(&self, content: &Content) -> Result<(), Refusal> {
        let (bytes, most) = (content.encoded_len(), self.at.policy.max_schema_bytes);
        match bytes <= most {
            true => Ok(()),
            false => Err(Code::TooLarge.because(format!(
                "the schema is too large: it has {bytes} bytes, and milena.registry.max.schema.bytes is {most}"
            ))),
        }
    }

    /// The first of `versions` that has the draft's schema. Another registry or release may have printed it differently.
    pub(super) fn same(&self, draft: &Draft, versions: Vec<&'a Version>) -> Option<&'a Version> {
        let text = (&*draft.content.text, digest(&draft.content.text));
        let prints_alike = |it: &&&Version| match &draft.content.references {
            same if *same == it.content.references => self.prints(draft, it, Form::Plain, text),
            other => other.is_empty() && self.prints(draft, it, Form::Resolved, text),
        };
        versions
            .iter()
            .find(|it| it.content.guid == draft.content.guid && *it.content == draft.content)
            .or_else(|| versions.iter().find(prints_alike))
            .copied()
    }

    /// Python's serializer sends a descriptor, with full names and with references to the files that are built in.
    fn is_equivalent(&self, draft: &Draft, version: &Version) -> bool {
        let is_built_in = |name: &str| {
            draft.parsed.format == Format::Protobuf
                && ["google/protobuf/", "google/type/", "confluent/"].iter().any(|it| name.starts_with(it))
        };
        let [own, stored] = [&draft.content, &*version.content].map(|content| {
            let needed = content.references.iter().filter(|it| !is_built_in(&it.name));
            BTreeSet::from_iter(needed.map(|it| (&it.name, &it.subject, it.version)))
        });
        let parsed = || self.at.parsed.of(self.at.registry, version);
        let is_described = || {
            draft.parsed.format == Format::Protobuf
                && draft.has_extras_of(&version.content)
                && parsed().is_ok_and(|it| draft.parsed.schema.describes(&*it.schema))
        };
        let is_alike = || {
            self.prints(draft, version, Form::Normalized, draft.normalized())
                && parsed().is_ok_and(|it| has_same_positions(&it, &draft.parsed))
        };
        own == stored && (is_described() || is_alike())
    }

    /// Whether a version has this text, and the draft's metadata and rules.
    fn prints(&self, draft: &Draft, version: &Version, form: Form, (text, digest): (&str, u64)) -> bool {
        draft.content.format == version.content.format
            && self.at.parsed.digest(self.at.registry, version, form) == Some(digest)
            && draft.has_extras_of(&version.content)
            && self.at.parsed.of(self.at.registry, version).is_ok_and(|it| it.schema.print(form) == text)
    }
}

impl Draft {
    fn normalized(&self) -> (&str, u64) {
        let (text, digest) = self.normalized.get_or_init(|| {
            let text = self.parsed.schema.print(Form::Normalized);
            let digest = digest(&text);
            (text, digest)
        });
        (text, *digest)
    }

    /// Takes metadata and rules from the latest version unless it has its own, and adds those of the config. `number` is
    /// that of the new version, and `is_chosen` says that the client has given it.
    pub fn inherit(&mut self, latest: Option<&Version>, config: &Config, number: i32, is_chosen: bool) {
        let (content, config) = (std::mem::take(&mut self.content), config.clone());
        let metadata = content.metadata().or_else(|| latest?.content.metadata());
        let metadata = [config.default_metadata, metadata, config.override_metadata];
        let mut metadata = metadata.into_iter().flatten().reduce(|it, by| it.overridden(by));
        if is_chosen || metadata.as_ref().is_some_and(|it| it.properties.contains_key(VERSION_PROPERTY)) {
            metadata
                .get_or_insert_default()
                .properties
                .insert(VERSION_PROPERTY.to_owned(), number.to_string());
        }
        let rules = content.rule_set().or_else(|| latest?.content.rule_set());
        let rules = [config.default_rule_set, rules, config.override_rule_set];
        let rules = rules.into_iter().flatten().reduce(|it, by| it.overridden(by));
        self.content = content.completed(metadata.as_ref(), rules.as_ref());
    }

    /// Whether format, metadata and rules are the same, apart from the number of the version.
    fn has_extras_of(&self, stored: &Content) -> bool {
        let [own, other] = [&self.content, stored].map(|content| {
            let mut metadata = content.metadata();
            let had_number =
                metadata.as_mut().and_then(|it| it.properties.remove(VERSION_PROPERTY)).is_some();
            (
                &content.format,
                &content.rule_set,
                metadata.filter(|it| !had_number || *it != Default::default()),
            )
        });
        own == other
    }
}

/// Records name a Protobuf message by its position, and only a descriptor counts the entries of maps for that.
fn has_same_positions(stored: &Parsed, other: &Parsed) -> bool {
    let mut open = Vec::from_iter((stored.format == Format::Protobuf).then(|| (Vec::new(), 0)));
    while let Some((parent, index)) = open.pop() {
        let path = [&parent[..], &[index]].concat();
        match (stored.schema.record_name(&path), other.schema.record_name(&path)) {
            (Some(one), Some(other)) if one != other => return false,
            (Some(_), Some(_)) => open.extend([(parent, index + 1), (path, 0)]),
            _ => {}
        }
    }
    true
}
