//! From a properties file, the environment and the command line to a broker's settings.
//!
//! The command line wins over the environment, the environment over the file. Unknown and obsolete names only cause a
//! warning, so files from every release of Kafka work.

use std::path::Path;

use crate::environment::{self, Environment, FIRST_USER_FILE};
use crate::first_user::{self, FirstUser};
use crate::listeners::Purpose;
use crate::providers::{self, Nothing, Outside};
use crate::topic_list::TopicToCreate;
use crate::{
    BrokerConfig, Effect, Invalid, Overrides, StartError, bitnami, container, key_files, listener_variables,
    of_listener, older_names, own, properties, tables, text, tier,
};

const FIRST_USER_SETTING: &str = "milena.bootstrap.user";

/// Where settings come from. Not `Debug`: the texts contain passwords and keys.
#[derive(Clone, Default)]
pub struct Sources {
    /// Name and text of the properties file.
    pub file: Option<(String, String)>,
    /// The process's environment; unrelated variables are ignored.
    pub environment: Vec<(String, String)>,
    /// Arguments of `--set`, each `key=value`.
    pub set: Vec<String>,
    /// Argument of `--data-dir`; wins over `log.dirs`, `log.dir` and `metadata.log.dir`.
    pub data_dir: Option<String>,
    /// The process is a container's, with the defaults of Kafka's images ([`container`]).
    pub container: bool,
    /// There is a directory [`container::APACHE_DATA_DIR`] in it.
    pub apache_volume: bool,
}

/// A broker's settings, and the other values from the same sources.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub broker: BrokerConfig,
    /// Lines to log as warnings, each a sentence.
    pub warnings: Vec<String>,
    /// Cluster id to format an empty data directory with.
    pub cluster_id: Option<String>,
    /// Topics to create at the first start.
    pub create_topics: Vec<TopicToCreate>,
    /// The administrator of a new cluster.
    pub first_user: Option<FirstUser>,
    /// Further users of a new cluster, without any permission.
    pub other_users: Vec<FirstUser>,
}

impl Sources {
    /// Merges the sources, for settings without external references.
    pub fn load(self) -> Result<Loaded, StartError> {
        self.load_with(&Nothing)
    }

    /// Puts the sources together. `outside` reads what settings refer to by `config.providers`.
    pub fn load_with(self, outside: &dyn Outside) -> Result<Loaded, StartError> {
        self.load_for(Purpose::Serve, outside)
    }

    /// As [`Self::load_with`], for a tool that works on the data directory and opens no listener: the keys of TLS may
    /// be missing.
    pub fn load_for_storage(self, outside: &dyn Outside) -> Result<Loaded, StartError> {
        self.load_for(Purpose::Storage, outside)
    }

    fn load_for(self, purpose: Purpose, outside: &dyn Outside) -> Result<Loaded, StartError> {
        let mut settings = match &self.file {
            Some((name, text)) => properties::parse(name, text)?,
            None => Overrides::new(),
        };
        let bitnami = self.environment.iter().any(|(name, _)| name.starts_with("KAFKA_CFG_"));
        let Environment {
            settings: variables,
            cluster_id,
            create_topics,
            first_user,
            first_user_file,
            java,
            mut warnings,
        } = environment::read(self.environment)?;
        let first_user = match first_user_file {
            Some(file) if first_user.is_none() => Some(read_first_user(&file, outside)?),
            _ => first_user,
        };
        settings.extend(variables.clone());
        for argument in &self.set {
            let (name, value) = argument.split_once('=').ok_or_else(|| StartError::Set(argument.clone()))?;
            settings.insert(name.trim().to_owned(), value.to_owned());
        }
        if let Some(directory) = self.data_dir {
            settings.insert("log.dirs".to_owned(), directory);
            settings.remove("metadata.log.dir");
        }
        refuse_split_pem(&settings)?;
        // Check before resolving providers: an external secret may contain text that looks like a comment.
        let comments: Vec<String> = properties::comments_in_values(&settings).collect();
        providers::resolve(&mut settings, outside)?;
        key_files::adopt(&mut settings, outside)?;
        adopt_relatives(&mut settings, &variables);
        let replaced = older_names::replace(&mut settings)?;
        let renamed = listener_variables::rename(&mut settings, &variables);
        warnings.extend(of_listener::rename_capitals(&mut settings));
        of_listener::rename_groups_claim(&mut settings);
        let other_users = if bitnami { bitnami::adopt(&mut settings, outside)? } else { Vec::new() };
        if self.container {
            container::add_defaults(&mut settings, bitnami, self.apache_volume);
        }
        own::adopt(&mut settings)?;
        tier::adopt(&mut settings)?;
        refuse_unsupported_protection(&settings)?;
        warnings.extend(settings.keys().filter_map(|name| warning(name)));
        warnings.extend(replaced);
        warnings.extend(renamed);
        warnings.extend(comments);
        warnings.extend(without_effect(&settings));
        if settings.get("milena.peer.secret").is_some_and(|secret| secret.trim().is_empty()) {
            warnings.push(
                "milena.peer.secret is empty, as after a variable that was not set, and protects nothing"
                    .into(),
            );
        }
        // Read the raw value: parsed settings are trimmed, but a password may end in blanks.
        let first_user = match (first_user, settings.get(FIRST_USER_SETTING)) {
            (None, Some(text)) => first_user::parse(FIRST_USER_SETTING, text)?,
            (first_user, _) => first_user,
        };
        let broker = BrokerConfig::for_purpose(settings, purpose)?.with_java_properties(java);
        warnings.extend(broker.ineffective_at_start());
        warnings.extend(of_listener::never_read(&broker));
        warnings.extend(broker.foreign_classes());
        warnings.extend(broker.foreign_selector());
        Ok(Loaded { broker, warnings, cluster_id, create_topics, first_user, other_users })
    }
}

