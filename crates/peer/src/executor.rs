//! Gives the tasks of HTTP/2 to the scheduler, so that they run on the thread of the requests that they carry.

use tokio::runtime::Handle;

#[derive(Clone, Copy)]
pub(crate) struct Executor;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, work: F) {
        milena_scheduler::spawn(&Handle::current(), Box::pin(work));
    }
}
