//! The clock for leases: it continues while the machine is suspended, and cannot be changed.

use crate::platform;
use rustix::time::clock_gettime;
use std::time::Duration;

/// Time since the machine started, including suspended time.
pub fn boottime() -> Duration {
    let now = clock_gettime(platform::CLOCK_WITH_SUSPEND);
    Duration::new(now.tv_sec.max(0) as u64, now.tv_nsec.max(0) as u32)
}
