//! Why a client's batch is refused, and what the client is told.

use milena_partition::{AppendRefusal, SequenceRefusal};
use milena_records::{BatchFault, HeaderError, Invalid, RecordError};
use milena_wire::ErrorCode;

/// Why a batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum ProduceRefusal {
    /// This replica does not lead, or too few replicas are in sync.
    #[error(transparent)]
    Replica(#[from] AppendRefusal),
    #[error(transparent)]
    Batch(#[from] Invalid),
    /// The batch does not continue those of its producer.
    #[error(transparent)]
    Sequence(#[from] SequenceRefusal),
    /// An earlier batch is missing, but was probably refused a moment ago and will be retried.
    ///
    /// OUT_OF_ORDER_SEQUENCE_NUMBER is fatal for clients: librdkafka begins a new producer epoch and resends
    /// unacknowledged batches of all partitions, including batches that are already in their logs (librdkafka issue
    /// 4953). So this batch gets a retriable error too.
    #[error(transparent)]
    BehindRetriedBatch(SequenceRefusal),
    /// The batch fits into no segment.
    #[error("the batch of {size} bytes is larger than a segment may be, {limit} bytes")]
    LargerThanSegment {
        /// Bytes of the batch.
        size: usize,
        /// `segment.bytes`.
        limit: usize,
    },
    /// The log cannot be written; the cause has been logged.
    #[error("the log cannot be written; see the broker's log")]
    Storage,
    /// The owner has closed the replica.
    #[error("the partition is being deleted or the broker shuts down")]
    Closed,
}

impl ProduceRefusal {
    /// The corresponding error code of Kafka's protocol.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Replica(AppendRefusal::NotLeader { .. }) => ErrorCode::NotLeaderOrFollower,
            Self::Replica(AppendRefusal::NotEnoughReplicas { .. } | AppendRefusal::Mirrored) => {
                ErrorCode::NotEnoughReplicas
            }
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
            Self::BehindRetriedBatch(_) => ErrorCode::NotEnoughReplicas,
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
