//! Seeds of the second mode, on the real openraft: `cargo test --profile sim -p milena-sim --features openraft`. More:
//! `cargo run --profile sim -p milena-sim --features openraft -- --openraft --seeds 1000`, also with `--groups`, and
//! `--quorum` without.
#![cfg(feature = "openraft")]

use milena_sim::quorum::{Outline, foundings, networks};
use milena_sim::report::Stats;
use milena_sim::{Incidents, Mode, Options, Plan, groups, quorum, run};

const AGAIN: &str = "cargo run --profile sim -p milena-sim --features openraft --";

#[test]
fn nothing_promised_is_broken_whatever_fails() {
    let mut stats = Stats::default();
    for seed in 1..=30 {
        let options = Options { mode: Mode::Openraft, trace: false };
        let report = run(&Plan::of(seed, 100_000), &options);
        assert_eq!(report.violation, None, "seed={seed}: {AGAIN} --openraft --seed {seed}");
        stats.add(&report.stats);
    }
    // An idle simulation would pass too, so check that enough happened.
    assert!(stats.faults > 900 && stats.terms > 150 && stats.elections > 200, "{stats:?}");
    assert!(stats.acked > 150_000 && stats.truncations > 50, "{stats:?}");
}

#[test]
fn groups_keep_their_promises_whoever_coordinates() {
    let (mut generations, mut committed, mut refused, mut read) = (0, 0, 0, 0);
    for seed in 1..=20 {
        let outcome = groups::run(seed, groups::STEPS, Mode::Openraft, Incidents::default());
        assert_eq!(outcome.violation, None, "seed={seed}: {AGAIN} --groups --openraft --seed {seed}");
        generations += outcome.generations;
        committed += outcome.committed;
        refused += outcome.refused;
        read += outcome.read;
    }
    let sums = (generations, committed, refused, read);
    assert!(generations > 250 && committed > 1_000 && refused > 500 && read > 250, "{sums:?}");
}

#[test]
fn the_quorum_keeps_what_raft_promises() {
    let (mut terms, mut answered, mut snapshots) = (0, 0, 0);
    for seed in 1..=40 {
        let outline = quorum::run(seed, false, Incidents::default());
        assert_eq!(outline.violation, None, "seed={seed}: {AGAIN} --quorum --seed {seed}");
        terms += outline.terms;
        answered += outline.answered;
        snapshots += outline.snapshots;
    }
    let sums = (terms, answered, snapshots);
    assert!(terms > 80 && answered > 4_000 && snapshots > 20, "{sums:?}");
}

#[test]
fn commands_commit_on_a_bad_network_or_health_fails() {
    for seed in 1..=7 {
        assert_eq!(
            networks::run(seed, false).violation,
            None,
            "seed={seed}: {AGAIN} --networks --seed {seed}"
        );
    }
}

#[test]
fn empty_nodes_that_start_first_leave_a_history_alone() {
    for seed in 1..=4 {
        assert_eq!(
            foundings::run(seed, false).violation,
            None,
            "seed={seed}: {AGAIN} --networks --seed {seed}"
        );
    }
}

