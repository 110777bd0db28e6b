//! CPU time in user and kernel mode, from the clocks that count nanoseconds.

/// Seconds that this process has used so far.
pub fn own_cpu_seconds() -> f64 {
    seconds_of(libc::CLOCK_PROCESS_CPUTIME_ID)
}

/// Seconds that the calling thread has used so far.
pub fn thread_cpu_seconds() -> f64 {
    seconds_of(libc::CLOCK_THREAD_CPUTIME_ID)
}

fn seconds_of(clock: libc::clockid_t) -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`.
    let code = unsafe { libc::clock_gettime(clock, &mut time) };
    assert_eq!(code, 0, "clock {clock} cannot be read");
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
