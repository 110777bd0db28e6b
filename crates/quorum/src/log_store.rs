//! openraft's log storage, implemented with one group's part of the [`Wal`].

use crate::candidacy::Candidacy;
use crate::convert::{entry_from_raw, entry_to_raw, log_id_of, position, stored_vote, vote_of};
use crate::types::{Entry, LogId, Types, Vote};
use crate::wal::{Cut, RawEntry, RecordKind, Wal};
use futures_util::Stream;
use futures_util::stream;
use milena_bug_switches::{Bug, is_on};
use milena_state_machine::{GroupId, NodeId};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use tokio::sync::{Semaphore, oneshot};

/// Limit of the entries in one message to a follower, in bytes.
const READ_BYTES: usize = 1 << 20;

/// Limit of the bytes that wait for the disk, in KiB. Appends wait beyond it.
pub(crate) const QUEUED_KIB: usize = 32 << 10;

/// One group's log. Clones read the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    wal: Arc<Wal>,
    group: u8,
    /// Shared by all groups; one permit per KiB.
    queue: Arc<Semaphore>,
    /// The id of this node, to recognize its votes for itself.
    node: u64,
    candidacy: Candidacy,
}

impl LogStore {
    pub(crate) fn new(
        wal: Arc<Wal>,
        group: GroupId,
        queue: Arc<Semaphore>,
        node: NodeId,
        candidacy: Candidacy,
    ) -> Self {
        LogStore { wal, group: group.0, queue, node: node.0, candidacy }
    }

    fn read(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        self.wal.read(self.group, start, end, max_bytes)?.into_iter().map(entry_from_raw).collect()
    }

