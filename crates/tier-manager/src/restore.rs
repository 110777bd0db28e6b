//! Carries out `milena cluster restore` and `milena topic restore`. The caller has checked the permission.

use std::collections::BTreeSet;

use milena_cluster::Explained;
use milena_group::{Command, OffsetKind, OffsetToCommit, TopicId};
use milena_levels::Level;
use milena_metadata::decide::{Decision, tiers};
use milena_metadata::{Image, Record, Refusal};
use milena_registry_manager::ImportError;
use milena_reports::tiers::{RestoreOptions, Restored, RestoredPartition};
use milena_server_common::clock;
use milena_tier::restore::Restore;
use milena_tier::survey::{Position, Survey};
use milena_tier::{TierError, keys};
use milena_transfer::{Kind, Plan, TransferOutcome};
use milena_wire::{ErrorCode, Uuid};
use tokio::time::timeout;
use tracing::info;

use crate::TierManager;
use crate::manager::COORDINATION_TIMEOUT;

/// About so many partitions or records make one command.
const COMMAND_ITEMS: usize = 1_000;
/// Longest wait until all brokers have a restored topic.
const TIMEOUT_MS: i32 = 15_000;

/// The commands that store the positions of groups.
struct OffsetCommands {
    share_starts: Vec<Command>,
    committed: Vec<Command>,
    /// The groups that subscribe.
    subscribers: BTreeSet<String>,
}

impl TierManager {
    /// Makes a topic of the objects of a deleted one.
    pub async fn restore_topic(&self, name: &str, new_name: &str) -> Result<Restored, String> {
        let before = self.image();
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
        let planned = decide(&before)?;
        self.check_objects(&planned.preview(&before), planned.answer).await?;
        let id = self.change(decide).await?;
        self.until_applied_everywhere().await;
        let image = self.image();
        let topic = image.topic_by_id(id).ok_or("the topic was deleted again")?;
        let partitions = topic.iter().map(|(index, _)| {
            let (start, end) = image.tiers().pointer(id, index).map_or((0, 0), |it| (it.start.0, it.end.0));
            RestoredPartition { topic: topic.name.to_string(), index, start, end, last_time_ms: None }
        });
        Ok(Restored {
            partitions: partitions.collect(),
            missing: Vec::from_iter(
                before.deletion(id).is_none().then(|| "the offsets of groups in this topic".to_owned()),
            ),
            ..Restored::default()
        })
    }

    /// Refuses a topic that would return from the store alone, and could not be read from its beginning.
    async fn check_objects(&self, restored: &Image, topic: Uuid) -> Result<(), String> {
        let folder = restored.tiers().folder_of(topic).filter(|_| self.image().deletion(topic).is_none());
        let pointers =
            Vec::from_iter(folder.into_iter().flat_map(|it| restored.tiers().pointers_in(it).cloned()));
        let wanted = Vec::from_iter(pointers.iter().map(|it| (it.clone(), it.start.0..it.end.0)));
        for (pointer, lost) in pointers.iter().zip(self.lost_offsets(wanted).await?) {
            if let Some(lost) = lost.first().filter(|it| it.start == pointer.start.0) {
                return Err(format!(
                    "the store has lost offsets {} to {} of partition {}; put the objects back, or give them up with `milena tier take-over`",
                    lost.start,
                    lost.end - 1,
                    pointer.index
                ));
            }
        }
        Ok(())
    }

    /// Gives this cluster what another one has left in the store. `audited` gets the changes of its security.
    /// The error's code is retriable if another attempt may succeed.
    pub async fn restore(
        &self,
        options: &RestoreOptions,
        audited: &mut Vec<Record>,
    ) -> Result<Restored, Explained> {
        self.plan_and_restore(options, audited).await.map_err(|error| match error {
            TierError::Unavailable(why) => {
                Explained::new(ErrorCode::RequestTimedOut, format!("{why}; run the command again"))
            }
            error => Explained::new(ErrorCode::InvalidRequest, error.to_string()),
        })
    }

    async fn plan_and_restore(
        &self,
        options: &RestoreOptions,
        audited: &mut Vec<Record>,
    ) -> Result<Restored, TierError> {
        let (_alone, store) = (self.restoring.lock().await, &self.downloads.store);
        let survey = Survey::read((store, &store.address), options, &self.image(), clock::unix_ms()).await?;
        let (mut schemas, versions) = crate::schemas::items(&survey).await?;
        let mut plan = survey.plan_for(
            (&self.image(), &self.cluster.settings()),
            (self.has_authorizer, options.open_to_everybody),
            versions,
        );
        if let Some((group, why)) =
            self.access.as_ref().and_then(|it| it.void_denial(survey.restore.old.acls().iter()))
        {
            plan.check_groups(milena_transfer::Transfer::Restore, group, &why, options.open_to_everybody);
        }
        if survey.restore.has_reached_topics(&self.image()) {
            schemas.clear();
        }
        match self.registry.import(schemas.clone(), true).await {
            Err(error @ ImportError::Refused(_)) => plan.refuse(Kind::Schemas, error.to_string()),
            tried => tried.map_err(|it| TierError::Unavailable(it.to_string()))?,
        }
        if let refusals @ [_, ..] = &plan.phrases(TransferOutcome::Refused)[..] {
            return Err(TierError::Refused(refusals.join(". Also, ")));
        }
        let offsets = self.offset_commands(&survey, &mut plan);
        if !options.dry_run {
            self.carry_out(&survey.restore, schemas, offsets, audited)
                .await
                .map_err(TierError::Unavailable)?;
        }
        Ok(survey.report(&plan))
    }

