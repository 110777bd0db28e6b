//! Bounds the connections of the HTTP port so that idle ones cannot keep a probe out: a new connection replaces the one
//! that has been idle for longest.

use std::sync::{Arc, Mutex, Weak};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Most connections of one socket that are kept open.
pub(super) const KEPT: usize = 64;

/// The connections of one socket that have not been asked to close.
#[derive(Default)]
pub(super) struct Connections(Vec<Weak<Activity>>);

/// What one connection is doing.
pub(super) struct Activity {
    /// Whether a request is being answered, and since when that is so.
    state: Mutex<(bool, Instant)>,
    /// Cancelled when the connection must make room.
    pub(super) replaced: CancellationToken,
}

impl Connections {
    /// Counts a new connection until its activity is dropped.
    pub(super) fn admit(&mut self) -> Arc<Activity> {
        let mut open: Vec<_> = self.0.iter().filter_map(Weak::upgrade).collect();
        if open.len() >= KEPT {
            let first = (0..open.len()).min_by_key(|at| *open[*at].state.lock().unwrap());
            open.swap_remove(first.expect("there are connections")).replaced.cancel();
        }
        let new =
            Arc::new(Activity { state: Mutex::new((false, Instant::now())), replaced: Default::default() });
        self.0 = open.iter().chain([&new]).map(Arc::downgrade).collect();
        new
    }
}

impl Activity {
    pub(super) fn set_busy(&self, is_busy: bool) {
        *self.state.lock().unwrap() = (is_busy, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_connection_replaces_the_one_that_is_idle_for_longest() {
        let (mut connections, mut open) = (Connections::default(), Vec::new());
        for _ in 0..KEPT {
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
