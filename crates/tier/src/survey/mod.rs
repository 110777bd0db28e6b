//! Reads what a restore would give, and writes nothing. A restore, its dry run and `milena backup verify` begin here.

mod bytes;
mod offsets;
mod unrestored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use milena_config::{BrokerConfig, Layer};
use milena_metadata::tier::TierPointer;
use milena_metadata::{BrokerId, Command, Image, Resource};
use milena_reports::tiers::{RestoreOptions, Restored, RestoredPartition};
use milena_transfer::{Access, Kind, Part, Plan, Target, TransferOutcome};
use milena_wire::Uuid;

use crate::backup::{self, Backup, SchemaContext};
use crate::claims::{Claims, is_adoption};
use crate::restore::Restore;
use crate::{Store, TierError, keys, schemas};

pub use offsets::Position;
pub use unrestored::unrestored;

/// Most partitions that are looked up at once.
const LOOKUPS: usize = 64;

/// A backup with the records and schemas that belong to it.
pub struct Survey {
    /// The backup and its partitions.
    pub restore: Restore,
    /// The newest export of the schemas that can be read.
    pub schemas: Option<Bytes>,
    /// Where the groups go on.
    pub positions: Vec<Position>,
    /// The times of all backups of that cluster, the newest first.
    pub times_ms: Vec<i64>,
    /// Objects that are missing or damaged, each a phrase.
    pub faults: Vec<(Kind, String)>,
    /// Further things that the restore does not bring.
    left_out: Vec<(Kind, String)>,
    /// The keys of the backups before this one, the newest first.
    earlier: Vec<String>,
    offsets_ms: Option<i64>,
}

/// Those of the partitions in the newest backup that have objects with records, and whose folder and number are not `known`.
async fn beyond(
    store: &dyn Store,
    source: Uuid,
    known: &BTreeSet<(Uuid, i32)>,
) -> Result<Vec<String>, TierError> {
    let (Some((_, old)), mut found) = (Backup::newest(store, source).await?, Vec::new()) else {
        return Ok(Vec::new());
    };
    for (folder, topic, count) in backup::places(&old) {
        for index in Vec::from_iter((0..count as i32).filter(|index| !known.contains(&(folder, *index)))) {
            let has_records = old.tiers().pointer(topic, index).is_some_and(|it| it.objects > 0)
                || !store
                    .list(keys::object(source, &TierPointer::empty(source, folder, index), keys::BATCHES))
                    .await?
                    .is_empty();
            found.extend(
                old.topic_by_id(topic).filter(|_| has_records).map(|it| format!("{}-{index}", it.name)),
            );
        }
    }
    Ok(found)
}

impl Survey {
    /// Reads the backup that `options` choose in the store at `address`, for the cluster of `image`.
    pub async fn read(
        (store, address): (&dyn Store, &str),
        options: &RestoreOptions,
        image: &Image,
        now_ms: i64,
    ) -> Result<Self, TierError> {
        let mut survey = Self::find((store, address), options, image.tiers().store_id(), now_ms).await?;
        survey.locate_partitions(store).await?;
        survey.keep_restored_ends(image);
        survey.note_topics_without_records();
        if options.at_ms.is_some() {
            let known =
                survey.restore.partitions.values().map(|it| (it.pointer.folder, it.pointer.index)).collect();
            let later = beyond(store, survey.restore.source, &known).await?;
            survey.left_out.extend(
                later
                    .iter()
                    .map(|it| (Kind::Topics, format!("all records of {it} that only a later backup names"))),
            );
        }
        survey.place_groups(store, options.latest_offsets).await?;
        let (export, damaged) = schemas::newest_sound(store, survey.restore.source).await?;
        let fault = match (&export, damaged) {
            (Some(_), error) => {
                error.map(|error| format!("the newest schemas, for which older ones are taken: {error}"))
            }
            (None, Some(error)) => Some(format!("all schemas: {error}")),
            (None, None) => {
                survey.contexts().first().map(|_| "all schemas: the store has lost them".to_owned())
            }
        };
        survey.faults.extend(fault.map(|it| (Kind::Schemas, it)));
        Ok(Self { schemas: export, ..survey })
    }

    /// The last ids of the schema registry, which the backup knows even without the schemas.
    pub fn contexts(&self) -> &[SchemaContext] {
        self.restore.backup.0.details.as_ref().map_or(&[], |it| &it.contexts)
    }

