//! The bytes of a replica that its retention keeps, record by record. Budgets count these.

use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_host::Instant;
use milena_log::{Error, RecordTime, TimeSearch};
use milena_records::Offset;
use milena_server_common::clock;
use tracing::warn;

use super::{Replica, State};

/// The last search for expired records in one replica.
#[derive(Debug, Clone, Copy)]
pub struct Expiry {
    basis: Basis,
    searched_at: Instant,
    bytes: u64,
}

/// A search is repeated at once when one of these changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Basis {
    retention_ms: i64,
    retention_bytes: i64,
    local_retention_bytes: i64,
    log_start: Offset,
    removals: u64,
}

impl Basis {
    fn of(state: &mut State) -> Self {
        let kept = state.total_retention();
        let (log_start, removals) = (state.log_start(), state.log().removals());
        let local_retention_bytes = state.config().local_retention().bytes;
        Self {
            retention_ms: kept.ms,
            retention_bytes: kept.bytes,
            local_retention_bytes,
            log_start,
            removals,
        }
    }
}

impl Replica {
    /// The bytes on disk without deleted and expired records. It may read files, and close the active segment.
    ///
    /// The `last` search holds for `interval`. What is written meanwhile counts in full.
    pub fn retained_bytes(&self, last: &mut Option<Expiry>, interval: Duration) -> u64 {
        let Some(basis) = self.with(Basis::of) else { return 0 };
        let current = last.filter(|it| it.basis == basis && it.searched_at.elapsed() < interval);
        let expiry = last.insert(current.unwrap_or_else(|| {
            let found = self.release_expired(basis);
            let bytes = found.inspect_err(|error| warn!(%error, "expired records still count")).unwrap_or(0);
            Expiry { basis, searched_at: Instant::now(), bytes }
        }));
        self.size_bytes().saturating_sub(expiry.bytes)
    }

    fn release_expired(&self, basis: Basis) -> Result<u64, Error> {
        let now_ms = self.time_for_limit(clock::for_ages(), basis.retention_ms);
        let mut young = basis.log_start;
        if basis.retention_ms >= 0 {
            let since_ms = now_ms.saturating_sub(basis.retention_ms).max(0);
            let end = self.with(|state| state.log().first_untimed_since(since_ms).unwrap_or(state.log_end()));
            let search = |at| self.with(|state| state.log().time_search(RecordTime::Since(since_ms), at));
            let found = TimeSearch::run(|at| search(at).unwrap_or(Ok(None)))?;
            young = found.map(|it| it.offset).into_iter().chain(end).min().unwrap_or(young).max(young);
        }
        self.touched.store(true, Ordering::Relaxed);
        self.slowly(|| self.with(|state| state.release_expired(young, now_ms))).unwrap_or(Ok(0))
    }
}
