//! Configs and modes, and which of them holds for a subject.

use std::sync::Arc;

use imbl::OrdMap;
use milena_config::BrokerConfig;
use milena_config::tables::registry::LEVELS;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::entry::{Metadata, RuleSet};
use crate::{Code, Refusal, Registry, subject};

/// The field of a stored config that a request calls `compatibility`.
pub(crate) const LEVEL: &str = "compatibilityLevel";
pub(crate) const READWRITE: &str = "READWRITE";
pub(crate) const IMPORT: &str = "IMPORT";
const READONLY_OVERRIDE: &str = "READONLY_OVERRIDE";

/// The broker's settings for the registry.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Policy {
    pub(crate) level: String,
    pub(crate) has_mutable_modes: bool,
    pub(crate) max_schema_bytes: usize,
    pub(crate) max_bytes: usize,
    pub(crate) max_versions: usize,
    #[serde(default)]
    pub(crate) reserved_ids: i32,
}

impl Policy {
    /// Reads them.
    pub fn of(config: &BrokerConfig) -> Self {
        Self {
            level: config.registry_compatibility().to_uppercase(),
            has_mutable_modes: config.registry_mode_mutability(),
            max_schema_bytes: config.registry_max_schema_bytes() as usize,
            max_bytes: config.registry_max_bytes() as usize,
            max_versions: config.registry_max_versions() as usize,
            reserved_ids: 0,
        }
    }

    /// As [`Self::of`], with new ids above `reserved_ids`.
    #[must_use]
    pub fn reserving(&self, reserved_ids: i32) -> Self {
        Self { reserved_ids, ..self.clone() }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    pub alias: Option<String>,
    pub normalize: Option<bool>,
    pub validate_fields: Option<bool>,
    pub validate_new_schemas: Option<bool>,
    pub validate_rules: Option<bool>,
    pub compatibility_level: Option<String>,
    pub compatibility_policy: Option<String>,
    pub compatibility_group: Option<String>,
    pub default_metadata: Option<Metadata>,
    pub override_metadata: Option<Metadata>,
    pub default_rule_set: Option<RuleSet>,
    pub override_rule_set: Option<RuleSet>,
}

impl Config {
    /// Reads and checks fields that have the stored names.
    pub fn checked(mut fields: Map<String, Value>) -> Result<Self, Refusal> {
        for (_, value) in
            fields.iter_mut().filter(|(name, _)| *name == "normalize" || name.starts_with("validate"))
        {
            if let Some(Ok(quoted)) = value.as_str().map(|it| it.to_lowercase().parse::<bool>()) {
                *value = quoted.into();
            }
        }
        let read = serde_json::from_str(&Value::Object(fields).to_string());
        let mut config: Self =
            read.map_err(|it| Code::BadRequest.because(format!("the config is not valid: {it}")))?;
        for (what, given, valid) in [
            ("level", &mut config.compatibility_level, LEVELS),
            ("policy", &mut config.compatibility_policy, &["STRICT", "LENIENT"]),
        ] {
            *given = given.as_deref().map(str::to_uppercase);
            if given.as_deref().is_some_and(|it| !valid.contains(&it)) {
                let valid = valid.join(", ").to_lowercase();
                return Err(Code::InvalidLevel
                    .because(format!("Invalid compatibility {what}. Valid values are {valid}")));
            }
        }
        Ok(config)
    }

    pub fn stored(json: Option<&Arc<str>>) -> Self {
        json.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
    }

    /// The fields that are set.
    pub fn fields(&self) -> Map<String, Value> {
        let mut fields: Map<_, _> = serde_json::from_str(&crate::entry::to_json(self)).unwrap_or_default();
        fields.retain(|_, it| !it.is_null());
        fields
    }
}

impl Registry {
    /// The config that holds for a subject or context. It always has a level. As in Confluent's registry, only some
    /// fields are inherited one by one.
    pub(crate) fn config(&self, scope: &str, policy: &Policy) -> Config {
        let mut all = nearest_first(&self.configs, scope).map(|it| Config::stored(Some(it)));
        let mut config = all.next().unwrap_or_default();
        for wider in all {
            config.normalize = config.normalize.or(wider.normalize);
            config.validate_fields = config.validate_fields.or(wider.validate_fields);
            config.validate_new_schemas = config.validate_new_schemas.or(wider.validate_new_schemas);
            config.validate_rules = config.validate_rules.or(wider.validate_rules);
            config.compatibility_policy = config.compatibility_policy.or(wider.compatibility_policy);
            config.compatibility_group = config.compatibility_group.or(wider.compatibility_group);
        }
        config.compatibility_level.get_or_insert_with(|| policy.level.clone());
        config
    }

    /// The mode that holds for it.
    pub(crate) fn mode(&self, scope: &str) -> &str {
        nearest_first(&self.modes, scope).next().map_or(READWRITE, |it| it)
    }

    pub(crate) fn check_writable(&self, scope: &str) -> Result<(), Refusal> {
        let is_overridden = nearest_first(&self.modes, scope).any(|it| &**it == READONLY_OVERRIDE);
        match self.mode(scope) {
            READWRITE | IMPORT if !is_overridden => Ok(()),
            _ => Err(Code::NotPermitted.because(format!("Subject {scope} is in read-only mode"))),
        }
    }

    /// The subject that answers for this one.
    pub(crate) fn without_alias(&self, subject: String) -> String {
        let alias = Config::stored(self.configs.get(&subject)).alias.filter(|it| !it.is_empty());
        alias.map(|it| subject::within(subject::split(&subject).0, &it)).unwrap_or(subject)
    }
}

pub(crate) fn checked_mode(name: &str) -> Result<String, Refusal> {
    let valid = Some(name.to_uppercase())
        .filter(|it| [READWRITE, "READONLY", READONLY_OVERRIDE, IMPORT].contains(&&**it));
    valid.ok_or_else(|| {
        Code::InvalidMode.because("Invalid mode. Valid values are READWRITE, READONLY and IMPORT.")
    })
}

/// The settings of the scope itself, of its context, and of all contexts.
fn nearest_first<'a>(
    all: &'a OrdMap<String, Arc<str>>,
    scope: &str,
) -> impl Iterator<Item = &'a Arc<str>> + use<'a> {
    let context = Some(subject::within(subject::split(scope).0, "")).filter(|it| it != scope);
    [all.get(scope), context.and_then(|it| all.get(&it)), all.get(subject::GLOBAL)].into_iter().flatten()
}
