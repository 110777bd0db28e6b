//! The frame of the simulations of consumer, streams and share groups: the product's coordinator, over a log that is
//! always right but takes its time.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use milena_group::{Command, Coordinator, Effect, Event, Failure, Groups, Now, ProposalId, Settings};
use milena_state_machine::Changes;

use crate::random::Random;

/// What a store holds.
pub(crate) type Pairs = BTreeMap<Bytes, Bytes>;

pub(crate) struct Frame {
    pub coordinator: Coordinator,
    settings: Settings,
    term: u64,
    /// Proposals that are not committed; without an id once the coordinator has given them up.
    pub proposed: VecDeque<(Option<ProposalId>, Command)>,
    /// Entries of the log.
    pub index: u64,
    pub groups: Groups,
    pairs: Pairs,
}

impl Frame {
    pub fn new(now: Now, settings: Settings) -> Self {
        let groups = Groups::default();
        let coordinator = Coordinator::new(1, now, &groups, settings.clone());
        Self {
            coordinator,
            settings,
            term: 1,
            proposed: VecDeque::new(),
            index: 0,
            groups,
            pairs: Pairs::new(),
        }
    }

    pub fn decide(&mut self, now: Now, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.coordinator.step(now, event, &self.groups, &mut effects);
        effects
    }
}

/// A world around a [`Frame`].
pub(crate) trait Framed {
    /// Its frame, its time and its random numbers.
    fn parts(&mut self) -> (&mut Frame, Now, &mut Random);

    /// Takes a reply or a report.
    fn take(&mut self, effect: Effect);

    /// Checks the groups after an entry of the log.
    fn after_entry(&mut self, _before: &Groups) {}

    fn step(&mut self, event: Event) {
        let (frame, now, _) = self.parts();
        let effects = frame.decide(now, event);
        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Propose(id, command) => self.parts().0.proposed.push_back((Some(id), command)),
                effect => self.take(effect),
            }
        }
    }

    /// Commits proposals until one is not drawn.
    fn commit_some(&mut self, per_mille: u64) {
        while let (frame, _, random) = self.parts()
            && !frame.proposed.is_empty()
            && random.per_mille(per_mille)
        {
            self.commit_next();
        }
    }

    fn commit_next(&mut self) {
        let (frame, ..) = self.parts();
        let Some((id, command)) = frame.proposed.pop_front() else { return };
        let command = Command::decode(&command.encode()[..]).expect("own bytes decode");
        let (before, mut changes) = (frame.groups.clone(), Changes::default());
        frame.index += 1;
        let answer = frame.groups.apply(frame.index, &command, &mut changes);
        store(&mut frame.pairs, changes);
        self.after_entry(&before);
        if let Some(proposal) = id {
            self.step(Event::Committed { proposal, answer });
        }
    }

    /// The coordinator gives its proposals up; they may still be committed.
    fn time_out(&mut self) {
        let (frame, _, random) = self.parts();
        let given_up: Vec<_> = frame.proposed.iter_mut().filter_map(|it| it.0.take()).collect();
        if random.per_mille(300) {
            frame.proposed.pop_back();
        }
        for proposal in given_up {
            self.step(Event::ProposalFailed { proposal, failure: Failure::Indeterminate });
        }
    }

    /// The new coordinator has a beginning of what was proposed, and no metadata yet.
    fn replace_coordinator(&mut self) {
        let (frame, _, random) = self.parts();
        frame.proposed.iter_mut().for_each(|it| it.0 = None);
        (0..random.below(frame.proposed.len() + 1)).for_each(|_| self.commit_next());
        let (frame, now, _) = self.parts();
        frame.proposed.clear();
        let restored = Groups::restore(frame.pairs.clone());
        assert!(restored.as_ref() == Ok(&frame.groups), "the store differs from the state");
        frame.term += 1;
        frame.coordinator = Coordinator::new(frame.term, now, &frame.groups, frame.settings.clone());
    }
}

pub(crate) fn store(pairs: &mut Pairs, mut changes: Changes) {
    for (key, value) in changes.take() {
        match value {
            Some(value) => pairs.insert(key, value),
            None => pairs.remove(&key),
        };
    }
}
