//! Copies the offsets of groups late, and never clamps them.
//!
//! A round reads the offsets, then the end offsets of all mirrored partitions, and stores the offsets once the last stable
//! offsets here have passed these ends. All that a group produced before it committed is then here. So a failover may
//! repeat work, but skips none. With clamped offsets, input could count as done while its output is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_group::{Command, Groups, OffsetKind, OffsetToCommit, TopicId};
use milena_metadata::Image;
use milena_metadata::mirror::{ConsistentPoint, MirrorFault, MirrorState};
use milena_server_common::clock;
use milena_wire::Uuid;
use tokio::time::{Instant, sleep};

use super::{Supervisor, point};
use crate::MirrorManager;
use crate::error::MirrorError;
use crate::source::{Bound, GroupOffsets, Source, SourceGroups};

/// The shortest time between two searches for offsets of promoted topics.
const RELEASE_PAUSE: Duration = Duration::from_secs(1);

/// Offsets by group.
pub(super) type Offsets = Vec<(String, OffsetKind, OffsetToCommit)>;

/// Offsets of the source that wait for the copies.
pub(super) struct Round {
    offsets: Offsets,
    /// What the copies must reach, by topic id here, topic name and partition.
    ends: Vec<(Uuid, (String, i32), i64)>,
    /// The topics of these ends, also those that have reached them.
    topics: BTreeSet<Uuid>,
    read_at: Instant,
    /// Whether the offsets of all groups could be read.
    is_whole: bool,
    /// Whether those could be read that the source does not refuse.
    is_settled: bool,
    /// The ends at which transactions agree with these offsets, unless a partition of `unsearched` has any.
    point: Option<ConsistentPoint>,
    unsearched: Vec<(String, i32)>,
}

