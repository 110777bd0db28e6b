//! Tests the simulations: injects a known bug and runs seeds until one detects it.
//!
//! Each function but [`hunt`] runs one seed of a simulation, and returns what its oracles have noticed.

use milena_bug_switches::{Bug, with};

use crate::{Incidents, Options, Plan};

/// The first of the seeds in which `run` notices the bug, and how.
pub fn hunt(
    bug: Bug,
    seeds: impl IntoIterator<Item = u64>,
    run: impl Fn(u64) -> Option<String>,
) -> Option<(u64, String)> {
    seeds.into_iter().find_map(|seed| Some((seed, with(Some(bug), || run(seed))?)))
}

pub fn partitions(plan: &Plan) -> Option<String> {
    crate::run(plan, &Options { trace: false }).violation.map(|it| it.what)
}

pub fn transactions(seed: u64) -> Option<String> {
    crate::transactions::run(seed, crate::transactions::STEPS).violation
}

pub fn groups(seed: u64) -> Option<String> {
    crate::groups::run(seed, crate::groups::STEPS, Incidents::default()).violation
}

pub fn streams(seed: u64) -> Option<String> {
    crate::streams::run(seed, Incidents::default()).violation
}

pub fn consumers(seed: u64) -> Option<String> {
    crate::consumers::run(seed, Incidents::default()).violation
}

pub fn shares(seed: u64) -> Option<String> {
    crate::shares::run(seed, Incidents::default()).violation
}
