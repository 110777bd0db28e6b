//! `kafka.request.logger`: a line for each request. It has only the header and the error codes, so it holds no secret
//! and no record.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, OnceLock};

use milena_host::Instant;
use milena_server_common::log_levels::{LogLevels, REQUEST_LOG};
use milena_wire::{ApiKey, ErrorCode, RequestHeader};

use crate::api::response::{Outcome, Started};

/// Limit of the characters of a client id.
const ID_LENGTH: usize = 128;

tokio::task_local! {
    static LINE: Arc<Line>;
}

/// Logs a request when it ends, also if its connection ends first. Empty while the logger is off.
pub(crate) struct RequestLog(Option<Arc<Line>>);

struct Line {
    header: RequestHeader,
    bytes: usize,
    user: String,
    peer: String,
    began: Instant,
    /// How often the response has each code.
    errors: Mutex<BTreeMap<i16, usize>>,
    end: OnceLock<String>,
}

impl RequestLog {
    pub(crate) fn of(header: &RequestHeader, bytes: usize, user: &str, peer: impl Display) -> Self {
        Self(LogLevels::logs_requests().then(|| {
            // A copy, so that the frame of the request is not kept.
            let client_id =
                header.client_id.as_ref().map(|id| String::from_iter(id.chars().take(ID_LENGTH)).into());
            Arc::new(Line {
                header: RequestHeader { client_id, ..header.clone() },
                bytes,
                user: user.to_owned(),
                peer: peer.to_string(),
                began: Instant::now(),
                errors: Mutex::default(),
                end: OnceLock::new(),
            })
        }))
    }

    /// Starts the request, and follows it to its end.
    pub(crate) fn start(self, start: impl FnOnce() -> Started) -> Started {
        match self.0 {
            None => start(),
            Some(line) => follow(LINE.sync_scope(Arc::clone(&line), start), line),
        }
    }

    /// Runs a request that is always answered.
    pub(crate) async fn answer<F: Future>(self, answer: F) -> F::Output {
        let Some(line) = self.0 else { return answer.await };
        let answer = LINE.scope(Arc::clone(&line), answer).await;
        line.ended(&Outcome::Answer(Vec::new()));
        answer
    }
}

/// Notes an error code in the response to the current request.
pub(crate) fn note_error(_: ApiKey, code: i16) {
    let _ = LINE.try_with(|line| *line.errors.lock().unwrap().entry(code).or_default() += 1);
}

fn follow(started: Started, line: Arc<Line>) -> Started {
    match started {
        Started::Done(outcome) => {
            line.ended(&outcome);
            Started::Done(outcome)
        }
        Started::Waiting(pending) => Started::Waiting(Box::pin(async move {
            let outcome = LINE.scope(Arc::clone(&line), pending).await;
            line.ended(&outcome);
            outcome
        })),
        Started::BlocksLater(gate) => {
            Started::BlocksLater(Box::pin(
                async move { follow(LINE.scope(Arc::clone(&line), gate).await, line) },
            ))
        }
    }
}

impl Line {
    fn ended(&self, outcome: &Outcome) {
        self.end.get_or_init(|| match outcome {
            Outcome::Answer(_) | Outcome::Silence => "completed".to_owned(),
            Outcome::Throttled(_, pause) => format!("completed, and throttled for {} ms", pause.as_millis()),
            Outcome::Close(why) => format!("closed its connection: {why}"),
        });
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let RequestHeader { api_key, api_version, correlation_id, client_id, .. } = &self.header;
        let name =
            |code: i16| ErrorCode::from_code(code).map_or_else(|| code.to_string(), |it| it.to_string());
        let errors =
            self.errors.get_mut().unwrap().iter().map(|(code, count)| format!("{}:{count}", name(*code)));
        let errors = Vec::from_iter(errors).join(",");
        tracing::debug!(
            target: REQUEST_LOG,
            api = %self.header.api().map_or_else(|| api_key.to_string(), |it| it.to_string()),
            version = api_version, correlation_id, client_id = client_id.as_deref(), user = self.user,
            peer = %self.peer, bytes = self.bytes, time_ms = self.began.elapsed().as_micros() as f64 / 1000.0,
            errors = %if errors.is_empty() { "NONE" } else { &errors },
            "request {}", self.end.get().map_or("ended with its connection", String::as_str)
        );
    }
}
