//! Keeps members with different histories of a group from taking each other's entries and votes.
//!
//! Raft assumes that no member forgets. After volumes were put back to snapshots, a majority may commit other entries
//! at indexes that one member has applied, even in the same term. openraft would not notice: it takes every index up
//! to the commit index as matching. So a leader compares logs with a member before it opens a stream to it, and a
//! candidate before it asks for a vote. The history of a leader that a quorum confirms wins.

pub(crate) mod copies;
pub(crate) mod rollback;
mod states;
mod verdict;

use crate::convert::{log_id_from, position, stored_vote, vote_of};
use crate::elections::Timing;
use crate::message::{self, CompareRequest, CompareResponse, DifferingStates, EntryDigest, RollBackRequest};
use crate::network::{Network, Unreachable};
use crate::reads::Reads;
use crate::state::StateStore;
use crate::types::{LogId, Vote};
use crate::wal::{Position, RecordKind, StoredVote, Wal, crc32c};
use futures_util::future::{join, join_all};
use milena_state_machine::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use verdict::{LogRelation, differ, judge};

/// Entries that are compared up to an index. Commands hold times and random numbers, so two histories share few.
const WINDOW: u64 = 8;
/// A window ends early after this many bytes.
const WINDOW_BYTES: usize = 64 << 10;
/// How long a member is not compared again in the same term. On a slow link, a second round trip in every attempt
/// could outlast the election time-out.
const VALID: Duration = Duration::from_secs(1);
/// How long a candidate waits for a voter whose vote it may not need, from its first unanswered call on.
const OTHER_VOTERS_WAIT: Duration = Duration::from_millis(1_500);
/// How long it waits at each later call, and for the leader that has fallen silent.
const SILENT_VOTERS_WAIT: Duration = Duration::from_millis(50);
/// Longest wait for a quorum to confirm this leader, on top of its lease.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(200);

/// This node's history of one group.
pub(crate) struct History {
    pub group: GroupId,
    pub node: NodeId,
    pub wal: Arc<Wal>,
    pub state: Weak<StateStore>,
    pub network: Option<Arc<dyn Network>>,
    pub applied: watch::Receiver<Option<LogId>>,
    /// Set when the group runs.
    pub reads: OnceLock<Reads>,
    /// Whether this process has led the group, or a leader has accepted its log.
    pub has_joined: watch::Sender<bool>,
    pub findings: Mutex<Findings>,
    pub timing: Timing,
    /// See [`crate::GroupHandle::catch_up_steps`].
    pub catch_up_steps: AtomicU64,
}

/// The results of earlier comparisons.
#[derive(Default)]
pub(crate) struct Findings {
    /// When each member's log last fitted, and the term that this node led then.
    fitting: BTreeMap<NodeId, (Instant, Option<u64>)>,
    /// The members whose contradiction is logged.
    contradicting: BTreeSet<NodeId>,
    differing: DifferingStates,
    /// Since when this candidate waits for each voter.
    unanswered: BTreeMap<NodeId, Instant>,
    /// The latest leader that this process has followed.
    leader: Option<NodeId>,
}

impl History {
    /// Succeeds if this leader of `term` may send entries to `to`. Only a leader that a quorum confirms asks a
    /// member of another history to roll back; any other may be the one with the wrong history.
    pub(crate) async fn check_follower(&self, to: NodeId, term: u64) -> Result<(), Unreachable> {
        self.join();
        let Some((relation, theirs)) = self.misfit(to, Some(term)).await? else { return Ok(()) };
        if !self.is_confirmed().await {
            // The member refuses the entries, which tells a replaced leader of the newer term.
            let is_replaced = relation == LogRelation::HasMore && theirs.term > term;
            return if is_replaced { Ok(()) } else { Err(other_history(to)) };
        }
        // Only now is this log sure to have all that was committed when the member answered.
        if self.judge(to, &theirs)? != LogRelation::Fits
            && let Some(network) = &self.network
        {
            let first_index = self.first_difference(to, &theirs).await?;
            let request = RollBackRequest {
                group: self.group.0.into(),
                leader: self.node.0,
                last: theirs.last,
                first_index,
            };
            network.roll_back(to, request).await?;
        }
        Err(other_history(to))
    }

