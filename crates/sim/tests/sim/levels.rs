//! Seeds of the simulation of clusters whose brokers are of different releases.

use milena_sim::levels::{Unreadable, run};

/// Seeds of a build.
const SEEDS: u64 = 1_000;

#[test]
fn no_release_skips_what_another_one_writes() {
    let (mut raised, mut new_entries, mut stopped, mut refused) = (0, 0, 0, 0);
    for seed in 1..=SEEDS {
        let ran = run(seed, Unreadable::Stops);
        assert_eq!(ran.violation, None, "seed={seed}");
        raised += usize::from(ran.raised_at.is_some());
        new_entries += ran.new_entries;
        stopped += ran.stopped;
        refused += ran.refused;
    }
    // A world in which nothing happens keeps its promises too.
    assert!(
        raised > 900 && new_entries > 5_000 && stopped > 20 && refused > 5_000,
        "{raised} {new_entries} {stopped} {refused}"
    );
}

#[test]
fn a_release_that_skips_is_noticed() {
    let is_noticed = |seed| run(seed, Unreadable::IsSkipped).violation.is_some();
    assert!((1..=SEEDS).any(is_noticed), "in {SEEDS} seeds");
}
