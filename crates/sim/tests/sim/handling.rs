//! Logs that are emptied, shortened or damaged while the cluster is stopped.

use milena_bug_switches::Bug;
use milena_sim::Options;
use milena_sim::handling::run;

#[test]
fn committed_records_outlive_what_is_done_to_one_log() {
    let (mut refusals, mut repairs, mut hidden_changes) = (0, 0, 0);
    for seed in 1..=if std::env::var_os("MILENA_TEST_FULL").is_some() { 200 } else { 20 } {
        let (report, acts) = run(seed, None, &Options { trace: true });
        let last = report.trace.rchunks(40).next().unwrap_or_default();
        assert_eq!(report.violation, None, "seed={seed}\n{}", last.join("\n"));
        (refusals, repairs) = (refusals + acts.refusals, repairs + acts.repairs);
        hidden_changes += acts.hidden_changes;
    }
    assert!(refusals > 10 && repairs > 10, "{refusals} refusals, {repairs} repairs");
    assert!(hidden_changes > 50, "{hidden_changes} changes while the topic was hidden");
}

#[test]
fn followers_that_obey_a_shorter_log_cut_committed_records() {
    let mut found =
        (1..=20).filter_map(|seed| run(seed, Some(Bug::ElectShorterLog), &Options::default()).0.violation);
    assert!(found.any(|it| it.what.contains("cuts committed offset")));
}
