//! Flushes a replica for those who wait for it, as leader and as follower. The replicas of a data directory flush at the
//! same time, so that the file system can serve them with one write of its journal.

use std::sync::Arc;

use milena_replica::Appended;
use milena_server_common::task;
use milena_wire::ErrorCode;
use tracing::error;

use super::{Replica, State};

/// Most flushes under way in one data directory. Each takes a thread.
pub(crate) const CONCURRENT_FLUSHES: usize = 32;

impl Replica {
    /// Waits until a batch is flushed. Requests that arrive during a flush share the next one.
    pub async fn flushed(&self, appended: &Appended) -> ErrorCode {
        let is_flushed = |state: &State| state.is_flushed_to(appended.end);
        match self.flush_unless(is_flushed).await {
            // The batch was truncated meanwhile.
            ErrorCode::None if self.with(|state| is_flushed(state)) == Some(false) => {
                ErrorCode::NotLeaderOrFollower
            }
            code => code,
        }
    }

    /// Flushes everything; false if that has failed.
    pub(crate) async fn flush(&self) -> bool {
        self.flush_unless(|_| false).await == ErrorCode::None
    }

    /// Flushes what the high watermark waits for, if no request does: its client has left, or another leader wrote it.
    pub(crate) fn flush_if_owed(self: &Arc<Self>) {
        if self.config.load().flush_messages() == 1 && self.flushing.try_lock().is_ok() {
            let this = Arc::clone(self);
            let flush =
                async move { _ = this.flush_unless(|state| state.is_flushed_to(state.log_end())).await };
            tokio::spawn(task::critical("ISR updater", flush));
        }
    }

    async fn flush_unless(&self, is_flushed: impl Fn(&State) -> bool) -> ErrorCode {
        let is_flushed = || {
            let noted = self.change(|state| {
                state.note_flush();
                is_flushed(state)
            });
            noted == Some(true)
        };
        // A batch that is flushed must not wait for the flush of a later one.
        if is_flushed() {
            return ErrorCode::None;
        }
        let _flushing = self.flushing.lock().await;
        if is_flushed() {
            return ErrorCode::None;
        }
        let turn = self.flush_turns.load_full().acquire_owned().await;
        let code = match self.with(|state| (state.log().needs_flush(), state.begin_flush())) {
            Some((_, Some(flush))) => {
                let run = move || {
                    let _turn = turn;
                    flush.run().inspect_err(|error| error!(%error, "flush failed")).ok()
                };
                task::blocking(run).await.flatten().map_or(ErrorCode::KafkaStorageError, |_| ErrorCode::None)
            }
            // The flush by the periodic task has just finished.
            Some((false, None)) => ErrorCode::None,
            Some((true, None)) => ErrorCode::KafkaStorageError,
            None => ErrorCode::NotLeaderOrFollower,
        };
        self.change(State::note_flush);
        code
    }
}
