//! What an id stands for: text, references, metadata and rules; and the GUID of these.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::entry::or_default;
use crate::stored::Content;

/// The property of a version whose number a client has chosen.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

/// What clients attach to a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "as_texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    sensitive: BTreeSet<String>,
}

/// Rules that clients run. The registry only keeps them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "as_rules", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Value>,
    #[serde(deserialize_with = "as_rules", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Value>,
    #[serde(deserialize_with = "as_rules", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

impl Metadata {
    pub(crate) fn overridden(mut self, by: Self) -> Self {
        self.tags.extend(by.tags);
        self.properties.extend(by.properties);
        self.sensitive.extend(by.sensitive);
        self
    }

    fn hash(&self, hash: &mut Md5) {
        hash.update([1]);
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(key, value)| [key, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|it| hash.update(it));
    }
}

impl RuleSet {
    /// Whether a client must run a rule before it writes a value. Such a rule may encrypt it.
    pub fn changes_values(&self) -> bool {
        let transforms = self.domain_rules.iter().filter(|it| it["kind"] != "CONDITION");
        self.encodes_payloads() || transforms.into_iter().any(|it| it["disabled"] != true)
    }

    /// Whether a payload is no value of its schema until a client has run a rule.
    pub fn encodes_payloads(&self) -> bool {
        self.encoding_rules.iter().any(|it| it["disabled"] != true)
    }

    pub(crate) fn overridden(self, by: Self) -> Self {
        let merged = |mut own: Vec<Value>, later: Vec<Value>| {
            let names = BTreeSet::from_iter(later.iter().map(|it| it["name"].as_str()));
            own.retain(|it| !names.contains(&it["name"].as_str()));
            [own, later].concat()
        };
        Self {
            migration_rules: merged(self.migration_rules, by.migration_rules),
            domain_rules: merged(self.domain_rules, by.domain_rules),
            encoding_rules: merged(self.encoding_rules, by.encoding_rules),
            enable_at: by.enable_at.or(self.enable_at),
        }
    }

    fn hash(&self, hash: &mut Md5) {
        hash.update([1]);
        for rule in [&self.migration_rules, &self.domain_rules, &self.encoding_rules].into_iter().flatten() {
            let text = |field| rule[field].as_str();
            let tags = rule["tags"].as_array().into_iter().flatten().map(Value::as_str);
            let params = rule["params"].as_object().into_iter().flatten();
            let texts = ["name", "doc", "kind", "mode", "type"].map(text).into_iter().chain(tags);
            let texts = texts.chain(params.flat_map(|(key, value)| [Some(&**key), value.as_str()]));
            texts
                .chain(["expr", "onSuccess", "onFailure"].map(text))
                .flatten()
                .for_each(|it| hash.update(it));
            if rule["disabled"] == true {
                hash.update([1]);
            }
        }
        hash.update(self.enable_at.as_deref().unwrap_or_default());
    }
}

impl Content {
    pub(crate) fn guid(&self) -> u128 {
        u128::from_be_bytes(self.guid[..].try_into().unwrap_or_default())
    }

    pub(crate) fn metadata(&self) -> Option<Metadata> {
        serde_json::from_str(&self.metadata).ok()
    }

    pub(crate) fn rule_set(&self) -> Option<RuleSet> {
        serde_json::from_str(&self.rule_set).ok()
    }

    pub(crate) fn property(&self, name: &str) -> Option<String> {
        self.metadata()?.properties.remove(name)
    }

    /// This text and references with this metadata and these rules, and the GUID that Confluent's registry gives that.
    pub(crate) fn completed(self, metadata: Option<&Metadata>, rule_set: Option<&RuleSet>) -> Self {
        let mut hash = Md5::new_with_prefix(&self.text);
        for it in &self.references {
            hash.update([it.name.as_bytes(), it.subject.as_bytes(), &it.version.to_be_bytes()].concat());
        }
        metadata.inspect(|it| it.hash(&mut hash));
        rule_set.inspect(|it| it.hash(&mut hash));
        Self {
            metadata: metadata.map(crate::entry::to_json).unwrap_or_default(),
            rule_set: rule_set.map(crate::entry::to_json).unwrap_or_default(),
            guid: hash.finalize().to_vec(),
            ..self
        }
    }
}

/// Java's clients take numbers and booleans for text.
fn as_texts<'a, D: serde::Deserializer<'a>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let given = or_default::<_, Map<String, Value>>(input)?.into_iter().filter(|(_, it)| !it.is_null());
    Ok(given.map(|(key, it)| (key, it.as_str().map_or_else(|| it.to_string(), str::to_owned))).collect())
}

/// Clients differ in the empty fields that they send.
fn as_rules<'a, D: serde::Deserializer<'a>>(input: D) -> Result<Vec<Value>, D::Error> {
    let tidied = |mut rule: Map<String, Value>| {
        rule.retain(|_, it| ![Value::Null, Value::Array(Vec::new()), Map::new().into()].contains(it));
        rule.entry("disabled").or_insert(false.into());
        if let Some(Value::Array(tags)) = rule.get_mut("tags") {
            tags.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
        }
        // Clients could not read a version with another one.
        let modes = ["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"];
        for (field, valid) in [("kind", &["TRANSFORM", "CONDITION"][..]), ("mode", &modes)] {
            if rule.get(field).is_some_and(|it| !valid.contains(&it.as_str().unwrap_or_default())) {
                return Err(serde::de::Error::custom(format!(
                    "the {field} of a rule must be one of {}",
                    valid.join(", ")
                )));
            }
        }
        Ok(Value::Object(rule))
    };
    or_default::<_, Vec<_>>(input)?.into_iter().map(tidied).collect()
}
