//! The schema registry under changes of its leader.

use milena_bug_switches::{Bug, with};
use milena_sim::schemas;

#[test]
fn an_id_means_one_schema_and_none_is_lost() {
    let seeds = if std::env::var_os("MILENA_TEST_FULL").is_some() { 40 } else { 10 };
    let acknowledged =
        (1..=seeds).map(|seed| schemas::run(seed).unwrap_or_else(|it| panic!("seed={seed}: {it}")));
    assert!(acknowledged.sum::<usize>() > 20 * seeds as usize);
}

#[test]
fn each_rule_of_the_registry_that_is_taken_back_is_noticed() {
    for (bug, how) in [
        (Bug::ApplyOutdatedSchemas, "two schemas"),
        (Bug::ReuseSchemaIds, "two schemas"),
        (Bug::MissSchemasLocally, "denies"),
    ] {
        let notices = |seed| with(Some(bug), || schemas::run(seed)).is_err_and(|it| it.contains(how));
        assert!((1..20).any(notices), "{bug:?}");
    }
}
