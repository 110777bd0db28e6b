//! Appends a client's batch: validates it, decides, writes it, and waits for replication.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use milena_config::{CompressionType, TopicConfig};
use milena_partition::{AppendRefusal, Guard, Replication, SequenceRefusal, SequenceVerdict};
use milena_records::{
    BatchFault, BatchHeader, Compression, CompressionLevel, ControlRecord, HeaderError, Invalid, LeaderEpoch,
    Offset, RecordError, Rules, StoredBatch, TimestampType, Validated,
};
use milena_server_common::clock;
use milena_wire::ErrorCode;
use tracing::error;

use super::{OpenReplica, Replica};

/// The `acks` setting of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// No response is sent.
    None,
    /// Wait for the leader's write.
    Leader,
    /// Wait for all in-sync replicas.
    All,
}

impl Acks {
    /// 0, 1 or -1; anything else is INVALID_REQUIRED_ACKS.
    #[inline]
    pub fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// Result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset after the last record. The batch is replicated when the high watermark reaches it.
    pub(crate) end: Offset,
    /// Time of the append on topics with LogAppendTime, else -1.
    pub log_append_time: i64,
    /// Log start offset of the partition.
    pub log_start: Offset,
    /// Leader epoch that wrote the batch: the high watermark of a later leader says nothing about it.
    pub(crate) leader_epoch: LeaderEpoch,
    /// Whether all in-sync replicas have the batch already.
    pub replicated: bool,
    /// Whether `flush.messages` requires a flush before the batch is acknowledged.
    pub must_flush: bool,
}

impl Appended {
    /// Number of records.
    #[inline]
    pub fn records(&self) -> u64 {
        u64::try_from(self.end.0 - self.base_offset.0).unwrap_or(0)
    }
}

