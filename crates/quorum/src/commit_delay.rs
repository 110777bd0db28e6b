//! Delays appends that only tell a member of a commit. The next entries tell it too, which halves the messages of a busy
//! group.

use crate::message::AppendRequest;
use futures_util::stream::{self, BoxStream, StreamExt};
use std::time::Duration;
use tokio::time::timeout;

const DELAY: Duration = Duration::from_millis(20);

/// Leaves out each request without entries that another one follows in time. openraft matches answers by their log ids,
/// and does not count them.
pub(crate) fn delay_commits(
    requests: BoxStream<'static, AppendRequest>,
) -> BoxStream<'static, AppendRequest> {
    let delayed = stream::unfold(requests.fuse(), |mut requests| async move {
        let mut request = requests.next().await?;
        while request.entries.is_empty()
            && let Ok(Some(next)) = timeout(DELAY, requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    });
    delayed.fuse().boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn entries_never_wait_and_a_commit_is_sent_with_them_or_after_the_delay() {
        // The pause before each request, and its entries.
        let requests =
            stream::iter([(0, 1), (1, 0), (5, 2), (1, 0), (100, 3), (1, 0)]).then(|(ms, count)| async move {
                sleep(Duration::from_millis(ms)).await;
                AppendRequest { entries: vec![Default::default(); count], ..AppendRequest::default() }
            });
        let began = Instant::now();
        let sent = delay_commits(requests.boxed()).map(|it| (began.elapsed().as_millis(), it.entries.len()));
        assert_eq!(sent.collect::<Vec<_>>().await, [(0, 1), (6, 2), (27, 0), (107, 3), (108, 0)]);
    }
}
