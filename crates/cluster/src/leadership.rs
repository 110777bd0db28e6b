//! Runs work for the terms in which this node leads a Raft group. This file alone decides when such a term begins and ends.

use std::future::pending;

use milena_quorum::{GroupHandle, LeaderInfo, NodeId};
use tokio::sync::watch;

/// Follows the terms in which this node leads one Raft group.
pub struct Leadership {
    leader: watch::Receiver<LeaderInfo>,
    /// This node, if its terms count from the election.
    elected: Option<NodeId>,
}

impl Leadership {
    /// A term begins when this node has applied everything that was committed before it, so that its state is complete.
    pub fn of(group: &GroupHandle) -> Self {
        Self::new(group.leader(), None)
    }

    /// A term begins with the election. The state may still lack earlier entries.
    pub fn from_election(group: &GroupHandle) -> Self {
        Self::new(group.leader(), Some(group.node_id()))
    }

    fn new(mut leader: watch::Receiver<LeaderInfo>, elected: Option<NodeId>) -> Self {
        leader.mark_changed();
        Self { leader, elected }
    }

    /// Waits until this node leads, and runs `work` with the term. The work is dropped when the term ends. Returns then,
    /// also if the work has finished earlier, with the last state within the term; `None` if the group has stopped.
    pub async fn while_leading<F: Future<Output = ()>>(
        &mut self,
        work: impl FnOnce(u64) -> F,
    ) -> Option<LeaderInfo> {
        let elected = self.elected;
        let mut last = *self.leader.wait_for(|now| leads(now, elected)).await.ok()?;
        let working = work(last.term);
        let has_ended = |now: &LeaderInfo| {
            let continues = leads(now, elected) && now.term == last.term && (now.is_self || !last.is_self);
            if continues {
                last = *now;
            }
            !continues
        };
        let ended = async { self.leader.wait_for(has_ended).await.is_ok() };
        let is_running = tokio::select! {
            biased;
            is_running = ended => is_running,
            never = async { working.await; pending().await } => never,
        };
        is_running.then_some(last)
    }

    /// For a loop that also works while this node does not lead: waits for a change, and returns the term in which this
    /// node leads now, if any. The first call returns at once. Never returns after the group has stopped.
    pub async fn changed(&mut self) -> Option<u64> {
        if self.leader.changed().await.is_err() {
            return pending().await;
        }
        let now = *self.leader.borrow_and_update();
        leads(&now, self.elected).then_some(now.term)
    }
}

fn leads(now: &LeaderInfo, elected: Option<NodeId>) -> bool {
    now.is_self || elected.is_some() && now.leader == elected
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    const ME: NodeId = NodeId(1);

    fn led(by: u64, term: u64, is_self: bool) -> LeaderInfo {
        LeaderInfo { leader: Some(NodeId(by)), term, is_self }
    }

    #[test]
    fn work_begins_with_the_complete_state_or_with_the_election() {
        for (elected, now, want) in [
            (None, led(1, 3, true), Some(3)),
            (None, led(1, 3, false), None),
            (None, LeaderInfo::default(), None),
            (Some(ME), led(1, 3, false), Some(3)),
            (Some(ME), led(2, 3, false), None),
        ] {
            let (_sender, leader) = watch::channel(now);
            let (mut leadership, begun) = (Leadership::new(leader, elected), &Cell::new(None));
            assert_eq!(leadership.changed().now_or_never(), Some(want), "{elected:?} {now:?}");
            let ended = leadership.while_leading(|term| async move { begun.set(Some(term)) }).now_or_never();
            assert_eq!((begun.get(), ended), (want, None), "{elected:?} {now:?}");
        }
    }

    #[test]
    fn term_ends_with_another_leader_or_another_term() {
        for (first, next, ends) in [
            (led(1, 3, false), led(1, 3, true), false),
            (led(1, 3, false), led(2, 4, false), true),
            (led(1, 3, true), led(1, 4, true), true),
            (led(1, 3, true), led(1, 3, false), true),
        ] {
            let (sender, leader) = watch::channel(first);
            let mut leadership = Leadership::new(leader, Some(ME));
            let mut term = pin!(leadership.while_leading(|_| pending()));
            assert_eq!(term.as_mut().now_or_never(), None);
            sender.send_replace(next);
            assert_eq!(term.as_mut().now_or_never(), ends.then_some(Some(first)), "{first:?} {next:?}");
            drop(sender);
            assert!(ends || term.now_or_never() == Some(None), "the group has stopped");
        }
    }
}
