//! The clocks besides [`Instant`](crate::Instant).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::simulation::machine;

#[cfg(target_os = "linux")]
const CLOCK_WITH_SUSPEND: ClockId = ClockId::Boottime;
/// On macOS the monotonic clock continues during sleep; `Instant` uses one that stops. Other systems do not compile
/// until their clock is chosen: with one that stops, a leader would keep its lease through a suspension.
#[cfg(target_os = "macos")]
const CLOCK_WITH_SUSPEND: ClockId = ClockId::Monotonic;

/// This machine's time, right or wrong.
#[inline]
pub fn wall() -> SystemTime {
    machine().map_or_else(SystemTime::now, |it| it.wall_clock())
}

/// [`wall`] in milliseconds since 1970.
#[inline]
pub fn unix_ms() -> i64 {
    wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// The clock for leases: it continues while the machine is suspended, and cannot be set.
#[inline]
pub fn since_boot() -> Duration {
    if let Some(machine) = machine() {
        return machine.since_boot();
    }
    let now = clock_gettime(CLOCK_WITH_SUSPEND);
    Duration::new(now.tv_sec.max(0) as u64, now.tv_nsec.max(0) as u32)
}
