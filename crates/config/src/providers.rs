//! `config.providers`: external values, to which settings refer as `${provider:path:key}`.
//!
//! The three providers that come with Kafka are known by their classes. What they read comes through [`Outside`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::{Invalid, Overrides, properties, tables, text};

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// What providers read.
pub trait Outside {
    fn variable(&self, name: &str) -> Option<String>;
    /// The bytes of a regular file; the error is a sentence that names it.
    fn read(&self, file: &Path) -> Result<Vec<u8>, String>;
    /// The path without symbolic links, if it exists.
    fn real_path(&self, path: &Path) -> Option<PathBuf>;
}

/// No variables and no files, for settings that refer to none.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Nothing;

impl Outside for Nothing {
    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn read(&self, file: &Path) -> Result<Vec<u8>, String> {
        Err(format!("cannot read {}", file.display()))
    }

    fn real_path(&self, _: &Path) -> Option<PathBuf> {
        None
    }
}

/// Whether the setting configures a provider: `config.providers.<name>.class` or `.param.<name>`.
pub fn configures_provider(setting: &str) -> bool {
    setting.strip_prefix(PROVIDERS).is_some_and(|rest| rest.starts_with('.'))
}

/// Puts the values in place of the variables that name them.
///
/// A variable that no provider knows stays as it is, as in Kafka, unless the value begins with it: such a value is a
/// mistake, and is refused.
pub fn resolve(settings: &mut Overrides, outside: &dyn Outside) -> Result<(), Invalid> {
    let providers = configured(settings, outside)?;
    for (name, value) in settings.iter_mut().filter(|(_, value)| value.contains("${")) {
        // Only the variables are shown: the rest may be a secret, as in a JAAS text.
        let variables = value.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
        let shown: Vec<_> = variables.map(|(variable, _)| format!("${{{variable}}}")).collect();
        let is_public = tables::broker(name).is_some_and(|(_, _, setting)| !setting.is_sensitive());
        let shown = if is_public { value.clone() } else { shown.join(" ") };
        let refuse = |reason: String| Invalid::value(name, &shown, reason);
        let (resolved, missing) = replace(value, &providers, outside).map_err(refuse)?;
        match missing {
            Some(reason) if resolved.starts_with("${") => return Err(refuse(reason)),
            _ => *value = resolved,
        }
    }
    Ok(())
}

/// One of Kafka's providers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Environment,
    File,
    Directory,
}

struct Provider {
    source: Source,
    /// The only directories or files that may be read; `None` allows all.
    paths: Option<Vec<PathBuf>>,
    /// What the name of a variable must contain, for the environment.
    names: Option<Regex>,
}

type Providers = BTreeMap<String, Provider>;

fn configured(settings: &Overrides, outside: &dyn Outside) -> Result<Providers, Invalid> {
    let names = settings.get(PROVIDERS).map_or("", String::as_str).split(',').map(str::trim);
    let mut providers = Providers::new();
    for name in names {
        let class_setting = format!("{PROVIDERS}.{name}.class");
        let Some(class) = settings.get(&class_setting).map(|class| class.trim()) else { continue };
        let source = match class.strip_prefix(PACKAGE) {
            Some("EnvVarConfigProvider") => Source::Environment,
            Some("FileConfigProvider") => Source::File,
            Some("DirectoryConfigProvider") => Source::Directory,
            _ => {
                let reason = format!(
                    "no Java classes are loaded; there are {PACKAGE}EnvVarConfigProvider, FileConfigProvider and \
                     DirectoryConfigProvider"
                );
                return Err(Invalid::value(&class_setting, class, reason));
            }
        };
        let parameter = |name: &str| {
            let value = settings.get(name).map(|value| value.trim());
            value.filter(|value| !value.is_empty())
        };
        let setting = format!("{PROVIDERS}.{name}.param.allowed.paths");
        let real_path = |path: &str| {
            let path = path.trim();
            let real = outside.real_path(Path::new(path)).filter(|_| path.starts_with('/'));
            real.ok_or_else(|| Invalid::value(&setting, path, "it must be an absolute path that exists"))
        };
        let paths = parameter(&setting).map(|paths| paths.split(',').map(real_path).collect()).transpose()?;
        let setting = format!("{PROVIDERS}.{name}.param.allowlist.pattern");
        let pattern = |text: &str| {
            Regex::new(text).map_err(|_| Invalid::value(&setting, text, "it must be a regular expression"))
        };
        let names = parameter(&setting).map(pattern).transpose()?;
        providers.insert(name.to_owned(), Provider { source, paths, names });
    }
    Ok(providers)
}

