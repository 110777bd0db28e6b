//! A coordinator for one term, with its proposals that are not committed yet.

use std::collections::VecDeque;

use milena_group::{
    Answer, Command, Coordinator, Effect, Event, Failure, Groups, Now, ProposalId, Reply, RequestId, Settings,
};

use super::GROUP;
use super::member::TOPIC;

/// What was answered.
pub(super) type Outcomes = Vec<(RequestId, Reply)>;

/// An entry that is not committed.
pub(super) struct Proposed {
    id: ProposalId,
    pub(super) command: Command,
    /// The coordinator was told that its outcome is unknown.
    is_given_up: bool,
}

/// A broker that coordinates, or believes to.
pub(super) struct Term {
    pub(super) term: u64,
    coordinator: Coordinator,
    /// What it has applied.
    pub(super) groups: Groups,
    pub(super) proposed: VecDeque<Proposed>,
}

impl Term {
    pub(super) fn new(term: u64, now: Now, groups: Groups, settings: Settings) -> Self {
        let coordinator = Coordinator::new(term, now, &groups, settings);
        Self { term, coordinator, groups, proposed: VecDeque::new() }
    }

    pub(super) fn is_due(&self, now: Now) -> bool {
        self.coordinator.next_deadline().is_some_and(|at| at <= now.monotonic_ms)
    }

    pub(super) fn step(&mut self, now: Now, event: Event) -> Outcomes {
        let mut effects = Vec::new();
        self.coordinator.step(now, event, &self.groups, &mut effects);
        let mut outcomes = Vec::new();
        for effect in effects {
            match effect {
                Effect::Reply(request, reply) => outcomes.push((request, reply)),
                Effect::Report(..) => {}
                Effect::Propose(id, command) => {
                    // What was written is what is read.
                    let command = Command::decode(&command.encode()[..]).expect("own bytes decode");
                    self.proposed.push_back(Proposed { id, command, is_given_up: false });
                }
            }
        }
        outcomes
    }

    /// The committed offset of a partition in its state.
    pub(super) fn read(&self, partition: i32) -> Option<i64> {
        self.groups.offset(GROUP, TOPIC, partition).map(|it| it.offset)
    }

    /// An entry of this term is committed, and `groups` has it.
    pub(super) fn committed(
        &mut self,
        now: Now,
        groups: Groups,
        entry: &Proposed,
        answer: Answer,
    ) -> Outcomes {
        self.groups = groups;
        match entry.is_given_up {
            true => Vec::new(),
            false => self.step(now, Event::Committed { proposal: entry.id, answer }),
        }
    }

    /// No quorum has answered: all that was proposed may or may not be committed.
    pub(super) fn time_out(&mut self, now: Now) -> Outcomes {
        let given_up: Vec<ProposalId> =
            self.proposed.iter().filter(|it| !it.is_given_up).map(|it| it.id).collect();
        self.proposed.iter_mut().for_each(|it| it.is_given_up = true);
        let failed = |proposal| Event::ProposalFailed { proposal, failure: Failure::Indeterminate };
        given_up.into_iter().flat_map(|id| self.step(now, failed(id))).collect()
    }

    /// It learns that another node leads, and takes its open proposals for failed.
    pub(super) fn resign(mut self, now: Now) -> Outcomes {
        let mut outcomes = Vec::new();
        for entry in std::mem::take(&mut self.proposed).into_iter().filter(|it| !it.is_given_up) {
            let failed = Event::ProposalFailed { proposal: entry.id, failure: Failure::LeadershipLost };
            outcomes.extend(self.step(now, failed));
        }
        let mut effects = Vec::new();
        self.coordinator.resign(&mut effects);
        for effect in effects {
            let Effect::Reply(request, reply) = effect else { panic!("a proposal after the term") };
            outcomes.push((request, reply));
        }
        outcomes
    }
}
