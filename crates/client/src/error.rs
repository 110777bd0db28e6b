//! The errors of the client. Their texts say what to do.

use std::ops::RangeInclusive;
use std::time::Duration;

use milena_wire::{ApiKey, DecodeError, EncodeError, ErrorCode};

use crate::{LoginFault, TlsFault};

/// Why a call failed. Every caller that waited for the same result gets a clone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{address} is not an address: {reason}; write host:port, for example localhost:9092")]
    BadAddress {
        /// As given.
        address: String,
        reason: &'static str,
    },
    /// No connection could be opened.
    #[error("cannot reach {address}: {reason}; is the broker running? start one with `milena serve`")]
    Unreachable {
        /// `host:port`.
        address: String,
        /// The operating system's error message.
        reason: String,
    },
    /// The name of the broker has no address.
    #[error(
        "cannot reach {address}: the host name does not resolve ({reason}); it is the bootstrap address or what the \
         broker advertises: check `advertised.listeners`"
    )]
    Unresolved {
        /// `host:port`.
        address: String,
        /// The operating system's error message.
        reason: String,
    },
    /// A broker is unreachable at its advertised address.
    #[error(
        "broker {broker} advertises {address}, which cannot be reached from here: {reason}; unless the broker is down, set \
         its `advertised.listeners` to an address that clients reach"
    )]
    Misadvertised {
        broker: i32,
        /// `host:port`, as advertised.
        address: String,
        /// The operating system's error message.
        reason: String,
        /// The broker answers at another address: it will not come back at this one.
        is_running: bool,
    },
    /// The bootstrap addresses are not of one cluster.
    #[error(
        "the addresses belong to different clusters: {other} is of cluster {other_id}, and the broker that answered first \
         of cluster {id}; brokers of one cluster need the same controller.quorum.voters"
    )]
    SeveralClusters {
        id: String,
        /// `host:port`.
        other: String,
        other_id: String,
    },
    /// The connection cannot be encrypted, or must be.
    #[error("cannot talk to {address}: {fault}")]
    Tls {
        /// `host:port`.
        address: String,
        /// Why.
        fault: TlsFault,
    },
    /// Authentication failed.
    #[error("cannot log in at {address}: {fault}")]
    Login {
        /// `host:port`.
        address: String,
        /// Why.
        fault: LoginFault,
    },
    /// The connection ended before the answer came.
    #[error("connection to {address} was lost: {reason}")]
    Disconnected {
        /// `host:port`.
        address: String,
        /// What ended it.
        reason: String,
    },
    /// No answer in time.
    #[error("{api} was not answered by {address} within {after:?}; the broker is overloaded or stuck")]
    RequestTimedOut {
        /// What was asked.
        api: ApiKey,
        /// `host:port`.
        address: String,
        /// The request time-out.
        after: Duration,
    },
    /// The whole call ran out of time; it holds the last failure.
    #[error("gave up after {after:?}: {last}")]
    DeadlinePassed {
        /// The deadline that was given.
        after: Duration,
        /// The error of the last attempt.
        last: Box<Error>,
    },
    /// The broker does not speak any version that we do.
    #[error("{address} serves {api} in {theirs}, and this client in {ours:?}; one of the two is too old")]
    NoCommonVersion {
        api: ApiKey,
        /// `host:port`.
        address: String,
        /// What the broker offers.
        theirs: Served,
        /// The versions that the client supports.
        ours: RangeInclusive<i16>,
    },
    /// A broker id that the metadata does not list. It lists no fenced broker.
    #[error("broker {id} is not in the cluster, or is fenced; live brokers are {known:?}")]
    UnknownBroker {
        /// As asked for.
        id: i32,
        /// Ids of the last metadata.
        known: Vec<i32>,
    },
    /// The broker refused; the code is Kafka's.
    #[error("{what}: {code}: {}", .message.as_deref().unwrap_or(.code.message()))]
    Refused {
        /// The operation, for example `create topic orders`.
        what: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message, if the response has one.
        message: Option<String>,
    },
    /// A partition that the topic does not have.
    #[error("topic {topic} has no partition {partition}, it has {count}")]
    NoSuchPartition {
        topic: String,
        /// As asked for.
        partition: i32,
        /// How many it has.
        count: i32,
    },
    /// The bytes are not a valid response.
    #[error("{address} answered {api} with bytes that are not a valid response: {reason}")]
    BadAnswer {
        api: ApiKey,
        /// `host:port`.
        address: String,
        /// Where decoding stopped.
        reason: DecodeError,
    },
    /// A partition that this consumer does not read.
    #[error("{topic}-{partition} is not among the partitions that this consumer reads")]
    NotAssigned { topic: String, partition: i32 },
    /// No committed offset, and the options do not say where to begin.
    #[error("the group has no offset for {topic}-{partition}; choose where to begin: earliest or latest")]
    NoPosition { topic: String, partition: i32 },
    /// Records that cannot be read.
    #[error("{topic}-{partition} at offset {offset}: {reason}")]
    BadRecords {
        topic: String,
        partition: i32,
        /// Base offset of the batch, or the position before it.
        offset: i64,
        /// What is wrong with them.
        reason: String,
    },
    /// The producer or consumer was closed.
    #[error("closed")]
    Closed,
    /// A request that the chosen version cannot carry.
    #[error("{api} cannot be sent: {reason}")]
    BadRequest {
        api: ApiKey,
        /// What does not fit.
        reason: EncodeError,
    },
}

/// The versions of an API that a broker offers, if it has the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served(pub Option<RangeInclusive<i16>>);

impl std::fmt::Display for Served {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            Some(range) => write!(f, "versions {range:?}"),
            None => f.write_str("no version"),
        }
    }
}

impl Error {
    /// A refusal with an error code from the wire. `what` names the operation.
    pub fn refused(what: impl Into<String>, code: i16, message: Option<String>) -> Self {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        Self::Refused { what: what.into(), code, message: message.filter(|it| !it.is_empty()) }
    }

    /// Kafka's error code, if the broker gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::DeadlinePassed { last, .. } => last.code(),
            _ => None,
        }
    }

    /// One word for statistics: the name of Kafka's error code, or of the connection failure.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Refused { code, .. } => code.name(),
            Self::DeadlinePassed { last, .. } => last.name(),
            Self::Unreachable { .. } | Self::Unresolved { .. } | Self::Misadvertised { .. } => "unreachable",
            Self::Disconnected { .. } => "disconnected",
            Self::RequestTimedOut { .. } => "timed-out",
            Self::UnknownBroker { .. } => "unknown-broker",
            Self::Closed => "closed",
            Self::Tls { .. } => "tls-failed",
            Self::Login { .. } => "login-failed",
            _ => "other",
        }
    }

    /// Whether the same call may succeed later: lost connections, and what Kafka calls retriable.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::Unresolved { .. }
            | Self::Disconnected { .. }
            | Self::RequestTimedOut { .. }
            | Self::UnknownBroker { .. } => true,
            Self::Misadvertised { is_running, .. } => !is_running,
            Self::Refused { code, .. } => code.is_retriable(),
            _ => false,
        }
    }
}