    /// Succeeds if this candidate may ask `to` for its vote. It asks no voter while one that answers is ahead with its
    /// committed entries: only voters that have forgotten those could elect it.
    pub(crate) async fn check_voter(&self, to: NodeId, voters: &BTreeSet<NodeId>) -> Result<(), Unreachable> {
        let others = voters.iter().filter(|it| ![self.node, to].contains(it));
        let others = join_all(others.map(|it| timeout(self.wait_for(*it), self.misfit(*it, None))));
        let (asked, others) = join(self.misfit(to, None), others).await;
        let last = self.wal.positions(self.group.0).last;
        let is_ahead = |(relation, theirs): (LogRelation, CompareResponse)| {
            relation == LogRelation::HasMore && theirs.committed.map(log_id_from).map(position) > last
        };
        match asked? {
            Some((LogRelation::Contradicts, _)) => Err(other_history(to)),
            _ if others.into_iter().filter_map(|it| it.ok()?.ok()?).any(is_ahead) => Err(Unreachable {
                node: to,
                reason: "not called: another voter has committed more".to_owned(),
            }),
            _ => Ok(()),
        }
    }

    fn wait_for(&self, voter: NodeId) -> Duration {
        let mut findings = self.findings.lock().unwrap();
        let is_leader = findings.leader == Some(voter);
        let silence = findings.unanswered.entry(voter).or_insert_with(Instant::now).elapsed();
        SILENT_VOTERS_WAIT
            + if is_leader { Duration::ZERO } else { OTHER_VOTERS_WAIT.saturating_sub(silence) }
    }

    /// Notes a stream from the `leader` of `term`, which has compared the logs.
    pub(crate) fn follow(&self, leader: NodeId, term: u64) {
        if term >= self.summary().term {
            self.findings.lock().unwrap().leader = Some(leader);
            self.join();
        }
    }

    /// The vote in an answer of `from`. A vote for this node in a term that it has forgotten becomes one for `from`:
    /// openraft would otherwise go on leading, in a term that it has not won.
    ///
    /// A member that knows another leader of this very term would refuse this one for good, so the term must end.
    pub(crate) fn vote_in_answer(&self, from: NodeId, vote: Vote) -> Vote {
        let StoredVote { term, node, .. } = stored_vote(&vote);
        match self.wal.positions(self.group.0).vote {
            _ if self.other_leader(&vote).is_some() => Vote::new(term + 1, from),
            own if node == self.node.0 && term > own.map_or(0, |it| it.term) => Vote::new(term, from),
            _ => vote,
        }
    }

    /// The stored vote, if it names another leader than `leader` for the same term.
    pub(crate) fn other_leader(&self, leader: &Vote) -> Option<Vote> {
        let StoredVote { term, node, committed } = stored_vote(leader);
        let own = self.wal.positions(self.group.0).vote?;
        (own.committed && committed && own.term == term && own.node != node).then(|| vote_of(own))
    }

    /// Describes this log to another member.
    pub(crate) fn answer(&self, request: CompareRequest) -> io::Result<CompareResponse> {
        let mut own = self.summary();
        // At most the sender's last and committed index, each limited by its counterpart here.
        for (index, end) in request.indexes.into_iter().zip([own.last, own.committed]) {
            let last = index.min(end.map_or(0, |it| it.index));
            let mut bytes = 0;
            for index in (last.saturating_sub(WINDOW - 1)..=last).rev() {
                if bytes < WINDOW_BYTES {
                    bytes += self.add_digest(index, &mut own)?;
                }
            }
        }
        if let Some(differing) = request.differing {
            self.findings.lock().unwrap().differing = differing;
            own.sums = self.sums();
        }
        Ok(own)
    }

    /// The positions of this log. Its only digest is that of the purged position.
    pub(crate) fn summary(&self) -> CompareResponse {
        let id = |Position { term, index }| message::LogId { term, index };
        let applied = self.applied.borrow().map(position);
        let (committed, log) = (self.wal.committed(self.group.0, applied), self.wal.positions(self.group.0));
        CompareResponse {
            term: log.vote.map_or(0, |vote| vote.term),
            last: log.last.map(id),
            committed: committed.map(id),
            entries: Vec::from_iter(log.purged.map(|Position { term, index }| EntryDigest {
                term,
                index,
                crc: None,
            })),
            sums: Vec::new(),
        }
    }

    fn join(&self) {
        self.has_joined.send_if_modified(|it| !std::mem::replace(it, true));
    }

