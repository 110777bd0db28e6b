//! A tiered partition against a faulty store. `PROPTEST_RNG_SEED` chooses the first seed.

#[test]
fn nothing_is_lost_or_changed_and_nothing_is_left_in_the_store() {
    let first: u64 = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    let seeds = if std::env::var_os("MILENA_TEST_FULL").is_some() { 300 } else { 70 };
    let failed = (first..first + seeds)
        .filter_map(|seed| Some(format!("seed={seed}: {}", milena_sim::tiers::run(seed).err()?)));
    assert_eq!(Vec::from_iter(failed.take(20)), Vec::<String>::new());
}

#[test]
fn transaction_stays_aborted_in_the_manifest_after_its_leader_has_lost_a_snapshot() {
    assert_eq!(milena_sim::tiers::run(165), Ok(()));
}

#[test]
fn cleaner_waits_for_the_first_upload_of_a_backup() {
    assert_eq!([1_798_941_725, 1_798_941_805].map(milena_sim::tiers::run), [Ok(()), Ok(())]);
}

#[test]
fn each_rule_that_is_taken_back_is_noticed() {
    use milena_bug_switches::Bug;

    let mut missed = vec![
        (Bug::CommitManifestOfFormerLeader, "has lost the records"),
        (Bug::CommitManifestOnAnyOther, "went back"),
        (Bug::RemoveSegmentsBeforeCommit, "which the tier lacks"),
        (Bug::RemoveSegmentsOfOtherHistory, "which the tier lacks"),
        (Bug::LeadBelowTierEnd, "has lost the records"),
        (Bug::ForgetTieredEpochs, "has the epoch"),
        (Bug::ForgetTieredProducers, "other producers"),
        (Bug::LeaveTieredTxnOpen, "stays open"),
        (Bug::UploadUnstableRecords, "wrong result"),
        (Bug::DeleteObjectsBeforeCommit, "is not whole"),
        (Bug::SkipChunkChecksum, "two contents"),
        (Bug::CompactBeforeBackup, "another table"),
        (Bug::CompactUncommitted, "another table"),
    ];
    missed.retain(|(bug, how)| {
        let run = |seed| milena_sim::tiers::run(seed).err().filter(|it| it.contains(how));
        crate::noticing::noticed(*bug, 299, run).is_none()
    });
    assert_eq!(missed, []);
}