/// Why a batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum ProduceRefusal {
    /// The replica accepts no writes now.
    #[error(transparent)]
    Replica(#[from] AppendRefusal),
    /// The batch is invalid.
    #[error(transparent)]
    Batch(#[from] Invalid),
    /// The producer's epoch or sequence does not fit.
    #[error(transparent)]
    Sequence(#[from] SequenceRefusal),
    /// No segment can hold the batch.
    #[error("the batch of {size} bytes is larger than a segment may be, {limit} bytes")]
    LargerThanSegment {
        /// Bytes of the batch.
        size: usize,
        /// `segment.bytes`.
        limit: usize,
    },
    /// The log cannot be written.
    #[error("the log cannot be written; see the broker's log")]
    Storage,
    /// The partition is being deleted, or the broker shuts down.
    #[error("the partition is being deleted or the broker shuts down")]
    Closed,
}

/// How long a producer may take to retry a refused batch before a gap in its sequence numbers counts as an error.
pub(crate) const RETRY_WINDOW_MS: i64 = 10_000;

impl Replica {
    /// Records a refusal with a retriable error.
    fn refused_retriably(&self) {
        self.refused_ms.store(clock::monotonic_ms(), Ordering::Relaxed);
    }

    /// The error code for a refused batch. OUT_OF_ORDER_SEQUENCE_NUMBER is fatal for clients: librdkafka begins a new
    /// producer epoch and resends unacknowledged batches of all partitions, including batches that are already in their
    /// logs (librdkafka issue 4953). So if a batch was refused with a retriable error a moment ago, the batches sent
    /// after it get a retriable error too.
    pub fn code_for(&self, refusal: &ProduceRefusal) -> ErrorCode {
        let code = refusal.code();
        match code {
            ErrorCode::NotLeaderOrFollower | ErrorCode::NotEnoughReplicas | ErrorCode::KafkaStorageError => {
                self.refused_retriably();
            }
            _ if refusal.is_gap() => {
                let at = self.refused_ms.load(Ordering::Relaxed);
                if clock::monotonic_ms().saturating_sub(at) < RETRY_WINDOW_MS {
                    return ErrorCode::NotEnoughReplicas;
                }
            }
            _ => {}
        }
        code
    }
}

/// The log could not be written; the cause has been logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StorageFault;

impl From<StorageFault> for ProduceRefusal {
    fn from(_: StorageFault) -> Self {
        Self::Storage
    }
}

impl ProduceRefusal {
    /// The corresponding error code of Kafka's protocol.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Replica(AppendRefusal::NotLeader { .. }) => ErrorCode::NotLeaderOrFollower,
            Self::Replica(AppendRefusal::NotEnoughReplicas { .. }) => ErrorCode::NotEnoughReplicas,
            Self::Batch(invalid) => match invalid {
                Invalid::CorruptMessage(_) => ErrorCode::CorruptMessage,
                // Kafka checks the transaction before the batch.
                Invalid::InvalidRecord(BatchFault::TransactionalWithoutProducer) => {
                    ErrorCode::TransactionalIdAuthorizationFailed
                }
                Invalid::InvalidRecord(_) | Invalid::RejectedRecords(_) => ErrorCode::InvalidRecord,
                Invalid::InvalidTimestamp(_) => ErrorCode::InvalidTimestamp,
                Invalid::UnsupportedCompressionType(_) => ErrorCode::UnsupportedCompressionType,
                Invalid::MessageTooLarge { .. } | Invalid::InflatesTooFar { .. } => {
                    ErrorCode::MessageTooLarge
                }
            },
            Self::Sequence(refusal) => match refusal {
                SequenceRefusal::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
                SequenceRefusal::FencedEpoch { .. } => ErrorCode::InvalidProducerEpoch,
                SequenceRefusal::TransactionOpen { .. } | SequenceRefusal::NotVerified { .. } => {
                    ErrorCode::InvalidTxnState
                }
                SequenceRefusal::Outdated { .. } => ErrorCode::NotEnoughReplicas,
            },
            Self::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            Self::Storage => ErrorCode::KafkaStorageError,
            Self::Closed => ErrorCode::NotLeaderOrFollower,
        }
    }

    /// Error message for the client, in addition to the code.
    pub fn message(&self) -> Option<String> {
        match self {
            Self::Replica(AppendRefusal::NotLeader { .. }) | Self::Closed => None,
            _ => Some(self.to_string()),
        }
    }

    /// Whether an earlier batch of the same producer is missing.
    fn is_gap(&self) -> bool {
        match self {
            Self::Sequence(SequenceRefusal::OutOfOrder { expected_after, got, .. }) => {
                // Sequence numbers wrap around: a very large distance means that the batch is old.
                (2..1 << 30).contains(&got.wrapping_sub(*expected_after))
            }
            _ => false,
        }
    }

    /// Whether a well-formed batch was refused for its content. Kafka then returns the log start offset with the error.
    pub fn is_about_content(&self) -> bool {
        match self {
            Self::Batch(Invalid::RejectedRecords(_) | Invalid::InvalidTimestamp(_)) => true,
            Self::Batch(Invalid::InvalidRecord(fault)) => !matches!(
                fault,
                BatchFault::Header(
                    HeaderError::TooShort(_)
                        | HeaderError::Magic(_)
                        | HeaderError::Length(_)
                        | HeaderError::Codec(_)
                ) | BatchFault::Cut { .. }
                    | BatchFault::SeveralBatches
                    | BatchFault::BaseOffset(_)
            ),
            _ => false,
        }
    }

    /// The invalid records, if the batch was refused because of some (KIP-467).
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            Self::Batch(Invalid::RejectedRecords(errors) | Invalid::InvalidTimestamp(errors)) => errors,
            _ => &[],
        }
    }

    /// The current leader and its epoch, if there is one (KIP-951).
    pub fn current_leader(&self) -> Option<(i32, i32)> {
        match self {
            Self::Replica(AppendRefusal::NotLeader { leader, leader_epoch }) if *leader >= 0 => {
                Some((*leader, *leader_epoch))
            }
            _ => None,
        }
    }
}

impl Replica {
    /// Appends one batch, unchanged except for offsets, leader epoch, and what the topic's settings require. A repeated
    /// batch of an idempotent producer succeeds without being appended again.
    pub fn append(
        self: &Arc<Self>,
        batch: Bytes,
        acks: Acks,
        zstd_allowed: bool,
        guard: Option<Guard>,
    ) -> Result<Appended, ProduceRefusal> {
        // Checked before the expensive validation, so that a client with old metadata costs little, and again below.
        let now = clock::unix_ms();
        self.with(|state| state.admit(&batch, acks, now)).ok_or(ProduceRefusal::Closed)??;
        let validated = self.validate(&batch, now, zstd_allowed)?;
        let flush_messages = self.config.load().flush_messages();
        let appended = self
            .with(|state| state.append(validated, acks, flush_messages, now, guard))
            .ok_or(ProduceRefusal::Closed)??;
        self.after_append(&appended);
        Ok(appended)
    }

    /// Wakes the requests and followers that wait for the appended batch.
    pub(super) fn after_append(self: &Arc<Self>, appended: &Appended) {
        self.touched.store(true, Ordering::Relaxed);
        match appended.replicated {
            true => self.waiters.wake(),
            false => {
                self.waiters.wake_followers();
                self.isr.watch(self);
            }
        }
    }

    /// The guard to append a batch with if the transaction coordinator must be asked first; `None` if it need not be.
    /// `begins_at_zero`: the producer uses a new epoch for each transaction.
    pub fn verify(&self, batch: &BatchHeader, begins_at_zero: bool) -> Option<Guard> {
        self.with(|state| {
            state.replica.check_append(true).ok()?;
            state.producers.verify(batch, begins_at_zero, clock::unix_ms())
        })?
    }

