//! The folders that keep what a leader's history has replaced: their names, and their limits in number and age.

use milena_disk::ASIDE_MS;
use milena_log::fs;
use milena_state_machine::GroupId;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// One restore may roll back each of a broker's four groups.
const MOST_ROLLBACKS: usize = 4;

/// Deletes the copies of Raft state in `data_dir` that were made more than a week before `now_ms`, a Unix time.
pub fn delete_expired_copies(data_dir: &Path, now_ms: i64) -> io::Result<()> {
    let copies = all_copies(data_dir)?;
    let expired = copies.iter().filter(|(made_ms, _)| now_ms.saturating_sub(*made_ms) > ASIDE_MS);
    // A folder that cannot be deleted must not keep the others.
    expired.filter_map(|(_, path)| remove(path).err()).reduce(|first, _| first).map_or(Ok(()), Err)
}

/// Whether a leader's history of `group` has replaced this node's own within the last week.
pub fn has_replaced_history(data_dir: &Path, group: GroupId) -> io::Result<bool> {
    Ok(all_copies(data_dir)?
        .iter()
        .any(|(_, path)| path.extension().is_some_and(|it| *it == *group.to_string())))
}

fn remove(copy: impl AsRef<Path>) -> io::Result<()> {
    fs::of_host().remove_dir_all(copy.as_ref())
}

fn all_copies(data_dir: &Path) -> io::Result<Vec<(i64, PathBuf)>> {
    Before::list(&[Before::Rollback, Before::Snapshot], data_dir)
}

/// Why a copy is made.
#[derive(Clone, Copy)]
pub(crate) enum Before {
    /// The logs contradict each other.
    Rollback,
    /// A leader's snapshot replaces the applied state.
    Snapshot,
}

impl Before {
    /// The folder for a copy of `group` that is made at `time`.
    pub(crate) fn path(self, data_dir: &Path, group: GroupId, time: SystemTime) -> PathBuf {
        let made_ms = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        data_dir.join(format!("{}{made_ms}.{group}", self.prefix()))
    }

    /// Deletes the copies that are too many, now that `newest` is complete.
    pub(crate) fn delete_surplus(self, data_dir: &Path, newest: &Path) -> io::Result<()> {
        let earlier =
            Self::list(&[self], data_dir)?.into_iter().map(|(_, path)| path).filter(|it| it != newest);
        match self {
            Self::Rollback => earlier.rev().skip(MOST_ROLLBACKS - 1).try_for_each(remove),
            // A slow member gets one snapshot after another, and only its first copy can be of another history.
            Self::Snapshot => {
                let of_group: Vec<_> = earlier.filter(|it| it.extension() == newest.extension()).collect();
                of_group.iter().skip(1).rev().skip(1).try_for_each(remove)
            }
        }
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Rollback => "before-rollback.",
            Self::Snapshot => "before-snapshot.",
        }
    }

    /// The copies of these kinds with their times, the oldest first.
    fn list(kinds: &[Self], data_dir: &Path) -> io::Result<Vec<(i64, PathBuf)>> {
        let fs = fs::of_host();
        let copy = |name: String| {
            let (made_ms, group) =
                kinds.iter().find_map(|it| name.strip_prefix(it.prefix()))?.split_once('.')?;
            let path = data_dir.join(&name);
            // A topic may have such a name, but the folders of its partitions have a hyphen.
            (!group.contains('-') && fs.link_target(&path).is_none() && fs.stat(&path).ok()?.is_dir)
                .then_some((made_ms.parse().ok()?, path))
        };
        let mut copies: Vec<_> = fs.names(data_dir)?.into_iter().filter_map(copy).collect();
        copies.sort();
        Ok(copies)
    }
}
