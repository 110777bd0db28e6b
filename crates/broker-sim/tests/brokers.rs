//! The seeds that every build runs. `tests/run --full simulator` adds fresh ones.

use std::process::Command;

/// Only its first fault, in which all three machines lose their power.
const POWER_LOSS: &str = "--seed=248 --without=1,2,3";

/// Whether the run has passed, and all that it has printed.
fn run(flags: &str) -> (bool, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_milena-broker-sim")).args(flags.split(' ')).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn seed_repeats_its_trace_and_the_logs_of_its_nodes() {
    let [(has_passed, first), (_, second)] = [(); 2].map(|()| run(&format!("{POWER_LOSS} --log=info")));
    assert!(has_passed && first.contains("node 3 ") && first.contains("PowerLossOfAll"), "{first}");
    assert!(first == second, "{:?}", first.lines().zip(second.lines()).find(|(one, other)| one != other));
}

#[test]
fn raft_log_that_is_not_synced_is_noticed() {
    let (has_passed, said) = run(&format!("{POWER_LOSS} --bug=SkipRaftLogSync"));
    assert!(!has_passed && said.starts_with("seed 248 FAILED") && !said.contains("panicked"), "{said}");
}

#[test]
fn brokers_survive_overlapping_faults() {
    let (has_passed, said) = run("--seed=8");
    assert!(has_passed && said.contains("3 nodes, 8 faults"), "{said}");
}
