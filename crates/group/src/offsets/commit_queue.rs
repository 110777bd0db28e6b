//! OffsetCommit: many requests in one entry of the log.
//!
//! A single commit is proposed at once. While batches are in flight, the next one is proposed when it has as many
//! commits as all of them together. So a few batches overlap their flushes and round trips, and none is so small that
//! its fixed cost matters.
//!
//! Each member's commits are applied in the order of their arrival. Batches are proposed in order, and the log keeps
//! that order. If a batch is lost with its term, all later ones are lost too. The order also holds when a client gives
//! up and retries on another connection, because both attempts pass this queue.

use std::collections::VecDeque;

use milena_bug_switches::{Bug, is_on};
use prost::Message;

use crate::classic::live::{ClassicState, LiveClassicGroup};
use crate::coordinator::step::{PendingRequest, ProposalOwner, Step};
use crate::effect::Reply;
use crate::event::RequestId;
use crate::fence::{Committer, check_commit};
use crate::offsets::messages::CommitOffsets;
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::stored;
use crate::stored::command::Kind;

/// Commits that wait for the batches before them.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue {
    queued: VecDeque<Queued>,
    queued_bytes: usize,
    /// Batches without an outcome, and the commits in them.
    batches_in_flight: usize,
    commits_in_flight: usize,
}

#[derive(Debug)]
struct Queued {
    commit: Commit,
    item: stored::CommitItem,
    bytes: usize,
}

/// The request that waits for the result of one item.
#[derive(Debug)]
struct Commit {
    request: RequestId,
    knows_group_id_not_found: bool,
    /// One entry for each offset of the request: its refusal, or `None` if it gets the result of the item.
    refused: Vec<Option<Refusal>>,
}

/// The commits of one proposal, in the order of its items.
#[derive(Debug)]
pub(crate) struct Batch(Vec<Commit>);

impl CommitQueue {
    /// Checks a commit against the group as it is now, and queues it. It is checked again when it is applied.
    pub fn commit(
        &mut self,
        step: &mut Step<'_>,
        group: Option<&mut LiveClassicGroup>,
        request: RequestId,
        commit: CommitOffsets,
    ) {
        if !step.admit(request, PendingRequest::CommitOffsets) {
            return;
        }
        if let Err(refusal) = step.check_commit(group, &commit) {
            return step.refuse(request, translate(refusal, commit.knows_group_id_not_found));
        }
        let most = step.term.settings.max_offset_metadata;
        let (commit, item) = to_item(request, commit, most);
        if item.offsets.is_empty() {
            return step.reply(request, commit.reply(Ok(())));
        }
        let bytes = item.encoded_len();
        if bytes > step.term.settings.max_entry_bytes {
            return step.refuse(request, Refusal::OffsetsTooLarge);
        }
        if self.queued_bytes.saturating_add(bytes) > step.term.settings.max_queued_commit_bytes {
            return step.refuse(request, Refusal::Busy);
        }
        self.queued_bytes += bytes;
        self.queued.push_back(Queued { commit, item, bytes });
    }

    /// Proposes what is queued, unless it is worth waiting for more.
    pub fn propose_if_due(&mut self, step: &mut Step<'_>) {
        while self.is_worth_a_batch(&step.term.settings) {
            self.propose_batch(step);
        }
    }

