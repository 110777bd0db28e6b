//! What differs between operating systems: the priority of a thread.

/// Changes the priority of the calling thread, if permitted.
pub(crate) fn set_thread_niceness(niceness: i32) {
    // On Linux "this process" is the calling thread. Elsewhere all threads would change, which favours none.
    if cfg!(target_os = "linux") && !milena_host::is_simulated() {
        let _ = rustix::process::setpriority_process(None, niceness);
    }
}
