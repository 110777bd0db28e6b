//! Why a command failed: what went wrong, and what to do about it.

use std::io::{self, Write};
use std::process::ExitCode;

use milena_client::{Error, TlsFault};
use milena_wire::ErrorCode;

const HEALTH: &str = "`milena cluster health` shows whether brokers or the majority of voters are missing";

/// Result of a command.
pub type Outcome<T = ()> = Result<T, Failure>;

/// An error that a person reads. Never a backtrace.
#[derive(Debug)]
pub enum Failure {
    /// Something went wrong.
    Said {
        /// What went wrong, with the values involved; lower-case, no full stop.
        what: String,
        /// What to do, if we know.
        hint: Option<String>,
    },
    /// The error is printed already; only the exit code is left.
    Reported,
    /// As [`Self::Reported`], for a command that has more than one exit code for failures.
    ReportedAs(u8),
    /// The reader of the output has closed it (`milena consume | head`): end quietly.
    BrokenPipe,
}

impl Failure {
    /// A failure with nothing more to advise.
    pub fn new(what: impl Into<String>) -> Self {
        Failure::Said { what: what.into(), hint: None }
    }

    /// Adds what the user can do.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Self {
        match self {
            Failure::Said { what, .. } => Failure::Said { what, hint: Some(hint.into()) },
            other => other,
        }
    }

    /// Prefixes the message with the place where the failure happened.
    #[must_use]
    pub fn at(self, place: &str) -> Self {
        match self {
            Failure::Said { what, hint } => Failure::Said { what: format!("{place}: {what}"), hint },
            other => other,
        }
    }

    /// Prints the failure on standard error and gives the exit code that belongs to it.
    pub fn report(self) -> ExitCode {
        let (what, hint) = match self {
            Failure::Said { what, hint } => (what, hint),
            Failure::Reported => return ExitCode::FAILURE,
            Failure::ReportedAs(code) => return ExitCode::from(code),
            Failure::BrokenPipe => return ExitCode::SUCCESS,
        };
        // If standard error is closed too, the failure cannot be reported.
        let mut stderr = io::stderr().lock();
        let _ = writeln!(stderr, "error: {what}");
        if let Some(hint) = hint {
            let _ = writeln!(stderr, "hint: {hint}");
        }
        ExitCode::FAILURE
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::BrokenPipe,
            _ => Failure::new(error.to_string()),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let hint = match &error {
            Error::Tls { fault: TlsFault::OnlyTls | TlsFault::UnknownAuthority, .. } => {
                Some("--ca FILE encrypts, and trusts the certificates in FILE")
            }
            _ if error.may_need_tls() => Some(
                "for a port with TLS, add --command-config FILE with a client's properties, or --ca FILE",
            ),
            // Brokers that cannot elect give many different answers.
            Error::DeadlinePassed { last, .. }
                if !matches!(**last, Error::Unreachable { .. } | Error::Unresolved { .. }) =>
            {
                error.code().and_then(hint).or(Some(HEALTH))
            }
            Error::Misadvertised { is_running: false, .. } | Error::UnknownBroker { .. } => Some(HEALTH),
            _ => error.code().and_then(hint),
        };
        let failure = Failure::new(error.to_string());
        match hint {
            Some(hint) => failure.hint(hint),
            None => failure,
        }
    }
}

/// What a user can do about a refusal, where that is not obvious from its message.
fn hint(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::UnknownTopicOrPartition => Some("`milena topic list` shows which topics there are"),
        ErrorCode::TopicAlreadyExists => Some("add --if-not-exists if that is fine"),
        ErrorCode::InvalidReplicationFactor => {
            Some("a topic has at most as many replicas as there are brokers: `milena cluster describe`")
        }
        ErrorCode::InvalidTopicException => {
            Some("names have up to 249 letters, digits, '.', '_' or '-', and are not '.' or '..'")
        }
        ErrorCode::GroupIdNotFound => Some("`milena group list` shows which groups there are"),
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
            Some("stop the group's consumers first, or wait until their sessions have timed out")
        }
        ErrorCode::MessageTooLarge => {
            Some("raise max.message.bytes: `milena config alter topic TOPIC --set max.message.bytes=...`")
        }
        _ => code.is_retriable().then_some(HEALTH),
    }
}
