//! Appends a client's batch on the leader, in three steps: [`Replica::admit`], [`Admitted::validate`] and
//! [`Replica::append`].

use std::sync::Arc;

use bytes::Bytes;
use milena_bug_switches::{Bug, is_on};
use milena_partition::{Guard, SequenceRefusal, SequenceVerdict};
use milena_records::{
    BatchHeader, ControlRecord, LeaderEpoch, Offset, StoredBatch, TimestampType, Validated,
};
use milena_wire::ErrorCode;
use tracing::{error, warn};

use crate::promotion::forget_copied_before;
use crate::{Acks, Admitted, Now, ProduceRefusal, Replica, ValidBatch};

/// How long a producer may take to retry a refused batch before a gap in its sequence numbers counts as an error.
pub const RETRY_WINDOW_MS: i64 = 10_000;

/// Result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset after the last record. The batch is replicated when the high watermark reaches it.
    pub end: Offset,
    /// Time of the append on topics with LogAppendTime, else -1.
    pub log_append_time: i64,
    /// Log start offset of the partition.
    pub log_start: Offset,
    /// Leader epoch that wrote the batch. Another batch may get its offsets in a later one.
    pub leader_epoch: LeaderEpoch,
    /// What the producer waits for; this may be more than it asked for.
    pub acks: Acks,
    /// Whether all in-sync replicas have the batch already.
    pub replicated: bool,
    /// Whether the batch must be flushed before it is acknowledged.
    pub must_flush: bool,
}

impl Appended {
    pub fn records(&self) -> u64 {
        u64::try_from(self.end.0 - self.base_offset.0).unwrap_or(0)
    }

    /// Whether the batch must wait in [`crate::WaitingAcks`] before it is acknowledged.
    pub fn needs_replicas(&self) -> bool {
        self.acks == Acks::All && !self.replicated
    }
}

impl Replica {
    /// Checks whether this replica accepts batches. This comes before the expensive validation, so that a client with
    /// old metadata costs little.
    pub fn admit(&mut self, batch: Bytes, asked: Acks, now: Now) -> Result<Admitted, ProduceRefusal> {
        let acks = self.acks_in_force(&batch, asked);
        if let Err(refusal) = self.state.check_append(acks == Acks::All) {
            // Also if another broker leads: this broker may be about to take over.
            self.will_be_retried(BatchHeader::parse(&batch).ok().as_ref(), now);
            return Err(refusal.into());
        }
        Ok(Admitted { batch, acks, config: Arc::clone(&self.config), unix_ms: now.unix_ms })
    }

    /// Appends one batch, unchanged except for offsets and leader epoch. A repeated batch of an idempotent producer
    /// succeeds without being appended again. `guard` is from [`Replica::verify`].
    pub fn append(
        &mut self,
        batch: ValidBatch,
        guard: Option<Guard>,
        now: Now,
    ) -> Result<Appended, ProduceRefusal> {
        let header = batch.validated.header;
        self.try_append(batch.validated, batch.acks, guard, now)
            .map_err(|refusal| self.refuse(refusal, &header, now))
    }

    /// The guard to append a batch with if the transaction coordinator must be asked first; `None` if it need not be.
    /// `begins_at_zero`: the producer uses a new epoch for each transaction.
    pub fn verify(&mut self, batch: &BatchHeader, begins_at_zero: bool, now: Now) -> Option<Guard> {
        self.state.check_append(true).ok().filter(|()| !is_on(Bug::SkipTxnVerification))?;
        self.forget_copied(batch.producer_id);
        self.producers.verify(batch, begins_at_zero, now.unix_ms)
    }

    /// Whether the batch repeats one in the log, so that an append would write nothing.
    pub fn has_batch(&mut self, batch: &BatchHeader) -> bool {
        self.forget_copied(batch.producer_id);
        matches!(self.producers.check(batch), Ok(SequenceVerdict::Duplicate(_)))
    }

    /// Records that a batch was refused with a retriable error; `None` if its header cannot be parsed. Later batches of
    /// its producer are not appended before it, and get a retriable error too.
    pub fn will_be_retried(&mut self, batch: Option<&BatchHeader>, now: Now) {
        self.retried_ms = now.monotonic_ms;
        if let Some(batch) = batch {
            if self.is_leader() {
                self.forget_copied(batch.producer_id);
            }
            self.producers.refused(batch, now.unix_ms);
        }
    }

    /// A transaction is only as durable as its least durable batch. A producer with `acks=1` accepts a loss when the
    /// leader fails, but not when the balancer replaces a healthy leader.
    fn acks_in_force(&self, batch: &Bytes, asked: Acks) -> Acks {
        let is_raised =
            milena_records::looks_transactional(batch) || (asked == Acks::Leader && self.is_handing_over);
        if is_raised { Acks::All } else { asked }
    }

