//! Walks a reader's and a writer's schema side by side. It handles cycles, limits and paths; a format has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;

use crate::budget::{Budget, Stop};
use crate::{Finding, Invalid};

const MAX_STEPS: usize = 2_000_000;
const MAX_DEPTH: usize = 500;
/// Most failures that are listed, and most warnings.
const MAX_FINDINGS: usize = 100;

/// The rules of a format. Types are named by their positions in their schemas.
pub(crate) trait Rules {
    fn walk(&mut self) -> &mut Walk;

    /// Notes the findings of one pair of types, and compares their parts.
    fn apply(&mut self, reader: usize, writer: usize);

    /// Compares the parts at `place`, below the current path. If they fail, so does the current pair.
    fn compare(&mut self, place: &str, reader: usize, writer: usize) -> bool {
        let passes = match self.walk().begin(place, reader, writer) {
            Start::Known(passes) => passes,
            Start::New(visit) => {
                self.apply(reader, writer);
                self.walk().end(visit)
            }
        };
        self.walk().has_failed |= !passes;
        passes
    }

    /// Tries a pair without findings, and without effect on the current one.
    fn fits(&mut self, reader: usize, writer: usize) -> bool {
        let walk = self.walk();
        let before = (replace(&mut walk.is_trial, true), replace(&mut walk.has_failed, false));
        let passes = self.compare("", reader, writer);
        let walk = self.walk();
        (walk.is_trial, walk.has_failed) = before;
        passes
    }
}

/// The state of one comparison.
pub(crate) struct Walk {
    /// Whether the two schemas have swapped their roles, as below `not`.
    pub is_reversed: bool,
    is_trial: bool,
    has_failed: bool,
    path: String,
    depth: usize,
    budget: Budget,
    exceeded: Option<Stop>,
    states: BTreeMap<Pair, PairState>,
    /// The pairs that have passed, in that order.
    passed: Vec<Pair>,
    /// A type that is used in several places has its findings at the first.
    reported: BTreeSet<Pair>,
    failures: Vec<Finding>,
    warnings: Vec<Finding>,
}

/// The description and the remedy of a finding.
pub(crate) type Wording = (String, String);

type Pair = (u32, u32, bool);

#[derive(Clone, Copy, PartialEq, Eq)]
enum PairState {
    Pending,
    /// Pending, and a cycle has counted it as passed.
    Assumed,
    Passed,
    Failed,
}

enum Start {
    Known(bool),
    New(Visit),
}

/// A pair in progress, with the state of the walk before it.
struct Visit {
    pair: Pair,
    path_bytes: usize,
    passed: usize,
    had_failed: bool,
}

impl Walk {
    /// All paths begin with `prefix`.
    pub fn new(prefix: &str) -> Self {
        Self {
            is_reversed: false,
            is_trial: false,
            has_failed: false,
            path: prefix.to_owned(),
            depth: 0,
            budget: Budget::new(MAX_STEPS, MAX_DEPTH),
            exceeded: None,
            states: BTreeMap::new(),
            passed: Vec::new(),
            reported: BTreeSet::new(),
            failures: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Counts work, and tells whether the comparison may go on.
    pub fn spend(&mut self, steps: usize) -> bool {
        self.exceeded = self.exceeded.take().or(self.budget.spend(steps).err());
        self.exceeded.is_none()
    }

    pub fn fail(&mut self, kind: &'static str, place: &str, wording: impl FnOnce() -> Wording) {
        self.has_failed = true;
        if !self.is_trial && self.failures.len() < MAX_FINDINGS {
            self.failures.push(self.finding(kind, place, wording()));
        }
    }

    pub fn warn(&mut self, kind: &'static str, place: &str, wording: impl FnOnce() -> Wording) {
        if !self.is_trial && self.warnings.len() < MAX_FINDINGS {
            self.warnings.push(Finding { is_warning: true, ..self.finding(kind, place, wording()) });
        }
    }

    /// The failures, and then the warnings.
    pub fn findings(self) -> Result<Vec<Finding>, Invalid> {
        match self.exceeded {
            Some(limit) => Err(limit.refusal("the comparison")),
            None => Ok([self.failures, self.warnings].concat()),
        }
    }

    fn finding(&self, kind: &'static str, place: &str, (description, remedy): Wording) -> Finding {
        let path = [&self.path, place].concat();
        let path = if path.contains('/') { path } else { path + "/" };
        Finding { kind, path, description, remedy, is_warning: false }
    }

    fn begin(&mut self, place: &str, reader: usize, writer: usize) -> Start {
        self.exceeded = self.exceeded.take().or(self.budget.enter(self.depth).err());
        // The answer no longer matters. "Passed" ends every search for a branch at once.
        if self.exceeded.is_some() || (self.is_trial && self.has_failed) {
            return Start::Known(true);
        }
        let pair = (reader as u32, writer as u32, self.is_reversed);
        let needs_findings = !self.is_trial && self.reported.insert(pair);
        if let Some(state) = self.states.get_mut(&pair).filter(|_| !needs_findings) {
            if *state == PairState::Pending {
                *state = PairState::Assumed;
            }
            return Start::Known(*state != PairState::Failed);
        }
        self.states.insert(pair, PairState::Pending);
        let had_failed = replace(&mut self.has_failed, false);
        let visit = Visit { pair, path_bytes: self.path.len(), passed: self.passed.len(), had_failed };
        self.path.push_str(place);
        self.depth += 1;
        Start::New(visit)
    }

    fn end(&mut self, visit: Visit) -> bool {
        self.depth -= 1;
        self.path.truncate(visit.path_bytes);
        let passes = !replace(&mut self.has_failed, visit.had_failed);
        let before =
            self.states.insert(visit.pair, if passes { PairState::Passed } else { PairState::Failed });
        if passes {
            self.passed.push(visit.pair);
        } else if before == Some(PairState::Assumed) {
            // These may have passed only because of the wrong assumption.
            for pair in self.passed.drain(visit.passed..) {
                self.states.remove(&pair);
            }
        }
        passes
    }
}

/// The positions below `count`, from `start` on and around. Branches mostly keep their order from version to version,
/// so a search that starts at the last match is short.
pub(crate) fn starting_at(start: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |it| (start + it) % count)
}
