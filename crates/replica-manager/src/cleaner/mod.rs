//! The log cleaner: keeps only the newest record of each key in compacted topics.
//!
//! It has its own threads, apart from the runtimes that serve clients and the quorum, since a cleaning reads and writes
//! for seconds. The threads hold a partition's lock only to survey it and to swap in a cleaned group of segments. A
//! partition that cannot be cleaned is logged, counted, and skipped until the next start; the threads continue. Leaders
//! and followers clean their own logs.

mod choice;
mod meters;
mod run;
mod throttle;

use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_host::thread::{self, JoinHandle};
use milena_host::waiting::Condvar;
use milena_log::CleaningError;
use milena_server_common::clock;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use tracing::{error, info, warn};

use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;

use choice::Candidate;
use throttle::Throttle;

pub use meters::CleanerMeters;

/// Most threads, whatever `log.cleaner.threads` says.
const MOST_THREADS: usize = 64;

/// The log cleaner, shared by its threads.
pub struct LogCleaner {
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) data_dirs: Arc<DataDirs>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) meters: Arc<CleanerMeters>,
    throttle: Throttle,
    state: Mutex<CleanerState>,
    woken: Condvar,
}

#[derive(Default)]
struct CleanerState {
    stopping: bool,
    /// Topic and partition of the running cleanings. They are identified by name, because a topic that was deleted and
    /// created again under its name uses the same directories.
    under_way: HashSet<(Arc<str>, i32)>,
    threads: Vec<JoinHandle>,
}

impl LogCleaner {
    /// A cleaner of these partitions. It does nothing before [`LogCleaner::start`].
    pub fn new(
        partitions: Arc<Partitions>,
        data_dirs: Arc<DataDirs>,
        settings: Arc<Settings>,
        meters: Arc<CleanerMeters>,
    ) -> Arc<Self> {
        Arc::new(Self {
            partitions,
            data_dirs,
            settings,
            meters,
            throttle: Throttle::default(),
            state: Mutex::default(),
            woken: Condvar::default(),
        })
    }

    /// Starts the threads, unless `log.cleaner.enable` is false.
    pub fn start(self: Arc<Self>) -> RunningCleaner {
        if self.settings.broker().log_cleaner_enable() {
            self.spawn_missing();
        }
        RunningCleaner(self)
    }

    /// Stops all threads and waits for them.
    fn stop(&self) {
        let threads = {
            let mut state = self.state.lock().unwrap();
            state.stopping = true;
            std::mem::take(&mut state.threads)
        };
        self.woken.notify_all();
        threads.into_iter().for_each(JoinHandle::join);
    }

    /// Starts missing threads, since `log.cleaner.threads` may grow at run time. Surplus threads end by themselves; the
    /// first one always stays, to notice changes.
    fn spawn_missing(self: &Arc<Self>) {
        let wanted = self.thread_count().max(1);
        let mut state = self.state.lock().unwrap();
        state.threads.retain(|thread| !thread.is_finished());
        for index in state.threads.len()..wanted {
            if state.stopping {
                return;
            }
            let this = Arc::clone(self);
            let name = format!("log-cleaner-{index}");
            match thread::spawn(&name, task::critical_thread("log cleaner", move || this.work(index))) {
                Ok(thread) => state.threads.push(thread),
                Err(error) => return warn!(%error, "log cleaner thread not started"),
            }
        }
    }

    fn thread_count(&self) -> usize {
        (self.settings.broker().log_cleaner_threads().max(0) as usize).min(MOST_THREADS)
    }

    /// Main loop of one thread.
    fn work(self: Arc<Self>, index: usize) {
        while !self.is_stopping() {
            if index == 0 {
                self.spawn_missing();
            }
            let count = self.thread_count();
            if index >= count {
                if index > 0 {
                    return;
                }
                self.pause();
                continue;
            }
            let round = std::panic::catch_unwind(AssertUnwindSafe(|| self.clean_dirtiest(count)));
            match round {
                Ok(true) => {}
                Ok(false) => self.pause(),
                Err(_) => {
                    error!("log cleaner panicked; continuing with other partitions");
                    self.pause();
                }
            }
        }
    }

    /// Cleans the partition that needs it most. False if there was none, or if it was not cleaned.
    fn clean_dirtiest(&self, threads: usize) -> bool {
        let Some(candidate) = self.claim() else { return false };
        let replica = Arc::clone(&candidate.replica);
        let key = (Arc::clone(&replica.topic), replica.index);
        let cleaned = std::panic::catch_unwind(AssertUnwindSafe(|| self.clean(&candidate, threads)));
        self.state.lock().unwrap().under_way.remove(&key);
        let (topic, partition) = (&*replica.topic, replica.index);
        match cleaned {
            Ok(Ok(done)) => return done,
            Ok(Err(CleaningError::GivenUp)) => {
                info!(
                    topic,
                    partition,
                    "cleaning abandoned: the log has changed or was removed, the disk is full, or the broker is stopping"
                );
            }
            Ok(Err(_)) if replica.is_closed() => {}
            Ok(Err(CleaningError::Fault(error))) if error.is_full() || error.is_out_of_descriptors() => {
                warn!(topic, partition, %error, "cleaning failed; trying again later");
            }
            Ok(Err(CleaningError::Fault(error))) => {
                error!(topic, partition, %error, "cleaning failed; partition not cleaned until the next start");
                replica.set_uncleanable();
                replica.note_damage(&error);
            }
            Err(_) => {
                error!(topic, partition, "cleaning panicked; partition not cleaned until the next start");
                replica.set_uncleanable();
            }
        }
        false
    }

    /// Chooses the partition that needs cleaning most and that no other thread is cleaning.
    fn claim(&self) -> Option<Candidate> {
        let now_ms = clock::unix_ms_for_ages();
        let all = self.partitions.all();
        let mut state = self.state.lock().unwrap();
        let free = all
            .into_iter()
            // Cleaning needs free space before it frees any.
            .filter(|replica| replica.disk_space() != SpaceLevel::Full)
            .filter(|replica| !state.under_way.contains(&(Arc::clone(&replica.topic), replica.index)));
        let chosen = choice::dirtiest(free, now_ms, &self.meters)?;
        state.under_way.insert((Arc::clone(&chosen.replica.topic), chosen.replica.index));
        Some(chosen)
    }

    fn is_stopping(&self) -> bool {
        self.state.lock().unwrap().stopping
    }

    /// Sleeps for `log.cleaner.backoff.ms`, or until the broker stops.
    fn pause(&self) {
        let began = Instant::now();
        while let Some(left) = backoff(&self.settings.broker()).checked_sub(began.elapsed())
            && self.sleep(left.min(BACKOFF_STEP))
        {}
    }

    /// Sleeps; false if the broker stops.
    fn sleep(&self, time: Duration) -> bool {
        !self.woken.wait_while(&self.state, time, |state| !state.stopping).stopping
    }
}

/// The cleaner's threads. Dropping this abandons running cleanings and waits for the threads, so it must not happen on
/// a thread that serves requests.
pub struct RunningCleaner(Arc<LogCleaner>);

impl Drop for RunningCleaner {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Shortest pause between two surveys, however small the setting is.
const SHORTEST_BACKOFF_MS: i64 = 10;
/// A pause reads the setting again at this interval, because it may have been lowered.
const BACKOFF_STEP: Duration = Duration::from_secs(5);

fn backoff(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.log_cleaner_backoff_ms().max(SHORTEST_BACKOFF_MS) as u64)
}
