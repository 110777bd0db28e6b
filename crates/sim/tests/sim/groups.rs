//! Seeds of the simulation of groups that every build runs. More: `cargo run --profile sim -p milena-sim -- --groups
//! --seeds 10000`.

use milena_sim::groups::{STEPS, run};
use milena_sim::{Incidents, consumers, shares, streams};

/// Seeds of a build.
const SEEDS: u64 = 150;

#[test]
fn groups_keep_their_promises_whoever_coordinates() {
    let (mut generations, mut committed, mut refused, mut read) = (0, 0, 0, 0);
    for seed in 1..=SEEDS {
        let outcome = run(seed, STEPS, Incidents::default());
        assert_eq!(
            outcome.violation, None,
            "seed={seed}: cargo run --profile sim -p milena-sim -- --groups --seed {seed}"
        );
        generations += outcome.generations;
        committed += outcome.committed;
        refused += outcome.refused;
        read += outcome.read;
    }
    // An idle simulation would pass too, so check that enough happened.
    assert!(
        generations > 1_000 && committed > 10_000 && refused > 500 && read > 1_000,
        "{generations} {committed} {refused} {read}"
    );
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in [5, 18] {
        assert_eq!(
            run(seed, STEPS, Incidents::default()),
            run(seed, STEPS, Incidents::default()),
            "seed={seed}"
        );
    }
}

#[test]
fn consumer_groups_keep_their_promises_through_failovers_and_migrations() {
    let (mut targets, mut conversions, mut committed, mut renewals) = (0, 0, 0, 0);
    for seed in 1..=SEEDS / 3 {
        let outcome = consumers::run(seed, Incidents::default());
        assert_eq!(
            outcome.violation, None,
            "cargo run --profile sim -p milena-sim -- --consumers --seed {seed}"
        );
        targets += outcome.targets;
        conversions += outcome.conversions;
        committed += outcome.committed;
        renewals += outcome.renewals;
    }
    assert!(targets > 2_000 && conversions > 40 && committed > 5_000, "{targets} {conversions} {committed}");
    assert!(renewals > 2_000, "{renewals}");
    assert_eq!(consumers::run(5, Incidents::default()), consumers::run(5, Incidents::default()));
}

#[test]
fn streams_groups_keep_each_task_in_one_place() {
    let (mut targets, mut shutdowns, mut committed) = (0, 0, 0);
    for seed in 1..=SEEDS / 5 {
        let outcome = streams::run(seed, Incidents::default());
        assert_eq!(
            outcome.violation, None,
            "cargo run --profile sim -p milena-sim -- --streams --seed {seed}"
        );
        targets += outcome.targets;
        shutdowns += outcome.shutdowns;
        committed += outcome.committed;
    }
    assert!(targets > 1_000 && shutdowns > 10 && committed > 2_000, "{targets} {shutdowns} {committed}");
    assert_eq!(streams::run(5, Incidents::default()), streams::run(5, Incidents::default()));
}

#[test]
fn share_groups_lose_no_record_and_repeat_no_accepted_one() {
    let (mut accepted, mut dead_letters, mut take_overs) = (0, 0, 0);
    for seed in 1..=SEEDS / 3 {
        let outcome = shares::run(seed, Incidents::default());
        assert_eq!(
            outcome.violation, None,
            "cargo run --profile sim -p milena-sim -- --shares --seed {seed}"
        );
        accepted += outcome.accepted;
        dead_letters += outcome.dead_letters;
        take_overs += outcome.take_overs;
    }
    assert!(
        accepted > 20_000 && dead_letters > 1_000 && take_overs > 500,
        "{accepted} {dead_letters} {take_overs}"
    );
    assert_eq!(shares::run(5, Incidents::default()), shares::run(5, Incidents::default()));
}

#[test]
fn key_keeps_its_order_when_the_next_leader_has_compacted_a_locked_record_away() {
    for seed in [124, 346] {
        assert_eq!(shares::run(seed, Incidents::default()).violation, None, "seed={seed}");
    }
}
