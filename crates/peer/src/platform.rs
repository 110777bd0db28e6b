//! What differs between operating systems: the clock of leases, and the priority of a thread.

use rustix::time::ClockId;

/// A clock that cannot be set and that continues while the machine is suspended.
#[cfg(target_os = "linux")]
pub(crate) const CLOCK_WITH_SUSPEND: ClockId = ClockId::Boottime;
/// On macOS the monotonic clock continues during sleep; `Instant` uses one that stops. Other systems do not compile
/// until their clock is chosen: with one that stops, a leader would keep its lease through a suspension.
#[cfg(target_os = "macos")]
pub(crate) const CLOCK_WITH_SUSPEND: ClockId = ClockId::Monotonic;

/// Changes the priority of the calling thread, if permitted.
pub(crate) fn set_thread_niceness(niceness: i32) {
    // On Linux "this process" is the calling thread. Elsewhere all threads would change, which favours none.
    if cfg!(target_os = "linux") {
        let _ = rustix::process::setpriority_process(None, niceness);
    }
}
