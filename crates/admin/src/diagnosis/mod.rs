//! What is wrong with a cluster, and what to change. [`Examination`] asks the brokers; the checks are
//! pure functions of it.

mod cluster;
mod examination;
mod findings;
mod hosts;
mod leaks;
mod losses;
mod mirrors;
mod notes;
mod probes;
mod set_aside;
#[cfg(test)]
mod tests;
mod tiers;
mod zones;

pub use examination::Examination;
pub use findings::{Area, Diagnosis};
pub use notes::{Note, notes};

/// Runs all checks.
pub fn of(found: &Examination) -> Diagnosis {
    let mut diagnosis = Diagnosis { findings: Vec::new(), unchecked: found.unchecked.clone() };
    hosts::check(found, &mut diagnosis);
    set_aside::check(found, &mut diagnosis);
    losses::check(found, &mut diagnosis);
    cluster::check(found, &mut diagnosis);
    diagnosis
}
