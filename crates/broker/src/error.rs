//! Maps refusals of the pure crates to error codes of Kafka's protocol. Each match names every variant, so that a new
//! one does not compile until it is mapped. Refusals about topics and configs contain their code.

use milena_group::Refusal;
use milena_metadata::Refusal as MetadataRefusal;
use milena_wire::ErrorCode;

use crate::controller::{ChangeError, MembersError};

/// Error code for a refusal of the group coordinator.
pub(crate) fn group_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::InvalidGroupId => ErrorCode::InvalidGroupId,
        Refusal::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
        Refusal::InconsistentGroupProtocol => ErrorCode::InconsistentGroupProtocol,
        Refusal::GroupMaxSizeReached => ErrorCode::GroupMaxSizeReached,
        Refusal::MemberIdRequired => ErrorCode::MemberIdRequired,
        Refusal::UnknownMemberId => ErrorCode::UnknownMemberId,
        Refusal::FencedInstanceId => ErrorCode::FencedInstanceId,
        Refusal::IllegalGeneration => ErrorCode::IllegalGeneration,
        Refusal::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        Refusal::InvalidRequest => ErrorCode::InvalidRequest,
        Refusal::UnsupportedVersion => ErrorCode::UnsupportedVersion,
        Refusal::FencedMemberEpoch => ErrorCode::FencedMemberEpoch,
        Refusal::UnreleasedInstanceId => ErrorCode::UnreleasedInstanceId,
        Refusal::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
        Refusal::StaleMemberEpoch => ErrorCode::StaleMemberEpoch,
        Refusal::InvalidRegularExpression => ErrorCode::InvalidRegularExpression,
        Refusal::GroupIdNotFound => ErrorCode::GroupIdNotFound,
        Refusal::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        Refusal::GroupSubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        Refusal::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        Refusal::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
        Refusal::NotCoordinator => ErrorCode::NotCoordinator,
        Refusal::OffsetsTooLarge => ErrorCode::InvalidCommitOffsetSize,
        Refusal::Busy => ErrorCode::CoordinatorLoadInProgress,
    }
}

/// Error code for a refusal of the transaction coordinator.
pub(crate) fn transaction_code(refusal: milena_txn::Refusal) -> ErrorCode {
    use milena_txn::Refusal as R;
    match refusal {
        R::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
        R::ProducerFenced => ErrorCode::ProducerFenced,
        R::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
        R::InvalidTxnState => ErrorCode::InvalidTxnState,
        R::TransactionAbortable => ErrorCode::TransactionAbortable,
        R::TransactionalIdNotFound => ErrorCode::TransactionalIdNotFound,
        R::NeedsProducerId => ErrorCode::CoordinatorNotAvailable,
    }
}

/// An error code with its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Explained {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl Explained {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<ErrorCode> for Explained {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.message())
    }
}

impl From<milena_share::Refusal> for Explained {
    fn from(refusal: milena_share::Refusal) -> Self {
        use milena_share::Refusal as R;
        let code = match refusal {
            R::Malformed(_) => ErrorCode::InvalidRequest,
            R::NotHeld(_) | R::RenewalDisabled => ErrorCode::InvalidRecordState,
            R::SessionNotFound => ErrorCode::ShareSessionNotFound,
            R::InvalidSessionEpoch => ErrorCode::InvalidShareSessionEpoch,
            R::SessionLimitReached => ErrorCode::ShareSessionLimitReached,
        };
        Self::new(code, refusal.to_string())
    }
}

impl From<&MetadataRefusal> for Explained {
    fn from(refusal: &MetadataRefusal) -> Self {
        Self::new(refusal.code(), refusal.to_string())
    }
}

impl From<ChangeError<MetadataRefusal>> for Explained {
    fn from(error: ChangeError<MetadataRefusal>) -> Self {
        match error {
            ChangeError::Refused(refusal) => Self::from(&refusal),
            ChangeError::Unknown(_) => Self::new(ErrorCode::RequestTimedOut, error.to_string()),
            ChangeError::TooEarly(_) => Self::new(ErrorCode::UnsupportedVersion, error.to_string()),
        }
    }
}

impl From<MembersError> for Explained {
    fn from(error: MembersError) -> Self {
        let code = match error {
            MembersError::Refused(_) => ErrorCode::InvalidRequest,
            MembersError::TimedOut { .. } => ErrorCode::RequestTimedOut,
        };
        Self::new(code, error.to_string())
    }
}