    fn try_append(
        &mut self,
        validated: Validated,
        acks: Acks,
        guard: Option<Guard>,
        now: Now,
    ) -> Result<Appended, ProduceRefusal> {
        // The role may have changed during the validation.
        self.state.check_append(acks == Acks::All)?;
        if !self.has_ended_copied_transactions(now) {
            return Err(ProduceRefusal::Storage);
        }
        self.forget_copied(validated.header.producer_id);
        let has_append_time = validated.header.timestamp_type() == TimestampType::LogAppendTime;
        let append_time = |timestamp| if has_append_time { timestamp } else { -1 };
        if let SequenceVerdict::Duplicate(known) = self.producers.check(&validated.header)? {
            let (base_offset, log_append_time) = (known.base_offset(), append_time(known.timestamp));
            return Ok(Appended {
                base_offset,
                log_append_time,
                acks,
                ..self.repeated(known.last_offset + 1)
            });
        }
        self.producers.check_transaction(&validated.header, guard)?;
        let BatchHeader { producer_id, producer_epoch, .. } = validated.header;
        self.abort_earlier(producer_id, producer_epoch, now).ok_or(ProduceRefusal::Storage)?;
        let log_append_time = append_time(validated.max_timestamp);
        let batch = validated.into_stored(self.log.log_end(), self.leader_epoch());
        let appended = self.write(batch, now).ok_or(ProduceRefusal::Storage)?;
        Ok(Appended { log_append_time, acks, ..appended })
    }

    /// Remembers a refusal that the client will retry, or makes a gap retriable that such a refusal has caused.
    fn refuse(&mut self, refusal: ProduceRefusal, batch: &BatchHeader, now: Now) -> ProduceRefusal {
        use ErrorCode::{KafkaStorageError, NotEnoughReplicas, NotLeaderOrFollower};
        if matches!(refusal.code(), NotLeaderOrFollower | NotEnoughReplicas | KafkaStorageError) {
            self.will_be_retried(Some(batch), now);
        }
        let is_recent = now.monotonic_ms.saturating_sub(self.retried_ms) < RETRY_WINDOW_MS;
        match refusal {
            ProduceRefusal::Sequence(gap) if is_recent && is_gap(&gap) => {
                ProduceRefusal::BehindRetriedBatch(gap)
            }
            refusal => refusal,
        }
    }

    /// Writes an accepted batch at the log end; `None` after an error, which is logged.
    pub(crate) fn write(&mut self, batch: StoredBatch, now: Now) -> Option<Appended> {
        let written = self.log.append(std::slice::from_ref(&batch), now.unix_ms);
        let info = written.inspect_err(|error| error!(%error, "append failed")).ok()?;
        if info.rolled {
            self.segment_rolled(info.base_offset);
        }
        self.record(&batch, now);
        // Otherwise the position of a follower commits it.
        let commits_alone =
            self.state.leadership().isr.len() == 1 && self.state.leadership().replicas.len() > 1;
        if self.state.appended(info.log_end, now.monotonic_ms) || commits_alone {
            self.commit_producers();
        }
        self.keep_recent(&batch, now);
        Some(Appended { base_offset: info.base_offset, ..self.present(info.log_end) })
    }

    /// Writes a snapshot of the producer state, which must be that of `offset`.
    pub(crate) fn segment_rolled(&mut self, offset: Offset) {
        self.unflushed.has_rolled = true;
        if let Err(error) = self.log.take_snapshot(&self.producers.entries(), offset) {
            // Not fatal: recovery then reads more of the log.
            warn!(%error, "producer snapshot not written");
        }
    }

    /// Updates the producer state for a batch in the log, of records or a transaction marker.
    pub(crate) fn record(&mut self, batch: &StoredBatch, now: Now) {
        let header = batch.header();
        self.unflushed.add(header.record_count, now);
        if header.is_transactional() {
            self.transactions_end = header.next_offset();
        }
        forget_copied_before(&header, (self.state.origin(), self.log.epochs()), &mut self.producers);
        match batch.control() {
            Some(ControlRecord::EndTransaction { result, coordinator_epoch }) => {
                let ended = self.producers.record_marker(&header, result, coordinator_epoch);
                if let Some(ended) = ended.filter(|ended| ended.aborted)
                    && let Err(error) = self.log.note_aborted((&ended).into())
                {
                    // Before it could be dropped from memory it is written, or the log accepts no more writes.
                    warn!(%error, "aborted transaction not written to its index; kept in memory");
                }
            }
            Some(ControlRecord::Other(_)) => {}
            None if is_on(Bug::SkipProducersOnFollower) && !self.is_leader() => {}
            None => self.producers.record(&header),
        }
    }

    /// How far everything below `end` is replicated and flushed.
    fn present(&self, end: Offset) -> Appended {
        Appended {
            base_offset: end,
            end,
            log_append_time: -1,
            log_start: self.log_start(),
            leader_epoch: self.leader_epoch(),
            acks: Acks::All,
            replicated: self.high_watermark() >= end,
            must_flush: self.owes_flush_by_count(),
        }
    }

    /// Like [`Replica::present`], for a repeated batch. The flush requested by its first arrival may still be running,
    /// or may have been abandoned when the client disconnected, and its records no longer count as unflushed.
    pub(crate) fn repeated(&self, end: Offset) -> Appended {
        let is_counted = self.config.flush_messages() != i64::MAX || self.owes_flush_for_transactions();
        let must_flush = is_counted && !self.is_flushed_to(end);
        let present = self.present(end);
        Appended {
            must_flush,
            replicated: present.replicated || is_on(Bug::AckDuplicateBeforeReplication),
            ..present
        }
    }
}

/// Whether an earlier batch of the same producer is missing.
fn is_gap(refusal: &SequenceRefusal) -> bool {
    // Sequence numbers wrap around: a very large distance means that the batch is old.
    matches!(refusal, SequenceRefusal::OutOfOrder { expected_after, got, .. }
        if (2..1 << 30).contains(&got.wrapping_sub(*expected_after)))
}
