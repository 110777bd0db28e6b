//! A candidate's own vote, written to disk while the other voters are asked for theirs.
//!
//! openraft saves the vote, waits for the disk, and only then asks the others: two flushes one after the other, of 10
//! ms and more each on a busy disk. Raft only requires that no candidate wins with a vote of its own that a crash may
//! undo. So this store reports at once that the vote of a candidate that needs other votes is saved, and the answers of
//! the other voters are held back until that is true.

use crate::types::Vote;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// Replaces [`Shared::membership`] while the membership in force is unknown: the candidate's own vote might suffice.
const NEVER: u64 = u64::MAX;

/// The candidacies of one group on this node. Clones share them.
#[derive(Clone)]
pub(crate) struct Candidacy {
    shared: Arc<Shared>,
}

struct Shared {
    /// This node's votes for itself are durable in all terms up to this one.
    durable: watch::Sender<u64>,
    /// Index of the newest membership that was appended here since the start.
    membership: AtomicU64,
    /// Index + 1 of the newest membership known to have other voters than this node; 0 if the newest known one has
    /// none.
    with_others: AtomicU64,
}

impl Candidacy {
    /// Assumes that this node may be the only voter.
    pub(crate) fn new() -> Self {
        let shared = Shared {
            durable: watch::Sender::new(0),
            membership: AtomicU64::new(0),
            with_others: AtomicU64::new(0),
        };
        Self { shared: Arc::new(shared) }
    }

    /// A membership was appended at `index`, and is in force at once. Until its voters are known, this node may be the
    /// only one.
    pub(crate) fn appended_membership(&self, index: u64) {
        self.shared.membership.store(index, Ordering::SeqCst);
    }

    /// Entries above `last` were truncated. If a membership was among them, the one in force is unknown.
    pub(crate) fn truncated(&self, last: u64) {
        let appended = self.shared.membership.load(Ordering::SeqCst);
        if appended > last || self.shared.with_others.load(Ordering::SeqCst) > last + 1 {
            self.shared.membership.store(NEVER, Ordering::SeqCst);
        }
    }

    /// The membership at `index` is in force; `others_vote` says whether it has other voters than this node.
    pub(crate) fn in_force(&self, index: u64, others_vote: bool) {
        let known = if others_vote { index + 1 } else { 0 };
        self.shared.with_others.store(known, Ordering::SeqCst);
    }

    /// Whether a candidate on this node needs the votes of others to win.
    pub(crate) fn needs_others(&self) -> bool {
        self.shared.with_others.load(Ordering::SeqCst) > self.shared.membership.load(Ordering::SeqCst)
    }

    /// Called when this node's vote for itself in `term` is durable.
    pub(crate) fn is_durable(&self, term: u64) {
        self.shared.durable.send_if_modified(|durable| {
            let is_newer = *durable < term;
            *durable = term.max(*durable);
            is_newer
        });
    }

    /// Waits until `vote`, this node's vote for itself, is durable. Never returns if the disk failed.
    pub(crate) async fn durable(&self, vote: &Vote) {
        let term = vote.leader_id().term;
        let mut durable = self.shared.durable.subscribe();
        // The sender lives as long as `self`.
        let _ = durable.wait_for(|durable| *durable >= term).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_state_machine::NodeId;

    #[test]
    fn others_are_needed_only_while_the_membership_in_force_is_known_to_name_some() {
        let candidacy = Candidacy::new();
        assert!(!candidacy.needs_others());
        candidacy.in_force(3, true);
        assert!(candidacy.needs_others());
        // This membership may have this node as its only voter.
        candidacy.appended_membership(9);
        assert!(!candidacy.needs_others());
        candidacy.in_force(3, true);
        assert!(!candidacy.needs_others());
        candidacy.in_force(9, true);
        assert!(candidacy.needs_others());
        candidacy.in_force(12, false);
        assert!(!candidacy.needs_others());
        candidacy.in_force(13, true);
        candidacy.truncated(13);
        assert!(candidacy.needs_others());
        candidacy.truncated(12);
        candidacy.in_force(13, true);
        assert!(!candidacy.needs_others());
        candidacy.appended_membership(14);
        candidacy.in_force(14, true);
        assert!(candidacy.needs_others());
    }

    #[tokio::test(start_paused = true)]
    async fn answers_wait_for_the_candidates_own_vote() {
        let candidacy = Candidacy::new();
        let vote = Vote::new(4, NodeId(1));
        candidacy.is_durable(3);
        let waiting = tokio::time::timeout(std::time::Duration::from_secs(9), candidacy.durable(&vote)).await;
        assert!(waiting.is_err());
        candidacy.is_durable(4);
        candidacy.durable(&vote).await;
        // A late report about the vote of an earlier term changes nothing.
        candidacy.is_durable(2);
        candidacy.durable(&vote).await;
    }
}
