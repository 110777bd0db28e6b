//! An error code of Kafka's protocol with a message for the client, and the errors that become one.

use milena_metadata::Refusal as MetadataRefusal;
use milena_wire::ErrorCode;

use crate::{ChangeError, MembersError};

/// An error code with its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explained {
    /// The code in the response.
    pub code: ErrorCode,
    /// The message in the response.
    pub message: String,
}

impl Explained {
    /// A code with its own message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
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
