//! Why a request of a share consumer is refused. The broker maps each reason to an error code.

/// One reason. Its text is for the client's user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// INVALID_REQUEST: the fields do not fit together.
    #[error("{0}")]
    Malformed(&'static str),
    /// INVALID_RECORD_STATE.
    #[error(
        "the member does not hold offset {0}: its lock has expired, or the partition has a new leader; acknowledge \
         sooner, renew the lock, or raise share.record.lock.duration.ms"
    )]
    NotHeld(i64),
    /// INVALID_RECORD_STATE.
    #[error("the group does not allow renewing locks; set share.renew.acknowledge.enable=true")]
    RenewalDisabled,
    /// SHARE_SESSION_NOT_FOUND.
    #[error("the member has no share session at this broker; open one with epoch 0")]
    SessionNotFound,
    /// INVALID_SHARE_SESSION_EPOCH.
    #[error("the share session expects another epoch; open a new one with epoch 0")]
    InvalidSessionEpoch,
    /// SHARE_SESSION_LIMIT_REACHED.
    #[error(
        "this broker has reached its limit of share sessions or their partitions; raise group.share.max.share.sessions, or use fewer consumers"
    )]
    SessionLimitReached,
}
