//! One cleaning of one partition, from building the key table to the last swap.

use std::time::Duration;

use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_log::{Cleaning, CleaningError, CleaningOptions};
use milena_records::Offset;
use milena_server_common::clock;
use tracing::info;

use super::LogCleaner;
use super::choice::Candidate;
use super::throttle::LONGEST;
use crate::replica::Replica;

impl LogCleaner {
    /// Cleans a partition as far as the key table reaches. False if the log has changed in the meantime.
    pub(super) fn clean(&self, candidate: &Candidate, threads: usize) -> Result<bool, CleaningError> {
        let began = Instant::now();
        let replica = &candidate.replica;
        let _rewriting = replica.rewriting.lock().unwrap();
        let options = self.options(replica.delete_retention_ms(), threads);
        if let Some(flush) = replica.flush_up_to(candidate.range.end) {
            flush?.run()?;
        }
        // The recovery point must be on disk before the first gap in the log: above the recovery point, a gap means
        // that batches were lost in a power failure.
        self.data_dirs.of(replica).try_checkpoint(&self.partitions)?;
        let begun = replica.begin_cleaning(candidate.range, options);
        let Some(mut cleaning) = begun.transpose()? else { return Ok(false) };
        let end = match self.pass(replica, &mut cleaning) {
            // If the log has changed, missing or shorter files are no error.
            Err(CleaningError::Fault(_)) if !replica.is_current(&cleaning) => {
                return Err(CleaningError::GivenUp);
            }
            end => end?,
        };
        replica.cleaned(&cleaning, end);
        let (stats, took) = (cleaning.stats(), began.elapsed());
        self.meters.cleaned(&stats, took);
        self.data_dirs.of(replica).checkpoint_cleaner(&self.partitions);
        info!(
            topic = %replica.topic,
            partition = replica.index,
            from = %candidate.range.first_dirty,
            to = %end,
            keys = stats.keys,
            records = stats.records_before,
            records_kept = stats.records_after,
            records_without_key = stats.keyless,
            bytes = stats.bytes_before,
            bytes_kept = stats.bytes_after,
            mb_per_s = rate(stats.mapped_bytes + stats.bytes_before, took),
            elapsed_ms = took.as_millis() as u64,
            "log cleaned"
        );
        Ok(true)
    }

    /// Runs both passes; returns the new end of the clean section.
    fn pass(&self, replica: &Replica, cleaning: &mut Cleaning) -> Result<Offset, CleaningError> {
        let mut pace = |mut bytes: u64| loop {
            let per_second = self.settings.broker().log_cleaner_io_max_bytes_per_second();
            let wait = self.throttle.spend(std::mem::take(&mut bytes), per_second, Instant::now());
            let goes_on = !replica.is_closed()
                && replica.disk_space() != SpaceLevel::Full
                && if wait.is_zero() { !self.is_stopping() } else { self.sleep(wait) };
            if !goes_on || wait < LONGEST {
                return goes_on;
            }
        };
        let end = cleaning.map_keys(&mut pace)?;
        while let Some(group) = cleaning.next_group(&mut pace)? {
            if !replica.swap_cleaned(group)? {
                return Err(CleaningError::GivenUp);
            }
        }
        cleaning.sync_names()?;
        Ok(end)
    }

    fn options(&self, delete_retention_ms: i64, threads: usize) -> CleaningOptions {
        let config = self.settings.broker();
        let share = |bytes: i64| usize::try_from(bytes).unwrap_or(usize::MAX) / threads.max(1);
        let now_ms = clock::unix_ms_for_ages();
        CleaningOptions {
            map_bytes: share(config.log_cleaner_dedupe_buffer_size()),
            load_factor: config.log_cleaner_io_buffer_load_factor(),
            // Half for reading, half for writing.
            io_bytes: share(config.log_cleaner_io_buffer_size().into()) / 2,
            // While the system clock is not trusted, no tombstone expires, and the time of new ones is not shortened.
            delete_retention_ms: delete_retention_ms
                .saturating_add(clock::unix_ms().saturating_sub(now_ms).max(0)),
            now_ms,
        }
    }
}

fn rate(bytes: u64, took: Duration) -> u64 {
    (bytes as f64 / took.as_secs_f64().max(1e-3) / 1e6) as u64
}