/// The value with its variables replaced, and the reason for the first unresolved one. Fails if a file cannot be read.
fn replace(
    value: &str,
    providers: &Providers,
    outside: &dyn Outside,
) -> Result<(String, Option<String>), String> {
    let (mut resolved, mut missing, mut rest) = (String::new(), None, value);
    while let Some((before, opened)) = rest.split_once("${") {
        let Some((variable, after)) = opened.split_once('}') else {
            missing.get_or_insert("the variable has no }".to_owned());
            break;
        };
        resolved.push_str(before);
        match look_up(variable, providers, outside)? {
            Ok(found) => resolved.push_str(&found),
            Err(reason) => {
                missing.get_or_insert(reason);
                resolved.push_str(&rest[before.len()..rest.len() - after.len()]);
            }
        }
        rest = after;
    }
    resolved.push_str(rest);
    Ok((resolved, missing))
}

/// Resolves `provider:path:key`. The inner error says why there is no value.
fn look_up(
    variable: &str,
    providers: &Providers,
    outside: &dyn Outside,
) -> Result<Result<String, String>, String> {
    let Some((name, place)) = variable.split_once(':') else {
        return Ok(Err("a variable reads ${provider:key} or ${provider:path:key}".to_owned()));
    };
    let Some(provider) = providers.get(name) else {
        return Ok(Err(format!(
            "{PROVIDERS} names no provider {name}, or {PROVIDERS}.{name}.class is missing"
        )));
    };
    let (path, key) = place.split_once(':').unwrap_or(("", place));
    let found = provider.get(path, key, outside)?;
    Ok(found.ok_or_else(|| format!("provider {name} has no {key}, or may not read it")))
}

impl Provider {
    fn get(&self, path: &str, key: &str, outside: &dyn Outside) -> Result<Option<String>, String> {
        match self.source {
            Source::Environment if !path.is_empty() => {
                Err(format!("EnvVarConfigProvider takes a variable's name alone, without the path {path}"))
            }
            Source::Environment => {
                let is_allowed = self.names.as_ref().is_none_or(|names| names.is_match(key));
                match outside.variable(key).filter(|_| is_allowed) {
                    Some(value) if text::is_unreadable(&value) => Err(format!("{key} is not UTF-8")),
                    value => Ok(value),
                }
            }
            _ if path.is_empty() || !self.allows(path, outside) => Ok(None),
            Source::File => {
                let text = text::decode(&outside.read(Path::new(path))?);
                Ok(properties::parse(path, &text).map_err(|error| error.to_string())?.remove(key))
            }
            // A key is the name of a file, never a path that leads elsewhere.
            Source::Directory if key.contains('/') || matches!(key, "" | "." | "..") => Ok(None),
            Source::Directory => {
                let content = outside.read(&Path::new(path).join(key))?;
                text::decode_exactly(&content).map(Some).map_err(|why| format!("{path}/{key}: {why}"))
            }
        }
    }

