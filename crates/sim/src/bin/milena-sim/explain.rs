//! Explains a failing seed: the faults that matter, and how to reproduce it.

use std::process::Command;

use milena_sim::{Incidents, Options, Plan, fewest, run, shrink};

/// Maximum number of runs spent on shrinking.
const RUNS: usize = 60;

/// Prints the faults that matter, of a plan that fails.
pub(crate) fn plan(plan: &Plan) {
    let small = shrink(plan, RUNS);
    let report = run(&small, &Options { trace: true });
    let Some(violation) = report.violation else { return };
    println!("seed={} at {:.6} s: {}", plan.seed, violation.at_us as f64 / 1e6, violation.what);
    println!("commit {}", commit());
    println!("faults that matter, of {}:", plan.faults.len());
    small.faults.iter().for_each(|(at, fault)| println!("  {:>10.3} s {fault:?}", *at as f64 / 1e6));
    println!("its last lines:");
    let skip = report.trace.len().saturating_sub(40);
    report.trace.iter().skip(skip).for_each(|line| println!("  {line}"));
    again(&format!("--seed {} --events {}", plan.seed, plan.events));
}

/// As [`plan`], for a simulation that draws its incidents as it runs. `run` returns the violation and the incidents.
pub(crate) fn incidents(seed: u64, world: &str, run: impl Fn(Incidents) -> (Option<String>, Incidents)) {
    let (Some(_), drawn) = run(Incidents::default()) else { return };
    let count = drawn.count();
    let kept = fewest(count, RUNS, |kept| run(Incidents::only(kept, count)).0.is_some());
    let (violation, small) = run(Incidents::only(&kept, count).in_words());
    println!("seed={seed}: {}", violation.unwrap_or_default());
    println!("commit {}", commit());
    println!("what matters, of {count} incidents:");
    small.words().iter().for_each(|line| println!("  {line}"));
    again(&format!("{world} --seed {seed}"));
}

fn again(arguments: &str) {
    println!("again: cargo run --profile sim -p milena-sim -- {arguments}");
}

fn commit() -> String {
    let output = Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    let found =
        output.map_or_else(|_| "unknown".into(), |it| String::from_utf8_lossy(&it.stdout).trim().to_owned());
    option_env!("GIT_HASH").map_or(found, str::to_owned)
}
