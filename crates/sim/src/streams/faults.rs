//! Faults of the group.

use milena_group::Event;

use super::thread::StreamThread;
use super::{INPUTS, StreamsWorld};
use crate::frame::Framed;

const MOST_THREADS: usize = 7;
const PROCESSES: usize = 3;

impl StreamsWorld {
    pub(super) fn inject_fault(&mut self) {
        let (now, at) = (self.now.monotonic_ms, self.random.below(self.threads.len()));
        let (restarts, standbys) = (self.random.per_mille(500), self.random.below(3) as u32);
        match self.random.below(1_000) {
            0..10 if self.threads.len() < MOST_THREADS && self.happens("a thread starts") => {
                self.start_thread(None)
            }
            10..20 if self.happens("a thread leaves") => self.end_thread(at, true, restarts),
            20 if self.happens("a thread crashes") => self.end_thread(at, false, restarts),
            21 if self.happens("a thread hangs") => {
                self.threads[at].hangs_until = now + self.random.range(0, 16_000)
            }
            22 if restarts && self.happens("a thread asks for a shutdown") => {
                self.threads[at].requests_shutdown = true
            }
            23 if self.happens("all topics are made again") => self.make_source_again(),
            24 if self.happens("the changelog is deleted") => self.change_catalog(|it| it.topics.truncate(2)),
            25..28 if self.happens("the number of standbys changes") => {
                self.change_catalog(|it| it.streams.standby_replicas = standbys)
            }
            28..31 if self.happens("another broker coordinates") => self.fail_over(),
            31..39 if self.happens("the log stalls") => {
                self.log_stalls_until = now + self.random.range(0, 1_000)
            }
            39..60 if !self.frame.proposed.is_empty() && self.happens("proposals time out") => {
                self.time_out()
            }
            _ => {}
        }
    }

    fn happens(&mut self, what: &str) -> bool {
        self.outcome.incidents.happens(|| format!("{:>8.3} s {what}", self.now.monotonic_ms as f64 / 1e3))
    }

    /// A static member may return in another process.
    pub(super) fn start_thread(&mut self, instance: Option<String>) {
        let number = self.next_request().0;
        let instance = instance.or_else(|| self.random.per_mille(200).then(|| format!("i{number}")));
        self.threads.push(StreamThread::new(
            format!("m{number}"),
            self.random.below(PROCESSES) as u32,
            instance,
        ));
    }

    pub(super) fn end_thread(&mut self, at: usize, says_so: bool, restarts: bool) {
        let thread = self.threads.remove(at);
        if says_so {
            let request = self.next_request();
            self.step(thread.leave(request));
        }
        if restarts || self.threads.is_empty() {
            self.start_thread(thread.instance);
        }
    }

    pub(super) fn make_source_again(&mut self) {
        self.change_catalog(|it| it.topics.clear());
        let partitions = self.random.range(1, 7) as i32;
        self.create_topic(INPUTS[0].1, partitions);
    }

    /// The new coordinator has for a moment the metadata before the last change.
    pub(super) fn fail_over(&mut self) {
        self.replace_coordinator();
        self.step(Event::CatalogChanged(self.older_catalog.clone().into()));
        self.catalog_due = Some(self.now.monotonic_ms + self.random.range(0, 1_500));
    }
}
