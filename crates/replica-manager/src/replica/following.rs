//! Handles the leader's responses on a follower: appends, truncates, starts over, or ignores them.
//!
//! [`milena_partition::ReplicaState`] decides. Batches are stored unchanged, with the offsets and epochs of the leader.

use std::sync::atomic::Ordering;

use milena_log::{Error, ReplayEvent};
use milena_partition::{BatchVerdict, EpochEnd, Judgement, Position as AskedPosition, Reply};
use milena_peer::replica::message::{PartitionBatches, Position, Refusal};
use milena_records::{BatchHeader, LeaderEpoch, Offset, StoredBatch};
use milena_server_common::clock;
use tracing::{error, info, warn};

use super::{OpenReplica, Replica};

/// What the fetcher does after a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FollowStep {
    /// Send the current position.
    SendPosition,
    /// Send the current position after a pause.
    SendPositionLater,
    /// Nothing: the last position is still valid, or newer metadata must arrive first.
    Wait,
    /// Write the lowered recovery point to the checkpoint, then process the same response again. Otherwise a crash
    /// during the truncation would look like lost data.
    LowerRecoveryPoint,
}

impl Replica {
    /// The position to send to the leader. `None` while this broker leads, while there is no leader, or after the log
    /// has failed: its content is then uncertain.
    pub(crate) fn position(&self) -> Option<Position> {
        self.with(|state| {
            if state.log.has_failed() {
                return None;
            }
            let asked = state.replica.position(state.log.epochs())?;
            let last_fetched_epoch = Some(asked.last_fetched_epoch.0).filter(|epoch| *epoch >= 0);
            Some(Position {
                key: None,
                leader_epoch: asked.leader_epoch.0,
                fetch_offset: asked.fetch_offset.0,
                last_fetched_epoch,
                log_start: asked.log_start.0,
                high_watermark: state.replica.high_watermark().0,
            })
        })?
    }

    /// Records that this replica lacks of the leader's high watermark; 0 on the leader.
    pub fn follower_lag(&self) -> i64 {
        let lag = self.follower_lag.load(Ordering::Relaxed);
        if lag > 0 && !self.is_leader() { lag } else { 0 }
    }

    /// Processes a response of the leader.
    pub(crate) fn follow(&self, answer: &PartitionBatches) -> FollowStep {
        let followed = self.with(|state| {
            let before = (state.replica.high_watermark(), state.log.log_start());
            let next = state.follow(answer);
            self.follower_lag
                .store(answer.high_watermark.saturating_sub(state.log.log_end().0), Ordering::Relaxed);
            let moved = before != (state.replica.high_watermark(), state.log.log_start());
            (next, moved)
        });
        let Some((next, moved)) = followed else { return FollowStep::Wait };
        self.touched.store(true, Ordering::Relaxed);
        if moved {
            self.waiters.wake();
        }
        match next {
            Ok(next) => next,
            Err(error) => {
                error!(topic = %self.topic, partition = self.index, %error, "replication from the leader failed");
                FollowStep::SendPositionLater
            }
        }
    }
}

impl OpenReplica {
    fn follow(&mut self, answer: &PartitionBatches) -> Result<FollowStep, Error> {
        self.rebuild_producers()?;
        // Only the fields that the leader returns from the request are compared; the others are current.
        let asked = AskedPosition {
            leader: self.replica.leadership().leader,
            leader_epoch: LeaderEpoch(answer.leader_epoch),
            fetch_offset: Offset(answer.fetch_offset),
            last_fetched_epoch: answer.last_fetched_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
            log_start: self.log.log_start(),
        };
        match self.replica.judge_reply(&asked, &reply(answer), self.log.epochs()) {
            // The log was truncated and appended to again, or its last record expired, while the response was on its
            // way: the position that the leader has is no longer the current one.
            Judgement::Drop if self.has_other_epoch_at_position(&asked) => Ok(FollowStep::SendPosition),
            Judgement::Drop | Judgement::AwaitMetadata => Ok(FollowStep::Wait),
            Judgement::Retry => Ok(FollowStep::SendPositionLater),
            Judgement::Append => self.append_copies(&asked, answer),
            Judgement::Truncate { to } => self.truncate(to),
            Judgement::StartOver { at } => {
                info!(dir = %self.log.dir().display(), %at, "leader's log start offset is beyond this log's end; starting over");
                self.start_over(at)?;
                Ok(FollowStep::SendPosition)
            }
        }
    }

    fn has_other_epoch_at_position(&self, asked: &AskedPosition) -> bool {
        self.replica.position(self.log.epochs()).is_some_and(|now| {
            now.leader_epoch == asked.leader_epoch
                && now.fetch_offset == asked.fetch_offset
                && now.last_fetched_epoch != asked.last_fetched_epoch
        })
    }

    fn append_copies(
        &mut self,
        asked: &AskedPosition,
        answer: &PartitionBatches,
    ) -> Result<FollowStep, Error> {
        let (batches, mut next) = self.acceptable(asked, answer)?;
        if !batches.is_empty() {
            let info = self.log.append(&batches, clock::unix_ms())?;
            for batch in &batches {
                self.record(batch);
            }
            if !self.replica.is_in_sync() {
                self.unflushed.copy(answer.records.len());
            }
            if info.rolled
                && let Err(error) = self.log.take_snapshot(&self.producers.entries(), info.log_end)
            {
                warn!(%error, "producer snapshot not written");
            }
            self.rolled |= info.rolled;
            self.replica.appended(info.log_end, clock::monotonic_ms());
        } else if answer.records.is_empty() {
            next = FollowStep::Wait;
        }
        if let Some(start) = self.replica.followed(Offset(answer.high_watermark), Offset(answer.log_start)) {
            self.log.advance_log_start(start);
            self.replica.log_start_moved(self.log.log_start());
            // The leader must learn the new log start, because DeleteRecords waits for it (KIP-107).
            next = if next == FollowStep::Wait { FollowStep::SendPosition } else { next };
        }
        self.producers.committed_to(self.replica.high_watermark());
        Ok(next)
    }

