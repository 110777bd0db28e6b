//! Judges Raft by the steps that crate `quorum` traces, and tells faults where the leaders are.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::fault::Aim;
use crate::machine::Machine;

pub const TARGET: &str = "raft_steps";

thread_local! {
    pub static RAFT: RefCell<Raft> = RefCell::default();
}

/// What has happened in one history of the cluster.
#[derive(Default)]
pub struct Raft {
    groups: BTreeMap<String, Group>,
    /// The nodes that have voted or won since the last look.
    pub news: Vec<(Aim, usize)>,
    /// The first rule that was broken.
    pub violation: Option<String>,
}

#[derive(Default)]
struct Group {
    /// By term.
    leaders: BTreeMap<u64, usize>,
    /// The candidate by voter and term.
    votes: BTreeMap<(usize, u64), u64>,
    /// The latest term in which each node has granted a vote on its present disk.
    voted_in: BTreeMap<usize, u64>,
    /// The term of each entry that any node has applied.
    applied: BTreeMap<u64, u64>,
    /// The highest of these indexes when each node began its read.
    reads: BTreeMap<usize, u64>,
}

#[derive(Default)]
struct Step {
    what: String,
    group: String,
    term: u64,
    index: u64,
    candidate: u64,
}

impl Raft {
    pub fn leader(&self, group: &str) -> Option<usize> {
        self.groups.get(group)?.leaders.values().next_back().copied()
    }

    /// Won elections in all groups.
    pub fn elections(&self) -> usize {
        self.groups.values().map(|it| it.leaders.len()).sum()
    }

    pub fn lose_disk(&mut self, node: usize) {
        self.groups.values_mut().for_each(|it| _ = it.voted_in.remove(&node));
    }

    /// Returns the rule that the step breaks.
    fn take(&mut self, node: usize, step: &Step) -> Option<String> {
        let (&Step { term, index, candidate, .. }, group) =
            (step, self.groups.entry(step.group.clone()).or_default());
        match &*step.what {
            "votes" => {
                self.news.push((Aim::NextVoter, node));
                group.voted_in.insert(node, term);
                let first = *group.votes.entry((node, term)).or_insert(candidate);
                (first != candidate).then(|| format!("votes for {first} and {candidate} in term {term}"))
            }
            "remembers" => {
                let lost = group.voted_in.get(&node).filter(|it| **it > term);
                lost.map(|it| format!("has forgotten its vote of term {it}"))
            }
            "leads" => {
                let first = group.leaders.insert(term, node);
                self.news.extend(first.is_none().then_some((Aim::NextWinner, node)));
                first.filter(|it| *it != node).map(|it| format!("leads in term {term}, as node {it} did"))
            }
            "applied" => {
                let first = *group.applied.entry(index).or_insert(term);
                (first != term).then(|| {
                    format!("applies entry {index} of term {term}, but term {first} has committed it")
                })
            }
            "begins to read" => {
                group.reads.insert(node, group.applied.keys().next_back().copied().unwrap_or(0));
                None
            }
            "has read" => {
                let before = group.reads.remove(&node).filter(|it| *it > index);
                before.map(|it| format!("reads at entry {index}, although entry {it} was applied before"))
            }
            other => Some(format!("takes the unknown step {other:?}")),
        }
    }
}

pub struct Observer;

impl<S: Subscriber> Layer<S> for Observer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() != TARGET {
            return;
        }
        let (mut step, node) = (Step::default(), Machine::current().expect("a node traces it").number);
        event.record(&mut step);
        RAFT.with_borrow_mut(|raft| {
            if let Some(what) = raft.take(node, &step) {
                raft.violation.get_or_insert(format!("Raft group {}: node {node} {what}", step.group));
            }
        });
    }
}

impl Visit for Step {
    fn record_u64(&mut self, field: &Field, value: u64) {
        *match field.name() {
            "term" => &mut self.term,
            "index" => &mut self.index,
            _ => &mut self.candidate,
        } = value;
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        *if field.name() == "group" { &mut self.group } else { &mut self.what } = format!("{value:?}");
    }
}
