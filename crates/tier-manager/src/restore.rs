//! Carries out `milena cluster restore` and `milena topic restore`. The caller has checked the permission.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use milena_group::{Command, OffsetToCommit, TopicId};
use milena_metadata::decide::{Decision, tiers};
use milena_metadata::tier::TierPointer;
use milena_metadata::{Record, Refusal, Topic};
use milena_reports::tiers::{Restored, RestoredPartition};
use milena_server_common::clock;
use milena_tier::backup::Backup;
use milena_tier::restore::Restore;
use milena_tier::{Store, keys};
use tokio::time::timeout;
use tracing::info;

use crate::TierManager;
use crate::manager::COORDINATION_TIMEOUT;

/// Most partitions that are looked up at once.
const LOOKUPS: usize = 64;
/// About so many partitions, records or offsets make one command.
const COMMAND_ITEMS: usize = 1_000;
/// Longest wait until all brokers have a restored topic.
const TIMEOUT_MS: i32 = 15_000;

impl TierManager {
    /// Makes a topic of the objects of a deleted one.
    pub async fn restore_topic(&self, name: &str, new_name: &str) -> Result<Restored, String> {
        let decide = &mut |image: &_| {
            let decision = tiers::restore_deleted(
                image,
                &self.cluster.settings(),
                (name, new_name),
                &mut milena_random::word,
            );
            decision.map_err(|refusal| match refusal {
                Refusal::UnknownTopic => {
                    format!("the store has no deleted topic {name}; `milena tier status` lists them")
                }
                Refusal::TopicExists(_) => format!("topic {new_name} exists; give another name with --as"),
                refusal => refusal.to_string(),
            })
        };
        let id = self.change(decide).await?;
        self.until_applied_everywhere().await;
        let image = self.image();
        let topic = image.topic_by_id(id).ok_or("the topic was deleted again")?;
        let partitions = topic
            .iter()
            .map(|(index, _)| restored(topic, index, image.tiers().pointer(id, index).map(|it| &**it), None));
        Ok(Restored {
            partitions: partitions.collect(),
            missing: vec!["the offsets of groups in this topic".to_owned()],
            ..Restored::default()
        })
    }

    /// Gives this cluster what another one has left in the store. `audited` gets the changes of its security.
    pub async fn restore_cluster(
        &self,
        from: &str,
        is_dry_run: bool,
        audited: &mut Vec<Record>,
    ) -> Result<Restored, String> {
        let _alone = self.restoring.lock().await;
        let mut restore = self.find_backup(from).await?;
        if let Some(obstacle) = restore.obstacle(&self.image(), self.has_authorizer) {
            return Err(obstacle);
        }
        self.locate_partitions(&mut restore).await?;
        let mut report = self.report_of(&restore);
        let is_first = !restore.has_reached_topics(&self.image());
        if is_first {
            self.restore_schemas(restore.source, true).await?;
        }
        if is_dry_run {
            return Ok(report);
        }
        self.store_id().await?;
        let secret = format!("{}{}", milena_random::uuid_text(), milena_random::uuid_text());
        let mut next_records = |image: &_| {
            let records =
                Vec::from_iter(restore.cluster_records(image, &secret).into_iter().take(COMMAND_ITEMS));
            Ok(Decision { answer: records.clone(), records })
        };
        while let records @ [_, ..] = &self.change(&mut next_records).await?[..] {
            audited.extend_from_slice(records);
        }
        if is_first {
            self.restore_schemas(restore.source, false).await?;
        }
        self.create_topics(&restore).await?;
        report.missing.extend(self.store_offsets(&restore).await?);
        self.until_applied_everywhere().await;
        info!(
            from = keys::text(restore.source),
            topics = restore.old.topic_count(),
            event = "tier",
            "cluster restored"
        );
        Ok(report)
    }

    async fn find_backup(&self, from: &str) -> Result<Restore, String> {
        let (store, address) = (&self.downloads.store, &self.downloads.store.address);
        let other_store = || {
            format!(
                "the records stay where they are, so milena.tier.store must name their store; it is {address}"
            )
        };
        let candidates = match from.trim_end_matches('/').strip_prefix(address).ok_or_else(other_store)? {
            "" => store
                .folders()
                .await
                .map_err(|it| it.to_string())?
                .iter()
                .filter_map(|it| keys::id(it))
                .collect(),
            rest => vec![rest.strip_prefix('/').and_then(keys::id).ok_or_else(other_store)?],
        };
        let (own, mut found) = (self.image().tiers().store_id(), Vec::new());
        for source in candidates {
            if Some(source) != own
                && let Some((backup, old)) =
                    Backup::newest(store, source).await.map_err(|it| it.to_string())?
            {
                found.push(Restore { source, backup, old, partitions: BTreeMap::new() });
            }
        }
        if found.len() > 1 {
            let each = Vec::from_iter(found.iter().map(|it| {
                let (id, age_s) = (keys::text(it.source), (clock::unix_ms() - it.backup.time_ms()) / 1_000);
                format!("{address}/{id} (topics: {}, written {age_s} s ago)", it.old.topic_count())
            }));
            return Err(format!(
                "the store has backups of several clusters; give one of these to --from: {}",
                each.join(", ")
            ));
        }
        found.pop().ok_or_else(|| format!("{from} has no backup of another cluster"))
    }

