//! What handlers return: a response, or a future of one.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use milena_wire::{Response, frame};

use crate::api::request_log;
use crate::quotas::users;

/// The result of a request.
pub(crate) enum Outcome {
    /// This frame is sent, including its length prefix.
    Answer(Vec<Bytes>),
    /// Nothing is sent: `acks=0`.
    Silence,
    /// This frame is sent, if any, and the connection is not read for this time (KIP-219). That also slows producers
    /// that ignore the throttle time, such as librdkafka, aiokafka and kafka-go.
    Throttled(Vec<Bytes>, Duration),
    /// The connection is closed without a response, after the earlier responses: for an invalid request, or for a
    /// failed produce request with `acks=0`.
    Close(&'static str),
}

impl Outcome {
    /// Adds a time for which the connection is not read.
    pub(crate) fn throttled(self, pause: Duration) -> Self {
        match self {
            Self::Answer(answer) if !pause.is_zero() => Self::Throttled(answer, pause),
            Self::Silence if !pause.is_zero() => Self::Throttled(Vec::new(), pause),
            outcome => outcome,
        }
    }
}

/// A request whose result is not known yet.
pub(crate) type Pending = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// A request that must reach a certain point before later ones may start.
pub(crate) type Gate = Pin<Box<dyn Future<Output = Started> + Send>>;

pub(crate) enum Started {
    Done(Outcome),
    /// After its first poll it is polled only when all earlier requests are complete.
    Waiting(Pending),
    /// No further request of the connection is started meanwhile, so that none overtakes this one: a batch that begins
    /// a transaction waits for the coordinator before it is appended.
    BlocksLater(Gate),
}

impl Started {
    /// Runs the request until it first waits. Everything whose order matters in a pipeline must happen by then.
    pub(crate) fn begun(self) -> Self {
        match self {
            Self::Waiting(mut pending) => match (&mut pending).now_or_never() {
                Some(outcome) => Self::Done(outcome),
                None => Self::Waiting(pending),
            },
            started => started,
        }
    }

    /// Bytes of a response that is ready to be sent.
    pub(crate) fn ready_bytes(&self) -> usize {
        match self {
            Self::Done(Outcome::Answer(slices) | Outcome::Throttled(slices, _)) => {
                slices.iter().map(Bytes::len).sum()
            }
            _ => 0,
        }
    }
}

/// Encodes the response to one request.
#[derive(Clone, Copy)]
pub(crate) struct Responder {
    version: i16,
    correlation_id: i32,
    throttle: Duration,
}

impl Responder {
    /// For a request of this version and correlation id.
    pub(crate) fn new(version: i16, correlation_id: i32) -> Self {
        Self { version, correlation_id, throttle: Duration::ZERO }
    }

    /// As [`Self::new`], for a throttled client: the response contains the throttle time, and the connection is not
    /// read meanwhile, because some clients ignore that time (KIP-219). Of several times the longest holds.
    pub(crate) fn throttled(self, throttle: Duration) -> Self {
        Self { throttle: self.throttle.max(throttle), ..self }
    }

    /// Responds at once.
    pub(crate) fn now<R: Response>(self, response: R) -> Started {
        Started::Done(self.outcome(response))
    }

    /// Responds when `response` is ready. The future runs on the connection's task and ends with it.
    pub(crate) fn later<R: Response>(self, response: impl Future<Output = R> + Send + 'static) -> Started {
        Started::Waiting(Box::pin(async move { self.outcome(response.await) }))
    }

    /// The encoded response. It may contain a throttle time already.
    pub(crate) fn outcome<R: Response>(self, mut response: R) -> Outcome {
        let throttled = self.throttled(Duration::from_millis(response.throttle_time().max(0) as u64));
        if !throttled.throttle.is_zero() {
            response.throttle(throttled.throttle.as_millis() as i32);
        }
        response.errors(|api, code| {
            users::count_error(api, code);
            request_log::note_error(api, code);
        });
        match frame::encode_response(&response, self.version, self.correlation_id) {
            Ok(frame) => throttled.silent(Outcome::Answer(frame)),
            Err(error) => {
                tracing::error!(api = %R::KEY, version = self.version, %error, "response cannot be encoded");
                Outcome::Close("response cannot be encoded")
            }
        }
    }

    /// Adds only the pause in reading the connection of a throttled client, not the throttle time in the response.
    pub(crate) fn silent(self, outcome: Outcome) -> Outcome {
        outcome.throttled(self.throttle)
    }
}

/// Closes the connection after the earlier responses.
pub(crate) fn close(why: &'static str) -> Started {
    Started::Done(Outcome::Close(why))
}
