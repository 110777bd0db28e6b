//! The part of [`DataDir`] that looks after its journal: creates it at the first flush, checkpoints it, and trims it.
//! [`crate::journal_writer`] writes it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_host::sync_threads;
use milena_log::{Error, Synced, Trim};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::DataDir;
use crate::journal_writer::JournalCounts;
use crate::partitions::Partitions;

/// The size of each of the two files.
const FILE_BYTES: u64 = 32 << 20;
/// Time between two checkpoints of a journal that grows. Damage to what is newer looks like an unfinished write.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a journal counts as idle, and before another attempt.
const INTERVAL: Duration = Duration::from_secs(5);
/// Pause between two steps of a trim. In one burst its syncs would use up a volume's operations of that second.
const TRIM_PAUSE: Duration = Duration::from_millis(10);

impl DataDir {
    /// What the journal has done since the start.
    pub fn journal_counts(&self) -> JournalCounts {
        *self.threads.journal.counts.lock().unwrap()
    }

    /// Whether flushes go through a journal.
    pub fn has_journal(&self) -> bool {
        self.storage.has_journal()
    }

    /// Runs until it is dropped. Without a journal it has no timer.
    pub(crate) async fn keep_journal(self: &Arc<Self>, partitions: &Arc<Partitions>) {
        let (mut syncs, mut kept_at) = (0, Instant::now());
        while !self.has_failed() {
            let is_due = self.threads.journal.is_due.notified();
            let kept = if self.storage.has_journal() {
                let is_due = timeout(CHECKPOINT_INTERVAL, is_due).await.is_ok();
                let before = std::mem::replace(&mut syncs, self.journal_counts().syncs);
                let is_idle = !is_due && syncs == before;
                if is_idle && kept_at.elapsed() < INTERVAL {
                    continue;
                }
                self.trim_or_checkpoint(partitions, is_idle).await
            } else {
                is_due.await;
                self.on_thread(DataDir::begin_journal).await
            };
            kept_at = Instant::now();
            if let Some(Err(error)) = &kept {
                warn!(%error, "journal not created or not trimmed; flushes may be slower");
            }
            if !matches!(kept, Some(Ok(()))) || !self.storage.has_journal() {
                sleep(INTERVAL).await;
            }
        }
    }

    /// Removes the journal at an orderly stop.
    pub(crate) fn end_journal(&self, synced: &Synced) -> Result<(), Error> {
        self.storage.end_journal(synced)
    }

    fn begin_journal(&self) -> Result<(), Error> {
        // Producers are slowed below two reserves. The journal has two files, and holds as much space for its replay.
        let needed = 2 * self.health.reserve_bytes() + 5 * FILE_BYTES;
        let has_room = self.volume_bytes().is_some_and(|it| it.1 as u64 >= needed);
        if !self.allows_journal.load(Ordering::Relaxed) || !has_room {
            debug!(dir = %self.root().display(), has_room, "no journal yet");
            return Ok(());
        }
        let salt = u64::from_be_bytes(milena_random::bytes());
        self.storage.begin_journal(self.root(), milena_host::shortened(FILE_BYTES), salt)?;
        if self.storage.has_journal() {
            info!(dir = %self.root().display(), "journal created");
        }
        Ok(())
    }

    /// An idle journal is trimmed too, so that the recovery points reach the ends of the logs.
    async fn trim_or_checkpoint(
        self: &Arc<Self>,
        partitions: &Arc<Partitions>,
        is_idle: bool,
    ) -> Option<Result<(), Error>> {
        let begin = move |dir: &Self| {
            if is_idle {
                dir.storage.switch_journal()?;
            }
            dir.storage
                .begin_trim()
                .map_or_else(|| dir.storage.checkpoint_journal().map(|()| None), |it| Ok(Some(it)))
        };
        let (mut rest, mut checkpointed_at) = (self.on_thread(begin).await?, Instant::now());
        while let Ok(Some(trim)) = rest {
            sleep(TRIM_PAUSE).await;
            let (is_due, partitions) =
                (checkpointed_at.elapsed() >= CHECKPOINT_INTERVAL, Arc::clone(partitions));
            if is_due {
                checkpointed_at = Instant::now();
            }
            let go_on = move |dir: &Self| {
                if is_due {
                    dir.storage.checkpoint_journal()?;
                }
                dir.continue_trim(trim, &partitions)
            };
            rest = self.on_thread(go_on).await?;
        }
        Some(rest.map(drop))
    }

    /// Returns the trim unless it has ended.
    fn continue_trim(&self, mut trim: Trim, partitions: &Partitions) -> Result<Option<Trim>, Error> {
        if trim.catch_up(&self.storage)? {
            return Ok(Some(trim));
        }
        self.try_checkpoint(partitions)?;
        self.storage.finish_trim(trim)?;
        self.threads.journal.counts.lock().unwrap().trims += 1;
        Ok(None)
    }

    /// `None` if the runtime is being shut down.
    async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let this = Arc::clone(self);
        sync_threads::run("journal", move || work(&this)).await
    }
}