    /// Records a batch that was refused with a retriable error: later batches of its producer must not be appended
    /// before it.
    pub fn record_refused(&self, batch: &BatchHeader) {
        self.refused_retriably();
        self.with(|state| state.producers.refused(batch, clock::unix_ms()));
    }

    /// Like [`Replica::record_refused`], for a batch that has not been parsed.
    pub fn record_refused_bytes(&self, batch: &[u8]) {
        match BatchHeader::parse(batch) {
            Ok(header) => self.record_refused(&header),
            Err(_) => self.refused_retriably(),
        }
    }

    fn validate(&self, batch: &Bytes, now: i64, zstd_allowed: bool) -> Result<Validated, ProduceRefusal> {
        let topic = self.config.load();
        let rules = Rules {
            now,
            timestamp_type: match topic.timestamp_type() {
                milena_config::TimestampType::CreateTime => TimestampType::CreateTime,
                milena_config::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            before_max_ms: topic.message_timestamp_before_max_ms(),
            after_max_ms: topic.message_timestamp_after_max_ms(),
            compacted: topic.compacts(),
            max_message_bytes: topic.max_message_bytes() as usize,
            zstd_allowed,
            ..Rules::default()
        };
        let validated = milena_records::validate(batch, &rules)?;
        let limit = topic.segment_bytes() as usize;
        if validated.header.total_size() > limit {
            return Err(ProduceRefusal::LargerThanSegment { size: validated.header.total_size(), limit });
        }
        match stored_codec(&topic) {
            Some((codec, level)) => Ok(milena_records::recompress(validated, codec, level, &rules)?),
            None => Ok(validated),
        }
    }

    /// Waits until a batch is flushed and replicated as `acks` and the topic's `flush.messages` require, at most until
    /// `deadline`.
    pub async fn settled(self: &Arc<Self>, appended: &Appended, acks: Acks, deadline: Instant) -> ErrorCode {
        if appended.must_flush {
            match self.flushed(appended).await {
                ErrorCode::None => {}
                code => return code,
            }
        }
        match acks {
            Acks::All if !appended.replicated => self.replicated(appended, deadline).await,
            _ => ErrorCode::None,
        }
    }

    /// Waits until a batch is flushed. Requests that arrive during a flush share the next one.
    pub async fn flushed(self: &Arc<Self>, appended: &Appended) -> ErrorCode {
        let _turn = self.flushing.lock().await;
        let is_flushed = || self.with(|state| state.log.recovery_point() >= appended.end);
        let flush = match is_flushed() {
            Some(false) => self.due_flush(true),
            Some(true) => return ErrorCode::None,
            None => return ErrorCode::NotLeaderOrFollower,
        };
        let run = |flush: milena_log::FlushHandle| tokio::task::spawn_blocking(move || flush.run());
        match flush.map(run) {
            Some(running) => match running.await {
                Ok(Ok(_)) => ErrorCode::None,
                Ok(Err(error)) => {
                    error!(%error, "flush failed");
                    ErrorCode::KafkaStorageError
                }
                Err(_) => ErrorCode::KafkaStorageError,
            },
            // The flush by the periodic task has just finished.
            None if is_flushed() == Some(true) => ErrorCode::None,
            None => ErrorCode::KafkaStorageError,
        }
    }

    /// Waits until all in-sync replicas have a batch, at most until `deadline`. After an error the batch may still be
    /// replicated later, since it is in the leader's log.
    pub(crate) async fn replicated(&self, appended: &Appended, deadline: Instant) -> ErrorCode {
        let parked = self.with(|state| {
            let outcome = state.acks.park(appended.leader_epoch, appended.end);
            // The batch may have been replicated before it was parked.
            state.settle_acks();
            outcome
        });
        let Some(outcome) = parked else { return ErrorCode::NotLeaderOrFollower };
        match tokio::time::timeout_at(deadline.into(), outcome).await {
            Ok(Ok(Replication::Done)) => ErrorCode::None,
            Ok(Ok(Replication::NotEnoughReplicas)) => ErrorCode::NotEnoughReplicasAfterAppend,
            // The partition was closed, or a new leader epoch began.
            Ok(Ok(Replication::EpochOver | Replication::Pending) | Err(_)) => ErrorCode::NotLeaderOrFollower,
            Err(_) => ErrorCode::RequestTimedOut,
        }
    }
}

impl OpenReplica {
    /// Checks whether this replica accepts batches. A refused batch is recorded even if another broker leads: this
    /// broker may be about to take over, and later batches must not be appended first.
    fn admit(&mut self, batch: &Bytes, acks: Acks, now: i64) -> Result<(), AppendRefusal> {
        let admitted = self.replica.check_append(acks == Acks::All);
        if let (Err(_), Ok(header)) = (admitted, BatchHeader::parse(batch)) {
            self.producers.refused(&header, now);
        }
        admitted
    }

