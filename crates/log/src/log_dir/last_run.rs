//! The marks that tell how the last process in a data directory ended.

use super::{LogDir, unless_damaged};
use crate::checkpoint;
use crate::error::Error;
use crate::fs::Open;
use crate::log_ends::LOG_ENDS;

const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const RUNNING: &str = "running";
/// Key of the lines that [`LogDir::mark_registering`] adds.
const REGISTERING: &str = "registering";
/// Maximum number of those lines, so that a crash loop cannot grow the file without bound.
const MAX_REGISTERING: usize = 16;

/// How the process that last used a directory ended, which decides what must be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastShutdown {
    /// Cleanly: everything was flushed and closed.
    Clean,
    /// It died, but the kernel did not, nor was the disk unmounted: every completed write is still there, only the last
    /// may be torn.
    ProcessCrash,
    /// The machine went down, or the cause is unknown: only what was synced is sure to be there.
    Unclean,
}

/// What a directory records about the last process that used it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// How it ended.
    pub shutdown: LastShutdown,
    /// The broker epoch that it had, if known.
    pub broker_epoch: Option<i64>,
    /// Processes that asked for an epoch after that one and ended before they knew it, oldest first: any of them may be
    /// the one that is registered. See [`LogDir::mark_registering`].
    pub registering: Vec<String>,
}

impl LogDir {
    /// How the last run ended.
    ///
    /// The clean marker is removed for good before this returns: whatever is written from now on is not covered
    /// by it. A crash of the process alone loses nothing from then on, as there is nothing to recover. After an unclean
    /// end another one counts as unclean until [`LogDir::mark_running`], as recovery may be half done.
    pub fn begin(&self) -> Result<LastRun, Error> {
        let last = self.last_run()?;
        if last.shutdown == LastShutdown::Unclean {
            self.remove_if_there(LOG_ENDS)?;
        }
        if last.shutdown == LastShutdown::Clean {
            if let Some(epoch) = last.broker_epoch
                && let Err(error) = self.still_a_copy(RUNNING, || self.mark_running(epoch))
            {
                tracing::warn!(%error, "a crash before this broker is registered will count as unclean");
            }
            let path = self.root.join(CLEAN_SHUTDOWN);
            self.fs.remove_file(&path).map_err(Error::io("remove", &path))?;
            self.sync_names()?;
        }
        Ok(last)
    }

    /// Puts back the clean marker that [`LogDir::begin`] has found, if a start ends before it has opened any log.
    pub fn undo_begin(&self, last: &LastRun) -> Result<(), Error> {
        match (last.shutdown, last.broker_epoch) {
            (LastShutdown::Clean, Some(epoch)) => {
                self.still_a_copy(CLEAN_SHUTDOWN, || self.mark_clean(epoch))
            }
            _ => Ok(()),
        }
    }

    /// When the last run ended, if it did so cleanly. [`LogDir::begin`] forgets it.
    pub fn stopped_at(&self) -> Option<std::time::SystemTime> {
        Some(self.fs.stat(&self.root.join(CLEAN_SHUTDOWN)).ok()?.modified())
    }

    /// Whether the mark of the last run was created after its last change, as by a tool that restores files with their
    /// times. The logs may then be older than they seem. [`LogDir::mark_running`] forgets it.
    #[expect(clippy::disallowed_methods, reason = "only real files have a time of creation")]
    pub fn is_copy(&self) -> bool {
        let mark = [CLEAN_SHUTDOWN, RUNNING].iter().find_map(|it| std::fs::metadata(self.root.join(it)).ok());
        mark.is_some_and(
            |it| matches!((it.created(), it.modified()), (Ok(born), Ok(changed)) if born > changed),
        )
    }

