//! The backup of everything but records: topics, settings, ACLs, quotas, pointers and the offsets of groups.

use std::collections::BTreeSet;

use bytes::Bytes;
use milena_config::{BrokerConfig, tables};
use milena_metadata::records::{FeatureSet, ProducerIdsAllocated};
use milena_metadata::{Command, Image, Record, Resource};
use milena_transfer::{Kind, Transfer};
use milena_wire::Uuid;
use prost::Message;

use crate::part::{checksum, seal, unseal};
use crate::stored::{self, TopicDefault};
pub use crate::stored::{GroupOffset, PartitionEnd, SchemaContext};
use crate::{Store, TierError, keys, omission};

/// How many backups are kept.
const KEPT: usize = 60;
/// An unchanged backup is written again after this time, so that its age tells whether backups work.
const REFRESH_MS: i64 = 600_000;
/// The defaults that a backup has below level 10.
const DECISIVE: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

#[derive(Debug, Clone, PartialEq)]
pub struct Backup(pub(crate) stored::Backup);

/// What a writer remembers of its last backup.
#[derive(Debug)]
pub struct Written {
    /// Its key and size.
    object: (String, Option<u64>),
    time_ms: i64,
    /// Of its content without the time.
    checksum: u32,
}

impl Backup {
    /// The backup of a cluster, as yet without a time. `left_out` names what the caller has not put into `offsets`.
    pub fn of(
        image: &Image,
        config: &BrokerConfig,
        has_authorizer: bool,
        offsets: Vec<GroupOffset>,
        mut left_out: Vec<String>,
    ) -> Self {
        let kinds = Kind::ALL.iter().filter(|it| **it != Kind::Users || config.tier_backup_users());
        let mut records = Vec::from_iter(kinds.flat_map(|it| it.records(image)));
        records.retain(|record| match record {
            Record::ConfigSet(it) if !is_portable(&it.resource, &it.name) => {
                left_out.push(omission::encode(Kind::ClusterSettings, &it.name));
                false
            }
            _ => true,
        });
        records.push(ProducerIdsAllocated { next: image.next_producer_id() }.into());
        if image.acls().matches_ranges() && image.acls().iter().any(|acl| acl.host.is_range()) {
            // The level tells a restore that these ranges were in force.
            let level = milena_metadata::records::ADDRESS_RANGES.0;
            records.push(FeatureSet { name: milena_levels::FEATURE.to_owned(), level }.into());
        }
        if !config.tier_backup_users() {
            let users = BTreeSet::from_iter(image.users().map(|(user, ..)| user));
            left_out.extend(users.iter().map(|user| omission::encode(Kind::Users, user)));
        }
        for &kind in
            Kind::ALL.iter().filter(|it| Transfer::Restore.carries(**it).is_err() && it.count(image) > 0)
        {
            match kind {
                Kind::Mirrors => {
                    left_out.extend(image.mirrors().all().map(|it| omission::encode(kind, &it.name)))
                }
                _ => left_out.push(omission::encode(kind, "")),
            }
        }
        let all = Vec::from_iter(
            milena_config::describe::topic_defaults(config)
                .into_iter()
                .map(|(name, value)| TopicDefault { name, value }),
        );
        let is_decisive = |it: &&TopicDefault| {
            DECISIVE.contains(&&*it.name) || (it.name == "milena.tier.backup" && config.tier_backup())
        };
        let defaults = all.iter().filter(is_decisive).cloned().collect();
        let details = Some(stored::BackupDetails {
            allows_everyone: config.allow_everyone_if_no_acl_found(),
            defaults: all,
            denies_group: image.acls().iter().any(|it| it.denies_group()),
            ..Default::default()
        });
        let metadata = Command { decided_at: 0, records }.encode();
        Self(stored::Backup { time_ms: 0, metadata, offsets, has_authorizer, left_out, defaults, details })
    }

