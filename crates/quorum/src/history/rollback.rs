//! Gives up this node's history of a group, and keeps a copy of it.
//!
//! A running node only writes a marker, because much in its memory follows from the old state. The next start copies
//! the files, empties the group, and renames the marker last, so that a crash repeats the steps.

use super::copies::Before;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::state::SnapshotFile;
use crate::wal::{Cut, Wal};
use milena_log::fs;
use milena_state_machine::GroupId;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Extension of a marker. Its name is the number of the group, and its text says what is rolled back.
const MARKER: &str = "rollback";
/// What a marker is renamed to. The file stays until the node has dealt with the consequences of the rollback.
const PERFORMED: &str = "rolled-back";

/// Proof that a durable copy of the log exists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptAside(());

/// Has the next start roll `group` back.
pub(crate) fn request(disk: &Disk, raft_dir: &Path, group: GroupId, what: &str) -> io::Result<()> {
    let file = disk.create(&marker(raft_dir, group))?;
    file.write_at(0, what.as_bytes())?;
    file.sync()?;
    disk.sync_dir(raft_dir)
}

/// Removes the marker of `group`, if there is one.
pub(crate) fn withdraw(raft_dir: &Path, group: GroupId) -> io::Result<()> {
    unless_absent(fs::of_host().remove_file(&marker(raft_dir, group)))
}

/// Ends the reports of [`perform`] about earlier rollbacks.
pub(crate) fn acknowledge(raft_dir: &Path) -> io::Result<()> {
    unless_absent(fs::of_host().remove_file(&raft_dir.join(PERFORMED)))
}

/// Rolls back the groups that have a marker, and returns whether any rollback is not acknowledged yet. Neither log nor
/// state is open.
pub(crate) fn perform(disk: &Arc<Disk>, data_dir: &Path, raft_dir: &Path) -> Result<bool, OpenError> {
    let files = disk.list(raft_dir).map_err(OpenError::io("list", raft_dir))?;
    let markers = files.iter().filter(|it| it.extension().is_some_and(|it| it == MARKER));
    let groups = Vec::from_iter(markers.filter_map(|it| it.file_stem()?.to_str()?.parse().ok()).map(GroupId));
    for &group in &groups {
        let (wal, _) = Wal::open(disk.clone(), raft_dir, u32::MAX.into())?;
        roll_back(disk, &wal, (data_dir, raft_dir), group).map_err(OpenError::io("roll back", raft_dir))?;
    }
    Ok(!groups.is_empty() || files.contains(&raft_dir.join(PERFORMED)))
}

fn roll_back(disk: &Disk, wal: &Wal, (data_dir, raft_dir): (&Path, &Path), group: GroupId) -> io::Result<()> {
    let marker = marker(raft_dir, group);
    let what = String::from_utf8_lossy(&disk.fs.read(&marker)?).into_owned();
    let kept = Before::Rollback.path(data_dir, group, fs::of_host().stat(&marker)?.modified());
    wal.cut(group.0, Cut::RolledBack(keep_aside(disk, data_dir, raft_dir, &kept)?))?;
    wal.close();
    if let Some(failure) = wal.failure() {
        return Err(io::Error::other(failure));
    }
    unless_absent(disk.remove(&SnapshotFile::path(raft_dir, group)))?;
    disk.sync_dir(raft_dir)?;
    disk.rename(&marker, &raft_dir.join(PERFORMED))?;
    disk.sync_dir(raft_dir)?;
    tracing::warn!(%group, cause = what, kept = %kept.display(), event = "rollback", "Raft entries rolled back");
    Before::Rollback.delete_surplus(data_dir, &kept)
}

/// Copies log and snapshots to `kept`, and moves the applied state there. The other groups build theirs again.
fn keep_aside(disk: &Disk, data_dir: &Path, raft_dir: &Path, kept: &Path) -> io::Result<KeptAside> {
    let (copy, unfinished) = (kept.join("raft"), kept.join("raft.new"));
    if !fs::exists(&copy) {
        disk.create_dir(&unfinished)?;
        for from in disk.list(raft_dir)?.iter().filter(|it| it.extension().is_none_or(|it| it != MARKER)) {
            let to = unfinished.join(from.file_name().expect("it is a file"));
            disk.again_with_room(|| fs::of_host().copy(from, &to).and_then(|()| disk.open(&to)?.sync()))?;
        }
        disk.sync_dir(&unfinished)?;
        disk.rename(&unfinished, &copy)?;
    }
    unless_absent(fs::of_host().rename(&data_dir.join("state"), &kept.join("state")))?;
    disk.sync_dir(kept)?;
    disk.sync_dir(data_dir).map(|()| KeptAside(()))
}

fn marker(raft_dir: &Path, group: GroupId) -> PathBuf {
    raft_dir.join(format!("{}.{MARKER}", group.0))
}

fn unless_absent(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
