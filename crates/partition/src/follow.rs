//! The follower's decision about its leader's response (KIP-101, KIP-279, KAFKA-18723).
//!
//! A response is judged by the epoch of its *request*: between reading and sending, the sender may have lost its
//! leadership, truncated its log and appended again.

use milena_bug_switches::{Bug, is_on};
use milena_records::{LeaderEpoch, Offset};

use crate::{EpochCache, EpochEnd, ReplicaState, Role};

/// The position that a follower sends to its leader. It is kept with the request, to judge the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub leader: i32,
    /// Leader epoch in which the follower follows.
    pub leader_epoch: LeaderEpoch,
    /// Log end offset of the follower.
    pub fetch_offset: Offset,
    /// Epoch of the last record, [`LeaderEpoch::NONE`] if the log has none.
    pub last_fetched_epoch: LeaderEpoch,
    /// Log start offset of the follower.
    pub log_start: Offset,
}

/// A response, without the batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// Batches, possibly none.
    Batches {
        /// The leader's high watermark.
        high_watermark: Offset,
        /// The leader's log start offset.
        log_start: Offset,
    },
    /// The follower's last epoch ends here in the leader's log.
    Diverging(EpochEnd),
    /// OFFSET_OUT_OF_RANGE, with the leader's offsets.
    OutOfRange {
        /// Log start offset of the leader.
        log_start: Offset,
        /// Log end offset of the leader.
        log_end: Offset,
    },
    /// FENCED_LEADER_EPOCH.
    Fenced,
    /// UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER, or any other error.
    Retry,
}

/// What the follower does after a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Judgement {
    /// Nothing: the position that it answers is no longer current.
    Drop,
    /// Append the batches that [`ReplicaState::accepts_batch`] accepts, then call [`ReplicaState::followed`].
    Append,
    /// Truncate the log and its epochs to this offset, even if no record is removed (KAFKA-10706), and send the new
    /// position.
    Truncate {
        /// The new log end.
        to: Offset,
    },
    /// Delete all records and begin at this offset: the leader no longer has the next record.
    StartOver {
        /// The new log start and end offset.
        at: Offset,
    },
    /// Send the position again after a pause.
    Retry,
    /// Send nothing until newer metadata arrives: this broker's is outdated.
    AwaitMetadata,
}

/// What the follower does with one batch of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchVerdict {
    /// Append it unchanged.
    Append,
    /// Ignore it and all later ones: its epoch is later than that of the request (KAFKA-18723).
    Leave,
    /// Ignore it and send the position again: it does not continue the log.
    Misplaced,
}

impl ReplicaState {
    /// The position to send to the leader; `None` if there is no leader, or until newer metadata arrives.
    pub fn position(&self, epochs: &EpochCache) -> Option<Position> {
        let leader = self.leadership.leader;
        if self.role() == Role::Leader || leader < 0 || self.awaits_metadata {
            return None;
        }
        Some(Position {
            leader,
            leader_epoch: self.leadership.leader_epoch,
            fetch_offset: self.log_end,
            last_fetched_epoch: self.last_epoch(epochs),
            log_start: self.log_start,
        })
    }

    /// Epoch of the last record, determined from the log and never from responses (KAFKA-15510).
    pub fn last_epoch(&self, epochs: &EpochCache) -> LeaderEpoch {
        if self.log_end == Offset::ZERO || is_on(Bug::ForgetLastFetchedEpoch) {
            return LeaderEpoch::NONE;
        }
        epochs.epoch_of(Offset(self.log_end.0 - 1)).unwrap_or(LeaderEpoch::NONE)
    }

    /// Decides about the response to `asked`.
    pub fn judge_reply(&mut self, asked: &Position, reply: &Reply, epochs: &EpochCache) -> Judgement {
        let still_asked = self.position(epochs).is_some_and(|now| {
            (now.leader_epoch == asked.leader_epoch || is_on(Bug::AcceptResponseOfEarlierEpoch))
                && now.fetch_offset == asked.fetch_offset
                // In between, the log may have been truncated and appended to up to the same offset.
                && now.last_fetched_epoch == asked.last_fetched_epoch
        });
        if !still_asked {
            return Judgement::Drop;
        }
        match *reply {
            Reply::Batches { .. } => Judgement::Append,
            Reply::Diverging(end) => Judgement::Truncate { to: self.common_end(end, epochs) },
            Reply::OutOfRange { log_start, .. } if is_on(Bug::StartOverWhenOutOfRange) => {
                Judgement::StartOver { at: log_start }
            }
            Reply::OutOfRange { log_end, .. } if log_end < self.log_end => {
                Judgement::Truncate { to: log_end }
            }
            Reply::OutOfRange { log_start, .. } if log_start > self.log_end => {
                Judgement::StartOver { at: log_start }
            }
            // A race condition; it must never cause a restart from an empty log (KAFKA-2143).
            Reply::OutOfRange { .. } | Reply::Retry => Judgement::Retry,
            Reply::Fenced => {
                self.awaits_metadata = true;
                Judgement::AwaitMetadata
            }
        }
    }

    /// Whether to append a batch that begins at `base_offset` and was written in `epoch`. Call this before each batch,
    /// and [`Self::appended`] after it.
    pub fn accepts_batch(&self, asked: &Position, base_offset: Offset, epoch: LeaderEpoch) -> BatchVerdict {
        if epoch > asked.leader_epoch && !is_on(Bug::AppendBatchOfLaterEpoch) {
            return BatchVerdict::Leave;
        }
        // After a full truncation into the middle of a batch, the log begins at the base offset of that batch
        // (KAFKA-6975).
        let begins = self.log_start == self.log_end && base_offset <= self.log_end;
        // A gap is due to compaction on the leader.
        if base_offset >= self.log_end || begins { BatchVerdict::Append } else { BatchVerdict::Misplaced }
    }

    /// Adopts the leader's high watermark and log start offset, after its batches were appended. Returns the new log
    /// start offset if it must be raised. The high watermark may decrease here, since a follower has only a copy of it.
    pub fn followed(&mut self, high_watermark: Offset, log_start: Offset) -> Option<Offset> {
        if self.role() == Role::Leader {
            return None;
        }
        self.high_watermark = high_watermark.min(self.log_end).max(self.log_start);
        self.assert_invariants();
        (log_start > self.log_start).then(|| log_start.min(self.log_end))
    }

    /// Records that the log was emptied and begins at `at`, with the high watermark (KAFKA-9491).
    pub fn started_over(&mut self, at: Offset) {
        (self.log_start, self.log_end) = (at, at);
        self.epoch_start = self.epoch_start.min(at);
        if !is_on(Bug::KeepHighWatermarkOnStartOver) {
            self.high_watermark = at;
        }
    }

    /// End of the common part of this log and the leader's, as far as one response shows; the next fetch continues from
    /// there (KIP-279).
    pub fn common_end(&self, leaders: EpochEnd, epochs: &EpochCache) -> Offset {
        let end = match epochs.end_offset_of(leaders.epoch, self.log_end) {
            None => leaders.end_offset,
            Some(_) if is_on(Bug::TruncateToEndOfOtherEpoch) => leaders.end_offset,
            Some(own) if own.epoch != leaders.epoch => own.end_offset,
            Some(own) => own.end_offset.min(leaders.end_offset),
        };
        end.min(self.log_end)
    }
}

#[cfg(test)]
#[path = "follow_tests.rs"]
mod tests;
