//! The tasks and threads that a node needs: a panic in one of them ends the process.
//!
//! A node that has lost one of them would still send heartbeats, and so keep leaderships that it cannot serve. It makes
//! no controlled shutdown, which needs those tasks and would mark half-changed logs as clean. The cluster sees a killed
//! node.
//!
//! The work for one client is not critical, or a single request could stop one broker after the other.

use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The code of a Rust program whose main thread has panicked.
const EXIT_CODE: i32 = 101;

/// How many [`ExitOnPanic`] exist.
static RUNNING_NODES: AtomicUsize = AtomicUsize::new(0);

/// Work that is ready to be spawned. It is boxed because tokio's code for a task is compiled again for each type.
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Held by a running node. Without one a panic unwinds as usual, so that tests and the simulator can report it.
#[derive(Debug)]
pub struct ExitOnPanic(());

impl ExitOnPanic {
    /// A panic in critical work ends the process until the result is dropped.
    pub fn enable() -> Self {
        RUNNING_NODES.fetch_add(1, Ordering::SeqCst);
        Self(())
    }
}

impl Drop for ExitOnPanic {
    fn drop(&mut self) {
        RUNNING_NODES.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A task that the node needs. Operators see `name` if it panics.
pub fn task<T: 'static>(name: &'static str, work: impl Future<Output = T> + Send + 'static) -> Task<T> {
    boxed_task(name, Box::pin(work))
}

/// As [`task`], for the work of a thread.
pub fn thread<T>(name: &'static str, work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || run(name, work)
}

fn boxed_task<T: 'static>(name: &'static str, mut work: Task<T>) -> Task<T> {
    Box::pin(std::future::poll_fn(move |context| run(name, || work.as_mut().poll(context))))
}

fn run<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        if RUNNING_NODES.load(Ordering::SeqCst) > 0 {
            exit(name);
        }
        resume_unwind(panic)
    })
}

fn exit(name: &str) -> ! {
    let reason = format!("the task `{name}` has panicked");
    // Standard error has the panic's own message, and no log filter hides it.
    let _ = writeln!(std::io::stderr(), "{reason}: start the node again, and report this bug");
    let _ = catch_unwind(|| tracing::error!(reason, "the node has failed and stops"));
    std::process::exit(EXIT_CODE)
}
