//! A number of seeds that every build runs. More: `cargo run --profile sim -p milena-sim -- --seeds 10000`.

use milena_sim::{Options, Plan, run};

/// Seeds of a build, each of 100,000 events at least: more under `tests/run --full`.
fn seeds() -> u64 {
    if std::env::var_os("MILENA_TEST_FULL").is_some() { 500 } else { 100 }
}

#[test]
fn nothing_promised_is_broken_whatever_fails() {
    let mut stats = milena_sim::report::Stats::default();
    for seed in 1..=seeds() {
        let plan = Plan::of(seed, 100_000);
        let report = run(&plan, &Options::default());
        assert_eq!(
            report.violation, None,
            "seed={seed}: cargo run --profile sim -p milena-sim -- --seed {seed}"
        );
        assert!(report.stats.events >= 100_000, "seed={seed}: {:?}", report.stats);
        if seed <= 10 {
            stats.add(&report.stats);
        }
    }
    // A schedule of faults that came out empty would find nothing.
    assert!(stats.faults > 300 && stats.elections > 100 && stats.acked > 50_000, "{stats:?}");
    assert!(stats.truncations > 20 && stats.reads > 5_000 && stats.swaps > 20, "{stats:?}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in [3, 14, 15] {
        let plan = Plan::of(seed, 20_000);
        let (once, again) = (run(&plan, &Options { trace: true }), run(&plan, &Options::default()));
        assert_eq!(once.trace_hash, again.trace_hash, "seed={seed}");
        assert_eq!(once.stats, again.stats, "seed={seed}");
        assert_ne!(once.trace_hash, run(&Plan::of(seed + 100, 20_000), &Options::default()).trace_hash);
    }
}
