//! Makes a cluster of a backup. No record is copied: the new cluster reads the old one's objects.
//! Each step can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_metadata::decide::{Decision, Random, tiers};
use milena_metadata::records::{ClusterSecretSet, PublicIdSet, TierFolderSet, TierPointerSet};
use milena_metadata::tier::{TierFolder, TierPointer};
use milena_metadata::{Image, Record, Topic};
use milena_records::Offset;
use milena_transfer::{
    Access, ClusterState, Kind, Part, Plan, Target, Transfer, TransferOutcome, kept_defaults, skip_ids,
};
use milena_wire::Uuid;

use crate::backup::{Backup, GroupOffset};
use crate::{Manifest, Store, TierError, keys};

/// A restore from one backup.
pub struct Restore {
    /// Store id of the old cluster.
    pub source: Uuid,
    pub backup: Backup,
    /// The metadata in that.
    pub old: Image,
    /// By topic id and number, the partitions that have a manifest.
    pub partitions: BTreeMap<(Uuid, i32), StoredPartition>,
}

/// What the store has of a partition.
#[derive(Debug, Clone)]
pub struct StoredPartition {
    /// Names its newest manifest.
    pub pointer: Arc<TierPointer>,
    /// The largest timestamp in its last object.
    pub last_time_ms: Option<i64>,
    pub(crate) leader_epoch: i32,
}

/// The newest manifest of a partition that can be read, and why a newer one or an object cannot.
#[derive(Debug, Default)]
pub struct Located {
    pub(crate) stored: Option<StoredPartition>,
    pub(crate) unreadable: Option<TierError>,
}

impl StoredPartition {
    /// Where its records end in a restored partition whose pointer is `own`.
    pub(crate) fn restored_end(&self, own: &TierPointer) -> Offset {
        own.epochs.iter().find(|(epoch, _)| epoch.0 > self.leader_epoch).map_or(own.end, |it| it.1)
    }

    fn of(manifest: &Manifest) -> Self {
        let last_time_ms = manifest.listed().last().map(|it| it.max_timestamp).filter(|it| *it >= 0);
        Self {
            pointer: Arc::new(manifest.pointer.clone()),
            last_time_ms,
            leader_epoch: manifest.stored.leader_epoch,
        }
    }
}

impl Located {
    /// Looks in the folder of the empty pointer `place`, and at the `known` pointer of a backup.
    pub(crate) async fn find(
        store: &dyn Store,
        place: &TierPointer,
        known: Option<&Arc<TierPointer>>,
    ) -> Result<Self, TierError> {
        let names = store.list(keys::object(place.owner, place, keys::MANIFESTS)).await?;
        let names = names.iter().filter(|it| it.starts_with(|first: char| first.is_ascii_digit()));
        let names = names.map(|name| format!("{}/{name}", keys::MANIFESTS)).filter(|it| keys::is_name(it));
        let mut all = Vec::from_iter(names.map(|manifest| TierPointer { manifest, ..place.clone() }));
        all.extend(known.map(|it| TierPointer::clone(it)));
        all.sort_by(|one, other| other.manifest.cmp(&one.manifest));
        all.dedup_by(|one, other| one.manifest == other.manifest);
        let mut unreadable = None;
        // Several may continue the same manifest. A later leader would not have, if an earlier one had committed.
        for rivals in
            all.chunk_by(|one, other| keys::sequence(&one.manifest) == keys::sequence(&other.manifest))
        {
            let mut read = Vec::new();
            for named in rivals {
                match with_keys(store, named).await {
                    Ok((stored, keys)) => read.push((stored, first_missing(store, &keys).await?)),
                    Err(error @ (TierError::Missing(_) | TierError::Damaged(_))) => {
                        unreadable = unreadable.or(Some(error))
                    }
                    Err(error) => return Err(error),
                }
            }
            if let Some((stored, missing)) = read.into_iter().max_by_key(|(it, missing)| {
                (missing.is_none(), it.leader_epoch, it.pointer.end, it.pointer.start)
            }) {
                return Ok(Self {
                    stored: Some(stored),
                    unreadable: missing.map(TierError::Missing).or(unreadable),
                });
            }
        }
        Ok(Self { stored: None, unreadable })
    }
}

impl Restore {
    /// Finds the newest manifest of a partition, which may be newer than the backup. It may not have been committed, but
    /// its objects were written before it, and hold only committed records.
    pub async fn locate(&self, store: &dyn Store, topic: Uuid, index: i32) -> Result<Located, TierError> {
        let Some(folder) = self.old.tiers().folder_of(topic) else { return Ok(Located::default()) };
        let (place, known) =
            (TierPointer::empty(self.source, folder, index), self.old.tiers().pointer(topic, index));
        Located::find(store, &place, known).await
    }

