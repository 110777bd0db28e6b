//! Errors, with the codes of Confluent's REST proxy. The first three digits are the status.

use std::fmt::Display;

use milena_client::Error;
use milena_http::HttpResponse;
use milena_http::api::response;
use milena_registry_client::RegistryError;
use milena_wire::ErrorCode;
use serde_json::{Value, json};

pub(crate) const JSON: &str = "application/json";
pub(crate) const LINES: &str = "application/x-ndjson";

pub(crate) type Answer<T = HttpResponse> = Result<T, Problem>;

#[derive(Debug, Clone)]
pub(crate) struct Problem {
    pub code: u16,
    pub message: String,
}

impl Problem {
    pub fn new(code: u16, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
    }

    pub fn no_route() -> Self {
        Self::new(404, "there is no such route; records are at /topics/TOPIC/records")
    }

    pub fn at(self, place: impl Display) -> Self {
        Self::new(self.code, format!("{place}: {}", self.message))
    }

    pub fn status(&self) -> u16 {
        if self.code < 1_000 { self.code } else { self.code / 100 }
    }

    pub fn to_json(&self) -> Value {
        json!({ "error_code": self.code, "message": self.message })
    }
}

impl From<Problem> for HttpResponse {
    fn from(problem: Problem) -> Self {
        response(problem.status(), JSON, format!("{}\n", problem.to_json()))
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        use ErrorCode as E;
        let code = match (&error, error.code()) {
            (Error::Login { .. }, _) => 40101,
            (Error::NoSuchPartition { .. }, _) => 40402,
            (Error::NotAssigned { .. } | Error::NoPosition { .. }, _) => 40903,
            (
                _,
                Some(
                    E::TopicAuthorizationFailed | E::GroupAuthorizationFailed | E::ClusterAuthorizationFailed,
                ),
            ) => 40301,
            (_, Some(E::UnknownTopicOrPartition)) => 40401,
            (_, Some(E::UnknownMemberId | E::RebalanceInProgress | E::IllegalGeneration)) => 409,
            (_, Some(E::OffsetOutOfRange)) => 410,
            (_, Some(E::MessageTooLarge | E::RecordListTooLarge)) => 413,
            (
                _,
                Some(
                    E::InvalidRecord
                    | E::InvalidTimestamp
                    | E::InvalidTopicException
                    | E::InvalidGroupId
                    | E::PolicyViolation,
                ),
            ) => 422,
            _ if error.is_retriable() || matches!(error, Error::DeadlinePassed { .. }) => 503,
            _ => 50002,
        };
        Self::new(code, error)
    }
}

impl From<RegistryError> for Problem {
    fn from(RegistryError { status, message }: RegistryError) -> Self {
        let code = match status {
            403 => 40301,
            409 => 409,
            500.. => 503,
            _ => 42203,
        };
        Self { code, message }
    }
}
