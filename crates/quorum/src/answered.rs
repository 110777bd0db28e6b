//! Calls to the consensus core, which may end before it answers.

use crate::types::Raft;
use std::time::Duration;

/// How long after the end of the core an answer may still arrive: the state machine may be applying its last batch.
const LATE: Duration = Duration::from_secs(1);

/// Waits until the core has ended.
pub(crate) async fn ended(raft: &Raft) {
    // The core owns the sender. Its metrics would wake the caller at every heartbeat.
    let mut votes = raft.watch_vote_progress();
    while votes.changed().await.is_ok() {}
}

/// The answer to `call`, a request to the core, or `None` if the core ends without answering.
///
/// A request that arrives while the core ends can be left in the core's channel: accepted before the channel was
/// closed, and queued after it was drained. Such a request is neither answered nor dropped as long as a handle of the
/// group exists. A caller that waited for the answer alone would wait forever.
pub(crate) async fn unless_ended<T>(raft: &Raft, call: impl Future<Output = T>) -> Option<T> {
    let mut call = std::pin::pin!(call);
    tokio::select! {
        biased;
        answer = &mut call => Some(answer),
        () = ended(raft) => tokio::time::timeout(LATE, call).await.ok(),
    }
}
