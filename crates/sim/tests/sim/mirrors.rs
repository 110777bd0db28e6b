//! A mirrored partition from its first copy through a failover. `PROPTEST_RNG_SEED` chooses the first seed.

#[test]
fn copy_follows_its_source_and_loses_nothing_of_its_own_producers() {
    let first: u64 = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    let seeds = if std::env::var_os("MILENA_TEST_FULL").is_some() { 1_000 } else { 200 };
    for seed in first..first + seeds {
        assert_eq!(milena_sim::mirrors::run(seed), Ok(()), "seed={seed}");
    }
}

#[test]
fn transaction_that_only_a_later_leader_knows_is_aborted() {
    assert_eq!(milena_sim::mirrors::run(1_798_518_773), Ok(()));
}

#[test]
fn transaction_whose_records_and_epochs_are_deleted_is_aborted() {
    assert_eq!(milena_sim::mirrors::run(1_798_942_071), Ok(()));
}

#[test]
fn first_batch_of_the_source_may_overlap_deleted_records() {
    assert_eq!(milena_sim::mirrors::run(1_798_518_782), Ok(()));
}

#[test]
fn each_rule_that_is_taken_back_is_noticed() {
    use milena_bug_switches::Bug;

    for (bug, how) in [
        (Bug::BeginOwnEpochInMirror, "not below its leader's"),
        (Bug::CopyBatchAboveLeaderEpoch, "not below its leader's"),
        (Bug::RefuseUncopiedEpoch, "a consumer from the source"),
        (Bug::ListLeaderEpochOfMirror, "told of a truncation"),
        (Bug::CopyBatchWithoutEpoch, "stays open"),
        (Bug::CopyInEpochOfTruncation, "other batches"),
        (Bug::KeepProducerOfSource, "was acknowledged"),
        (Bug::ReplayProducerOfSource, "was acknowledged"),
        (Bug::KeepTxnOfSourceOpen, "stays open"),
        (Bug::ReuseSkippedOffsets, "was acknowledged"),
        (Bug::PromoteIncompleteCopy, "the promotion has"),
        (Bug::PromoteChangedSource, "the promotion has lost"),
    ] {
        let found = crate::noticing::noticed(bug, 1_000, |seed| milena_sim::mirrors::run(seed).err());
        assert!(found.as_ref().is_some_and(|what| what.contains(how)), "{bug:?}: {found:?}");
    }
}