    /// How the last run ended, for a reader that changes nothing.
    pub fn last_run(&self) -> Result<LastRun, Error> {
        if let Some(text) = self.mark(CLEAN_SHUTDOWN)? {
            // Old brokers wrote an empty file: clean all the same.
            let content: Option<serde_json::Value> = serde_json::from_str(&text).ok();
            let broker_epoch = content.and_then(|content| content.get("brokerEpoch")?.as_i64());
            return Ok(LastRun { shutdown: LastShutdown::Clean, broker_epoch, registering: Vec::new() });
        }
        let text = self.mark(RUNNING)?.unwrap_or_default();
        let values = |key: &'static str| {
            text.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
        };
        let same_boot = self.fs.boot_id().is_ok_and(|id| values("boot.id").next() == Some(&*id));
        // A file system that aborts drops unsynced data, accepts no marker of that, and must be remounted. A clean
        // remount looks the same and has lost nothing; the only cost is that its replicas copy data again. If either
        // mount id is unknown, the boot id alone decides.
        let mounted_again = match (values("mount.id").next(), self.fs.mount_id(&self.root)) {
            (Some(then), Some(now)) => then != now,
            _ => false,
        };
        let has_page_cache = same_boot && !mounted_again;
        Ok(LastRun {
            shutdown: if has_page_cache { LastShutdown::ProcessCrash } else { LastShutdown::Unclean },
            broker_epoch: values("broker.epoch").next().and_then(|epoch| epoch.parse().ok()),
            registering: values(REGISTERING).map(str::to_owned).collect(),
        })
    }

    /// A process with the id `incarnation` is about to ask for a broker epoch. It may be given one and die before it
    /// learns the result; the next process must be able to tell that nothing was lost in between.
    ///
    /// Does nothing without the last run's marker: that run may have lost data.
    pub fn mark_registering(&self, incarnation: &str) -> Result<(), Error> {
        let Some(text) = self.mark(RUNNING)? else { return Ok(()) };
        let (before, last): (Vec<_>, Vec<_>) = text.lines().partition(|line| !line.starts_with(REGISTERING));
        // Dropping an incarnation is safe: it then counts as having lost its log tail.
        let kept = &last[(last.len() + 1).saturating_sub(MAX_REGISTERING)..];
        let own = format!("{REGISTERING}={incarnation}");
        let lines: Vec<&str> = before.iter().chain(kept).copied().chain([&*own]).collect();
        self.still_a_copy(RUNNING, || self.replace(RUNNING, &(lines.join("\n") + "\n")))
    }

    /// Lets `mark` write the `file` so that [`LogDir::is_copy`] does not change.
    fn still_a_copy(&self, file: &str, mark: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let (is_copy, path) = (self.is_copy(), self.root.join(file));
        mark()?;
        let backdate = || self.fs.open(&path, Open::Existing)?.set_modified(0);
        if is_copy { backdate().map_err(Error::io("update", &path)) } else { Ok(()) }
    }

    /// All logs are open and recovered: from now on a crash of the process alone loses no completed write.
    pub fn mark_running(&self, broker_epoch: i64) -> Result<(), Error> {
        let boot_id = self.fs.boot_id().map_err(Error::io("find the boot id for", &self.root))?;
        let mount_id = self.fs.mount_id(&self.root).map(|id| format!("mount.id={id}\n")).unwrap_or_default();
        self.replace(RUNNING, &format!("broker.epoch={broker_epoch}\nboot.id={boot_id}\n{mount_id}"))
    }

    /// After an I/O error: a crash from now on counts as unclean, whatever the kernel still has.
    pub fn mark_suspect(&self) -> Result<(), Error> {
        self.remove_if_there(RUNNING)
    }

    /// Whether no mark of a running process vouches that its writes have succeeded.
    pub(super) fn is_suspect(&self) -> Result<bool, Error> {
        Ok(self.mark(RUNNING)?.is_none())
    }

    /// All logs are closed and checkpoints written: the next start may trust the files.
    pub fn mark_clean(&self, broker_epoch: i64) -> Result<(), Error> {
        self.remove_if_there(RUNNING)?;
        let content = serde_json::json!({"version": 0, "brokerEpoch": broker_epoch});
        self.replace(CLEAN_SHUTDOWN, &content.to_string())
    }

    /// A damaged mark counts as missing, so the last run counts as unclean.
    fn mark(&self, name: &str) -> Result<Option<String>, Error> {
        Ok(unless_damaged(checkpoint::read(&*self.fs, &self.root.join(name)))?.flatten())
    }
}
