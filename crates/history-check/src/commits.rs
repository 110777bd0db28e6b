//! Judges committed offsets: each (group, partition) is a register, read by OffsetFetch.
//!
//! A response may hold any commit that had begun when the response arrived, unless a later commit was acknowledged
//! before the request was sent. Two commits are ordered if one ended before the other began, or if one committer sent
//! one after the other. So a retry that takes effect after its successor is an anomaly. A commit in a transaction takes
//! effect with that.

use std::collections::{BTreeMap, HashMap};

use crate::anomaly::Kind;
use crate::event::{Commit, Event, FetchedCommit, Outcome};
use crate::history::History;
use crate::transactions::Transactions;
use crate::verdict::Findings;

#[derive(Default)]
struct Register<'a> {
    commits: Vec<Commit>,
    fetched: Vec<&'a FetchedCommit>,
}

pub(crate) fn judge(history: &History, transactions: &Transactions, findings: &mut Findings) {
    let mut registers: BTreeMap<(&str, &str), Register<'_>> = BTreeMap::new();
    for event in &history.events {
        match event {
            Event::Commit(it) => {
                registers.entry((&it.group, &it.partition)).or_default().commits.push(transactions.effect(it))
            }
            Event::FetchedCommit(it) => {
                registers.entry((&it.group, &it.partition)).or_default().fetched.push(it);
            }
            _ => {}
        }
    }
    for ((group, partition), mut register) in registers {
        register.commits.sort_by_key(|it| it.began);
        findings.commits_acked += register.commits.iter().filter(|it| is_acked(it)).count() as u64;
        let name = format!("{group}/{partition}");
        let mut of_offset: HashMap<i64, Vec<&Commit>> = HashMap::new();
        for commit in &register.commits {
            of_offset.entry(commit.offset).or_default().push(commit);
        }
        for fetched in &register.fetched {
            judge_answer(&name, &register.commits, &of_offset, fetched, findings);
        }
    }
}

fn is_acked(commit: &Commit) -> bool {
    matches!(commit.outcome, Outcome::Acked { .. })
}

/// `commits` are sorted by start time. Only a few are examined, because an hour of history has a million commits and
/// responses.
fn judge_answer(
    name: &str,
    commits: &[Commit],
    of_offset: &HashMap<i64, Vec<&Commit>>,
    fetched: &FetchedCommit,
    findings: &mut Findings,
) {
    // Among the acknowledged commits that ended before the request, the one that began last.
    let before = &commits[..commits.partition_point(|it| it.began < fetched.began)];
    let settled = before.iter().rev().find(|it| is_acked(it) && it.ended < fetched.began);
    let Some(offset) = fetched.offset else {
        if let Some(settled) = settled {
            findings.add(Kind::CommittedOffsetLost, name, fetched.ended, || {
                format!("no offset is committed, and {} was acknowledged", settled.offset)
            });
        }
        return;
    };
    let mut candidates = of_offset
        .get(&offset)
        .into_iter()
        .flatten()
        .filter(|it| it.began <= fetched.ended)
        .filter(|it| !matches!(it.outcome, Outcome::Refused { .. }))
        .peekable();
    if candidates.peek().is_none() {
        findings.add(Kind::CommittedOffsetPhantom, name, fetched.ended, || {
            format!("offset {offset} was returned, but no client has committed it")
        });
        return;
    }
    let Some(settled) = settled else { return };
    let overwritten = |it: &Commit| {
        let after = is_acked(it) && it.ended < settled.began;
        after || (it.committer == settled.committer && it.began < settled.began)
    };
    if candidates.all(|it| overwritten(it)) {
        findings.add(Kind::CommittedOffsetWentBack, name, fetched.ended, || {
            format!("offset {offset} was returned, after a commit of {} was acknowledged", settled.offset)
        });
    }
}
