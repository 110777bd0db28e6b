//! Detects members that receive appends without answering them.
//!
//! A process whose disk hangs is alive: it accepts connections, but stores nothing. openraft keeps every entry that is
//! being sent to a member, so the leader's log would grow for as long as that lasts. When the stream ends, openraft
//! treats the member as one that is behind, and sends it a snapshot when it is back.

use crate::network::Unreachable;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use milena_state_machine::NodeId;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Longer than a flush on a disk that still works.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes per second of a link that still works. The network itself ends a connection whose bytes do not advance.
const SLOWEST_LINK: f64 = 16_384.0;

/// When the unanswered requests of a stream of appends have surely arrived, the oldest first. Clones share the times.
#[derive(Clone, Default)]
pub(crate) struct Overdue {
    sent: Arc<Mutex<VecDeque<Instant>>>,
}

impl Overdue {
    /// Passes the requests on. Their end counts as one more, which the member answers by ending its stream.
    pub(crate) fn count<S: Stream + Unpin>(
        &self,
        mut requests: S,
        bytes: fn(&S::Item) -> usize,
    ) -> impl Stream<Item = S::Item> + use<S> {
        let sent = Arc::clone(&self.sent);
        stream::poll_fn(move |context| {
            let next = requests.poll_next_unpin(context);
            if let Poll::Ready(request) = &next {
                let under_way =
                    Duration::from_secs_f64(request.as_ref().map_or(0, bytes) as f64 / SLOWEST_LINK);
                sent.lock().unwrap().push_back(Instant::now() + under_way);
            }
            next
        })
    }

    /// Passes the answers on, and ends with an error when an answer is overdue.
    pub(crate) fn watch<T: Send + 'static>(
        self,
        node: NodeId,
        answers: BoxStream<'static, Result<T, Unreachable>>,
    ) -> impl Stream<Item = Result<T, Unreachable>> + Send + 'static {
        stream::unfold(Some((self, answers)), move |watched| async move {
            let (overdue, mut answers) = watched?;
            loop {
                if let Ok(answer) = timeout(FLUSH_TIMEOUT, answers.next()).await {
                    overdue.sent.lock().unwrap().pop_front();
                    return Some((answer?, Some((overdue, answers))));
                }
                if overdue.sent.lock().unwrap().front().is_some_and(|at| at.elapsed() >= FLUSH_TIMEOUT) {
                    let reason = format!("no answer to an append for {} s", FLUSH_TIMEOUT.as_secs());
                    tracing::warn!(%node, reason, "member of a Raft group does not answer appends");
                    return Some((Err(Unreachable { node, reason }), None));
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_when_an_append_is_not_answered_and_not_when_there_is_none() {
        // One request is answered. Behind it comes nothing, a second request, or the end of the requests.
        for (rest, is_overdue) in [
            (stream::pending().boxed(), false),
            (stream::iter([2]).chain(stream::pending()).boxed(), true),
            (stream::empty().boxed(), true),
        ] {
            let overdue = Overdue::default();
            overdue.count(stream::iter([1]).chain(rest), |_| 0).count().now_or_never();
            let answers = stream::iter([Ok(1)]).chain(stream::pending()).boxed();
            let mut watched = overdue.watch(NodeId(2), answers).boxed();
            assert_eq!(watched.next().await, Some(Ok(1)));
            let began = Instant::now();
            let next = timeout(FLUSH_TIMEOUT * 5, watched.next()).await;
            if !is_overdue {
                assert!(next.is_err(), "nothing was asked");
                continue;
            }
            assert!(matches!(next, Ok(Some(Err(Unreachable { node: NodeId(2), .. })))));
            assert!((FLUSH_TIMEOUT..=FLUSH_TIMEOUT * 2).contains(&began.elapsed()));
            assert_eq!(watched.next().await, None);
        }
    }
}
