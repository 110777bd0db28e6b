//! Begins and ends a journal, and frees its older file.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use milena_bug_switches::{Bug, is_on};

use super::Journalled;
use super::files::{self, Files};
use super::format::Mark;
use crate::error::Error;
use crate::flush::lock;
use crate::log_dir::Synced;
use crate::storage::Storage;

/// Most logs that one call of [`Trim::catch_up`] syncs.
const MOST_OF_STEP: usize = 512;
/// Fewer syncs are not worth another thread.
const SYNCS_OF_THREAD: usize = 4;
/// With syncs of 3 ms, these can use up the 3,000 operations a second of a usual cloud volume.
const MOST_THREADS: usize = 16;

#[derive(Debug, Default)]
pub(super) enum Stage {
    #[default]
    Absent,
    /// `mark` is in `flush-checkpoint` of the data directory `root`.
    Open { root: PathBuf, mark: Mark },
    /// The directory is being closed.
    Ended,
}

/// The logs that must be synced before entries become void. Dropping it leaves the entries as they are.
#[derive(Debug)]
pub struct Trim {
    unsynced: Vec<Journalled>,
    count: usize,
    /// The oldest generation that stays; `None` if the journal has failed, and is removed.
    keeps: Option<u64>,
}

impl Trim {
    /// Syncs one log, which moves its recovery point. Returns false if none was left.
    pub fn sync_next(&mut self, storage: &Storage) -> Result<bool, Error> {
        let count = self.unsynced.len().min(1);
        self.sync(storage, count).map(|()| count > 0)
    }

    /// Syncs as many logs as it takes to end before the other file is half full, and at least one. Returns whether any
    /// are left.
    pub fn catch_up(&mut self, storage: &Storage) -> Result<bool, Error> {
        let fill = self.keeps.and_then(|_| lock(&storage.journal.files).as_ref().map(Files::fill));
        let may_be_left = (self.count as f64 * (1.0 - 2.0 * fill.unwrap_or(1.0))) as usize;
        let due = self.unsynced.len().saturating_sub(may_be_left).clamp(1, MOST_OF_STEP);
        self.sync(storage, due.min(self.unsynced.len())).map(|()| !self.unsynced.is_empty())
    }

    /// One after the other, the syncs of thousands of logs would take longer than a file takes to fill. Concurrent ones
    /// also share the commits of the file system.
    fn sync(&mut self, storage: &Storage, count: usize) -> Result<(), Error> {
        let left = self.unsynced.len() - count;
        let logs = Mutex::new(self.unsynced[left..].iter().filter(|_| !is_on(Bug::TrimJournalBeforeSync)));
        let work = || std::iter::from_fn(|| lock(&logs).next()).try_for_each(|it| it.sync(&*storage.fs));
        let threads = count.div_ceil(SYNCS_OF_THREAD).min(MOST_THREADS);
        milena_host::thread::on_several(threads, work).into_iter().collect::<Result<(), _>>()?;
        self.unsynced.truncate(left);
        Ok(())
    }
}

impl Storage {
    /// Creates a journal with two files of `file_bytes`, a power of two, in the data directory `root`. `salt` is random.
    /// The journal of the last run has been replayed.
    pub fn begin_journal(&self, root: &Path, file_bytes: u64, salt: u64) -> Result<(), Error> {
        let mut stage = lock(&self.journal.stage);
        if !matches!(*stage, Stage::Absent) {
            return Ok(());
        }
        files::remove(&*self.fs, root)?;
        let files = Files::create(&*self.fs, root, file_bytes, salt)
            .inspect_err(|_| drop(files::remove(&*self.fs, root)))?;
        *stage = Stage::Open { root: root.into(), mark: files.mark };
        *lock(&self.journal.files) = Some(files);
        self.journal.is_open.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Whether a file of the journal is full, or the journal has failed.
    pub fn needs_trim(&self) -> bool {
        self.journal.needs_trim.load(Ordering::Relaxed)
    }

    /// Makes a trim due if the journal has entries, although its file is not full.
    pub fn switch_journal(&self) -> Result<(), Error> {
        let mut files = lock(&self.journal.files);
        let is_needless = |it: &Files| it.uses_both() || it.has_failed || lock(&self.journal.logs).is_empty();
        files.as_mut().filter(|it| !is_needless(it)).map_or(Ok(()), Files::switch)
    }

    /// The trim that is due. The owner runs one at a time.
    pub fn begin_trim(&self) -> Option<Trim> {
        let files = lock(&self.journal.files);
        let files = files.as_ref().filter(|it| it.uses_both() || it.has_failed)?;
        let unsynced = Vec::from_iter(lock(&self.journal.logs).values().cloned());
        let keeps = (!files.has_failed).then_some(files.mark.synced.generation);
        Some(Trim { count: unsynced.len(), unsynced, keeps })
    }

    /// Syncs the remaining logs and makes the entries void. The owner should checkpoint the recovery points after the last
    /// sync: from now on only these say how far the logs must reach.
    pub fn finish_trim(&self, mut trim: Trim) -> Result<(), Error> {
        while trim.sync_next(self)? {}
        match trim.keeps {
            Some(oldest) => self.write_mark(Some(oldest)),
            None => self.remove_journal(Stage::Absent),
        }
    }

    /// Notes how far the journal reaches. A start would take a damaged end for an unfinished write otherwise.
    pub fn checkpoint_journal(&self) -> Result<(), Error> {
        self.write_mark(None)
    }

    /// Removes the journal for good, after all logs were closed and then synced.
    pub fn end_journal(&self, _synced: &Synced) -> Result<(), Error> {
        let failed =
            lock(&self.journal.logs).values().find(|it| lock(&it.state).failed).map(|it| it.dir.clone());
        failed.map_or_else(|| self.remove_journal(Stage::Ended), |dir| Err(Error::Offline { dir }))
    }

    fn write_mark(&self, oldest: Option<u64>) -> Result<(), Error> {
        let Stage::Open { root, mark: written } = &mut *lock(&self.journal.stage) else { return Ok(()) };
        let Some(now) = lock(&self.journal.files).as_ref().map(|it| it.mark) else { return Ok(()) };
        // After an error the file may have the new generation already, and must not go back.
        written.oldest = oldest.unwrap_or(written.oldest);
        let mark = Mark { oldest: written.oldest, ..now };
        if mark == *written && mark == now {
            return Ok(());
        }
        files::write_mark(&*self.fs, root, mark)?;
        *written = mark;
        if let Some(files) = &mut *lock(&self.journal.files) {
            files.mark.oldest = mark.oldest;
            lock(&self.journal.logs).retain(|_, it| it.generation >= mark.oldest);
            self.journal.needs_trim.store(files.uses_both() || files.has_failed, Ordering::Relaxed);
        }
        Ok(())
    }

    fn remove_journal(&self, next: Stage) -> Result<(), Error> {
        let (mut stage, mut files) = (lock(&self.journal.stage), lock(&self.journal.files));
        if let Stage::Open { root, .. } = &*stage {
            files.iter_mut().for_each(|it| it.has_failed = true);
            files::remove(&*self.fs, root)?;
        }
        (*stage, *files) = (next, None);
        lock(&self.journal.logs).clear();
        self.journal.is_open.store(false, Ordering::Relaxed);
        self.journal.needs_trim.store(false, Ordering::Relaxed);
        Ok(())
    }
}
