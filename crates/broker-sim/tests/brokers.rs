//! The seeds that every build runs. `tests/run --full simulator` adds the other known mistakes, and fresh seeds.

use std::process::Command;

/// Whether the run has passed, and all that it has printed.
fn run(flags: &str) -> (bool, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_milena-broker-sim")).args(flags.split(' ')).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

/// The search begins at the seed that has last noticed the mistake. That seed must pass without it.
fn assert_noticed(bug: &str, seed: u64, how: &str) {
    let (_, said) = run(&format!("--bug={bug} --seed={seed} --seeds=500 --until-failure"));
    let line =
        said.lines().find(|it| it.contains("FAILED")).unwrap_or_else(|| panic!("{bug} is not noticed"));
    assert!(line.contains(how), "{bug}: {line}");
    let (has_passed, said) = run(&format!("--seed={}", line.split(' ').nth(1).unwrap()));
    assert!(has_passed, "{said}");
}

#[test]
fn seed_repeats_its_trace_and_the_logs_of_its_nodes() {
    let [(has_passed, first), (_, second)] = [(); 2].map(|()| run("--seed=24 --log=info"));
    assert!(has_passed && first.contains("node 3 ") && first.contains("PowerLossOfAll"), "{first}");
    assert!(first == second, "{:?}", first.lines().zip(second.lines()).find(|(one, other)| one != other));
}

#[test]
fn brokers_survive_overlapping_faults() {
    let (has_passed, said) = run("--seed=5 --seeds=2");
    assert!(has_passed && said.ends_with("2 passed, 0 failed\n"), "{said}");
}

#[test]
fn raft_log_that_is_not_synced_is_noticed() {
    assert_noticed("SkipRaftLogSync", 2, "");
}

#[test]
#[ignore = "takes minutes unoptimised: tests/run --full simulator"]
fn other_mistakes_are_noticed() {
    for (bug, seed, how) in [
        ("AckEntryBeforeSync", 24, ""),
        ("VoteBeforeSync", 89, "vote"),
        ("ReadWithoutQuorum", 2, "reads at entry"),
        ("ReadByLease", 417, "reads at entry"),
        ("FixedTimeLimits", 59, ""),
        ("LeadWithoutCommits", 341, "no commit"),
        ("IgnoreFounding", 26, "before-rollback"),
        ("ElectShorterLog", 83, "lost: "),
    ] {
        assert_noticed(bug, seed, how);
    }
}

/// Each of these has failed before a mend. It must still get to the line of the log that shows the case.
#[test]
#[ignore = "takes minutes unoptimised: tests/run --full simulator"]
fn seeds_that_have_found_faults_pass() {
    for (seed, line) in [
        (59001, "the start waits for a change of the metadata"),
        (100332, "naming a successor group=cluster dead=1 successor=3"),
        (100494, "this voter has lost its metadata log, and rejoins"),
        (120801, "node 1   WARN milena_replica::open: cut off an unfinished write"),
        (130663, "removing a partition whose creation was cut short"),
    ] {
        let (has_passed, said) = run(&format!("--seed={seed} --log=info"));
        assert!(has_passed, "{said}");
        assert!(said.contains(line), "seed {seed} no longer gets to its case: find one that does");
    }
}
