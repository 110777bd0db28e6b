//! What the logs of one data directory share: the file system, the bounded set of open files, and the journal.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::cache::FileCache;
use crate::config::LogConfig;
use crate::fs::FileSystem;
use crate::journal::Journal;
use crate::log_ends::LogEnds;
use crate::page_cache::ColdReads;

/// Shared by every [`crate::Log`] of a data directory.
#[derive(Debug)]
pub struct Storage {
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) files: FileCache,
    pub(crate) cold_reads: ColdReads,
    /// The settings that a log was given last.
    latest_config: Mutex<Arc<LogConfig>>,
    keeps_summaries: AtomicBool,
    /// `None` until a log has asked for them.
    pub(crate) ends: Mutex<Option<LogEnds>>,
    pub(crate) journal: Journal,
}

impl Storage {
    /// Storage on `fs` that keeps at most `open_files` descriptors, whatever the number of partitions.
    pub fn new(fs: Arc<dyn FileSystem>, open_files: usize) -> Arc<Self> {
        Arc::new(Self {
            fs,
            files: FileCache::new(open_files),
            cold_reads: ColdReads::default(),
            latest_config: Mutex::default(),
            keeps_summaries: AtomicBool::new(false),
            ends: Mutex::default(),
            journal: Journal::default(),
        })
    }

    /// Makes the logs keep summaries, by which they notice lost files. Every later process must call this too before it
    /// opens them.
    pub fn keep_summaries(&self) {
        self.keeps_summaries.store(true, Ordering::Relaxed);
    }

    /// Leaves at most so many `bytes` of what [`crate::ReadPlan::run_cold`] has read in the page cache.
    pub fn limit_cold_reads(&self, bytes: u64) {
        self.cold_reads.set_limit(bytes);
    }

    pub(crate) fn keeps_summaries(&self) -> bool {
        self.keeps_summaries.load(Ordering::Relaxed)
    }

    /// An equal value, which the partitions of a topic share when they are configured one after the other.
    pub(crate) fn share(&self, config: Arc<LogConfig>) -> Arc<LogConfig> {
        let mut latest = self.latest_config.lock().expect("no panic while the lock is held");
        if *latest != config {
            *latest = config;
        }
        Arc::clone(&latest)
    }

    /// Closes the files that no log used since the last call. Called now and then, it leaves idle partitions
    /// without a descriptor even where the bound would allow them one.
    pub fn close_idle_files(&self) {
        self.files.close_idle();
    }

    /// Descriptors open now.
    pub fn open_files(&self) -> usize {
        self.files.len()
    }
}