    /// The plan for a new cluster that is like the old one. `schemas` is the number of their versions.
    pub fn plan(&self, schemas: usize) -> Plan {
        let matches_ranges = self.restore.old.acls().matches_ranges();
        self.plan_of(
            &Image::default(),
            &Target {
                access: Some(Access::Closed),
                may_be_open: false,
                matches_ranges,
                replicas: usize::MAX,
            },
            schemas,
        )
    }

    /// The plan for the cluster of `image`. It makes every change of the restore on a copy of the metadata.
    pub fn plan_for(
        &self,
        (image, config): (&Image, &BrokerConfig),
        (has_authorizer, may_be_open): (bool, bool),
        schemas: usize,
    ) -> Plan {
        let (access, replicas) = (
            Some(Access::of(has_authorizer, config.allow_everyone_if_no_acl_found())),
            image.brokers().count(),
        );
        let mut plan = self.plan_of(
            image,
            &Target { access, may_be_open, matches_ranges: image.acls().matches_ranges(), replicas },
            schemas,
        );
        let is_late = |id: &BrokerId| image.broker(*id).is_none() && image.controllers().next().is_none();
        if let Some(id) = config.quorum().voters.iter().map(|it| BrokerId(it.id)).find(is_late)
            && self.restore.old.topics().any(|it| it.replication_factor() > replicas)
        {
            plan.refuse(
                Kind::Topics,
                format!("node {id} has not registered yet, so topics would lose replicas; start it"),
            );
        }
        if plan.phrases(TransferOutcome::Refused).is_empty()
            && let Err(why) = self.try_changes(image, config)
        {
            plan.refuse(Kind::Topics, why);
        }
        plan
    }

    /// The result for the operator.
    pub fn report(&self, plan: &Plan) -> Restored {
        let Restore { backup, old, partitions, .. } = &self.restore;
        let partitions = old
            .topics()
            .flat_map(|topic| topic.iter().map(move |(index, _)| (topic, index)))
            .map(|(topic, index)| {
                let (offsets, last_time_ms) = (
                    self.offsets(topic.id, index),
                    partitions.get(&(topic.id, index)).and_then(|it| it.last_time_ms),
                );
                RestoredPartition {
                    topic: topic.name.to_string(),
                    index,
                    start: offsets.start,
                    end: offsets.end,
                    last_time_ms,
                }
            });
        Restored {
            backup_ms: Some(backup.time_ms()),
            offsets_ms: self.offsets_ms,
            partitions: partitions.collect(),
            acls: old.acls().len(),
            groups: BTreeSet::from_iter(
                self.positions.iter().filter(|it| !it.is_expired && !it.is_start).map(|it| &it.group),
            )
            .len(),
            missing: plan.phrases(TransferOutcome::LeftOut),
            plan: plan.rows(),
        }
    }

    fn plan_of(&self, image: &Image, target: &Target, schemas: usize) -> Plan {
        let mut plan = self.restore.plan(image, target, Part::Read(schemas));
        self.faults.iter().chain(&self.left_out).for_each(|(kind, what)| plan.leave_out(*kind, what));
        plan
    }

    fn try_changes(&self, image: &Image, config: &BrokerConfig) -> Result<(), String> {
        let mut records = self.restore.cluster_records(image, "");
        let next = image.with(image.index(), &records);
        let config =
            config.with_dynamic(&next.overrides(&Resource::ALL_BROKERS), config.layer(Layer::DynamicBroker));
        records.extend(
            self.restore
                .create(&next, &config, &Vec::from_iter(self.restore.old.topics()), &mut || 0)?
                .records,
        );
        Command::on(image, records).map(drop).map_err(|it| it.to_string())
    }