fn read_first_user(file: &str, outside: &dyn Outside) -> Result<FirstUser, StartError> {
    let failed = |reason| StartError::FirstUser { variable: FIRST_USER_FILE, reason };
    let content = outside.read(Path::new(file)).map_err(failed)?;
    let content = text::decode_exactly(&content).map_err(|why| failed(format!("{file}: {why}")))?;
    let user = first_user::parse(FIRST_USER_FILE, &content)?;
    user.ok_or_else(|| failed(format!("{file} is empty, but must contain name:password")))
}

/// Settings that follow from others when they are not given.
fn adopt_relatives(settings: &mut Overrides, variables: &Overrides) {
    // The images listen on every interface at the advertised ports when only the latter are given.
    if !settings.contains_key("listeners")
        && variables.contains_key("advertised.listeners")
        // Use the resolved setting, because the variable may refer to a config provider.
        && let Some(advertised) = settings.get("advertised.listeners")
    {
        settings.insert("listeners".to_owned(), open_everywhere(advertised));
    }
}

/// The advertised listeners with every host replaced by 0.0.0.0.
fn open_everywhere(advertised: &str) -> String {
    advertised
        .split(',')
        .map(|entry| match (entry.split_once("://"), entry.rsplit_once(':')) {
            (Some((name, _)), Some((_, port))) => format!("{}://0.0.0.0:{port}", name.trim()),
            _ => entry.to_owned(),
        })
        .collect::<Vec<_>>()
        .join(",")
}

/// The warning for a setting that does not do what the operator may expect.
fn warning(name: &str) -> Option<String> {
    if name.starts_with("zookeeper.") || name == "control.plane.listener.name" {
        return Some(format!(
            "{name} is ignored: there is no ZooKeeper, metadata lies in the brokers' own quorum"
        ));
    }
    if name == "rsm.config.storage.aws.certificate.check.enabled" {
        return Some(format!(
            "{name} is ignored: certificates are always checked; SSL_CERT_FILE names those to trust"
        ));
    }
    if (name.starts_with(tier::PLUG_IN) || name.starts_with("rlmm.config.")) && tables::broker(name).is_none()
    {
        return Some(format!(
            "{name} is ignored: tiered storage needs no plug-in and no topic for its metadata"
        ));
    }
    if matches!(name, "inter.broker.protocol.version" | "log.message.format.version") {
        return Some(format!("{name} is ignored: it was removed in Kafka 4.0"));
    }
    if tables::broker(name).is_some()
        || name.starts_with(of_listener::PREFIX)
        || providers::configures_provider(name)
        || own::why_unread(name).is_some()
    {
        return None;
    }
    Some(format!("{name} is not a setting of this broker and is ignored{}", suggestion(name)))
}

/// Stops a start if a PEM text is spread over lines that are not joined. Each line of a private key would be logged as an
/// unknown setting.
fn refuse_split_pem(settings: &Overrides) -> Result<(), Invalid> {
    let torn = settings.iter().find(|(_, value)| value.contains("-----BEGIN") && !value.contains("-----END"));
    torn.map_or(Ok(()), |(name, _)| {
        Err(Invalid::Conflict(format!(
            "{name}: the PEM text has no end; in a properties file, each of its lines but the last must end with a backslash"
        )))
    })
}

/// Stops a start whose settings ask for a protection that this broker does not have.
fn refuse_unsupported_protection(settings: &Overrides) -> Result<(), StartError> {
    for (name, text) in settings {
        let Some((_, _, setting)) = tables::broker(name) else { continue };
        let Effect::Refused(why) = setting.effect else { continue };
        if !text.trim().is_empty() && setting.parse(text)? != setting.default_value() {
            let reason = format!("{why}; to start without it, remove the setting");
            return Err(Invalid::value(name, text, reason).into());
        }
    }
    Ok(())
}

/// One warning for all settings that a later release will obey, and one for those without a meaning here. Stock files
/// are full of both.
fn without_effect(settings: &Overrides) -> impl Iterator<Item = String> {
    let line = |words: &str, wanted: fn(Effect) -> bool| {
        let effect = |name: &str| match tables::broker(name) {
            Some((_, _, setting)) => setting.effect,
            None => of_listener::effect(name).unwrap_or(Effect::Now),
        };
        let names = settings.keys().map(String::as_str);
        let names: Vec<&str> = names.filter(|name| wanted(effect(name))).collect();
        (!names.is_empty()).then(|| format!("{words} (see docs/reference/settings.md): {}", names.join(", ")))
    };
    let later = line("accepted, without effect yet", |effect| effect == Effect::Later);
    let never = line("accepted, with nothing to change here", |effect| matches!(effect, Effect::Accepted(_)));
    later.into_iter().chain(never)
}

/// The setting whose name is nearest, to suggest after a typo.
pub(crate) fn suggestion(name: &str) -> String {
    if name.len() > own::LONGEST_NAME {
        return String::new();
    }
    let nearest = tables::BROKER
        .iter()
        .flat_map(|(_, rows)| rows.iter())
        .map(|row| (strsim::levenshtein(name, row.name), row.name))
        .min();
    match nearest {
        Some((distance, known)) if distance <= 3 => format!("; did you mean {known}?"),
        _ => String::new(),
    }
}