impl Supervisor<'_> {
    /// Begins a round unless one is waiting.
    pub(super) async fn begin_round(
        &mut self,
        source: &Source,
        groups: &SourceGroups,
        read_at: Instant,
    ) -> Result<(), MirrorError> {
        let image = self.manager.image();

        if self.round.is_some() {
            return Ok(());
        }
        let topics = image.mirrored_topics(&self.running.name).filter(|(entry, _)| {
            entry.state.is_copying()
                || (is_awaited(entry.state) && self.survey.layout.0.contains_key(&entry.name))
        });
        let (ids, places): (Vec<_>, Vec<_>) = topics
            .flat_map(|(entry, topic)| topic.iter().map(|(index, _)| (entry.id, (entry.name.clone(), index))))
            .unzip();
        let found = self.find_point(source, &image, &places).await;
        if found.is_none() && self.keeps_point(&image) {
            return Ok(());
        }
        let mut offsets = self.changed_offsets(
            &image,
            found.as_ref().map_or(groups, |it| &it.groups),
            MirrorState::is_copying,
        );
        if let Some(found) = &found {
            // No transaction has written start offsets, so earlier ones fit the point. So do deletions and expired offsets.
            offsets.extend(self.changed_offsets(&image, groups, MirrorState::is_copying).into_iter().filter(
                |(group, kind, it)| {
                    *kind != OffsetKind::Committed
                        || (it.offset < 0 && !found.groups.has(group, &it.topic, it.partition))
                },
            ));
        }
        let point = found.as_ref().map(|it| point::by_id(&image, it));
        let (ends, unsearched) = match found {
            Some(found) => (found.ends, found.unsearched),
            None if offsets.is_empty() => Default::default(),
            None => (source.offsets(&self.survey.layout, &places, Bound::HighWatermark).await?, Vec::new()),
        };
        let topics = ids.iter().copied().collect();
        let ends = ids
            .into_iter()
            .zip(places)
            .filter_map(|(id, place)| ends.get(&place).map(|end| (id, place, *end)))
            .collect();
        self.unlisted_after = groups.unlisted.as_ref().and_then(|it| it.page.last.clone());
        let is_settled = groups.unsettled.is_none();
        let is_whole = is_settled && groups.refused.is_empty();
        self.round = Some(Round { offsets, ends, topics, read_at, is_whole, is_settled, point, unsearched });
        Ok(())
    }

    /// Forgets a waiting round, whose offsets are older than those that are stored next.
    pub(super) fn drop_round(&mut self) {
        self.round = None;
        self.observe(|it| (it.supervision.offsets_wait_for, it.offsets_wait_since) = (None, None));
    }

    /// Stores the offsets of the round if the copies have come far enough. Those in stopped topics are left out.
    pub(super) async fn publish_offsets(&mut self) -> Result<(), MirrorError> {
        let Some(mut round) = self.round.take() else { return Ok(()) };
        let image = self.manager.image();
        let is_copying = |id| {
            image.topic_by_id(id).is_some()
                && image.mirrors().topic(id).is_some_and(|it| it.state.is_copying())
        };
        if !round.ends.is_empty() {
            let progress = self.manager.gather(&image, &self.running.name).await.partitions;
            round.point.take_if(|_| {
                round.unsearched.iter().any(|place| progress.get(place).is_some_and(|it| it.has_transactions))
            });
            round.ends.retain(|(_, place, end)| {
                progress.get(place).is_none_or(|it| it.is_promoted || it.last_stable_offset < *end)
            });
        }
        let waits_for = round.ends.iter().find(|(id, ..)| {
            image.topic_by_id(*id).and(image.mirrors().topic(*id)).is_some_and(|it| is_awaited(it.state))
        });
        self.observe(|it| {
            it.supervision.offsets_wait_for =
                waits_for.map(|(_, (topic, index), _)| format!("{topic}-{index}"));
            it.offsets_wait_since = waits_for.map(|_| round.read_at);
        });
        if waits_for.is_some() {
            self.round = Some(round);
            return Ok(());
        }
        let has_stopped = |id: &Uuid| image.topic_by_id(*id).is_some() && !is_copying(*id);
        if round.point.is_some() && round.topics.iter().any(has_stopped) {
            // A topic has stopped meanwhile, so only the stored offsets have a point.
            return Ok(());
        }
        round.offsets.retain(|(.., it)| is_copying(Uuid(it.topic_id.0)));
        self.store_offsets(round.offsets).await?;
        if round.point.as_ref() != self.manager.image().mirrors().point(&self.running.name).map(|it| &**it) {
            self.set_point(round.point.as_ref()).await?;
        }
        if round.is_settled {
            self.observe(|it| it.deletions_read_at = Some(round.read_at));
        }
        if round.is_whole {
            self.observe(|it| it.offsets_read_at = Some(round.read_at));
        }
        Ok(())
    }

    /// The groups that have offsets here in the topics that are being promoted, and still take the source's.
    pub(super) fn copied_groups(&self, topics: &BTreeSet<String>) -> BTreeSet<String> {
        let here = self.manager.groups();
        let image = self.manager.image();
        let offsets = here.all_offsets().filter(|(_, id, topic, ..)| {
            image.present_name(Uuid(id.0), topic).is_some_and(|it| topics.contains(it))
        });
        let used: BTreeSet<_> = offsets.map(|(group, id, ..)| (group, id)).collect();
        let copied = used
            .into_iter()
            .filter(|(group, id)| self.takes_copies(&here, group, OffsetKind::Committed, *id));
        copied.map(|(group, _)| group.to_owned()).collect()
    }

    /// Whether a group takes the source's offsets of a topic.
    pub(super) fn takes_copies(&self, here: &Groups, group: &str, kind: OffsetKind, topic: TopicId) -> bool {
        match kind == OffsetKind::Committed {
            true => here.takes_copies_if_empty(group, topic),
            false => here.takes_copy(group, kind, topic),
        }
    }

    /// Drops the consistent point first, which belongs to the earlier offsets.
    pub(super) async fn store_offsets(&self, offsets: Offsets) -> Result<(), MirrorError> {
        if !offsets.is_empty() {
            self.set_point(None).await?;
        }
        let commands = self.manager.groups().copy_commands(clock::unix_ms(), offsets);
        for command in commands {
            self.manager.store(&command.to_empty_groups()).await?;
        }
        Ok(())
    }

    /// The source's offsets that differ from those here, in the topics whose state is selected.
    pub(super) fn changed_offsets(
        &self,
        image: &Image,
        source: &SourceGroups,
        selects: fn(MirrorState) -> bool,
    ) -> Offsets {
        let here = self.manager.groups();
        let mut changed = Offsets::new();
        for (group, offsets) in &source.groups {
            let mut takes = BTreeMap::new();
            let differing = self.offsets_of(image, offsets, selects).filter(|it| {
                *takes
                    .entry(it.topic_id)
                    .or_insert_with(|| self.takes_copies(&here, group, offsets.kind, it.topic_id))
                    && !here.has_copy(group, offsets.kind, it)
            });
            changed.extend(differing.map(|it| (group.clone(), offsets.kind, it)));
        }
        changed.extend(self.changed_unlisted(image, source, selects));
        changed
    }

    /// The offsets of one group in this mirror's topics whose state is selected.
    pub(super) fn offsets_of<'a>(
        &'a self,
        image: &'a Image,
        group: &'a GroupOffsets,
        selects: fn(MirrorState) -> bool,
    ) -> impl Iterator<Item = OffsetToCommit> + 'a {
        let topics = group.topics.iter().filter_map(move |(name, partitions)| {
            let topic = image.topic(name)?;
            image
                .mirrors()
                .topic(topic.id)
                .filter(|it| it.mirror == self.running.name && selects(it.state))?;
            Some((topic, partitions))
        });
        topics.flat_map(|(topic, partitions)| {
            partitions.iter().filter(|it| topic.partition(it.partition_index).is_some()).map(|it| {
                OffsetToCommit {
                    topic_id: TopicId(topic.id.0),
                    topic: topic.name.to_string(),
                    partition: it.partition_index,
                    offset: it.committed_offset,
                    leader_epoch: it.committed_leader_epoch,
                    metadata: it.metadata.as_deref().unwrap_or_default().to_owned(),
                }
            })
        })
    }
}

/// Whether offsets wait for a topic. A paused or failed one counts too: a group may have written its output there.
fn is_awaited(state: MirrorState) -> bool {
    !matches!(
        state,
        MirrorState::Promoted | MirrorState::Failed(MirrorFault::Deleted | MirrorFault::Replaced)
    )
}

/// Lets the copied offsets of promoted topics expire like others, also after their mirror is deleted. It looks when this
/// broker becomes the coordinator, and when the mirrored topics have changed.
pub(crate) async fn release_offsets(manager: Arc<MirrorManager>) {
    let mut changes = manager.cluster.view.indexes();
    loop {
        manager.until_coordinator(true).await;
        sleep(RELEASE_PAUSE).await;
        if !manager.catch_up_groups().await {
            continue;
        }
        let mirrors = manager.image().mirrors().clone();
        let mut topics = Vec::from_iter(manager.groups().topics_with_copies());
        topics.retain(|id| mirrors.topic(Uuid(id.0)).is_some_and(|it| it.state == MirrorState::Promoted));
        if !topics.is_empty()
            && manager.store(&Command::release_copies(clock::unix_ms(), &topics)).await.is_err()
        {
            continue;
        }
        let has_changed = async {
            while manager.image().mirrors().has_topics_of(&mirrors) && changes.changed().await.is_ok() {}
        };
        tokio::select! {
            () = has_changed => {}
            () = manager.until_coordinator(false) => {}
        }
    }
}