    fn append(
        &mut self,
        validated: Validated,
        acks: Acks,
        flush_messages: i64,
        now: i64,
        guard: Option<Guard>,
    ) -> Result<Appended, ProduceRefusal> {
        self.replica.check_append(acks == Acks::All)?;
        let leader_epoch = self.replica.leadership().leader_epoch;
        let log_append_time = match validated.header.timestamp_type() {
            TimestampType::LogAppendTime => validated.max_timestamp,
            TimestampType::CreateTime => -1,
        };
        if let SequenceVerdict::Duplicate(known) = self.producers.check(&validated.header)? {
            return Ok(Appended {
                base_offset: known.base_offset(),
                log_append_time: if log_append_time < 0 { -1 } else { known.timestamp },
                ..self.repeated(known.last_offset + 1, flush_messages)
            });
        }
        if let Err(refusal) = self.producers.check_transaction(&validated.header, guard) {
            if matches!(refusal, SequenceRefusal::Outdated { .. }) {
                self.producers.refused(&validated.header, now);
            }
            return Err(refusal.into());
        }
        let batch = validated.into_stored(self.log.log_end(), leader_epoch);
        Ok(Appended { log_append_time, ..self.write(batch, flush_messages, now)? })
    }

    /// Writes an accepted batch at the log end.
    pub(super) fn write(
        &mut self,
        batch: StoredBatch,
        flush_messages: i64,
        now: i64,
    ) -> Result<Appended, StorageFault> {
        let info = self.log.append(std::slice::from_ref(&batch), now).map_err(|error| {
            error!(%error, "append failed");
            StorageFault
        })?;
        if info.rolled
            && let Err(error) = self.log.take_snapshot(&self.producers.entries(), info.base_offset)
        {
            // Not fatal: recovery then reads more of the log.
            tracing::warn!(%error, "producer snapshot not written");
        }
        self.rolled |= info.rolled;
        self.record(&batch);
        if self.replica.appended(info.log_end, clock::monotonic_ms()) {
            self.settle_acks();
        }
        Ok(Appended { base_offset: info.base_offset, ..self.present(info.log_end, flush_messages) })
    }

    /// Updates the producer state for a batch in the log, of records or a transaction marker.
    pub(super) fn record(&mut self, batch: &StoredBatch) {
        let header = batch.header();
        self.unflushed.add(header.record_count);
        match batch.control() {
            Some(ControlRecord::EndTransaction { result, coordinator_epoch }) => {
                let ended = self.producers.record_marker(&header, result, coordinator_epoch);
                if let Some(ended) = ended.filter(|ended| ended.aborted)
                    && let Err(error) = self.log.note_aborted((&ended).into())
                {
                    // The aborted transaction is kept in memory. Before it could be dropped from memory it is written,
                    // or the log accepts no more writes.
                    tracing::warn!(%error, "aborted transaction not written to its index; kept in memory");
                }
            }
            Some(ControlRecord::Other(_)) => {}
            None => self.producers.record(&header),
        }
    }

    /// How far everything below `end` is replicated and flushed.
    pub(super) fn present(&self, end: Offset, flush_messages: i64) -> Appended {
        Appended {
            base_offset: end,
            end,
            log_append_time: -1,
            log_start: self.log.log_start(),
            leader_epoch: self.replica.leadership().leader_epoch,
            replicated: self.replica.high_watermark() >= end,
            must_flush: self.unflushed.records >= flush_messages,
        }
    }

    /// Like [`OpenReplica::present`], for a repeated batch. The flush requested by its first arrival may still be running, or
    /// may have been abandoned when the client disconnected, and its records no longer count as unflushed.
    pub(super) fn repeated(&self, end: Offset, flush_messages: i64) -> Appended {
        let must_flush = flush_messages != i64::MAX && self.log.recovery_point() < end;
        Appended { must_flush, ..self.present(end, flush_messages) }
    }
}

/// The compression of a topic's stored data; `None` keeps the producer's.
fn stored_codec(topic: &TopicConfig) -> Option<(Compression, CompressionLevel)> {
    Some(match topic.compression_type() {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => (Compression::None, CompressionLevel::Default),
        CompressionType::Gzip => (Compression::Gzip, CompressionLevel::Of(topic.compression_gzip_level())),
        CompressionType::Snappy => (Compression::Snappy, CompressionLevel::Default),
        CompressionType::Lz4 => (Compression::Lz4, CompressionLevel::Default),
        CompressionType::Zstd => (Compression::Zstd, CompressionLevel::Of(topic.compression_zstd_level())),
    })
}
