//! What became of each transaction. One without an answer has committed if a client was shown any part of it: then its
//! other records and offsets must be there too.

use std::collections::{HashMap, HashSet};

use crate::event::{Commit, Event, Isolation, Micros, Outcome, Settled, Value};
use crate::history::History;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Aborted,
    Undecided,
    /// By this moment at the latest.
    Committed(Micros),
}

#[derive(Debug, Clone, Copy)]
struct Ended {
    /// When its producer requested the end.
    asked: Micros,
    fate: Fate,
}

const NEVER_ENDED: Ended = Ended { asked: Micros::MAX, fate: Fate::Undecided };

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    ended: HashMap<u64, Ended>,
    of_value: HashMap<Value, u64>,
    /// The transactions of which each reader of committed records has got a part.
    readers: HashSet<(u32, u64)>,
}

impl Transactions {
    pub(crate) fn of(history: &History) -> Self {
        let mut all = Self::default();
        for event in &history.events {
            match event {
                Event::Transaction(it) => {
                    let fate = match it.settled {
                        Settled::Committed => Fate::Committed(it.ended),
                        Settled::Aborted => Fate::Aborted,
                        Settled::Unknown => Fate::Undecided,
                    };
                    all.ended.insert(it.transaction, Ended { asked: it.began, fate });
                }
                Event::Send(it) => all.of_value.extend(it.transaction.map(|number| (it.value, number))),
                _ => {}
            }
        }
        // By group, partition and offset: its transaction, if all commits that can have set it are of the same one.
        let mut of_offset = HashMap::<_, Option<u64>>::new();
        for event in &history.events {
            if let Event::Commit(it) = event
                && !matches!(all.effect(it).outcome, Outcome::Refused { .. })
            {
                let known = of_offset.entry((&it.group, &it.partition, it.offset)).or_insert(it.transaction);
                *known = known.filter(|known| Some(*known) == it.transaction);
            }
        }
        for event in &history.events {
            match event {
                Event::Poll(it) if it.isolation == Isolation::Committed => {
                    for (_, value) in &it.records {
                        let transaction = all.containing(value);
                        all.was_shown(transaction, it.ended);
                        all.readers.extend(transaction.map(|number| (it.consumer, number)));
                    }
                }
                Event::FetchedCommit(it) => {
                    let known = it.offset.and_then(|at| of_offset.get(&(&it.group, &it.partition, at)));
                    all.was_shown(known.copied().flatten(), it.ended);
                }
                _ => {}
            }
        }
        all
    }

    /// A part that was shown too early, or of an aborted transaction, is an anomaly of its own.
    fn was_shown(&mut self, transaction: Option<u64>, at: Micros) {
        let Some(it) = transaction.and_then(|it| self.ended.get_mut(&it)).filter(|it| it.asked <= at) else {
            return;
        };
        it.fate = match it.fate {
            Fate::Aborted => Fate::Aborted,
            Fate::Undecided => Fate::Committed(at),
            Fate::Committed(known) => Fate::Committed(known.min(at)),
        };
    }

    fn end_of(&self, transaction: u64) -> Ended {
        self.ended.get(&transaction).copied().unwrap_or(NEVER_ENDED)
    }

    /// The transaction in which a value was sent.
    pub(crate) fn containing(&self, value: &Value) -> Option<u64> {
        self.of_value.get(value).copied()
    }

    /// Whether the consumer has got a record of the value's transaction.
    pub(crate) fn has_part(&self, consumer: u32, value: &Value) -> bool {
        self.containing(value).is_some_and(|it| self.readers.contains(&(consumer, it)))
    }

    pub(crate) fn is_aborted(&self, value: &Value) -> bool {
        self.containing(value).is_some_and(|it| self.end_of(it).fate == Fate::Aborted)
    }

    /// Whether the producer had yet to request the end of the value's transaction.
    pub(crate) fn is_open_at(&self, value: &Value, at: Micros) -> bool {
        self.containing(value).is_some_and(|it| at < self.end_of(it).asked)
    }

    /// Whether a consumer may skip a value.
    pub(crate) fn may_be_hidden(&self, value: &Value) -> bool {
        self.containing(value).is_some_and(|it| !matches!(self.end_of(it).fate, Fate::Committed(_)))
    }

    /// A commit in a transaction, as one without: it begins and ends with the end of that.
    pub(crate) fn effect(&self, commit: &Commit) -> Commit {
        let Some(Ended { asked, fate }) = commit.transaction.map(|it| self.end_of(it)) else {
            return commit.clone();
        };
        let (ended, outcome) = match (fate, &commit.outcome) {
            (Fate::Aborted, _) | (_, Outcome::Refused { .. }) => {
                (asked, Outcome::Refused { code: String::new() })
            }
            (Fate::Committed(at), outcome) => (at, outcome.clone()),
            (Fate::Undecided, _) => (asked, Outcome::Unknown { why: String::new() }),
        };
        Commit { began: asked, ended, outcome, ..commit.clone() }
    }
}
