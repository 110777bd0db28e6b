//! The settings of tiered storage: those of Aiven's plug-in and of Kafka's tutorial, and the rules for topics.

use crate::{BrokerConfig, Invalid, Overrides, TopicConfig};

const STORE: &str = "milena.tier.store";
const ENABLE: &str = "remote.log.storage.system.enable";
const CLASS: &str = "remote.log.storage.manager.class.name";
/// Begins the names of a plug-in's settings, unless `remote.log.storage.manager.impl.prefix` gives another text.
pub(crate) const PLUG_IN: &str = "rsm.config.";

/// Derives `milena.tier.store` from the settings of a plug-in, and Kafka's switch from the store.
pub(crate) fn adopt(settings: &mut Overrides) -> Result<(), Invalid> {
    if let Some(prefix) = given(settings, "remote.log.storage.manager.impl.prefix").map(str::to_owned) {
        let is_theirs = |name: &String, _: &mut String| {
            name.starts_with(&prefix) && crate::tables::broker(name).is_none()
        };
        let theirs: Vec<_> = settings.extract_if(.., is_theirs).collect();
        settings.extend(theirs.into_iter().map(|(name, value)| (name.replacen(&prefix, PLUG_IN, 1), value)));
    }
    match (given(settings, STORE), given(settings, ENABLE).map(|it| it.eq_ignore_ascii_case("true"))) {
        (Some(_), Some(false)) => {
            return Err(Invalid::Conflict(format!(
                "{STORE} is set, but {ENABLE} is not true; remove one of them"
            )));
        }
        (Some(_), _) => settings.insert(ENABLE.to_owned(), "true".to_owned()),
        (None, Some(true)) => settings.insert(STORE.to_owned(), store_of_plug_in(settings)?),
        (None, _) => {
            let is_on = |name: &&str| given(settings, name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
            let needing = ["milena.tier.backup", "milena.tier.default"].into_iter().find(is_on);
            return needing.map_or(Ok(()), |name| Err(Invalid::Conflict(format!("{name} needs {STORE}"))));
        }
    };
    Ok(())
}

fn given<'a>(settings: &'a Overrides, name: &str) -> Option<&'a str> {
    settings.get(name).map(|it| it.trim()).filter(|it| !it.is_empty())
}

fn store_of_plug_in(settings: &Overrides) -> Result<String, Invalid> {
    let missing = |what: String| {
        Invalid::Conflict(format!(
            "{ENABLE} is true, but {what}; set {STORE} to s3://BUCKET, gs://BUCKET, az://CONTAINER or file:///PATH"
        ))
    };
    let needed = |name: &str| given(settings, name).ok_or_else(|| missing(format!("{name} is not set")));
    let class = match needed(CLASS)? {
        class if class.starts_with("io.aiven.kafka.tieredstorage.") => {
            needed("rsm.config.storage.backend.class")?
        }
        class => class,
    };
    let (scheme, place) = match class.rsplit('.').next() {
        Some("S3Storage") => ("s3", "rsm.config.storage.s3.bucket.name"),
        Some("GcsStorage") => ("gs", "rsm.config.storage.gcs.bucket.name"),
        Some("AzureBlobStorage") => ("az", "rsm.config.storage.azure.container.name"),
        Some("FileSystemStorage") => ("file", "rsm.config.storage.root"),
        Some("LocalTieredStorage") => ("file", "rsm.config.dir"),
        _ => return Err(missing(format!("the class {class} is not known, and no Java classes are loaded"))),
    };
    let prefix = given(settings, "rsm.config.key.prefix").unwrap_or_default().trim_matches('/');
    let place = needed(place)?.trim_start_matches("./");
    let relative = if scheme == "file" && !place.starts_with('/') { "./" } else { "" };
    let store = format!("{scheme}://{relative}{}/{prefix}", place.trim_end_matches('/'));
    Ok(store.trim_end_matches('/').to_owned())
}

/// Limits by age and by size; a negative one is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgeAndSize {
    pub ms: i64,
    pub bytes: i64,
}

impl TopicConfig {
    /// Whether the topic is tiered or backed up.
    pub fn uses_store(&self) -> bool {
        self.remote_storage_enable() || self.tier_backup()
    }

    /// Whether its leaders upload new records.
    pub fn uploads(&self) -> bool {
        self.uses_store() && !self.remote_log_copy_disable()
    }