    /// Adds what a backup has from level 10 on. The `ends` must have been read after the offsets and `share_starts`.
    #[must_use]
    pub fn with(
        mut self,
        share_starts: Vec<GroupOffset>,
        ends: Vec<PartitionEnd>,
        contexts: Vec<SchemaContext>,
    ) -> Self {
        match &mut self.0.details {
            Some(it) => (it.share_starts, it.ends, it.contexts) = (share_starts, ends, contexts),
            None => self.0.left_out.extend(BTreeSet::from_iter(
                share_starts.iter().map(|it| omission::encode(Kind::ShareProgress, &it.group)),
            )),
        }
        self
    }

    /// Writes it, and deletes the oldest backups.
    pub async fn write(
        &self,
        store: &dyn Store,
        store_id: Uuid,
        time_ms: i64,
        random: u64,
    ) -> Result<(), TierError> {
        self.renew((store, store_id), &mut None, time_ms, random).await
    }

    /// As [`Self::write`], unless `last` has the same content, is recent, and is still the newest in the store. It sets
    /// `last` also if a deletion fails, or a store that refuses those would be filled with backups.
    pub async fn renew(
        &self,
        (store, store_id): (&dyn Store, Uuid),
        last: &mut Option<Written>,
        time_ms: i64,
        random: u64,
    ) -> Result<(), TierError> {
        let folder = keys::backups(store_id);
        let (all, checksum) = (newest_first(store, &folder).await?, checksum(&[self.0.encode_to_vec()]));
        if let Some((last, (key, size))) = last.as_mut().zip(all.first())
            && (last.checksum, &last.object.0) == (checksum, key)
            && (0..REFRESH_MS).contains(&(time_ms - last.time_ms))
            // Not every store lists the size that was written.
            && (last.object.1 == *size || Self::read(store, key).await?.is_some())
        {
            last.object.1 = *size;
            return Ok(());
        }
        // The order of the names holds even after a coordinator whose clock was ahead.
        let order = all
            .first()
            .and_then(|it| order_of(&it.0))
            .map_or(time_ms, |it| time_ms.max(it.saturating_add(1)));
        let bytes = seal(&stored::Backup { time_ms, ..self.0.clone() });
        let object = (format!("{folder}/{order:014}-{random:016x}"), Some(bytes.len() as u64));
        store.put(object.0.clone(), vec![bytes]).await?;
        *last = Some(Written { object, time_ms, checksum });
        let old = self.unneeded(store, all.into_iter().skip(KEPT - 2).map(|it| it.0).collect()).await?;
        if !old.is_empty() {
            store.delete(old).await?;
        }
        Ok(())
    }

    /// Those of the `oldest` backups that are deleted. The first of them stays. So does the newest one whose groups have all
    /// their output in the store, and its successor, which will take its place however long uploads take.
    async fn unneeded(&self, store: &dyn Store, mut oldest: Vec<String>) -> Result<Vec<String>, TierError> {
        let Some(image) = self.image().filter(|_| oldest.len() > 1) else { return Ok(Vec::new()) };
        let uploaded = |topic, index| {
            image.topic_by_id(topic).map(|_| image.tiers().pointer(topic, index).map_or(0, |it| it.end.0))
        };
        let mut at = 0;
        while at + 1 < oldest.len()
            && !Self::read(store, &oldest[at]).await?.is_some_and(|it| it.is_within(uploaded))
        {
            at += 1;
        }
        oldest.drain(at.saturating_sub(1).max(1)..at + 1);
        Ok(oldest.split_off(1))
    }

    /// The newest backup of a cluster that can be read, with the metadata in it.
    pub async fn newest(store: &dyn Store, store_id: Uuid) -> Result<Option<(Self, Image)>, TierError> {
        let mut damaged = Vec::new();
        let mut found =
            Self::first(store, &mut listed(store, store_id).await?.into_iter().map(|it| it.1), &mut damaged)
                .await?;
        found.iter_mut().for_each(|(it, _)| it.0.left_out.append(&mut damaged));
        Ok(found)
    }

    /// The first of `keys` that can be read. `damaged` gets a phrase for each one before it.
    pub(crate) async fn first(
        store: &dyn Store,
        keys: &mut (dyn Iterator<Item = String> + Send),
        damaged: &mut Vec<String>,
    ) -> Result<Option<(Self, Image)>, TierError> {
        let mut result = Ok(None);
        for key in keys {
            if let Some(backup) = Self::read(store, &key).await?
                && let Some(image) = backup.image()
            {
                return Ok(Some((backup, image)));
            }
            damaged.push(format!("a newer backup: {}", TierError::Damaged(key.clone())));
            result = result.and(Err(TierError::Damaged(key)));
        }
        result
    }

