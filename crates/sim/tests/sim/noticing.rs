//! Searches the seeds for one that notices a bug.

use milena_bug_switches::Bug;
use milena_sim::hunt::hunt;

/// Seeds that have noticed a bug which most seeds miss. They only save time: when a change makes one miss, the search
/// goes through the others, and `--nocapture` prints the new one.
const TRIED_FIRST: &[(Bug, u64)] = &[
    (Bug::AckRecordOfOtherMember, 14),
    (Bug::CommitManifestOfFormerLeader, 43),
    (Bug::CommitUnflushed, 23),
    (Bug::CompactBeforeBackup, 106),
    (Bug::CompactUncommitted, 24),
    (Bug::ForgetPageChangedDuringWrite, 14),
    (Bug::ForgetPauseAtFailover, 34),
    (Bug::FreeKeyBeforeDeadLetter, 12),
    (Bug::FreeKeyBeforeStored, 12),
    (Bug::JoinIsrByHighWatermark, 40),
    (Bug::KeepBlockedRecordsInWindow, 84),
    (Bug::KeepEmptyEpoch, 16),
    (Bug::KeepJournalOfChangedLog, 48),
    (Bug::PassLockedRecordWithoutKey, 124),
    (Bug::PromoteChangedSource, 280),
    (Bug::RenewLockWithoutWrite, 128),
    (Bug::ReuseSkippedOffsets, 519),
    (Bug::TrimJournalBeforeSync, 48),
    (Bug::TrustBatchOffsets, 9),
];

/// How one of the seeds from 1 to `limit` notices the bug.
pub fn noticed(bug: Bug, limit: u64, run: impl Fn(u64) -> Option<String>) -> Option<String> {
    let first = TRIED_FIRST.iter().filter(|it| it.0 == bug && it.1 <= limit).map(|it| it.1);
    let (seed, how) = hunt(bug, first.chain(1..=limit), run)?;
    println!("(Bug::{bug:?}, {seed}),");
    Some(how)
}

#[track_caller]
pub fn assert_noticed(bugs: &[Bug], limit: u64, run: impl Fn(u64) -> Option<String>) {
    let unnoticed = bugs.iter().copied().filter(|bug| noticed(*bug, limit, &run).is_none());
    assert_eq!(Vec::from_iter(unnoticed), []);
}