    async fn carry_out(
        &self,
        restore: &Restore,
        schemas: Vec<milena_registry::transfer::Item>,
        offsets: OffsetCommands,
        audited: &mut Vec<Record>,
    ) -> Result<(), String> {
        self.store_id().await?;
        self.inherit(&[restore.source]).await?;
        let secret = format!("{}{}", milena_random::uuid_text(), milena_random::uuid_text());
        let mut next_records = |image: &_| {
            let records =
                Vec::from_iter(restore.cluster_records(image, &secret).into_iter().take(COMMAND_ITEMS));
            Ok(Decision { answer: records.clone(), records })
        };
        while let records @ [_, ..] = &self.change(&mut next_records).await?[..] {
            audited.extend_from_slice(records);
        }
        self.registry.import(schemas, false).await.map_err(|it| it.to_string())?;
        // These keep delayed records from retention. They are stored again, as a new coordinator would remove them now.
        self.store_offsets(&offsets.share_starts).await?;
        self.create_topics(restore).await?;
        self.store_offsets(&offsets.share_starts).await?;
        self.store_offsets(&offsets.committed).await?;
        let notes = self.groups().subscriber_commands(offsets.subscribers.iter().map(String::as_str));
        self.store_offsets(&notes).await?;
        self.until_applied_everywhere().await;
        info!(
            from = keys::text(restore.source),
            topics = restore.old.topic_count(),
            event = "tier",
            "cluster restored"
        );
        Ok(())
    }

    async fn store_offsets(&self, commands: &[Command]) -> Result<(), String> {
        for command in commands {
            let stored =
                timeout(COORDINATION_TIMEOUT, self.coordination.propose(command.encode().into())).await;
            stored.ok().and_then(Result::ok).ok_or("the offsets of groups are not stored")?;
        }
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

    /// A group that is in use here keeps its own offsets, and is named in the plan.
    fn offset_commands(&self, survey: &Survey, plan: &mut Plan) -> OffsetCommands {
        let (groups, mut offsets, mut used) = (self.groups(), Vec::new(), BTreeSet::new());
        let (keeps_unlisted, mut subscribers) = (self.image().level() >= Level::DURABLE, BTreeSet::new());
        for it in survey.positions.iter().cloned() {
            let topic_id = TopicId(it.topic.0.0);
            let kind = match it {
                Position { is_share: true, .. } => OffsetKind::ShareStart,
                Position { is_expired: true, .. } if keeps_unlisted => OffsetKind::Expired,
                Position { is_start: true, .. } if keeps_unlisted => OffsetKind::Start,
                _ => OffsetKind::Committed,
            };
            subscribers.extend((it.subscribes && keeps_unlisted).then(|| it.group.clone()));
            let offset = OffsetToCommit {
                topic_id,
                topic: it.topic.1,
                partition: it.partition,
                offset: it.offset,
                leader_epoch: -1,
                metadata: it.metadata,
            };
            if groups.takes_copy(&it.group, kind, topic_id) {
                offsets.push((it.group, kind, offset));
            } else if !groups.has_copy(&it.group, kind, &offset) {
                used.insert(it.group);
            }
        }
        used.iter().for_each(|group| {
            plan.leave_out(Kind::Offsets, format!("the offsets of group {group}, which is in use here"))
        });
        let (now_ms, topics) =
            (clock::unix_ms(), Vec::from_iter(survey.restore.old.topics().map(|it| TopicId(it.id.0))));
        let (shares, others) = offsets.into_iter().partition(|(_, kind, _)| *kind == OffsetKind::ShareStart);
        let mut committed = groups.copy_commands(now_ms, others);
        committed.push(Command::release_copies(now_ms, &topics));
        OffsetCommands { share_starts: groups.copy_commands(now_ms, shares), committed, subscribers }
    }

    /// A broker that is late refuses clients for a moment, so that is no error.
    pub(crate) async fn until_applied_everywhere(&self) {
        let _ = self.cluster.change(TIMEOUT_MS, |_| Ok(Decision::unchanged(()))).await;
    }
}
