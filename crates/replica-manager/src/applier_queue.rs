//! Decides what the applier does next: apply new metadata, or retry partitions that could not be opened.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApplierTask {
    /// Apply what is committed.
    Apply,
    /// Retry partitions that could not be opened.
    RetryUnopened,
}

/// Combines metadata changes with a retry timer that changes do not reset.
pub(crate) struct ApplierQueue<T> {
    changes: watch::Receiver<T>,
    retry_timer: Interval,
}

impl<T> ApplierQueue<T> {
    /// The first task is to apply metadata; retries come at the interval `every`.
    pub(crate) fn new(mut changes: watch::Receiver<T>, every: Duration) -> Self {
        changes.mark_changed();
        let mut retry_timer = interval(every);
        retry_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { changes, retry_timer }
    }

    /// The next task; `None` if there will be no more changes.
    pub(crate) async fn next(&mut self, has_unopened: bool) -> Option<ApplierTask> {
        tokio::select! {
            biased;
            // The timer comes first: a steady flow of changes would otherwise starve the retries.
            _ = self.retry_timer.tick(), if has_unopened => Some(ApplierTask::RetryUnopened),
            changed = self.changes.changed() => {
                changed.ok()?;
                self.changes.borrow_and_update();
                Some(ApplierTask::Apply)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unopened_partitions_are_retried_under_constant_changes() {
        let (change, changes) = watch::channel(0);
        let mut queue = ApplierQueue::new(changes, Duration::from_millis(5));
        let (mut applied, mut tried) = (0, 0);
        let work = async {
            while applied < 3 || tried < 3 {
                change.send_modify(|number| *number += 1);
                match queue.next(true).await.expect("there are always changes") {
                    ApplierTask::Apply => applied += 1,
                    ApplierTask::RetryUnopened => tried += 1,
                }
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), work).await.expect("the clock goes on");
    }

    #[tokio::test]
    async fn without_unopened_partitions_there_are_no_retries() {
        let (change, changes) = watch::channel(0);
        let mut queue = ApplierQueue::new(changes, Duration::from_nanos(1));
        for number in 0..100 {
            change.send_replace(number);
            assert_eq!(queue.next(false).await, Some(ApplierTask::Apply));
        }
        drop(change);
        assert_eq!(queue.next(false).await, None);
    }
}
