//! Bounds the connections of a port so that idle ones cannot keep a probe out: a new connection replaces the one
//! that has been idle for longest.

use std::sync::{Arc, Mutex, Weak};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The connections of one socket that have not been asked to close.
pub(crate) struct Connections {
    open: Vec<Weak<Activity>>,
    limit: usize,
}

/// What one connection is doing.
pub(crate) struct Activity {
    /// Whether a request is being answered, and since when that is so.
    state: Mutex<(bool, Instant)>,
    /// Cancelled when the connection must close for a new one.
    pub(crate) replaced: CancellationToken,
}

impl Connections {
    /// Keeps at most `limit` connections open.
    pub(crate) fn new(limit: usize) -> Self {
        Self { open: Vec::new(), limit }
    }

    /// Counts a new connection until its activity is dropped.
    pub(crate) fn admit(&mut self) -> Arc<Activity> {
        let mut open: Vec<_> = self.open.iter().filter_map(Weak::upgrade).collect();
        if open.len() >= self.limit {
            let first = (0..open.len()).min_by_key(|at| *open[*at].state.lock().unwrap());
            open.swap_remove(first.expect("there are connections")).replaced.cancel();
        }
        let new =
            Arc::new(Activity { state: Mutex::new((false, Instant::now())), replaced: Default::default() });
        self.open = open.iter().chain([&new]).map(Arc::downgrade).collect();
        new
    }
}

impl Activity {
    pub(crate) fn set_busy(&self, is_busy: bool) {
        *self.state.lock().unwrap() = (is_busy, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_connection_replaces_the_one_that_is_idle_for_longest() {
        let (mut connections, mut open) = (Connections::new(4), Vec::new());
        for _ in 0..4 {
            open.push(connections.admit());
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        let replaced = |open: &[Arc<Activity>]| -> Vec<usize> {
            (0..open.len()).filter(|at| open[*at].replaced.is_cancelled()).collect()
        };
        assert_eq!(replaced(&open), [0; 0]);
        open[0].set_busy(true);
        open[1].set_busy(false);
        open.push(connections.admit());
        assert_eq!(replaced(&open), [2]);
        // A connection that has ended leaves room.
        open.pop();
        open.push(connections.admit());
        assert_eq!(replaced(&open), [2]);
    }
}