    /// The batches to append, with valid checksums, and the next step after the append.
    fn acceptable(
        &mut self,
        asked: &AskedPosition,
        answer: &PartitionBatches,
    ) -> Result<(Vec<StoredBatch>, FollowStep), Error> {
        let mut accepted = Vec::new();
        let mut end = self.log.log_end();
        for batch in milena_records::batches(&answer.records) {
            let (header, bytes) = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    warn!(dir = %self.log.dir().display(), %error, "invalid batch received from the leader");
                    return Ok((accepted, FollowStep::SendPositionLater));
                }
            };
            let verdict = if accepted.is_empty() {
                self.replica.accepts_batch(asked, header.base_offset, header.partition_leader_epoch)
            } else {
                continues(asked, &header, end)
            };
            match verdict {
                BatchVerdict::Append => {}
                BatchVerdict::Leave => return Ok((accepted, FollowStep::SendPositionLater)),
                BatchVerdict::Misplaced => {
                    warn!(dir = %self.log.dir().display(), base_offset = %header.base_offset, log_end = %end, "batch from the leader does not continue this log");
                    return Ok((accepted, FollowStep::SendPositionLater));
                }
            }
            if let Err(error) = header.verify_crc(&bytes) {
                warn!(dir = %self.log.dir().display(), base_offset = %header.base_offset, ?error, "batch from the leader has a wrong checksum");
                return Ok((accepted, FollowStep::SendPositionLater));
            }
            if header.base_offset < end {
                // After deletion of records into the middle of a batch, the log begins at the base offset of that batch
                // (KAFKA-6975).
                self.start_over(header.base_offset)?;
            }
            end = header.next_offset();
            accepted.push(StoredBatch::received(&bytes));
        }
        Ok((accepted, FollowStep::SendPosition))
    }

    fn truncate(&mut self, to: Offset) -> Result<FollowStep, Error> {
        if self.log.recovery_point() > to {
            self.log.lower_recovery_point(to);
            return Ok(FollowStep::LowerRecoveryPoint);
        }
        let (end, high_watermark) = (self.log.log_end(), self.replica.high_watermark());
        if to < high_watermark {
            // A follower's high watermark exceeds the end of the leader's log only after an unclean election.
            warn!(
                dir = %self.log.dir().display(), %to, log_end = %end, %high_watermark, event = "truncation",
                "truncating below the high watermark"
            );
        } else {
            info!(dir = %self.log.dir().display(), %to, log_end = %end, "truncating to the end of the common log");
        }
        let truncated = self.log.truncate_to(to);
        // After an error, too: the batches may have been removed although the leader epoch file is unchanged. A
        // position at the former end would make the leader send batches that leave a gap.
        self.replica.truncated(self.log.log_end());
        self.producers_are_old = true;
        truncated?;
        self.rebuild_producers()?;
        Ok(FollowStep::SendPosition)
    }

    fn start_over(&mut self, at: Offset) -> Result<(), Error> {
        let begun = self.log.truncate_fully_and_start_at(at, clock::unix_ms());
        // After an error, too, if the log is still usable: perhaps there was only no space for the next file.
        if !self.log.has_failed() {
            self.replica.started_over(at);
            self.producers = self.producers.emptied();
            self.producers_are_old = false;
        }
        begun
    }

    /// Rebuilds the producer state if the log was truncated since it was last updated.
    pub(super) fn rebuild_producers(&mut self) -> Result<(), Error> {
        if !self.producers_are_old || self.producers.is_empty() {
            self.producers_are_old = false;
            return Ok(());
        }
        let mut producers = self.producers.emptied();
        self.log.replay(&mut |event: ReplayEvent<'_>| event.apply(&mut producers))?;
        crate::data_dir::restore_recent_batches(&self.log, &mut producers);
        producers.committed_to(self.replica.high_watermark());
        self.producers = producers;
        self.producers_are_old = false;
        Ok(())
    }
}

/// The verdict of [`milena_partition::ReplicaState::accepts_batch`] on a batch that follows others of the same response
/// which are not in the log yet.
fn continues(asked: &AskedPosition, header: &BatchHeader, end: Offset) -> BatchVerdict {
    if header.partition_leader_epoch > asked.leader_epoch {
        BatchVerdict::Leave
    } else if header.base_offset >= end {
        BatchVerdict::Append
    } else {
        BatchVerdict::Misplaced
    }
}

fn reply(answer: &PartitionBatches) -> Reply {
    match answer.refusal() {
        Refusal::None => match &answer.diverging {
            Some(end) => Reply::Diverging(EpochEnd {
                epoch: LeaderEpoch(end.epoch),
                end_offset: Offset(end.end_offset),
            }),
            None => Reply::Batches {
                high_watermark: Offset(answer.high_watermark),
                log_start: Offset(answer.log_start),
            },
        },
        Refusal::OffsetOutOfRange => {
            Reply::OutOfRange { log_start: Offset(answer.log_start), log_end: Offset(answer.log_end) }
        }
        Refusal::FencedLeaderEpoch => Reply::Fenced,
        Refusal::UnknownLeaderEpoch | Refusal::NotLeader | Refusal::UnknownTopic | Refusal::StorageError => {
            Reply::Retry
        }
    }
}

#[cfg(test)]
#[path = "following_tests.rs"]
mod tests;