    /// Proposes all queued commits, so that the next proposal does not overtake them.
    pub fn flush(&mut self, step: &mut Step<'_>) {
        while !self.queued.is_empty() {
            self.propose_batch(step);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.queued.is_empty()
    }

    fn is_worth_a_batch(&self, settings: &Settings) -> bool {
        let is_full =
            self.queued.len() >= settings.max_batch_commits || self.queued_bytes >= settings.max_batch_bytes;
        !self.queued.is_empty()
            && self.batches_in_flight < settings.max_batches_in_flight.max(1)
            && (is_full || self.queued.len() >= self.commits_in_flight)
    }

    fn propose_batch(&mut self, step: &mut Step<'_>) {
        let (most, most_bytes) = (step.term.settings.max_batch_commits, step.term.settings.max_batch_bytes);
        let mut batch = Vec::new();
        let mut items = Vec::new();
        let mut total = 0;
        while let Some(next) = self.queued.front()
            && (batch.is_empty() || batch.len() < most && total + next.bytes <= most_bytes)
            && let Some(Queued { commit, item, bytes }) = self.queued.pop_front()
        {
            self.queued_bytes -= bytes;
            total += bytes;
            batch.push(commit);
            items.push(item);
        }
        self.batches_in_flight += 1;
        self.commits_in_flight += batch.len();
        let command = stored::CommitBatch { leader_time_ms: step.now.unix_ms, items };
        step.propose(ProposalOwner::Commits(Batch(batch)), Kind::CommitBatch(command));
    }

    pub fn applied(&mut self, step: &mut Step<'_>, batch: Batch, outcomes: Vec<Result<(), Refusal>>) {
        assert_eq!(batch.0.len(), outcomes.len(), "one outcome per commit");
        self.finish_batch(&batch);
        for (commit, outcome) in batch.0.into_iter().zip(outcomes) {
            step.reply(commit.request, commit.reply(outcome));
        }
    }

    /// The batch has failed, or its outcome is unknown.
    pub fn failed(&mut self, step: &mut Step<'_>, batch: Batch, refusal: Refusal) {
        if is_on(Bug::AckFailedCommit) {
            let outcomes = vec![Ok(()); batch.0.len()];
            return self.applied(step, batch, outcomes);
        }
        self.finish_batch(&batch);
        for commit in batch.0 {
            step.refuse(commit.request, refusal);
        }
    }

    fn finish_batch(&mut self, batch: &Batch) {
        self.batches_in_flight -= 1;
        self.commits_in_flight -= batch.0.len();
    }
}

impl Step<'_> {
    fn check_commit(
        &mut self,
        group: Option<&mut LiveClassicGroup>,
        commit: &CommitOffsets,
    ) -> Result<(), Refusal> {
        let committer = Committer {
            member_id: &commit.member_id,
            instance_id: commit.instance_id.as_deref(),
            generation: commit.generation,
        };
        let Some(group) = group else {
            let consumer =
                self.groups.owning_group(&commit.group).and_then(|it| it.member(&commit.member_id));
            // The version that added GROUP_ID_NOT_FOUND also added the errors about member epochs.
            if consumer.is_some_and(|it| !it.is_classic()) && !commit.knows_group_id_not_found {
                return Err(Refusal::UnsupportedVersion);
            }
            return match self.groups.membership(&commit.group) {
                Some(it) => it.check_commit(
                    &committer,
                    commit.offsets.iter().map(|it| (it.topic_id, &*it.topic, it.partition)),
                ),
                None if commit.generation < 0 => Ok(()),
                None => Err(Refusal::GroupIdNotFound),
            };
        };
        check_commit(group, group.state, group.generation, &committer)?;
        if matches!(group.state, ClassicState::Stable | ClassicState::PreparingRebalance)
            && let Some(member) = group.members.get_mut(commit.member_id.as_str())
        {
            self.extend_session(&group.id, member);
        }
        Ok(())
    }
}

impl Commit {
    fn reply(&self, outcome: Result<(), Refusal>) -> Reply {
        match outcome {
            Err(refusal) => Reply::CommitOffsets(Err(translate(refusal, self.knows_group_id_not_found))),
            Ok(()) => {
                let outcome = |it: &Option<Refusal>| it.map_or(Ok(()), Err);
                Reply::CommitOffsets(Ok(self.refused.iter().map(outcome).collect()))
            }
        }
    }
}

/// Older clients get ILLEGAL_GENERATION instead of GROUP_ID_NOT_FOUND.
fn translate(refusal: Refusal, knows_group_id_not_found: bool) -> Refusal {
    match refusal {
        Refusal::GroupIdNotFound if !knows_group_id_not_found => Refusal::IllegalGeneration,
        other => other,
    }
}

/// The item to propose, without the offsets whose metadata is too long.
fn to_item(
    request: RequestId,
    commit: CommitOffsets,
    max_offset_metadata: usize,
) -> (Commit, stored::CommitItem) {
    let mut refused = Vec::with_capacity(commit.offsets.len());
    let mut offsets = Vec::with_capacity(commit.offsets.len());
    for it in commit.offsets {
        if is_longer(&it.metadata, max_offset_metadata) {
            refused.push(Some(Refusal::OffsetMetadataTooLarge));
            continue;
        }
        refused.push(None);
        offsets.push(it.into());
    }
    let item = stored::CommitItem {
        group: commit.group,
        member_id: commit.member_id,
        instance_id: commit.instance_id,
        generation: commit.generation,
        retention_ms: commit.retention_ms,
        offsets,
    };
    let knows_group_id_not_found = commit.knows_group_id_not_found;
    (Commit { request, knows_group_id_not_found, refused }, item)
}

/// Whether the text has more than `most` UTF-16 units. Its length in bytes is an upper bound, so most texts are not
/// decoded.
pub(crate) fn is_longer(text: &str, most: usize) -> bool {
    text.len() > most && text.encode_utf16().count() > most
}
