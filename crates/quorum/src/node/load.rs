//! Reads what is stored of a group, and makes log, snapshot and applied state fit each other after a crash.

use super::NodeInner;
use crate::convert::{log_id_from, log_id_of};
use crate::disk::Disk;
use crate::error::OpenError;
use crate::state::{GroupState, LaterSnapshot, SnapshotFile, StateWriter};
use crate::types::LogId;
use crate::wal::{Cut, Position, StoredVote};
use milena_host::thread::spawn_blocking;
use milena_state_machine::GroupId;
use std::io;
use std::path::{Path, PathBuf};

pub(super) struct Loaded {
    pub state: GroupState,
    pub snapshot: Option<SnapshotFile>,
}

impl NodeInner {
    /// The state of a group, from sled or from its snapshot, whichever is readable and newer. Together with the log it
    /// must be complete.
    pub(super) async fn load(&self, group: GroupId) -> Result<Loaded, OpenError> {
        let path = SnapshotFile::path(&self.raft_dir, group);
        let files = self.disk.list(&self.raft_dir).map_err(OpenError::io("list", &self.raft_dir))?;
        self.delete_leftovers(group, &files);
        let (state, mut snapshot) = (self.state.group(group), None);
        if files.contains(&path) {
            let (disk, path_to_open, state) = (self.disk.clone(), path.clone(), state.clone());
            let opened = spawn_blocking(move || open_snapshot(&disk, &path_to_open, group, &state));
            match opened.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())) {
                Ok(found) => snapshot = Some(found),
                Err(error) if let Some(later) = later_snapshot(&error) => {
                    return Err(OpenError::LaterFormat { path, found: later.found, known: later.known });
                }
                Err(error) => tracing::error!(path = %path.display(), %error, "snapshot cannot be read"),
            }
        }
        let failed = |error: io::Error| OpenError::Group { group: group.name(), reason: error.to_string() };
        let have = state.applied().last.map(log_id_from);
        let have_index = have.map(|have| have.index());
        if let Some(purged) = self.wal.positions(group.0).purged.map(log_id_of)
            && have_index < Some(purged.index())
        {
            let have = have_index.unwrap_or(0);
            return Err(OpenError::StateMissing { group: group.name(), purged: purged.index(), have });
        }
        if let Some(have) = have {
            self.cut_overtaken(group, have).map_err(failed)?;
            self.raise_vote(group, have.committed_leader_id().term).map_err(failed)?;
        }
        Ok(Loaded { state, snapshot })
    }

    /// Truncates uncommitted entries of an earlier leader where the applied state already holds the entries of a later
    /// one.
    ///
    /// An entry that a majority has stored is applied before it is on this disk, so a process that is killed may leave
    /// an applied state that is ahead of its log. openraft fills such a gap, but refuses a log with different entries
    /// at the same positions.
    fn cut_overtaken(&self, group: GroupId, have: LogId) -> io::Result<()> {
        let log = self.wal.positions(group.0);
        let Some(last) = log.last.map(log_id_of).filter(|last| *last < have && last.index() >= have.index())
        else {
            return Ok(());
        };
        tracing::warn!(%group, state = %have, log = %last, "applied state is ahead of the log; uncommitted entries at its end truncated");
        let below = have.index().saturating_sub(1);
        let kept = self.wal.read(group.0, below, have.index(), usize::MAX)?;
        let kept = kept.first().map(|entry| Position { term: entry.term, index: entry.index });
        self.wal.cut(group.0, Cut::NeverCommitted { after: kept.or(log.purged) })
    }

    /// Raises the vote to the term of the applied state: a leader's vote reaches the disk only with its entries. The node
    /// would otherwise follow a replaced leader, or campaign in a term that has had one. A vote for itself for which it
    /// asks no other node elects no one.
    fn raise_vote(&self, group: GroupId, term: u64) -> io::Result<()> {
        if self.wal.positions(group.0).vote.map_or(0, |vote| vote.term) >= term {
            return Ok(());
        }
        self.wal.note_vote(group.0, StoredVote { term, node: self.config.node_id.0, committed: false })
    }

    /// Writes a snapshot if some entries are only in the applied state: they were applied before they were on this
    /// disk, and then the process was killed, see [`Self::cut_overtaken`]. Or the snapshot is damaged.
    ///
    /// openraft purges the whole log then, and only afterwards asks for a snapshot. A power loss in between would destroy
    /// what sled has not flushed together with the log.
    pub(super) async fn keep_a_snapshot(
        &self,
        group: GroupId,
        state_writer: &StateWriter,
        applied: Option<LogId>,
        in_snapshot: Option<LogId>,
    ) -> io::Result<()> {
        let log = self.wal.positions(group.0);
        let is_ahead = applied > log.last.map(log_id_of);
        if applied > in_snapshot && (is_ahead || log.purged.map(log_id_of) > in_snapshot) {
            state_writer.snapshot()?.await.map_err(io::Error::other)??;
        }
        Ok(())
    }

    /// Deletes snapshots that a crash left half written or half received.
    fn delete_leftovers(&self, group: GroupId, files: &[PathBuf]) {
        let prefix = format!("{}.snapshot.", group.name());
        for file in files {
            let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if name.starts_with(&prefix)
                && let Err(error) = self.disk.remove(file)
            {
                tracing::warn!(path = %file.display(), %error, "unfinished snapshot not deleted");
            }
        }
    }
}

/// Opens a snapshot, and gives `state` its pairs if they are newer. Otherwise only its head is read.
fn open_snapshot(disk: &Disk, path: &Path, group: GroupId, state: &GroupState) -> io::Result<SnapshotFile> {
    let snapshot = SnapshotFile::open_head(disk, path, group)?;
    if snapshot.meta.last_log_id > state.applied().last.map(log_id_from) {
        state.replace(snapshot.pairs()?, snapshot.applied())?;
    }
    Ok(snapshot)
}

fn later_snapshot(error: &io::Error) -> Option<LaterSnapshot> {
    error.get_ref()?.downcast_ref().copied()
}
