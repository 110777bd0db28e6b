//! Limits for requests: how many are in progress, and how large and how slow a body may be.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits the requests that one set of pages works on, so that other pages keep some of the port's connections. Clones
/// share the limit.
#[derive(Clone)]
pub struct RequestLimit(Arc<Semaphore>);

/// Counts one request until it is dropped.
pub struct RequestPermit {
    _permit: OwnedSemaphorePermit,
}

impl RequestLimit {
    /// Allows `most` requests at a time.
    pub fn new(most: usize) -> Self {
        Self(Arc::new(Semaphore::new(most)))
    }

    /// `None` at the limit: the request is refused at once.
    pub fn admit(&self) -> Option<RequestPermit> {
        Some(RequestPermit { _permit: Arc::clone(&self.0).try_acquire_owned().ok()? })
    }
}

/// Why a body was not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyError {
    /// It is longer than the limit, or the connection failed.
    TooLarge,
    /// It did not arrive in time.
    TimedOut,
}

/// Reads a whole body of at most `max_bytes`, within `max_wait`.
pub async fn read_body(body: Incoming, max_bytes: usize, max_wait: Duration) -> Result<Bytes, BodyError> {
    let read = tokio::time::timeout(max_wait, Limited::new(body, max_bytes).collect()).await;
    Ok(read.map_err(|_| BodyError::TimedOut)?.map_err(|_| BodyError::TooLarge)?.to_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_beyond_the_limit_is_refused_until_another_has_ended() {
        let limit = RequestLimit::new(1);
        let first = limit.admit();
        assert_eq!((first.is_some(), limit.clone().admit().is_some()), (true, false));
        drop(first);
        assert!(limit.admit().is_some());
    }
}