    fn allows(&self, path: &str, outside: &dyn Outside) -> bool {
        let Some(allowed) = &self.paths else { return true };
        let real = outside.real_path(Path::new(path));
        real.is_some_and(|real| allowed.iter().any(|it| real.starts_with(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine with two files, one behind a symbolic link, and a variable.
    struct Machine;

    impl Outside for Machine {
        fn variable(&self, name: &str) -> Option<String> {
            (name == "SECRET").then(|| "from the environment".to_owned())
        }

        fn read(&self, file: &Path) -> Result<Vec<u8>, String> {
            match file.to_str() {
                Some("/run/db.properties") => Ok(b"user=ann\nurl=a:b\n".to_vec()),
                Some("/run/secrets/token") => Ok(b"t0ken".to_vec()),
                _ => Err(format!("cannot read {}: not found", file.display())),
            }
        }

        fn real_path(&self, path: &Path) -> Option<PathBuf> {
            match path.to_str()? {
                "/run/link" => Some("/etc".into()),
                "/none" => None,
                _ => Some(path.to_owned()),
            }
        }
    }

    fn resolved(value: &str, more: &[(&str, &str)]) -> Result<String, String> {
        let class = |name: &str| format!("org.apache.kafka.common.config.provider.{name}ConfigProvider");
        let mut settings = Overrides::from([
            ("config.providers".to_owned(), "env, file,directory,bare".to_owned()),
            ("config.providers.env.class".to_owned(), class("EnvVar")),
            ("config.providers.file.class".to_owned(), class("File")),
            ("config.providers.directory.class".to_owned(), class("Directory")),
            ("x".to_owned(), value.to_owned()),
        ]);
        settings.extend(more.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        resolve(&mut settings, &Machine).map_err(|error| error.to_string())?;
        Ok(settings.remove("x").unwrap())
    }

    #[test]
    fn variables_are_replaced_as_by_kafka() {
        for (value, want) in [
            ("${env:SECRET}", "from the environment"),
            ("${file:/run/db.properties:user}", "ann"),
            ("${directory:/run/secrets:token}", "t0ken"),
            ("jdbc://${file:/run/db.properties:url}/${env:SECRET}!", "jdbc://a:b/from the environment!"),
            ("a ${env:MISSING} stays", "a ${env:MISSING} stays"),
            ("a ${other:SECRET} stays", "a ${other:SECRET} stays"),
            ("open ${env:SECRET", "open ${env:SECRET"),
            ("$5", "$5"),
        ] {
            assert_eq!(resolved(value, &[]).as_deref(), Ok(want), "{value}");
        }
    }

    #[test]
    fn a_value_that_begins_with_an_unknown_variable_is_refused() {
        for (value, reason) in [
            ("${env:MISSING}", "provider env has no MISSING, or may not read it"),
            (
                "${directory:/run/secrets:../db.properties}",
                "provider directory has no ../db.properties, or may not read it",
            ),
            (
                "${bare:A}",
                "config.providers names no provider bare, or config.providers.bare.class is missing",
            ),
            ("${HOME}", "a variable reads ${provider:key} or ${provider:path:key}"),
            (
                "${env:path:SECRET}",
                "EnvVarConfigProvider takes a variable's name alone, without the path path",
            ),
            ("${file:/none:user}", "cannot read /none: not found"),
        ] {
            let want = format!("Invalid value {value} for configuration x: {reason}");
            assert_eq!(resolved(value, &[]), Err(want));
        }
    }

    #[test]
    fn providers_keep_to_what_they_are_allowed() {
        let paths = ("config.providers.file.param.allowed.paths", "/run/secrets,/run/link");
        assert!(resolved("${file:/run/db.properties:user}", &[paths]).is_err());
        let paths = ("config.providers.file.param.allowed.paths", "/run");
        assert_eq!(resolved("${file:/run/db.properties:user}", &[paths]).as_deref(), Ok("ann"));
        let pattern = ("config.providers.env.param.allowlist.pattern", "^KAFKA_");
        assert!(resolved("${env:SECRET}", &[pattern]).is_err());
        for (setting, value, reason) in [
            ("file.param.allowed.paths", "/none", "it must be an absolute path that exists"),
            ("file.param.allowed.paths", "run", "it must be an absolute path that exists"),
            ("env.param.allowlist.pattern", "(", "it must be a regular expression"),
            (
                "env.class",
                "com.example.Vault",
                "no Java classes are loaded; there are org.apache.kafka.common.config.provider.EnvVarConfigProvider, \
                 FileConfigProvider and DirectoryConfigProvider",
            ),
        ] {
            let setting = format!("config.providers.{setting}");
            let want = format!("Invalid value {value} for configuration {setting}: {reason}");
            assert_eq!(resolved("", &[(&setting, value)]), Err(want));
        }
    }

    proptest::proptest! {
        #[test]
        fn no_value_makes_it_panic(value in "(\\$\\{|[}:a/$]|env|file){0,12}") {
            let _ = resolved(&value, &[]);
        }
    }
}