    /// `None` if it is damaged, or was deleted since it was listed.
    pub(crate) async fn read(store: &dyn Store, key: &str) -> Result<Option<Self>, TierError> {
        match store.get(key.to_owned(), None).await {
            Err(TierError::Missing(_)) => Ok(None),
            bytes => Ok(unseal(bytes?).map(Self)),
        }
    }

    /// Whether all that its groups had written lies below these ends. A topic without one no longer exists.
    pub(crate) fn is_within(&self, end: impl Fn(Uuid, i32) -> Option<i64>) -> bool {
        self.0
            .details
            .iter()
            .flat_map(|it| &it.ends)
            .all(|it| end(topic_id(&it.topic), it.partition).is_none_or(|end| it.end <= end))
    }

    /// The defaults of topics, as far as it has them.
    pub(crate) fn defaults(&self) -> milena_config::Overrides {
        let known = self.0.details.as_ref().map_or(&self.0.defaults, |it| &it.defaults);
        known.iter().map(|it| (it.name.clone(), it.value.clone())).collect()
    }

    /// What the cluster had and it has not.
    pub(crate) fn left_out(&self) -> impl Iterator<Item = (Kind, &String)> {
        self.0.left_out.iter().map(|phrase| (omission::kind_of(phrase), phrase))
    }

    fn image(&self) -> Option<Image> {
        Some(Image::default().with(0, &Command::decode(&self.0.metadata).ok()?.records))
    }

    /// Reads an object; `None` if it is no valid backup.
    pub fn decode(bytes: Bytes) -> Option<(Self, Image)> {
        let backup = Self(unseal(bytes)?);
        backup.image().map(|image| (backup, image))
    }

    /// When it was written, in milliseconds since 1970.
    pub fn time_ms(&self) -> i64 {
        self.0.time_ms
    }
}

/// Each folder with its topic and the number of partitions. A restore finds no records that a backup does not name so.
pub fn places(image: &Image) -> Vec<(Uuid, Uuid, usize)> {
    let used = image.tiers().folders().filter(|it| it.deleted.is_none());
    used.filter_map(|it| Some((it.id, it.topic, image.topic_by_id(it.topic)?.partitions.len()))).collect()
}

/// Key and size of the backups in a folder.
pub(crate) async fn newest_first(
    store: &dyn Store,
    folder: &str,
) -> Result<Vec<(String, Option<u64>)>, TierError> {
    let all = store.list_sizes(folder.to_owned()).await?.into_iter().rev();
    Ok(all
        .map(|(name, size)| (format!("{folder}/{name}"), size))
        .filter(|it| order_of(&it.0).is_some())
        .collect())
}

fn order_of(key: &str) -> Option<i64> {
    let name = key.splitn(3, '/').last()?;
    name.split_once('-').filter(|(_, random)| u64::from_str_radix(random, 16).is_ok())?.0.parse().ok()
}

/// Time and key of a cluster's backups, the newest first.
pub(crate) async fn listed(store: &dyn Store, store_id: Uuid) -> Result<Vec<(i64, String)>, TierError> {
    let all = newest_first(store, &keys::backups(store_id)).await?;
    Ok(all.into_iter().filter_map(|(key, _)| Some((order_of(&key)?, key))).collect())
}

pub(crate) fn topic_id(stored: &[u8]) -> Uuid {
    Uuid(stored.try_into().unwrap_or_default())
}

/// Whether a setting is no secret, and does not name brokers.
fn is_portable(resource: &Resource, name: &str) -> bool {
    match resource {
        Resource::Broker(id) => {
            let is_plain = |row: &milena_config::Setting| {
                !row.is_sensitive() && row.check != milena_config::Check::BrokerIds
            };
            id.is_empty() && tables::broker(name).is_some_and(|(.., row)| is_plain(row))
        }
        _ => !name.ends_with(".throttled.replicas"),
    }
}
