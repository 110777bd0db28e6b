//! Limits for requests: how many are in progress, and how large and how slow a body may be.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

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

/// Limits the bytes of all bodies that a port holds. They count as they arrive, so a slow sender holds up no other.
pub struct BodyMemory(Semaphore);

impl BodyMemory {
    /// Allows so many bytes.
    pub const fn new(bytes: usize) -> Self {
        Self(Semaphore::const_new(bytes))
    }

    /// Like [`read_body`]. The body counts until the permit is dropped; `None` if it does not fit now.
    pub async fn read(
        &self,
        body: Incoming,
        max_bytes: usize,
        max_wait: Duration,
    ) -> Result<Option<(Vec<u8>, SemaphorePermit<'_>)>, BodyError> {
        let reading = async {
            let (mut body, mut held) =
                (Limited::new(body, max_bytes), self.0.try_acquire_many(0).ok().map(|it| (Vec::new(), it)));
            // The rest of a body that does not fit is read too, or its sender might not see the answer.
            while let Some(frame) = body.frame().await {
                let data = frame.map_err(|_| BodyError::TooLarge)?.into_data().unwrap_or_default();
                held = held.and_then(|(mut bytes, mut permit)| {
                    permit.merge(self.0.try_acquire_many(data.len() as u32).ok()?);
                    bytes.extend_from_slice(&data);
                    Some((bytes, permit))
                });
            }
            Ok(held)
        };
        tokio::time::timeout(max_wait, reading).await.map_err(|_| BodyError::TimedOut)?
    }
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