#[test]
fn mistakes_of_release_0_11_on_real_networks_are_noticed() {
    use milena_bug_switches::{Bug, with};

    let no_commit = "although a majority can exchange long messages";
    for (mistake, run, how) in [
        (Bug::FixedTimeLimits, networks::run as fn(u64, bool) -> Outline, no_commit),
        (Bug::LeadWithoutCommits, networks::run, no_commit),
        (Bug::IgnoreFounding, foundings::run, "node 0 has stopped: it rolls back"),
    ] {
        let notices = |seed| run(seed, false).violation.is_some_and(|it| it.contains(how));
        assert!(with(Some(mistake), || (1..=8).any(notices)), "{mistake:?} is not noticed");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(networks::run(2, false), networks::run(2, false), "networks");
    for seed in [2, 7, 11] {
        assert_eq!(
            quorum::run(seed, false, Incidents::default()),
            quorum::run(seed, false, Incidents::default()),
            "the quorum, seed={seed}"
        );
        assert_eq!(foundings::run(seed, false), foundings::run(seed, false), "foundings, seed={seed}");
        let groups = || groups::run(seed, 1_000, Mode::Openraft, Incidents::default());
        assert_eq!(groups(), groups(), "groups, seed={seed}");
        let partitions = || run(&Plan::of(seed, 20_000), &Options { mode: Mode::Openraft, trace: true });
        let (once, again) = (partitions(), partitions());
        assert_eq!(once.trace_hash, again.trace_hash, "partitions, seed={seed}");
        assert_eq!((once.stats, once.trace), (again.stats, again.trace), "partitions, seed={seed}");
    }
}

/// Checks that injected bugs are detected, as in `bugs.rs`.
#[test]
fn mistakes_of_the_quorum_are_noticed() {
    use milena_bug_switches::Bug;

    // An entry that is lost after it was counted shows in more than one way.
    let lost = ["given away twice", "applies another command", "no agreement"];
    for (bug, how) in [
        (Bug::ReadByLease, &["a read at"][..]),
        (Bug::AckEntryBeforeSync, &lost),
        (Bug::SkipRaftLogSync, &["cannot read what it wrote"]),
    ] {
        let what = crate::noticing::noticed(bug, 300, milena_sim::hunt::quorum)
            .unwrap_or_else(|| panic!("{bug:?} is not noticed"));
        assert!(how.iter().any(|how| what.contains(how)), "{bug:?}: {what}");
    }
}

#[test]
fn a_voter_that_returns_at_once_without_its_disk_votes_twice() {
    let run = |seed| quorum::run(seed, false, Incidents::default()).violation;
    let votes_twice = |seed: &u64| {
        milena_bug_switches::with(Some(milena_bug_switches::Bug::VoteBeforeSync), || run(*seed))
            .is_some_and(|it| it.contains("votes twice"))
    };
    // Only even seeds lose disks.
    let seed = (2..600).step_by(2).find(votes_twice).expect("the mistake is noticed");
    assert_eq!(run(seed), None, "seed={seed}: {AGAIN} --quorum --seed {seed}");
}

#[test]
fn a_read_without_a_quorum_is_noticed() {
    // A deposed leader then also takes itself for confirmed and orders a rollback, which ends most seeds earlier.
    let run = |seed| groups::run(seed, groups::STEPS, Mode::Openraft, Incidents::default()).violation;
    let notices = |seed| run(seed).is_some_and(|it| it.contains("a read at"));
    assert!(milena_bug_switches::with(Some(milena_bug_switches::Bug::ReadWithoutQuorum), || (1..=80)
        .any(notices)));
}

#[test]
fn an_id_means_one_schema_and_none_is_lost() {
    let seeds = if std::env::var_os("MILENA_TEST_FULL").is_some() { 40 } else { 10 };
    let acknowledged = (1..=seeds)
        .map(|seed| milena_sim::schemas::run(seed).unwrap_or_else(|it| panic!("seed={seed}: {it}")));
    assert!(acknowledged.sum::<usize>() > 20 * seeds as usize);
}

#[test]
fn each_rule_of_the_registry_that_is_taken_back_is_noticed() {
    use milena_bug_switches::Bug;

    for (bug, how) in [
        (Bug::ApplyOutdatedSchemas, "two schemas"),
        (Bug::ReuseSchemaIds, "two schemas"),
        (Bug::MissSchemasLocally, "denies"),
    ] {
        let notices = |seed| {
            milena_bug_switches::with(Some(bug), || milena_sim::schemas::run(seed))
                .is_err_and(|it| it.contains(how))
        };
        assert!((1..20).any(notices), "{bug:?}");
    }
}
