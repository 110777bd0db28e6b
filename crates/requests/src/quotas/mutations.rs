//! `controller_mutation_rate`: partitions that a client creates and deletes (KIP-599).
//!
//! A change is allowed while the client is within its quota, however many partitions it is about. Clients that do not know
//! the error for a refused change are served, and wait afterwards.

use std::time::Duration;

use milena_cluster::Explained;
use milena_wire::ErrorCode;

use crate::quotas::Quota;

/// The quota of the client that sent a request.
pub(crate) struct MutationQuota {
    quota: Option<Quota>,
    refuses: bool,
    wait: Duration,
}

impl MutationQuota {
    /// `refuses` changes once the quota is used up, if the client knows the error.
    pub(crate) fn new(quota: Option<Quota>, refuses: bool) -> Self {
        Self { quota, refuses, wait: Duration::ZERO }
    }

    /// Whether there is a quota at all.
    pub(crate) fn is_limited(&self) -> bool {
        self.quota.is_some()
    }

    /// Counts a change of so many partitions. Returns whether it is allowed.
    pub(crate) fn allows(&mut self, partitions: usize) -> bool {
        let Some(quota) = &self.quota else { return true };
        if self.refuses {
            if self.wait.is_zero() {
                self.wait = quota.wait();
            }
            if !self.wait.is_zero() {
                return false;
            }
            quota.record(partitions as f64);
        } else {
            self.wait = quota.spend(partitions as f64);
        }
        true
    }

    /// How long the client must wait.
    pub(crate) fn wait(&self) -> Duration {
        self.wait
    }

    /// As [`Self::wait`], for the field of a response.
    pub(crate) fn throttle_time_ms(&self) -> i32 {
        self.wait.as_millis() as i32
    }
}

/// The error for a change that is not allowed yet.
pub(crate) fn refusal() -> Explained {
    let code = ErrorCode::ThrottlingQuotaExceeded;
    Explained::new(code, code.message())
}