    async fn locate_partitions(&self, restore: &mut Restore) -> Result<(), String> {
        let places = Vec::from_iter(
            restore.old.topics().flat_map(|topic| topic.iter().map(|(index, _)| (topic.id, index))),
        );
        let lookups = Vec::from_iter(
            places.iter().map(|(topic, index)| restore.locate(&self.downloads.store, *topic, *index)),
        );
        let found: Vec<_> =
            stream::iter(lookups).buffered(LOOKUPS).try_collect().await.map_err(|it| it.to_string())?;
        places.into_iter().zip(found).for_each(|(place, it)| restore.add(place, it));
        Ok(())
    }

    async fn create_topics(&self, restore: &Restore) -> Result<(), String> {
        let mut rest = Vec::from_iter(restore.old.topics());
        while !rest.is_empty() {
            let (mut topics, mut partitions) = (Vec::new(), 0);
            while let Some(topic) = rest.pop_if(|_| partitions < COMMAND_ITEMS) {
                partitions += topic.partitions.len();
                topics.push(topic);
            }
            self.change(&mut |image| {
                restore.create(image, &self.cluster.settings(), &topics, &mut milena_random::word)
            })
            .await?;
        }
        Ok(())
    }

    /// Returns a phrase for each group that has kept offsets of its own.
    async fn store_offsets(&self, restore: &Restore) -> Result<BTreeSet<String>, String> {
        let offsets = Vec::from_iter(restore.offsets().map(|(it, topic, offset)| {
            let (topic_id, topic, metadata) =
                (TopicId(topic.id.0), topic.name.to_string(), it.metadata.clone());
            (
                it.group.clone(),
                vec![OffsetToCommit {
                    topic_id,
                    topic,
                    partition: it.partition,
                    offset,
                    leader_epoch: -1,
                    metadata,
                }],
            )
        }));
        let (now_ms, topics) =
            (clock::unix_ms(), Vec::from_iter(restore.old.topics().map(|it| TopicId(it.id.0))));
        let mut commands = Vec::from_iter(
            offsets.chunks(COMMAND_ITEMS).map(|it| Command::copy_offsets(now_ms, it.to_vec())),
        );
        commands.push(Command::release_copies(now_ms, &topics));
        for command in commands {
            if !matches!(
                timeout(COORDINATION_TIMEOUT, self.coordination.propose(command.encode().into())).await,
                Ok(Ok(_))
            ) {
                return Err("the offsets of groups are not stored; run the command again".to_owned());
            }
        }
        let groups = self.groups.read().unwrap();
        let differing = offsets.iter().filter(|(group, it)| {
            groups.offset(group, it[0].topic_id, it[0].partition).map(|it| it.offset) != Some(it[0].offset)
        });
        Ok(differing
            .map(|(group, _)| format!("the offsets of group {group}, which is in use here"))
            .collect())
    }

    fn report_of(&self, restore: &Restore) -> Restored {
        let (mut partitions, mut missing) = (Vec::new(), restore.left_out().to_vec());
        for topic in restore.old.topics() {
            for (index, _) in topic.iter() {
                let stored = restore.partitions.get(&(topic.id, index));
                partitions.push(restored(
                    topic,
                    index,
                    stored.map(|it| &*it.pointer),
                    stored.and_then(|it| it.last_time_ms),
                ));
            }
            if restore.old.tiers().folder_of(topic.id).is_none() {
                missing.push(format!(
                    "all records of topic {}, which was neither tiered nor backed up",
                    topic.name
                ));
            }
        }
        let (brokers, most) =
            (self.image().brokers().count(), restore.old.topics().map(Topic::replication_factor).max());
        missing.extend(
            most.filter(|it| *it > brokers)
                .map(|most| format!("replicas: topics had up to {most}, and get at most {brokers}")),
        );
        let moved = BTreeSet::from_iter(
            restore
                .offsets()
                .filter(|(it, _, offset)| it.offset > *offset)
                .map(|(it, topic, _)| (&it.group, &topic.name)),
        );
        missing.extend(moved.iter().map(|(group, topic)| {
            format!("records of {topic} that group {group} had read; it goes on at the end")
        }));
        let groups = BTreeSet::from_iter(restore.offsets().map(|(it, ..)| &it.group)).len();
        Restored {
            backup_ms: Some(restore.backup.time_ms()),
            partitions,
            acls: restore.old.acls().len(),
            groups,
            missing,
        }
    }

    /// A broker that is late refuses clients for a moment, so that is no error.
    async fn until_applied_everywhere(&self) {
        let _ = self.cluster.change(TIMEOUT_MS, |_| Ok(Decision::unchanged(()))).await;
    }
}

fn restored(
    topic: &Topic,
    index: i32,
    pointer: Option<&TierPointer>,
    last_time_ms: Option<i64>,
) -> RestoredPartition {
    let (start, end) = pointer.map_or((0, 0), |it| (it.start.0, it.end.0));
    RestoredPartition { topic: topic.name.to_string(), index, start, end, last_time_ms }
}
