//! Checks the records and end offsets that consumers received.

use std::collections::{BTreeMap, HashMap};

use crate::anomaly::Kind;
use crate::event::{Assigned, EndOffset, Event, Isolation, Poll, Value};
use crate::history::History;
use crate::order::{Partition, Partitions};
use crate::transactions::Transactions;
use crate::verdict::Findings;

/// Judges every consumer on every partition.
pub(crate) fn judge(
    history: &History,
    partitions: &Partitions<'_>,
    transactions: &Transactions,
    findings: &mut Findings,
) {
    let mut moved: HashMap<u32, Vec<&Assigned>> = HashMap::new();
    let mut ends: BTreeMap<(&str, bool), Vec<&EndOffset>> = BTreeMap::new();
    for event in &history.events {
        match event {
            Event::Assigned(it) => moved.entry(it.consumer).or_default().push(it),
            Event::EndOffset(it) => {
                ends.entry((&it.partition, it.isolation == Isolation::Committed)).or_default().push(it);
            }
            _ => {}
        }
    }
    moved.values_mut().for_each(|it| it.sort_by_key(|it| it.at));
    for (name, partition) in partitions {
        let mut consumers: BTreeMap<u32, Vec<&Poll>> = BTreeMap::new();
        for poll in &partition.polls {
            consumers.entry(poll.consumer).or_default().push(poll);
            isolation(name, poll, transactions, findings);
        }
        for (consumer, polls) in consumers {
            let moved = moved.get(&consumer).map_or(&[][..], Vec::as_slice);
            positions(name, partition, &polls, moved, transactions, findings);
        }
    }
    for ((name, _), ends) in ends {
        end_offsets(name, ends, findings);
    }
}

fn isolation(name: &str, poll: &Poll, transactions: &Transactions, findings: &mut Findings) {
    if poll.isolation != Isolation::Committed {
        return;
    }
    for (offset, value) in &poll.records {
        if transactions.is_aborted(value) {
            findings.add(Kind::G1a, name, poll.ended, || {
                format!("value {value} at offset {offset} belongs to an aborted transaction")
            });
        } else if transactions.is_open_at(value, poll.ended) {
            findings.add(Kind::PrecommittedRead, name, poll.ended, || {
                format!("value {value} at offset {offset} was read before its commit was asked for")
            });
        }
    }
}

/// A consumer's offsets ascend, and skip no record that other consumers read. A new assignment resets the position.
/// Without one, a consumer may begin anywhere but within a transaction.
fn positions(
    name: &str,
    partition: &Partition<'_>,
    polls: &[&Poll],
    moved: &[&Assigned],
    transactions: &Transactions,
    findings: &mut Findings,
) {
    let mut moved = moved.iter().peekable();
    let (mut last, mut is_at_start) = (None::<i64>, true);
    for poll in polls {
        while moved.next_if(|it| it.at <= poll.ended).is_some() {
            (last, is_at_start) = (None, false);
        }
        for (offset, value) in &poll.records {
            if let Some(last) = last.filter(|last| offset <= last) {
                findings.add(Kind::NonmonotonicPoll, name, poll.ended, || {
                    format!(
                        "consumer {} was given offset {offset} (value {value}) after {last}",
                        poll.consumer
                    )
                });
            }
            let from = last.map(|last| last + 1).or(is_at_start.then_some(0)).filter(|from| from < offset);
            let between = from.into_iter().flat_map(|from| partition.read_at.range(from..*offset));
            let between = between.flat_map(|(at, values)| values.iter().map(|value| (*at, *value)));
            let is_owed = |value: &Value| {
                !transactions.may_be_hidden(value)
                    && (last.is_some() || transactions.has_part(poll.consumer, value))
            };
            let skipped = Vec::from_iter(between.filter(|(_, value)| is_owed(value)).take(3));
            if let Some((_, first)) = skipped.first() {
                let tears =
                    poll.isolation == Isolation::Committed && transactions.containing(first).is_some();
                findings.add(
                    if tears { Kind::TornTransaction } else { Kind::PollSkip },
                    name,
                    poll.ended,
                    || {
                        let last = last.map_or("the start".to_owned(), |last| format!("offset {last}"));
                        format!(
                            "consumer {} went from {last} to {offset}, skipping {skipped:?}",
                            poll.consumer
                        )
                    },
                );
            }
            last = Some(*offset);
        }
    }
}

/// An end offset must not be lower than one that was returned before it was requested.
fn end_offsets(name: &str, mut ends: Vec<&EndOffset>, findings: &mut Findings) {
    let mut by_end = ends.clone();
    by_end.sort_by_key(|it| it.ended);
    ends.sort_by_key(|it| it.began);
    let mut answered = by_end.into_iter().peekable();
    let mut highest = i64::MIN;
    for end in ends {
        while let Some(before) = answered.next_if(|it| it.ended < end.began) {
            highest = highest.max(before.offset);
        }
        if end.offset < highest {
            findings.add(Kind::EndOffsetWentBack, name, end.ended, || {
                format!("the end offset is {}, and was {highest} before", end.offset)
            });
        }
    }
}
