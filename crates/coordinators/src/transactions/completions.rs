//! Notifications from the state machine: transactions whose markers must be sent, and completed transactions.
//!
//! The state machine sends them on every broker; only the coordinator's tasks receive them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

/// Transactional ids whose markers must be sent; filled by the state machine, emptied by the marker sender.
#[derive(Default)]
pub struct DueMarkers {
    /// `None` while this broker is not the coordinator; each id is listed once.
    ids: Mutex<Option<BTreeSet<String>>>,
    filled: Notify,
}

impl DueMarkers {
    /// Adds the id of a decided transaction.
    pub(crate) fn push(&self, id: &str) {
        if let Some(ids) = self.ids.lock().unwrap().as_mut() {
            ids.insert(id.to_owned());
            self.filled.notify_one();
        }
    }

    /// Starts collecting. The caller must look up afterwards which markers were due before.
    pub(crate) fn open(&self) {
        *self.ids.lock().unwrap() = Some(BTreeSet::new());
    }

    /// Stops collecting.
    pub(crate) fn close(&self) {
        *self.ids.lock().unwrap() = None;
    }

    /// Waits for ids and returns them.
    pub(crate) async fn take(&self) -> BTreeSet<String> {
        loop {
            let taken = self.ids.lock().unwrap().as_mut().map(std::mem::take);
            match taken {
                Some(taken) if !taken.is_empty() => return taken,
                _ => self.filled.notified().await,
            }
        }
    }
}

/// Requests that wait for the previous transaction of their transactional id to complete.
///
/// They wait only until the completion has been proposed: a later proposal follows it in the log, and is refused if the
/// completion is missing. So a transaction need not wait until the end of the previous one is flushed.
#[derive(Clone, Default)]
pub struct Completions(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    requests: HashMap<String, Vec<oneshot::Sender<()>>>,
    /// Ids whose completion has been proposed; at most as many as there are transactions with outstanding markers.
    proposed: HashSet<String>,
}

impl Completions {
    /// The current transaction of this id is complete, or the id was removed.
    pub(crate) fn completed(&self, id: &str) {
        let waiting = self.0.lock().unwrap().requests.remove(id);
        wake(waiting.into_iter().flatten());
    }

    /// Any transaction may be complete: all requests check again.
    pub(crate) fn all_completed(&self) {
        let waiting = std::mem::take(&mut self.0.lock().unwrap().requests);
        wake(waiting.into_values().flatten());
    }

    /// Marks the completion of this id's transaction as proposed until the returned guard is dropped.
    pub(crate) fn proposed(&self, id: &str) -> Proposed {
        let waiting = {
            let mut waiting = self.0.lock().unwrap();
            waiting.proposed.insert(id.to_owned());
            waiting.requests.remove(id)
        };
        wake(waiting.into_iter().flatten());
        Proposed { waiting: self.clone(), id: id.to_owned() }
    }

    /// Whether the completion of this id's transaction has been proposed.
    pub(crate) fn is_proposed(&self, id: &str) -> bool {
        self.0.lock().unwrap().proposed.contains(id)
    }

    /// Waits until the transaction of this id is complete, at most for `max_wait`. `is_incomplete` is checked after the
    /// registration, as the transaction may have completed before.
    pub(crate) async fn wait(&self, id: &str, max_wait: Duration, is_incomplete: impl FnOnce() -> bool) {
        let (done, completed) = oneshot::channel();
        {
            let mut waiting = self.0.lock().unwrap();
            let of_id = waiting.requests.entry(id.to_owned()).or_default();
            of_id.retain(|waiting| !waiting.is_closed());
            of_id.push(done);
        }
        let _forget = Forget { waiting: self, id };
        if is_incomplete() {
            // An error also means that the transaction is complete.
            let _ = tokio::time::timeout(max_wait, completed).await;
        }
    }

    fn forget_closed(&self, id: &str) {
        let mut waiting = self.0.lock().unwrap();
        if let Some(of_id) = waiting.requests.get_mut(id) {
            of_id.retain(|waiting| !waiting.is_closed());
            if of_id.is_empty() {
                waiting.requests.remove(id);
            }
        }
    }
}

fn wake(waiting: impl Iterator<Item = oneshot::Sender<()>>) {
    for waiting in waiting {
        // The request may have timed out.
        let _ = waiting.send(());
    }
}

/// Guard for a proposed completion.
pub(crate) struct Proposed {
    waiting: Completions,
    id: String,
}

impl Drop for Proposed {
    fn drop(&mut self) {
        self.waiting.0.lock().unwrap().proposed.remove(&self.id);
    }
}

/// Removes a request that has timed out or whose client disconnected.
struct Forget<'a> {
    waiting: &'a Completions,
    id: &'a str,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.waiting.forget_closed(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    /// Starts a request that waits for the transaction of `a`.
    async fn waiter(completions: &Completions) -> tokio::task::JoinHandle<()> {
        let completions = completions.clone();
        let waiting = tokio::spawn(async move { completions.wait("a", LONG, || true).await });
        tokio::task::yield_now().await;
        waiting
    }

    #[tokio::test]
    async fn what_is_due_is_taken_once() {
        let due = DueMarkers::default();
        due.push("before");
        due.open();
        due.push("a");
        due.push("b");
        due.push("a");
        assert_eq!(due.take().await, BTreeSet::from(["a".to_owned(), "b".to_owned()]));
        due.push("c");
        assert_eq!(due.take().await, BTreeSet::from(["c".to_owned()]));
    }

    #[tokio::test]
    async fn waiters_are_woken_by_completion_and_leave_nothing_behind() {
        let completions = Completions::default();
        let waiting = waiter(&completions).await;
        assert_eq!(completions.0.lock().unwrap().requests.len(), 1);
        completions.completed("a");
        waiting.await.unwrap();
        // A completed transaction is not waited for; an incomplete one no longer than `max_wait`.
        completions.wait("a", LONG, || false).await;
        completions.wait("a", Duration::from_millis(5), || true).await;
        assert!(completions.0.lock().unwrap().requests.is_empty());
    }

    #[tokio::test]
    async fn a_completion_that_is_proposed_is_not_waited_for() {
        let completions = Completions::default();
        let waiting = waiter(&completions).await;
        let proposed = completions.proposed("a");
        waiting.await.unwrap();
        assert!(completions.is_proposed("a") && !completions.is_proposed("b"));
        drop(proposed);
        assert!(!completions.is_proposed("a"), "it is in the log, or was refused");
    }
}
