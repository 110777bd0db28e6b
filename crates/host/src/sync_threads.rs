//! The threads that wait for syncs. The one that was idle last gets the next job, so those that a stall has added end
//! again under any load. Tokio's threads for blocking work take turns, and a steady stream of jobs keeps them all.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SendError, Sender, channel};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::critical;
use crate::simulation::machine;

type Job = Box<dyn FnOnce() + Send>;

static THREADS: Threads = Threads { idle: Mutex::new(Vec::new()), keep_idle: Duration::from_secs(10) };

/// Begins `work` at once. The callers bound how many jobs they have under way. A panic stops the node.
pub fn spawn(name: &'static str, work: impl FnOnce() + Send + 'static) {
    if let Some(machine) = machine() {
        return machine.spawn(name, Box::new(work));
    }
    let runtime = Handle::try_current().ok();
    THREADS.spawn(Box::new(move || {
        let _context = runtime.as_ref().map(Handle::enter);
        critical::thread(name, work)();
    }));
}

/// As [`spawn`], with a result; `None` if the work was dropped.
pub async fn run<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (done, result) = oneshot::channel();
    spawn(name, move || drop(done.send(work())));
    result.await.ok()
}

struct Threads {
    idle: Mutex<Vec<(ThreadId, Sender<Job>)>>,
    /// How long a thread waits for another job.
    keep_idle: Duration,
}

impl Threads {
    fn spawn(&'static self, job: Job) {
        let idle = self.idle.lock().unwrap().pop();
        let jobs = idle.map_or_else(|| self.start(), |(_, jobs)| jobs);
        // The process is at its limit of threads.
        if let Err(SendError(job)) = jobs.send(job) {
            match Handle::try_current() {
                Ok(runtime) => drop(runtime.spawn_blocking(job)),
                Err(_) => job(),
            }
        }
    }

    fn start(&'static self) -> Sender<Job> {
        let (sender, jobs) = channel();
        let own = sender.clone();
        let _ = thread::Builder::new().name("sync".to_owned()).spawn(move || self.work(&own, &jobs));
        sender
    }

    fn work(&self, own: &Sender<Job>, jobs: &Receiver<Job>) {
        let id = thread::current().id();
        loop {
            if let Ok(job) = jobs.recv_timeout(self.keep_idle) {
                job();
                self.idle.lock().unwrap().push((id, own.clone()));
            // Unless it is listed, a job is on its way.
            } else if self.idle.lock().unwrap().extract_if(.., |it| it.0 == id).count() > 0 {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};
    use std::time::Instant;

    use super::*;

    #[test]
    fn threads_of_a_stall_end_while_jobs_keep_coming() {
        static THREADS: Threads =
            Threads { idle: Mutex::new(Vec::new()), keep_idle: Duration::from_millis(200) };
        let (began, stall) = (Instant::now(), Arc::new(Barrier::new(21)));
        for stall in std::iter::repeat_n(Arc::clone(&stall), 20) {
            THREADS.spawn(Box::new(move || _ = stall.wait()));
        }
        stall.wait();
        while began.elapsed() < THREADS.keep_idle || THREADS.idle.lock().unwrap().len() > 3 {
            assert!(began.elapsed() < Duration::from_secs(60), "the threads stay");
            let (done, is_done) = channel();
            THREADS.spawn(Box::new(move || done.send(()).unwrap()));
            is_done.recv().unwrap();
            thread::sleep(Duration::from_millis(1));
        }
    }
}
