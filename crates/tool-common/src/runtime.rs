//! The runtime of a tool.

/// Runs a tool's work on this thread. Tools wait for one broker at a time, so more threads would only slow their start.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime on this thread needs nothing but memory and a descriptor").block_on(future)
}
