//! Detects members that receive appends without answering them.
//!
//! A process whose disk hangs is alive: it accepts connections, but stores nothing. openraft keeps every entry that is
//! being sent to a member, so the leader's log would grow for as long as that lasts. When the stream ends, openraft
//! treats the member as one that is behind, and sends it a snapshot when it is back.

use crate::network::Unreachable;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use milena_state::NodeId;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Longest time for the answer to an append: longer than a flush on a disk that still works.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Since when a stream of appends waits for an answer. Clones share the time.
#[derive(Clone, Default)]
pub(crate) struct Overdue {
    since: Arc<Mutex<Option<Instant>>>,
}

impl Overdue {
    /// A request was sent.
    pub(crate) fn asked(&self) {
        self.since.lock().unwrap().get_or_insert_with(Instant::now);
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
                if let Ok(answer) = timeout(TIMEOUT, answers.next()).await {
                    *overdue.since.lock().unwrap() = None;
                    return Some((answer?, Some((overdue, answers))));
                }
                if overdue.since.lock().unwrap().is_some_and(|since| since.elapsed() >= TIMEOUT) {
                    let reason = format!("no answer to an append for {} s", TIMEOUT.as_secs());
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

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_when_an_append_is_not_answered_and_not_when_there_is_none() {
        let overdue = Overdue::default();
        let answers = stream::iter([Ok(1)]).chain(stream::pending()).boxed();
        let mut watched = overdue.clone().watch(NodeId(2), answers).boxed();
        overdue.asked();
        assert_eq!(watched.next().await, Some(Ok(1)));
        assert!(timeout(TIMEOUT * 5, watched.next()).await.is_err(), "nothing was asked");
        overdue.asked();
        let began = Instant::now();
        assert!(matches!(watched.next().await, Some(Err(Unreachable { node: NodeId(2), .. }))));
        assert!((TIMEOUT..=TIMEOUT * 2).contains(&began.elapsed()));
        assert_eq!(watched.next().await, None);
    }
}
