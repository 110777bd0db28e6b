//! The errors of the API.

use milena_reports::registry::RegistryResponse;
use serde_json::json;

/// Confluent's error codes. The first three digits are the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    Denied = 40301,
    NoRoute = 404,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionDeleted = 40406,
    VersionNotDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    WrongMethod = 405,
    SlowBody = 408,
    /// Confluent's registry sends 40901 since 8.2, but franz-go expects this one.
    Incompatible = 409,
    WrongMediaType = 415,
    NoBody = 422,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    ContextNotEmpty = 42211,
    Internal = 500,
    TimedOut = 50002,
    NoLeader = 50004,
    Busy = 503,
}

/// Why a request is not carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// For programs.
    pub code: Code,
    /// For people.
    pub message: String,
}

impl Code {
    /// A refusal with this code.
    pub fn because(self, message: impl Into<String>) -> Refusal {
        Refusal { code: self, message: message.into() }
    }
}

impl Refusal {
    pub(crate) fn no_subject(subject: &str) -> Self {
        Code::NoSubject.because(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn invalid_schema(why: impl std::fmt::Display) -> Self {
        Code::InvalidSchema.because(format!("Invalid schema: {why}"))
    }
}

impl From<Refusal> for RegistryResponse {
    fn from(Refusal { code, message }: Refusal) -> Self {
        let code = code as u16;
        let status = if code < 1_000 { code } else { code / 100 };
        Self { status, body: json!({ "error_code": code, "message": message }).to_string() }
    }
}