    /// The log of `to`, unless it fits or its release cannot compare.
    async fn misfit(
        &self,
        to: NodeId,
        led: Option<u64>,
    ) -> Result<Option<(LogRelation, CompareResponse)>, Unreachable> {
        let known = self.findings.lock().unwrap().fitting.get(&to).copied();
        if known.is_some_and(|(at, term)| term == led && at.elapsed() < VALID) {
            self.findings.lock().unwrap().unanswered.remove(&to);
            return Ok(None);
        }
        let own = self.summary();
        let indexes = [own.last, own.committed].map(|it| it.map_or(0, |it| it.index));
        let theirs = self.ask(to, indexes.into(), None).await?;
        let relation = self.judge(to, &theirs)?;
        let mut findings = self.findings.lock().unwrap();
        if relation == LogRelation::Fits {
            findings.fitting.insert(to, (Instant::now(), led));
            findings.contradicting.remove(&to);
            return Ok(None);
        }
        if relation == LogRelation::Contradicts && findings.contradicting.insert(to) {
            tracing::warn!(group = %self.group, node = %to, event = "quorum", "another node has other Raft entries than this one; the majority's entries will stay");
        }
        Ok(Some((relation, theirs)))
    }

    async fn ask(
        &self,
        to: NodeId,
        indexes: Vec<u64>,
        differing: Option<DifferingStates>,
    ) -> Result<CompareResponse, Unreachable> {
        let Some(network) = &self.network else { return Ok(CompareResponse::default()) };
        let (began, request) =
            (Instant::now(), CompareRequest { group: self.group.0.into(), indexes, differing });
        let answer = network.compare(to, request).await.inspect_err(|_| self.timing.forget(to))?;
        self.timing.measured(to, began.elapsed());
        self.findings.lock().unwrap().unanswered.remove(&to);
        Ok(answer)
    }

    /// Measures the round trip to a member. Returns whether it has answered.
    pub(crate) async fn measure(&self, to: NodeId) -> bool {
        self.ask(to, Vec::new(), None).await.is_ok()
    }

    fn judge(&self, to: NodeId, theirs: &CompareResponse) -> Result<LogRelation, Unreachable> {
        Ok(judge(&self.counterpart(to, theirs)?, theirs))
    }

    /// This log at the indexes that `theirs` names.
    fn counterpart(&self, to: NodeId, theirs: &CompareResponse) -> Result<CompareResponse, Unreachable> {
        let mut own = self.summary();
        for index in theirs.entries.iter().map(|it| it.index).chain(theirs.committed.map(|it| it.index)) {
            self.add_digest(index, &mut own)
                .map_err(|error| Unreachable { node: to, reason: error.to_string() })?;
        }
        Ok(own)
    }

    /// Adds the entry at `index`, if the log has it. Returns the bytes read.
    fn add_digest(&self, index: u64, to: &mut CompareResponse) -> io::Result<usize> {
        if to.entries.iter().any(|it| it.index == index) {
            return Ok(0);
        }
        let Some(entry) = self.wal.read(self.group.0, index, index.saturating_add(1), 0)?.pop() else {
            return Ok(0);
        };
        let crc = (entry.kind == RecordKind::Command).then(|| crc32c(&entry.payload));
        to.entries.push(EntryDigest { term: entry.term, index, crc });
        Ok(entry.payload.len())
    }

    async fn is_confirmed(&self) -> bool {
        let Some(reads) = self.reads.get() else { return false };
        matches!(
            timeout(CONFIRMATION_TIMEOUT + self.timing.lease(self.node), reads.index()).await,
            Ok(Some(Ok(_)))
        )
    }

    /// Searches the first entry of `to` that this log is known to lack, for the operator.
    async fn first_difference(&self, to: NodeId, theirs: &CompareResponse) -> Result<u64, Unreachable> {
        let own_end = self.summary().last.map_or(0, |it| it.index + 1);
        let (mut low, mut high) = (0, theirs.last.map_or(0, |it| it.index).min(own_end));
        while low < high {
            let middle = low.midpoint(high);
            let theirs = self.ask(to, vec![middle], None).await?;
            let own = self.counterpart(to, &theirs)?;
            let differs = |a: &EntryDigest| own.entries.iter().any(|b| a.index == b.index && differ(a, b));
            match theirs.entries.iter().filter(|it| it.index <= middle).any(differs) {
                true => high = middle,
                false => low = middle + 1,
            }
        }
        Ok(low)
    }
}

fn other_history(node: NodeId) -> Unreachable {
    Unreachable { node, reason: "its Raft entries are not those of this node".to_owned() }
}
