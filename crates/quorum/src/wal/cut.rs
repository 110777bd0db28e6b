//! The one way in which entries leave the log.

use super::group_log::GroupLog;
use super::record::{Head, Kind};
use super::{Position, StoredVote, Wal};
use crate::history::rollback::KeptAside;
use std::io;

/// Which entries of a group are removed, and why they may be.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// Those above `after`, or all, were never committed. Refused if this log knows that one of them was.
    NeverCommitted { after: Option<Position> },
    /// A snapshot holds the state that those up to `upto` lead to.
    InSnapshot { upto: Position },
    /// All, committed or not: the cluster goes on with another history. No group may run, and one segment must have
    /// room for the entries of the other groups.
    RolledBack(KeptAside),
}

impl Wal {
    /// Removes entries. That is durable with the next durable record; segments without live entries are deleted then.
    pub(crate) fn cut(&self, group: u8, cut: Cut) -> io::Result<()> {
        match cut {
            Cut::NeverCommitted { after } => self.truncate(group, after)?,
            Cut::InSnapshot { upto } => self.purge(group, upto)?,
            Cut::RolledBack(_) => self.rewrite_without(group)?,
        }
        self.shared.wake.notify_one();
        Ok(())
    }

    fn truncate(&self, group: u8, after: Option<Position>) -> io::Result<()> {
        let mut state = self.shared.writable()?;
        let (log, kept) = (state.group(group), after.map(|at| at.index));
        if let Some(Position { index, .. }) = log.committed_within(None)
            && Some(index) > kept
            && log.slot(index).is_some()
        {
            let what = format!("raft group {group}: entry {index} is committed, and is not truncated");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, what));
        }
        let Position { term, index } = after.unwrap_or(Position { term: 0, index: 0 });
        state.record(
            &self.shared,
            Head { kind: Kind::Truncate, group, index, term },
            &[u8::from(after.is_none())],
        );
        state.group(group).truncate_after(kept);
        Ok(())
    }

    fn purge(&self, group: u8, upto: Position) -> io::Result<()> {
        let mut state = self.shared.writable()?;
        state.record(
            &self.shared,
            Head { kind: Kind::Purge, group, index: upto.index, term: upto.term },
            &[],
        );
        state.group(group).purge(upto);
        Ok(())
    }

    /// No record takes a purge back, so the other groups are written to a new segment. Its number leaves a gap: from the
    /// moment in which it has its name, recovery ignores the older ones.
    fn rewrite_without(&self, group: u8) -> io::Result<()> {
        let others: Vec<u8> = self.shared.lock().groups.keys().copied().filter(|it| *it != group).collect();
        let read = |other| Ok((other, self.read(other, 0, u64::MAX, usize::MAX)?));
        let others: Vec<_> = others.into_iter().map(read).collect::<io::Result<_>>()?;
        let mut state = self.shared.writable()?;
        // The vote stays, so that this node does not vote twice in its term. It no longer names a leader.
        let vote = state.group(group).vote.map(|vote| StoredVote { committed: false, ..vote });
        *state.group(group) = GroupLog::default();
        state.group(group).vote = vote;
        state.segment += 2;
        state.begin_segment(&self.shared, 0);
        for (other, entries) in others {
            state.group(other).truncate_after(None);
            state.record_entries(&self.shared, other, entries);
        }
        Ok(())
    }
}
