//! Reads and changes configs and modes.

use milena_security::Operation::{AlterConfigs, Describe};
use serde_json::{Map, Value, json};

use super::{Call, Reply, wrong_method};
use crate::entry::to_json;
use crate::settings::{Config, IMPORT, LEVEL, checked_mode};
use crate::stored::Setting;
use crate::stored::record::Kind;
use crate::{Code, Refusal, Version, subject};

const MAX_CONFIG_BYTES: usize = 64 << 10;
/// What a request and its answer call the level.
const GIVEN_LEVEL: &str = "compatibility";

impl Call<'_> {
    pub(super) fn config(&mut self, method: &str, scope: &str) -> Reply {
        let registry = self.at.registry;
        let unset = Code::NoConfig
            .because(format!("Subject '{scope}' does not have subject-level compatibility configured"));
        self.admit(method, scope, registry.configs.contains_key(scope), unset)?;
        let mut present = registry.config(scope, self.at.policy);
        if let Some(own) = registry.configs.get(scope).filter(|_| !self.target.flag("defaultToGlobal")) {
            present =
                Config { compatibility_level: present.compatibility_level, ..Config::stored(Some(own)) };
        }
        let present = to_json(&present.fields());
        let (value, answer) = match method {
            "PUT" => self.merged_config(scope)?,
            "DELETE" => (String::new(), present),
            _ => return Ok(present),
        };
        registry.check_writable(scope)?;
        if registry.configs.get(scope).map_or("", |it| it) != value {
            self.records.push(Kind::ConfigSet(Setting { scope: scope.to_owned(), value }));
        }
        Ok(answer)
    }

    pub(super) fn mode(&mut self, method: &str, scope: &str) -> Reply {
        let (registry, present) = (self.at.registry, self.at.registry.mode(scope));
        let unset =
            Code::NoMode.because(format!("Subject '{scope}' does not have subject-level mode configured"));
        self.admit(method, scope, registry.modes.contains_key(scope), unset)?;
        let answer = |mode: &str| json!({ "mode": mode }).to_string();
        let value = match method {
            "PUT" => checked_mode(self.read::<Value>()?["mode"].as_str().unwrap_or_default())?,
            "DELETE" => String::new(),
            _ => return Ok(answer(present)),
        };
        if !self.at.policy.has_mutable_modes {
            return Err(Code::NotPermitted
                .because("Mode changes are not allowed: milena.registry.mode.mutability is false"));
        }
        if value == IMPORT {
            self.require_cluster()?;
            let is_inside = |it: &Version| {
                *it.subject == *scope
                    || (it.context(), "") == subject::split(scope)
                    || scope == subject::GLOBAL
            };
            if present != IMPORT
                && !self.target.flag("force")
                && registry.all().any(|it| !it.is_deleted && is_inside(it))
            {
                return Err(Code::NotPermitted
                    .because("Cannot import since found existing subjects; force=true allows it"));
            }
        }
        if !registry.modes.contains_key(scope) {
            self.check_space(scope.len())?;
        }
        let answer = answer(if value.is_empty() { present } else { &value });
        self.records.push(Kind::ModeSet(Setting { scope: scope.to_owned(), value }));
        Ok(answer)
    }

    /// Checks the permission, and that the setting exists which the request reads or deletes.
    fn admit(&self, method: &str, scope: &str, is_set: bool, unset: Refusal) -> Result<(), Refusal> {
        match (method, subject::split(scope).1.is_empty()) {
            ("GET", true) => {}
            ("GET", false) => self.require(Describe, scope)?,
            ("PUT" | "DELETE", true) => self.require_cluster()?,
            ("PUT" | "DELETE", false) => self.require(AlterConfigs, scope)?,
            _ => return Err(wrong_method()),
        }
        match method {
            "PUT" => subject::check_scope(scope),
            _ if is_set || ["", subject::GLOBAL].contains(&scope) => Ok(()),
            "GET" if self.target.flag("defaultToGlobal") => Ok(()),
            "GET" => Err(unset),
            _ => Err(Refusal::no_subject(scope)),
        }
    }

    /// The stored config with the fields of the request, and the answer. A null removes its field.
    fn merged_config(&self, scope: &str) -> Result<(String, String), Refusal> {
        let mut given: Map<String, Value> = self.read()?;
        let (level, mut all) =
            (given.remove(GIVEN_LEVEL), Config::stored(self.at.registry.configs.get(scope)).fields());
        given.remove(LEVEL);
        given.extend(level.clone().map(|it| (LEVEL.to_owned(), it)));
        all.retain(|name, _| !given.contains_key(name));
        let mut given = Config::checked(given)?.fields();
        all.extend(given.clone());
        if given.remove(LEVEL).is_some() {
            given.insert(GIVEN_LEVEL.to_owned(), level.into());
        }
        let value = to_json(&all);
        if value.len() > MAX_CONFIG_BYTES {
            return Err(Code::TooLarge.because("a config may have 64 KiB"));
        }
        self.check_space(value.len()).map(|()| (value, to_json(&given)))
    }
}
