//! Reads the Raft groups of a stopped node, for tools. No group runs, and the applied state in sled is not opened.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use milena_state_machine::{Changes, GroupId, NodeId};

use crate::config::NodeConfig;
use crate::convert::{entry_from_raw, entry_to_raw, log_id_of, position};
use crate::disk::Disk;
use crate::error::OpenError;
use crate::history::rollback;
use crate::machine::StateMachine;
use crate::state::{RestoreError, SnapshotFile, restore};
use crate::types::{Command, Entry, Membership, Payload};
use crate::wal::{Cut, Done, Position, StoredVote, Wal};

/// Bytes of entries that are read at once.
const READ_BYTES: usize = 4 << 20;

/// More terms than lost voters can have used without this node. Terms are also the epochs of coordinators.
pub(crate) const SKIPPED_TERMS: u64 = 100_000;

/// Log and snapshots of a stopped node. The caller holds the lock of its directory.
pub struct StoredLog {
    disk: Arc<Disk>,
    dir: PathBuf,
    wal: Wal,
}

/// Term and index of the last entry of a group. Among a majority of the voters, the greatest has all that is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

impl StoredLog {
    /// Opens the log in `data_dir`; `None` if it has none. An unfinished write at its end is cut off, as at a start.
    pub fn open(data_dir: &Path) -> Result<Option<Self>, OpenError> {
        let dir = data_dir.join("raft");
        if !milena_log::fs::try_exists(&dir).map_err(OpenError::io("look at", &dir))? {
            return Ok(None);
        }
        let config = NodeConfig::single(data_dir, NodeId(0));
        let disk = Disk::of_host(config.disk_health);
        let (wal, _) = Wal::open(disk.clone(), &dir, config.segment_bytes)?;
        Ok(Some(Self { disk, dir, wal }))
    }

    /// Where this node's copy of `group` ends; `None` if it is empty.
    pub fn end(&self, group: GroupId) -> Result<Option<LogEnd>, OpenError> {
        let in_snapshot = self.snapshot(group)?.and_then(|snapshot| snapshot.meta.last_log_id).map(position);
        let last = self.wal.positions(group.0).last.max(in_snapshot);
        Ok(last.map(|Position { term, index }| LogEnd { term, index }))
    }

    /// Gives `machine` the snapshot and every entry behind it, committed or not. Returns the voters at the end.
    pub fn replay<M: StateMachine>(
        &self,
        group: GroupId,
        machine: &mut M,
    ) -> Result<BTreeSet<NodeId>, OpenError> {
        let failed = |error: io::Error| OpenError::Group { group: group.name(), reason: error.to_string() };
        let (mut applied, mut voters) = (None, BTreeSet::new());
        if let Some(snapshot) = self.snapshot(group)? {
            let last = snapshot.meta.last_log_id;
            restore(machine, snapshot.pairs().map_err(failed)?, last).map_err(|error| match error {
                RestoreError::Io(error) => failed(error),
                RestoreError::Unreadable(why) => why.into(),
            })?;
            applied = last.map(position);
            voters = snapshot.meta.last_membership.voter_ids().collect();
        }
        let log = self.wal.positions(group.0);
        let have = applied.map(|at| at.index);
        if let Some(purged) = log.purged.filter(|purged| have < Some(purged.index)) {
            let have = have.unwrap_or(0);
            return Err(OpenError::StateMissing { group: group.name(), purged: purged.index, have });
        }
        // A log that is behind the snapshot holds nothing of worth.
        let Some(last) = log.last.filter(|last| Some(*last) > applied) else { return Ok(voters) };
        let mut next = have.map_or(log.first, |index| index + 1);
        while next <= last.index {
            let entries = self.wal.read(group.0, next, last.index + 1, READ_BYTES).map_err(failed)?;
            if entries.first().is_none_or(|entry| entry.index != next) {
                return Err(failed(io::Error::other(format!("entry {next} is missing"))));
            }
            for entry in entries {
                match entry_from_raw(entry).map_err(failed)?.payload {
                    Payload::Blank => {}
                    Payload::Normal(command) => {
                        drop(machine.apply(next, &command.0, &mut Changes::default())?)
                    }
                    Payload::Membership(membership) => voters = membership.voter_ids().collect(),
                }
                next += 1;
            }
        }
        machine.applied(last.index);
        Ok(voters)
    }

    /// Makes `node` the only member of `group`, and commits all its entries and then `commands`. These get the indexes
    /// from two after [`StoredLog::end`] on. The caller removes the applied state, which may be ahead of the log.
    pub fn force_single_voter(
        &self,
        group: GroupId,
        node: NodeId,
        commands: Vec<Bytes>,
    ) -> Result<(), OpenError> {
        let (log, end) = (
            self.wal.positions(group.0),
            self.end(group)?.map(|LogEnd { term, index }| Position { term, index }),
        );
        let term = log.vote.map_or(0, |it| it.term).max(end.map_or(0, |it| it.term)) + SKIPPED_TERMS;
        let members = Payload::Membership(Membership::new_with_defaults(vec![BTreeSet::from([node])], []));
        let payloads =
            [members].into_iter().chain(commands.into_iter().map(|it| Payload::Normal(Command(it))));
        let entry =
            |(index, payload)| entry_to_raw(Entry { log_id: log_id_of(Position { term, index }), payload });
        let entries: Vec<_> = (end.map_or(0, |it| it.index + 1)..).zip(payloads).map(entry).collect();
        let committed = entries.last().map(|it| Position { term, index: it.index });
        self.durably(|done| {
            // The operator has chosen this history.
            rollback::withdraw(&self.dir, group)?;
            if let Some(snapshot) = end.filter(|_| end > log.last) {
                self.wal.cut(group.0, Cut::NeverCommitted { after: self.wal.committed(group.0, None) })?;
                self.wal.cut(group.0, Cut::InSnapshot { upto: snapshot })?;
            }
            self.wal.note_vote(group.0, StoredVote { term, node: node.0, committed: false })?;
            self.wal.append(group.0, entries, done)?;
            self.wal.save_committed(group.0, committed)
        })
    }

    /// A file in the data directory. It says that the log was emptied, and that the node has yet to ask for
    /// [`crate::GroupHandle::readmit`]. It holds the [`crate::Founding`] of the former log, if that could be read.
    pub const EMPTIED: &'static str = "raft/emptied";

    /// Writes the first record of an empty log. The node then asks a running cluster for all entries, and founds none.
    pub fn begin_empty(&self, node: NodeId) -> Result<(), OpenError> {
        self.durably(|done| {
            self.wal.save_vote(
                GroupId::CLUSTER.0,
                StoredVote { term: 0, node: node.0, committed: false },
                done,
            )
        })
    }

    fn durably(&self, write: impl FnOnce(Done) -> io::Result<()>) -> Result<(), OpenError> {
        let (sender, written) = std::sync::mpsc::channel();
        let result = write(Box::new(move |result| drop(sender.send(result))))
            .and_then(|()| written.recv().map_err(io::Error::other)?);
        result.map_err(OpenError::io("write to", &self.dir))
    }

    fn snapshot(&self, group: GroupId) -> Result<Option<SnapshotFile>, OpenError> {
        let path = SnapshotFile::path(&self.dir, group);
        match SnapshotFile::open(&self.disk, &path, group) {
            Ok(snapshot) => Ok(Some(snapshot)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(OpenError::io("read", path)(error)),
        }
    }
}

impl Drop for StoredLog {
    fn drop(&mut self) {
        self.wal.close();
    }
}
