//! Starts threads and blocking work.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::OnceLock;
use std::thread::Builder;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::critical::Task;
use crate::simulation::{is_simulated, machine, wait_for};

/// Rust's default.
const STACK_BYTES: usize = 2 << 20;

/// A thread that was started.
#[derive(Debug)]
pub struct JoinHandle(Started);

#[derive(Debug)]
enum Started {
    Real(std::thread::JoinHandle<()>),
    Simulated(oneshot::Receiver<()>),
}

impl JoinHandle {
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            Started::Real(thread) => thread.is_finished(),
            Started::Simulated(end) => !end.is_empty(),
        }
    }

    /// Waits for its end, also by a panic. A simulated task goes on without that.
    pub fn join(self) {
        match (self.0, machine().filter(|it| it.may_wait())) {
            (Started::Real(thread), _) => drop(thread.join()),
            (Started::Simulated(end), Some(machine)) => drop(wait_for(machine, end)),
            (Started::Simulated(_), None) => {}
        }
    }
}

/// Starts a thread that tools list under `name`.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle> {
    spawn_with_stack(name, STACK_BYTES, Box::new(work))
}

pub fn spawn_with_stack(name: &str, bytes: usize, work: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle> {
    let Some(machine) = machine() else {
        let thread = Builder::new().name(name.to_owned()).stack_size(bytes).spawn(work)?;
        return Ok(JoinHandle(Started::Real(thread)));
    };
    let (ended, end) = oneshot::channel();
    let work = move || {
        work();
        let _ = ended.send(());
    };
    machine.spawn(name, Box::new(work));
    Ok(JoinHandle(Started::Simulated(end)))
}

/// Runs `work` on a thread with a runtime of its own, which calls `begin` first. A simulated node has only one runtime.
pub fn spawn_runtime(name: &str, begin: fn(), work: Task) -> io::Result<()> {
    if is_simulated() {
        tokio::spawn(work);
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let run = move || {
        begin();
        runtime.block_on(work);
        // The resolution of a name may hang; it is not waited for.
        runtime.shutdown_background();
    };
    spawn(name, run).map(drop)
}

/// Begins `work` on a thread of the current runtime that may block.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    spawn_blocking_on(&Handle::current(), work)
}

/// As [`spawn_blocking`], on a thread of another runtime.
pub fn spawn_blocking_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    spawn_boxed(runtime, Box::new(work))
}

/// Tokio's code for a task is compiled again for each type.
fn spawn_boxed<T: Send + 'static>(
    runtime: &Handle,
    work: Box<dyn FnOnce() -> T + Send>,
) -> tokio::task::JoinHandle<T> {
    let Some(machine) = machine() else { return runtime.spawn_blocking(work) };
    let (done, result) = oneshot::channel();
    machine.spawn("blocking", Box::new(move || drop(done.send(catch_unwind(AssertUnwindSafe(work))))));
    let result =
        async { result.await.expect("the work is not dropped").unwrap_or_else(|it| resume_unwind(it)) };
    tokio::spawn::<Task<T>>(Box::pin(result))
}

/// Calls `work` on up to `threads` threads at once, this one included. A simulated node has only this one.
pub fn on_several<T: Send>(threads: usize, work: impl Fn() -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        // At the limit of threads, fewer of them do the work.
        let start = |_| Builder::new().spawn_scoped(scope, &work).ok();
        let others = Vec::from_iter((1..threads).filter(|_| !is_simulated()).filter_map(start));
        let own = work();
        others.into_iter().map(|it| it.join().unwrap_or_else(|it| resume_unwind(it))).chain([own]).collect()
    })
}

/// The cores that this process may use.
pub fn cores() -> usize {
    static CORES: OnceLock<usize> = OnceLock::new();
    match is_simulated() {
        true => 2,
        false => *CORES.get_or_init(|| std::thread::available_parallelism().map_or(2, usize::from)),
    }
}