    /// How much is kept in both tiers together.
    pub fn total_retention(&self) -> AgeAndSize {
        let limit = |it| if self.deletes() { it } else { -1 };
        AgeAndSize { ms: limit(self.retention_ms()), bytes: limit(self.retention_bytes()) }
    }

    /// How much is kept on the disk of what is uploaded.
    pub fn local_retention(&self) -> AgeAndSize {
        let limit = |local, total| if local == -2 || !self.remote_storage_enable() { total } else { local };
        let total = self.total_retention();
        AgeAndSize {
            ms: limit(self.local_retention_ms(), total.ms),
            bytes: limit(self.local_retention_bytes(), total.bytes),
        }
    }

    /// Whether the disks should have every record, so that the store has only a backup.
    pub fn keeps_all_on_disk(&self) -> bool {
        !self.remote_storage_enable()
            || (self.tier_backup() && self.local_retention() == self.total_retention())
    }

    /// A closed segment is uploaded when it reaches one of these limits (KIP-1241).
    pub fn copy_lag(&self) -> AgeAndSize {
        let (lag, local) = (|own, local| if own == -1 { local } else { own }, self.local_retention());
        AgeAndSize {
            ms: lag(self.remote_copy_lag_ms(), local.ms),
            bytes: lag(self.remote_copy_lag_bytes(), local.bytes),
        }
    }

    /// Whether a change to `next` deletes what the topic has in the store.
    ///
    /// # Errors
    /// If it would, and `remote.log.delete.on.disable` does not allow that.
    pub fn deletes_tier_for(&self, next: &Self) -> Result<bool, Invalid> {
        let setting = match () {
            () if self.remote_storage_enable() && !next.remote_storage_enable() => "remote.storage.enable",
            () if self.uses_store() && !next.uses_store() => "milena.tier.backup",
            () => return Ok(!next.uses_store() && next.remote_log_delete_on_disable()),
        };
        match next.remote_log_delete_on_disable() {
            true => Ok(true),
            false => Err(Invalid::Conflict(format!(
                "It is invalid to disable remote storage without deleting remote data. To keep the data and upload no \
                 more, set `{setting}=true,remote.log.copy.disable=true`. To delete it, set \
                 `{setting}=false,remote.log.delete.on.disable=true`."
            ))),
        }
    }

    pub(crate) fn check_tiered_storage(&self, broker: &BrokerConfig) -> Result<(), Invalid> {
        let refuse = |text: &str| Err(Invalid::Conflict(text.to_owned()));
        let has_store = broker.remote_log_storage_system_enable();
        match () {
            () if self.tier_backup() && !has_store => {
                refuse("milena.tier.backup needs milena.tier.store on every broker")
            }
            () if !self.remote_storage_enable() => Ok(()),
            () if !has_store => refuse(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log \
                 storage.",
            ),
            () if self.compacts() => refuse(
                "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty \
                 list.",
            ),
            () => {
                self.check_limits(
                    "bytes",
                    self.retention_bytes(),
                    self.local_retention_bytes(),
                    self.remote_copy_lag_bytes(),
                )?;
                self.check_limits(
                    "ms",
                    self.retention_ms(),
                    self.local_retention_ms(),
                    self.remote_copy_lag_ms(),
                )
            }
        }
    }

    fn check_limits(&self, unit: &str, total: i64, local: i64, lag: i64) -> Result<(), Invalid> {
        let refuse = |name: &str, value: i64, why: String| {
            Err(Invalid::value(&format!("{name}.{unit}"), &value.to_string(), why))
        };
        let kept = if local == -2 { total } else { local };
        match () {
            () if total >= 0 && local == -1 => refuse(
                "local.retention",
                local,
                format!("Value must not be -1 as retention.{unit} value is set as {total}."),
            ),
            () if total >= 0 && local > total => refuse(
                "local.retention",
                local,
                format!("Value must not be more than retention.{unit} property value: {total}"),
            ),
            () if self.remote_log_copy_disable() && kept != total => refuse(
                "local.retention",
                local,
                format!("With remote.log.copy.disable=true it must be -2, or equal retention.{unit}"),
            ),
            () if kept >= 0 && lag > kept => refuse(
                "remote.copy.lag",
                lag,
                format!("Value must not be more than the local retention: {kept}"),
            ),
            () => Ok(()),
        }
    }
}
