//! Tests the simulations: injects a known bug and runs seeds until one detects it.

use milena_bug_switches::{Bug, with};

use crate::groups;
use crate::transactions::{self, STEPS};
use crate::{Incidents, Mode, Options, Plan, Violation, run};

/// How an injected bug was detected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Seeds that were run, the one that noticed included.
    pub seeds: u64,
    /// What it noticed.
    pub violation: Violation,
}

/// Runs seeds from 1 on, at most `limit`, with the bug injected; `None` if none of them notices.
pub fn hunt(bug: Bug, mode: Mode, limit: u64, events: u64) -> Option<Found> {
    let options = Options { mode, trace: false };
    (1..=limit).find_map(|seed| {
        let report = with(Some(bug), || run(&Plan::of(seed, events), &options));
        report.violation.map(|violation| Found { seeds: seed, violation })
    })
}

/// As [`hunt`], in the simulation of transactions: the seeds that were run, and what was noticed.
pub fn hunt_in_transactions(bug: Bug, limit: u64) -> Option<(u64, String)> {
    (1..=limit).find_map(|seed| {
        let outcome = with(Some(bug), || transactions::run(seed, STEPS));
        outcome.violation.map(|what| (seed, what))
    })
}

/// As [`hunt`], in the simulation of the quorum alone.
#[cfg(feature = "openraft")]
pub fn hunt_in_quorum(bug: Bug, limit: u64) -> Option<(u64, String)> {
    (1..=limit).find_map(|seed| {
        let outline = with(Some(bug), || crate::quorum::run(seed, false, Incidents::default()));
        outline.violation.map(|what| (seed, what))
    })
}

/// As [`hunt`], in the simulation of groups.
pub fn hunt_in_groups(bug: Bug, mode: Mode, limit: u64) -> Option<(u64, String)> {
    (1..=limit).find_map(|seed| {
        let outcome = with(Some(bug), || groups::run(seed, groups::STEPS, mode, Incidents::default()));
        outcome.violation.map(|what| (seed, what))
    })
}

/// As [`hunt`], in the simulation of streams groups.
pub fn hunt_in_streams(bug: Bug, limit: u64) -> Option<(u64, String)> {
    (1..=limit).find_map(|seed| {
        let outcome = with(Some(bug), || crate::streams::run(seed, Incidents::default()));
        outcome.violation.map(|what| (seed, what))
    })
}

/// As [`hunt`], in the simulation of the consumer protocol.
pub fn hunt_in_consumers(bug: Bug, limit: u64) -> Option<(u64, String)> {
    (1..=limit).find_map(|seed| {
        let outcome = with(Some(bug), || crate::consumers::run(seed, Incidents::default()));
        outcome.violation.map(|what| (seed, what))
    })
}

/// As [`hunt`], in the simulation of share groups.
pub fn hunt_in_shares(bug: Bug, limit: u64) -> Option<(u64, String)> {
    (1..=limit).find_map(|seed| {
        let outcome = with(Some(bug), || crate::shares::run(seed, Incidents::default()));
        outcome.violation.map(|what| (seed, what))
    })
}

/// As [`hunt`], in these seeds of the simulation of mirrors.
pub fn hunt_in_mirrors(bug: Bug, mut seeds: std::ops::RangeInclusive<u64>) -> Option<(u64, String)> {
    seeds.find_map(|seed| with(Some(bug), || crate::mirrors::run(seed)).err().map(|what| (seed, what)))
}