    /// Notes what [`Restore::locate`] has found.
    pub fn add(&mut self, (topic, index): (Uuid, i32), found: Located) {
        let name = self.old.topic_by_id(topic).map_or("", |it| &it.name);
        self.backup
            .0
            .left_out
            .extend(found.unreadable.map(|error| format!("records of {name}-{index}: {error}")));
        self.partitions.extend(found.stored.map(|it| ((topic, index), it)));
    }

    /// Why the cluster of `image` cannot take the backup.
    pub fn obstacle(&self, image: &Image, has_authorizer: bool) -> Option<String> {
        let target = Target {
            access: Some(Access::of(has_authorizer, false)),
            may_be_open: false,
            matches_ranges: image.acls().matches_ranges(),
            replicas: usize::MAX,
        };
        self.plan(image, &target, Part::Uncounted).phrases(TransferOutcome::Refused).into_iter().next()
    }

    /// What becomes of each kind of state in the cluster of `image`.
    pub(crate) fn plan(&self, image: &Image, target: &Target, schemas: Part) -> Plan {
        let (stored, details) = (&self.backup.0, self.backup.0.details.as_ref());
        let groups = |offsets: &[GroupOffset]| {
            let listed = offsets.iter().filter(|it| !it.is_expired && !it.is_start);
            Part::Read(BTreeSet::from_iter(listed.map(|it| &it.group)).len())
        };
        let mut source = ClusterState::new(
            Access::of(stored.has_authorizer, details.is_some_and(|it| it.allows_everyone)),
            |kind| match kind {
                Kind::Topics
                | Kind::DeletedTopics
                | Kind::HiddenTopics
                | Kind::EarlierOffsets
                | Kind::ClusterSettings
                | Kind::Users
                | Kind::Acls
                | Kind::Quotas
                | Kind::Tokens
                | Kind::GroupSettings
                | Kind::Mirrors => Part::Read(kind.count(&self.old)),
                Kind::Defaults if details.is_none() => Part::Unreadable(
                    "a backup below level 10 has only those of retention and cleanup.policy".to_owned(),
                ),
                Kind::Defaults | Kind::Transactions => Part::Uncounted,
                Kind::Offsets => groups(&stored.offsets),
                Kind::ShareProgress => groups(details.map_or(&[], |it| &it.share_starts)),
                Kind::Schemas => schemas.clone(),
            },
        );
        source.range = self
            .old
            .acls()
            .iter()
            .find(|it| it.host.is_range())
            .map(|it| (it.host.to_string(), self.old.acls().matches_ranges()));
        source.replicas = self.old.topics().map(Topic::replication_factor).max().unwrap_or(0);
        let mut plan = milena_transfer::plan(Transfer::Restore, &source, target);
        self.backup.left_out().for_each(|(kind, what)| plan.leave_out(kind, what));
        if let Some(topic) =
            image.topics().find(|it| !it.is_internal() && self.old.topic_by_id(it.id).is_none())
        {
            plan.refuse(
                Kind::Topics,
                format!(
                    "this cluster is not empty: it has the topic {}; stop its clients and delete that",
                    topic.name
                ),
            );
        }
        if image.tiers().deleted().any(|(it, _)| self.old.tiers().folder_of(it.topic) == Some(it.id)) {
            plan.refuse(Kind::Topics, "this cluster has deleted topics of that backup; use `milena topic restore`, or a new cluster");
        }
        plan
    }

    /// Whether an earlier restore into this cluster has finished all that comes before the topics.
    pub fn has_reached_topics(&self, image: &Image) -> bool {
        self.old.topics().any(|it| image.topic_by_id(it.id).is_some())
    }

