//! Routes the outcome of a proposal to its owner: it took effect, it was stale, or its outcome is unknown.

use crate::classic::requests::ClassicGroups;
use crate::coordinator::step::{ProposalOwner, Step};
use crate::effect::{Effect, GroupChange, Reply};
use crate::epochs::requests::EpochGroups;
use crate::event::{Failure, ProposalId};
use crate::groups::Answer;
use crate::offsets::commit_queue::CommitQueue;
use crate::refusal::Refusal;

impl Step<'_> {
    /// The entry of this proposal was applied. Proposals of other terms are ignored.
    pub fn on_committed(
        &mut self,
        live: &mut ClassicGroups,
        epochs: &mut EpochGroups,
        commits: &mut CommitQueue,
        proposal: ProposalId,
        answer: Answer,
    ) {
        match (self.take_owner(proposal), answer) {
            (Some(ProposalOwner::Commits(batch)), Answer::Commits(outcomes)) => {
                commits.applied(self, batch, outcomes);
            }
            (Some(ProposalOwner::DeleteOffsets(request, before)), Answer::OffsetsDeleted(decided)) => {
                self.offsets_deleted(request, before, decided);
            }
            (Some(ProposalOwner::ClassicGroup(id)), answer) => self.on_classic_committed(live, &id, answer),
            (Some(ProposalOwner::EpochGroup(id)), Answer::Membership { revision }) => {
                epochs.decided(self, live, &id, Ok(revision))
            }
            (Some(ProposalOwner::EpochGroup(id)), Answer::Stale) => {
                epochs.decided(self, live, &id, Err(Refusal::CoordinatorNotAvailable))
            }
            (Some(ProposalOwner::DeleteGroup(request)), Answer::GroupDeleted(it)) => {
                self.reply(request, Reply::DeleteGroup(it))
            }
            (Some(ProposalOwner::ShareOffsets(request)), Answer::ShareOffsets(it)) => {
                self.reply(request, Reply::ShareOffsets(it))
            }
            (Some(ProposalOwner::AddedPartitions), _) => self.added_partitions_decided(true),
            (Some(ProposalOwner::Housekeeping), Answer::Forgotten(groups)) => {
                let report = |(group, offsets)| Effect::Report(group, GroupChange::Forgotten(offsets));
                self.effects.extend(groups.into_iter().map(report));
            }
            (None | Some(ProposalOwner::Housekeeping), _) => {}
            (Some(owner), answer) => unreachable!("answer {answer:?} to {owner:?}"),
        }
    }

    pub fn on_failed(
        &mut self,
        live: &mut ClassicGroups,
        epochs: &mut EpochGroups,
        commits: &mut CommitQueue,
        proposal: ProposalId,
        failure: Failure,
    ) {
        let owner = self.take_owner(proposal);
        let refusal = match (failure, &owner) {
            (Failure::LeadershipLost, _) => Refusal::NotCoordinator,
            (Failure::Indeterminate, _) => Refusal::CoordinatorNotAvailable,
            (Failure::TooLarge, Some(ProposalOwner::ClassicGroup(_))) => Refusal::GroupMaxSizeReached,
            // GROUP_MAX_SIZE_REACHED is fatal for members that have only sent a heartbeat.
            (Failure::TooLarge, Some(ProposalOwner::EpochGroup(_))) => Refusal::CoordinatorNotAvailable,
            (Failure::TooLarge, _) => Refusal::OffsetsTooLarge,
        };
        match owner {
            Some(ProposalOwner::Commits(batch)) => commits.failed(self, batch, refusal),
            Some(
                ProposalOwner::DeleteOffsets(request, _)
                | ProposalOwner::DeleteGroup(request)
                | ProposalOwner::ShareOffsets(request),
            ) => self.refuse(request, refusal),
            Some(ProposalOwner::EpochGroup(id)) => epochs.decided(self, live, &id, Err(refusal)),
            Some(ProposalOwner::ClassicGroup(id)) => self.on_classic_failed(live, &id, refusal),
            Some(ProposalOwner::AddedPartitions) => self.added_partitions_decided(false),
            Some(ProposalOwner::Housekeeping) | None => {}
        }
    }

    fn take_owner(&mut self, proposal: ProposalId) -> Option<ProposalOwner> {
        if proposal.term != self.term.number {
            return None;
        }
        self.term.proposals.remove(&proposal.number)
    }
}
