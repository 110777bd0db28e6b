//! `request_percentage`: the time that requests of a client run, without the time that they wait. 100 is one thread.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use milena_host::Instant;

use crate::api::response::Started;
use crate::quotas::Quota;

/// Starts a request, and counts the time that it runs, now and later.
pub(crate) fn measured(quota: Quota, start: impl FnOnce() -> Started) -> Started {
    let quota = Arc::new(quota);
    let began = Instant::now();
    let started = start();
    count(&quota, began.elapsed());
    with_rest(started, quota)
}

fn with_rest(started: Started, quota: Arc<Quota>) -> Started {
    match started {
        Started::Done(outcome) => Started::Done(outcome),
        Started::Waiting(pending) => Started::Waiting(Box::pin(Timed { future: pending, quota })),
        Started::BlocksLater(gate) => Started::BlocksLater(Box::pin(async move {
            let opened = Timed { future: gate, quota: Arc::clone(&quota) }.await;
            with_rest(opened, quota)
        })),
    }
}

fn count(quota: &Quota, time: Duration) {
    quota.record(time.as_secs_f64() * 100.0);
}

/// A future whose running time counts.
struct Timed<F> {
    future: F,
    quota: Arc<Quota>,
}

impl<F: Future + Unpin> Future for Timed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let began = Instant::now();
        let polled = Pin::new(&mut self.future).poll(context);
        count(&self.quota, began.elapsed());
        polled
    }
}