    /// Everything but the topics. It comes first, so that no topic is ever unprotected. What the new cluster has
    /// set itself stays, and so does what it has removed since an earlier restore.
    pub fn cluster_records(&self, image: &Image, secret: &str) -> Vec<Record> {
        if self.has_reached_topics(image) {
            return Vec::new();
        }
        let mut records = Vec::from_iter(
            Kind::ALL.iter().filter(|it| **it != Kind::Topics).flat_map(|it| it.records(&self.old)),
        );
        records.retain_mut(|record| match record {
            Record::TierFolderSet(TierFolderSet(folder)) => {
                // The time in which a deleted topic can be restored begins again.
                folder
                    .deleted
                    .iter_mut()
                    .filter(|it| it.since_ms != tiers::EXPIRED)
                    .for_each(|it| it.since_ms = None);
                image.tiers().folders().all(|it| it.id != folder.id)
            }
            Record::TierPointerSet(TierPointerSet(new)) => {
                image.tiers().pointers_in(new.folder).all(|it| it.index != new.index)
            }
            Record::AclAdded(it) => !image.acls().contains(&it.0),
            Record::ScramCredentialSet(it) => image.credential(&it.user, it.hash).is_none(),
            Record::QuotaSet(it) => image.quotas().get(&it.entity, it.kind).is_none(),
            Record::ConfigSet(it) => !image.overrides(&it.resource).contains_key(&it.name),
            _ => true,
        });
        if image.secret().is_none() && self.old.users().next().is_some() {
            records.push(ClusterSecretSet(secret.into()).into());
        }
        // The first schema may be younger than the backup.
        records.extend(skip_ids(image, self.old.next_producer_id(), 0));
        records
    }

    /// Creates those of `topics` that do not exist yet, with their ids. Their logs begin at the ends of their pointers.
    pub fn create(
        &self,
        image: &Image,
        config: &BrokerConfig,
        topics: &[&Topic],
        random: Random<'_>,
    ) -> Result<Decision<()>, String> {
        let (mut records, defaults) = (
            Vec::new(),
            kept_defaults(&self.backup.defaults(), &milena_config::describe::topic_defaults(config)),
        );
        for topic in topics.iter().filter(|it| image.stored_topic(it.id).is_none()) {
            let stored = || topic.iter().filter_map(|(index, _)| self.partitions.get(&(topic.id, index)));
            let mut was = self.old.outline_of(topic);
            was.leader_epoch = stored().map(|it| it.leader_epoch).fold(was.leader_epoch, i32::max);
            was.configs = defaults.clone().into_iter().chain(was.configs).collect();
            let created = tiers::create_again(image, config, (topic.id, &was), random);
            records.extend(created.map_err(|refusal| format!("topic {}: {refusal}", topic.name))?);
            records.extend(PublicIdSet::of(&self.old, topic.id));
            let folder = self.old.tiers().folder_of(topic.id).map(|id| TierFolder {
                id,
                topic: topic.id,
                deleted: None,
            });
            records.extend(folder.map(|it| Record::from(TierFolderSet(it))));
            records.extend(stored().map(|it| Record::from(TierPointerSet(Arc::clone(&it.pointer)))));
        }
        Ok(Decision { records, answer: () })
    }
}

/// The first of a partition's objects that the store lacks. They may lie below the store ids of several clusters.
async fn first_missing(store: &dyn Store, needed: &[String]) -> Result<Option<String>, TierError> {
    let mut found = BTreeSet::new();
    let folders = BTreeSet::from_iter(needed.iter().filter_map(|key| key.rsplitn(3, '/').last()));
    for folder in folders {
        found.extend(store.list(folder.to_owned()).await?.iter().map(|name| format!("{folder}/{name}")));
    }
    Ok(needed.iter().find(|it| !found.contains(*it)).cloned())
}

/// What a manifest says of its partition, and the keys that it needs.
async fn with_keys(
    store: &dyn Store,
    named: &TierPointer,
) -> Result<(StoredPartition, Vec<String>), TierError> {
    let manifest = Manifest::load(&store, named).await?;
    Ok((StoredPartition::of(&manifest), manifest.keys(&store).await?))
}

#[cfg(test)]
mod tests {
    use milena_levels::Level;
    use milena_metadata::decide::features;
    use milena_metadata::records::AclAdded;
    use milena_security::{Acl, Host, Principal};

    use super::*;

    #[test]
    fn range_of_addresses_is_restored_only_where_it_means_the_same() {
        let founded = |level| {
            Image::default().with(1, &features::format(&Image::default(), "id", Level(level)).records)
        };
        let acl =
            Acl { host: Host::new("10.0.0.0/8"), ..Acl::for_everything(&Principal::user("a")).remove(0) };
        let config = BrokerConfig::new(Default::default()).unwrap();
        for (from, to, is_refused) in [(9, 9, false), (8, 9, true), (9, 8, true)] {
            let image = founded(from).with(2, &[AclAdded(acl.clone()).into()]);
            let written = Backup::of(&image, &config, true, Vec::new(), Vec::new());
            let (backup, old) = Backup::decode(crate::part::seal(&written.0)).unwrap();
            let restore = Restore { source: Uuid::default(), backup, old, partitions: BTreeMap::new() };
            let names_range = restore.obstacle(&founded(to), true).map(|it| it.contains("10.0.0.0/8"));
            assert_eq!(names_range, is_refused.then_some(true), "from level {from} to {to}");
        }
    }
}