    /// Like [`Self::read`], but fails if the first entry is missing: a follower and the state machine need entries
    /// without a gap.
    fn read_from(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let entries = self.read(start, end, max_bytes)?;
        match entries.first() {
            Some(first) if first.log_id.index() != start => {
                let (group, found) = (self.group, first.log_id.index());
                let what = format!("raft group {group}: entry {start} is gone, the log begins at {found}");
                Err(io::Error::new(io::ErrorKind::NotFound, what))
            }
            _ => Ok(entries),
        }
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(at) => *at,
        Bound::Excluded(at) => at.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(at) => at.saturating_add(1),
        Bound::Excluded(at) => *at,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.read(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_from(start, end, READ_BYTES)
    }

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        stream::iter(match self.read_from(start, end, usize::MAX) {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let vote = self.wal.positions(self.group).vote;
        let (group, term) = (GroupId(self.group), vote.map_or(0, |it| it.term));
        tracing::trace!(target: crate::STEPS, %group, term, "remembers");
        Ok(vote.map(vote_of))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let at = self.wal.positions(self.group);
        Ok(LogState { last_purged_log_id: at.purged.map(log_id_of), last_log_id: at.last.map(log_id_of) })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    /// A committed vote need not be durable before this returns: other nodes learn of it only through entries that
    /// follow it in the log. Neither need this node's vote for itself, see [`Candidacy`].
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = stored_vote(vote);
        if vote.committed {
            return self.wal.note_vote(self.group, vote);
        }
        let candidacy = (vote.node == self.node).then(|| self.candidacy.clone());
        let needs_others = candidacy.as_ref().is_some_and(Candidacy::needs_others);
        let (done, durable) = oneshot::channel();
        let done = Box::new(move |result: io::Result<()>| {
            if let Some(candidacy) = candidacy.filter(|_| result.is_ok()) {
                candidacy.is_durable(vote.term);
            }
            // The receiver is gone if this vote is not awaited, or if the group is stopping.
            let _ = done.send(result);
        });
        self.wal.save_vote(self.group, vote, done)?;
        if needs_others || is_on(Bug::VoteBeforeSync) {
            return Ok(());
        }
        durable.await.map_err(|_| io::Error::other("the log is closed"))?
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.wal.save_committed(self.group, committed.map(position))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        // Committed entries are in the log. If the stored commit index is ever higher, the log is right.
        let at = self.wal.positions(self.group);
        Ok(at.committed.min(at.last).map(log_id_of))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<RawEntry> = entries.into_iter().map(entry_to_raw).collect();
        let membership = entries.iter().rfind(|entry| entry.kind == RecordKind::Membership);
        membership.inspect(|entry| self.candidacy.appended_membership(entry.index));
        let bytes: usize = entries.iter().map(|entry| entry.payload.len() + 64).sum();
        let permits = (bytes / 1024 + 1).min(QUEUED_KIB) as u32;
        let permit = self.queue.clone().acquire_many_owned(permits).await.map_err(io::Error::other)?;
        if is_on(Bug::AckEntryBeforeSync) {
            callback.io_completed(Ok(()));
            return self.wal.append(self.group, entries, Box::new(move |_| drop(permit)));
        }
        let done = Box::new(move |result| {
            drop(permit);
            callback.io_completed(result);
        });
        self.wal.append(self.group, entries, done)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.candidacy.truncated(last.map_or(0, |last| last.index()));
        self.wal.cut(self.group, Cut::NeverCommitted { after: last.map(position) })
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.wal.cut(self.group, Cut::InSnapshot { upto: position(upto) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_disk::{self, after_power_loss, memory_with};
    use bytes::Bytes;
    use futures_util::StreamExt;
    use milena_log::fs::MemoryFs;
    use std::path::Path;

    const DIR: &str = "/raft";
    const OTHER: NodeId = NodeId(2);

    fn store(disk: &MemoryFs, candidacy: &Candidacy) -> LogStore {
        let (wal, _) = Wal::open(test_disk::disk(disk), Path::new(DIR), 1 << 20).unwrap();
        let queue = Arc::new(Semaphore::new(QUEUED_KIB));
        LogStore::new(Arc::new(wal), GroupId::CLUSTER, queue, NodeId(1), candidacy.clone())
    }

    /// The vote that would be left after a power loss now.
    async fn left(disk: &MemoryFs) -> Option<Vote> {
        store(&after_power_loss(disk, || false), &Candidacy::new()).read_vote().await.unwrap()
    }

    #[tokio::test]
    async fn vote_that_may_decide_an_election_is_durable_before_it_counts() {
        let (disk, candidacy) = (memory_with(DIR), Candidacy::new());
        let mut log = store(&disk, &candidacy);
        // A vote for another node, and a vote for itself of a node that may be the only voter.
        for vote in [Vote::new(1, OTHER), Vote::new(2, NodeId(1))] {
            log.save_vote(&vote).await.unwrap();
            assert_eq!(left(&disk).await, Some(vote));
        }
        // The answers of the others are delivered when the vote is durable.
        candidacy.in_force(0, true);
        let own = Vote::new(3, NodeId(1));
        log.save_vote(&own).await.unwrap();
        candidacy.durable(&own).await;
        assert_eq!(left(&disk).await, Some(own));
        // Votes for others are durable at once, even if this node needs other votes.
        let granted = Vote::new(4, OTHER);
        log.save_vote(&granted).await.unwrap();
        assert_eq!(left(&disk).await, Some(granted));
    }

    #[tokio::test]
    async fn read_that_would_leave_a_gap_is_refused() {
        let mut log = store(&memory_with(DIR), &Candidacy::new());
        let entries =
            (0..5).map(|index| RawEntry { kind: RecordKind::Blank, index, term: 1, payload: Bytes::new() });
        log.wal.append(log.group, entries.collect(), Box::new(|_| ())).unwrap();
        log.wal.cut(log.group, Cut::InSnapshot { upto: crate::wal::Position { term: 1, index: 1 } }).unwrap();
        let gone = "raft group 0: entry 1 is gone, the log begins at 2";
        assert_eq!(log.limited_get_log_entries(1, 4).await.unwrap_err().to_string(), gone);
        let applied: Vec<_> = log.entries_stream(1..4).await.collect().await;
        assert_eq!(applied.len(), 1);
        assert_eq!(applied[0].as_ref().unwrap_err().to_string(), gone);
        assert_eq!(log.limited_get_log_entries(2, 4).await.unwrap().len(), 2);
        // A search may start below the first entry of the log.
        assert_eq!(log.try_get_log_entries(0..4).await.unwrap().len(), 2);
    }

    #[tokio::test]
    async fn vote_that_was_won_is_durable_with_the_first_entry_behind_it() {
        let disk = memory_with(DIR);
        let mut log = store(&disk, &Candidacy::new());
        let won = Vote::new_committed(5, OTHER);
        log.save_vote(&won).await.unwrap();
        assert_eq!(log.read_vote().await.unwrap(), Some(won));
        let (done, durable) = oneshot::channel();
        let entry = RawEntry { kind: RecordKind::Blank, index: 0, term: 5, payload: Bytes::new() };
        let done = Box::new(move |result: io::Result<()>| done.send(result.is_ok()).unwrap());
        log.wal.append(log.group, vec![entry], done).unwrap();
        assert!(durable.await.unwrap());
        assert_eq!(left(&disk).await, Some(won));
    }
}
