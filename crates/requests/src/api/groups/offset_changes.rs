//! Resets and deletions of offsets: keeps the offsets before for an undo, and writes them to the audit log.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex};

use milena_group::{
    CommitOffsets, CommitSource, EarlierOffsets, GroupType, Groups, OffsetChange, OffsetToCommit, Refusal,
    TopicId,
};
use milena_server_common::audit::{Act, Line};
use milena_server_common::clock;
use milena_wire::Uuid;

use crate::api::context::Caller;
use crate::api::services::{Part, Services};

/// Most partitions that a connection remembers.
const REMEMBERED_PARTITIONS: usize = 20_000;
/// How often a member is removed because it has not fetched an offset after a restore. kafka-python 3 keeps its positions if
/// that happens during a rebalance. A member that seeks never fetches the offset, and must not be removed without end.
const MOST_REMOVALS: u32 = 20;
/// Most offsets in one line of the audit log.
const OFFSETS_PER_LINE: usize = 200;

/// Tells a reset from the progress of a consumer that assigns its partitions itself. Both commit without a member, but
/// a consumer moves on again and again, and a tool describes the group first. There is one for each connection.
#[derive(Default)]
pub(crate) struct CommitHistory(Mutex<Habits>);

#[derive(Default)]
struct Habits {
    /// Whether the client has described groups.
    has_described: bool,
    /// Hashes of the offsets that it has moved, with the revisions of their groups: members may have committed since.
    moved: BTreeSet<u64>,
    /// The client has fetched offsets since the losses of records up to this log index.
    informed_to: u64,
    /// It has acted as a member since its last fetch of offsets.
    was_member: bool,
    /// The log has a line about a commit of it that was refused.
    was_refused: bool,
    /// The group that it has used last, and the latest loss of that group at its first use.
    first_use: Option<(String, u64)>,
    /// The log index of a restore, and how often its member was removed at a commit since.
    removals: (u64, u32),
    /// It has fetched any offset.
    fetches: bool,
    /// The restores and partitions whose offsets it has fetched since; see [`Groups::restore_of`].
    fetched: BTreeSet<(u64, i32)>,
}

impl Habits {
    /// A tool knows what it sets.
    fn informed_to(&self, was_member: bool) -> u64 {
        if self.has_described && !was_member { u64::MAX } else { self.informed_to }
    }

    /// Returns the latest loss of the group at its first use.
    fn note_use(&mut self, group: &str, latest_loss: u64) -> u64 {
        self.first_use.take_if(|it| it.0 != group);
        self.first_use.get_or_insert_with(|| (group.to_owned(), latest_loss)).1
    }
}

impl CommitHistory {
    pub(crate) fn note_description(&self) {
        let mut habits = self.0.lock().unwrap();
        (habits.has_described, habits.moved) = (true, BTreeSet::new());
    }

    /// The client fetches the offsets of a group; see [`Groups::latest_loss`].
    pub(crate) fn note_fetch(&self, group: &str, latest_loss: u64) {
        let mut habits = self.0.lock().unwrap();
        habits.note_use(group, latest_loss);
        habits.fetches = true;
        (habits.informed_to, habits.was_member) = (habits.informed_to.max(latest_loss), false);
    }

    /// The client fetches the offset of a partition after a restore. Returns whether it may be a consumer.
    pub(crate) fn note_restored(&self, place: (u64, i32)) -> bool {
        let mut habits = self.0.lock().unwrap();
        habits.fetched.insert(place);
        !habits.has_described
    }

    pub(crate) fn has_fetched(&self, place: (u64, i32)) -> bool {
        self.0.lock().unwrap().fetched.contains(&place)
    }

    /// Returns whether this is the first refusal.
    pub(crate) fn note_refusal(&self) -> bool {
        !std::mem::replace(&mut self.0.lock().unwrap().was_refused, true)
    }

    /// Notes a commit. `member` is its member id and generation.
    pub(crate) fn source(&self, group: &str, latest_loss: u64, member: (&str, i32)) -> CommitSource {
        let (mut habits, mut source) = (self.0.lock().unwrap(), CommitSource::default());
        source.is_member = member.1 >= 0;
        source.since = habits.note_use(group, latest_loss);
        if source.is_member {
            let ((restore, count), most) = (habits.removals, if habits.fetches { MOST_REMOVALS } else { 1 });
            source.trusted_to = if count >= most { restore } else { 0 };
        } else if habits.informed_to(habits.was_member || !member.0.is_empty()) == u64::MAX {
            (source.since, source.trusted_to) = (u64::MAX, u64::MAX);
        }
        source
    }

    /// The client's member was removed because it had not fetched offsets.
    pub(crate) fn note_further_removal(&self, latest_loss: u64) {
        let removals = &mut self.0.lock().unwrap().removals;
        *removals = (latest_loss, if removals.0 == latest_loss { removals.1 + 1 } else { 1 });
    }

    /// The client was told that it is not a member.
    pub(crate) fn note_removal(&self) {
        self.0.lock().unwrap().was_member = true;
    }

    /// See [`Groups::check_positions`].
    pub(crate) fn check_positions(&self, groups: &Groups, commit: &mut CommitOffsets) -> Result<(), Refusal> {
        let habits = self.0.lock().unwrap();
        let was_member = habits.was_member || !commit.member_id.is_empty();
        groups.check_positions(commit, habits.informed_to(was_member), was_member)
    }