    async fn find(
        (store, address): (&dyn Store, &str),
        RestoreOptions { from, at_ms, .. }: &RestoreOptions,
        own: Option<Uuid>,
        now_ms: i64,
    ) -> Result<Self, TierError> {
        let other_store = || {
            TierError::Refused(format!(
                "the records stay where they are, so milena.tier.store must name their store; it is {address}"
            ))
        };
        let mut sources = match from.trim_end_matches('/').strip_prefix(address).ok_or_else(other_store)? {
            "" => store.folders().await?.iter().filter_map(|it| keys::id(it)).collect(),
            rest => vec![rest.strip_prefix('/').and_then(keys::id).ok_or_else(other_store)?],
        };
        sources.retain(|it| Some(*it) != own);
        let mut found = Vec::new();
        for source in sources {
            let (times_ms, mut keys): (Vec<_>, Vec<_>) =
                backup::listed(store, source).await?.into_iter().unzip();
            let (mut keys, mut damaged) = (
                keys.split_off(times_ms.partition_point(|it| *it > at_ms.unwrap_or(i64::MAX))).into_iter(),
                Vec::new(),
            );
            if let Some((backup, old)) = Backup::first(store, &mut keys, &mut damaged).await? {
                found.push(Self {
                    restore: Restore { source, backup, old, partitions: BTreeMap::new() },
                    schemas: None,
                    positions: Vec::new(),
                    times_ms,
                    faults: damaged.into_iter().map(|it| (Kind::Topics, it)).collect(),
                    left_out: Vec::new(),
                    earlier: keys.collect(),
                    offsets_ms: None,
                });
            }
        }
        // The backups of an adopted store id only wait for their deletion.
        for at in (0..found.len()).rev() {
            if found.len() > 1
                && Claims::list(store, found[at].restore.source).await?.newest().is_some_and(is_adoption)
            {
                found.remove(at);
            }
        }
        if found.len() > 1 {
            let each = Vec::from_iter(found.iter().map(|Self { restore: it, .. }| {
                let (id, age_s) = (keys::text(it.source), (now_ms - it.backup.time_ms()) / 1_000);
                format!("{address}/{id} (topics: {}, written {age_s} s ago)", it.old.topic_count())
            }));
            return Err(TierError::Refused(format!(
                "the store has backups of several clusters; give one of these to --from: {}",
                each.join(", ")
            )));
        }
        let which = if at_ms.is_some() {
            "as old as that; `milena backup verify` shows the oldest"
        } else {
            "of another cluster"
        };
        found.pop().ok_or_else(|| TierError::Refused(format!("{from} has no backup {which}")))
    }

    async fn locate_partitions(&mut self, store: &dyn Store) -> Result<(), TierError> {
        let places = Vec::from_iter(
            self.restore.old.topics().flat_map(|topic| topic.iter().map(|(index, _)| (topic.id, index))),
        );
        let lookups =
            Vec::from_iter(places.iter().map(|(topic, index)| self.restore.locate(store, *topic, *index)));
        let found: Vec<_> = stream::iter(lookups).buffered(LOOKUPS).try_collect().await?;
        for (place, mut it) in places.into_iter().zip(found) {
            it.unreadable.take().into_iter().for_each(|error| self.note_fault(place, &error));
            self.restore.add(place, it);
        }
        Ok(())
    }

    fn note_topics_without_records(&mut self) {
        const BACKUP: &str = "milena.tier.backup";
        let (old, default) = (&self.restore.old, self.restore.backup.defaults().remove(BACKUP));
        for topic in old.topics().filter(|it| old.tiers().folder_of(it.id).is_none()) {
            let own = old.overrides(&Resource::Topic(topic.name.to_string()));
            let (list, why) = match own
                .get(BACKUP)
                .or(default.as_ref())
                .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
            {
                true => (&mut self.faults, "whose backup had not begun"),
                false => (&mut self.left_out, "which was neither tiered nor backed up"),
            };
            list.push((Kind::Topics, format!("all records of topic {}, {why}", topic.name)));
        }
    }

    fn note_fault(&mut self, (topic, index): (Uuid, i32), error: &TierError) {
        let fault = (Kind::Topics, format!("records of {}-{index}: {error}", self.name(topic)));
        if !self.faults.contains(&fault) {
            self.faults.push(fault);
        }
    }

    /// A topic that an earlier run has created ends where it ended then, as it may have got new records since.
    fn keep_restored_ends(&mut self, image: &Image) {
        for (&(topic, index), stored) in &mut self.restore.partitions {
            let Some(known) = image.topic_by_id(topic) else { continue };
            let end =
                image.tiers().pointer(topic, index).map(|own| stored.restored_end(own)).unwrap_or_default();
            if end < stored.pointer.end {
                let pointer = Arc::make_mut(&mut stored.pointer);
                (pointer.start, pointer.end, stored.last_time_ms) = (pointer.start.min(end), end, None);
                self.left_out.push((Kind::Topics, format!("records of {}-{index} from offset {end} on, which were uploaded after the first restore; only a new cluster can take them", known.name)));
            }
        }
    }

    fn offsets(&self, topic: Uuid, index: i32) -> std::ops::Range<i64> {
        self.restore.partitions.get(&(topic, index)).map_or(0..0, |it| it.pointer.start.0..it.pointer.end.0)
    }

    fn name(&self, topic: Uuid) -> &str {
        self.restore.old.topic_by_id(topic).map_or("", |it| &it.name)
    }
}