    /// What a commit without a member does; `None` if it changes nothing, or a consumer goes on.
    fn judge(
        &self,
        groups: &Groups,
        CommitOffsets { group, offsets, .. }: &CommitOffsets,
    ) -> Option<OffsetChange> {
        let mut habits = self.0.lock().unwrap();
        if habits.moved.len() >= REMEMBERED_PARTITIONS {
            habits.moved.clear();
        }
        let (revision, mut goes_back, mut is_first) = (groups.revision(group), false, false);
        for it in offsets.iter().take_while(|_| groups.contains(group)) {
            let present = groups.offset(group, it.topic_id, it.partition).map_or(-1, |it| it.offset);
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((
                group,
                revision,
                it.topic_id.0,
                it.partition,
            ));
            goes_back |= it.offset < present;
            is_first |= it.offset != present && habits.moved.insert(hash);
        }
        // Most consumers commit leader epochs, and most tools do not.
        let is_of_tool =
            goes_back || habits.has_described || revision > 0 || offsets.iter().all(|it| it.leader_epoch < 0);
        (goes_back || is_first).then_some(if is_of_tool {
            OffsetChange::Reset
        } else {
            OffsetChange::MovedOn
        })
    }
}

/// What a handler calls before it changes offsets.
pub(crate) struct OffsetChanges(Arc<Services>);

/// A change that is under way.
#[must_use]
pub(crate) struct BegunChange(Option<Act>);

impl Part for OffsetChanges {
    fn of(services: &Arc<Services>) -> Self {
        Self(Arc::clone(services))
    }
}

impl OffsetChanges {
    /// OffsetCommit. It does not wait, as the next commit of the connection would overtake it.
    pub(crate) fn commit(&self, caller: &Caller, commit: &CommitOffsets) -> BegunChange {
        if commit.generation >= 0 {
            return BegunChange(None);
        }
        let (groups, group) = (self.0.coordination.known(), &*commit.group);
        let Some(change) = caller.session.commits.judge(&groups, commit) else { return BegunChange(None) };
        let before = commit
            .offsets
            .iter()
            .map(|it| groups.present_offset(group, it.topic_id, &it.topic, it.partition));
        self.begin(caller, (group, false), change, before.collect())
    }

    /// Any other change, of the partitions for which `is_changed` holds.
    pub(crate) async fn other(
        &self,
        caller: &Caller,
        group: &str,
        change: OffsetChange,
        is_changed: impl Fn(TopicId, i32) -> bool,
    ) -> Result<BegunChange, Refusal> {
        let Services { coordination, shares, cluster, .. } = &*self.0;
        let is_share_group = coordination.read().await?.group_type(group) == Some(GroupType::Share);
        let places: Vec<_> = if is_share_group {
            let starts =
                shares.start_offsets_of(|it| it == group).await.ok_or(Refusal::CoordinatorNotAvailable)?;
            starts.into_iter().map(|(it, start)| (TopicId(it.topic_id.0), it.partition, start)).collect()
        } else {
            coordination
                .known()
                .offsets(group)
                .map(|(id, _, partition, it)| (id, partition, it.offset))
                .collect()
        };
        let image = cluster.committed.image();
        let before = places.into_iter().filter(|it| is_changed(it.0, it.1)).filter_map(
            |(topic_id, partition, offset)| {
                let topic = image.stored_topic(Uuid(topic_id.0))?.name.to_string();
                Some(OffsetToCommit {
                    topic_id,
                    topic,
                    partition,
                    offset,
                    leader_epoch: -1,
                    metadata: String::new(),
                })
            },
        );
        Ok(self.begin(caller, (group, is_share_group), change, before.collect()))
    }

    fn begin(
        &self,
        caller: &Caller,
        (group, is_share_group): (&str, bool),
        change: OffsetChange,
        offsets: Vec<OffsetToCommit>,
    ) -> BegunChange {
        let line = |offsets: &[OffsetToCommit]| {
            let before = Vec::from_iter(
                offsets.iter().map(|it| format!("{}-{}={}", it.topic, it.partition, it.offset)),
            );
            Line::new(format!("{}: {group:?}", change.words())).before(before.join(" "))
        };
        let lines = offsets.chunks(OFFSETS_PER_LINE).chain(offsets.is_empty().then_some(&[][..])).map(line);
        let (audited, cluster) = (caller.actor().begin(lines), &self.0.cluster);
        if let Ok(undo_ms) = cluster.committed.image().undo_ms(&cluster.settings())
            && !offsets.is_empty()
        {
            let (group, time_ms) = (group.to_owned(), clock::unix_ms());
            let expires_ms = time_ms.saturating_add(undo_ms);
            self.0.coordination.keep_offsets(EarlierOffsets {
                group,
                time_ms,
                expires_ms,
                change,
                is_share_group,
                offsets,
            });
        }
        BegunChange(Some(audited))
    }
}

impl BegunChange {
    /// Takes the coordinator's answer.
    pub(crate) fn end<T>(self, outcome: Result<T, Refusal>) -> Result<T, Refusal> {
        // The change may be in the log all the same.
        let is_open = matches!(outcome, Err(Refusal::CoordinatorNotAvailable | Refusal::NotCoordinator));
        if let Some(audited) = self.0.filter(|_| !is_open) {
            audited.end(outcome.is_ok());
        }
        outcome
    }

    /// As [`Self::end`], for an answer by partition. Nothing has changed if each was refused.
    pub(crate) fn end_each(self, outcome: &Result<Vec<Result<(), Refusal>>, Refusal>) {
        let best =
            |each: &Vec<Result<(), Refusal>>| each.iter().copied().reduce(Result::or).unwrap_or(Ok(()));
        let _ = self.end(outcome.as_ref().map_err(|it| *it).and_then(best));
    }
}
