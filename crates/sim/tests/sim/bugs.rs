//! Checks that injected bugs are detected. `cargo test --profile sim -p milena-sim --features bugs`; the table is in
//! `crates/sim/README.md`.

use milena_bug_switches::{Bug, with};
use milena_metadata::election::PartitionChange;
use milena_metadata::{BrokerId, Partition};
use milena_partition::{
    BatchVerdict, BrokerLife, EpochCache, EpochEnd, FollowerFetch, IsrLimits, Judgement, Leadership, Lives,
    LogBounds, Position, Producers, ReplicaState, Reply,
};
use milena_records::{BatchHeader, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TransactionResult};
use milena_sim::{Plan, hunt};

use crate::noticing::{assert_noticed, noticed};

/// Seeds that a mistake may take to be noticed.
const LIMIT: u64 = 150;

#[test]
fn the_simulator_notices_mistakes_that_lost_data_elsewhere() {
    let bugs = [
        Bug::TruncateToHighWatermark,
        Bug::SkipDivergenceCheck,
        Bug::KeepEmptyEpoch,
        Bug::SkipEpochFileSync,
        Bug::ForgetLastFetchedEpoch,
        Bug::KeepHighWatermarkOnStartOver,
        Bug::JoinIsrByHighWatermark,
        Bug::ReportLatestOffsetEarly,
        Bug::IgnoreJoiningReplica,
        Bug::ShrinkIsrBeforeCommit,
        Bug::AddFencedBrokerToIsr,
        Bug::ApplyStaleIsrChange,
        Bug::CommitBelowMinIsr,
        Bug::TrustLogAfterPowerLoss,
        Bug::RememberOneBatch,
        Bug::OvertakeRefusedBatch,
        Bug::AckDuplicateBeforeReplication,
        Bug::SkipProducersOnFollower,
        Bug::AckInLaterLeaderEpoch,
        Bug::TrustBatchOffsets,
        Bug::CommitUnflushed,
    ];
    assert_noticed(&bugs, LIMIT, |seed| hunt::partitions(&Plan::of(seed, 100_000)));
}

#[test]
fn the_simulator_notices_mistakes_of_a_journal() {
    assert_noticed(&[Bug::KeepJournalOfChangedLog, Bug::TrimJournalBeforeSync], 10 * LIMIT, |seed| {
        let plan = Plan::of(seed, 100_000);
        plan.flushes_each_batch.then(|| hunt::partitions(&plan))?
    });
}

#[test]
fn the_simulation_of_transactions_notices_mistakes_that_lost_transactions_elsewhere() {
    let bugs = [
        Bug::EndTxnWithoutEpochBump,
        Bug::SkipTxnVerification,
        Bug::MatchMarkersByIdOnly,
        Bug::TakeRepeatedEndTxnForNew,
        Bug::RefuseEmptyAbort,
        Bug::KeepAddedPartitionsInMemory,
        Bug::TimeOutLaterTxn,
        Bug::KeepDecisionInMemory,
        Bug::AcceptLateMarker,
    ];
    assert_noticed(&bugs, LIMIT, hunt::transactions);
}

#[test]
fn the_simulation_of_streams_groups_notices_each_rule_that_is_taken_back() {
    let bugs = [
        Bug::AcceptCommitForForeignTask,
        Bug::AssignTaskTwiceInProcess,
        Bug::FreeTaskWithoutAcknowledgement,
        Bug::KeepEndpointEpoch,
        Bug::ShutDownUntilEmpty,
        Bug::BalanceThreadsOnly,
    ];
    assert_noticed(&bugs, LIMIT, hunt::streams);
}

#[test]
fn the_simulation_of_consumer_groups_notices_each_rule_that_is_taken_back() {
    let bugs = [
        Bug::AssignOwnedPartition,
        Bug::RevokeWithoutAcknowledgement,
        Bug::AcceptCommitOfEarlierEpoch,
        Bug::AnswerHeartbeatBeforeCommit,
        Bug::RefuseStaticRejoin,
        Bug::ApplyStaleGroupChange,
        Bug::AssignFromOlderMetadata,
        Bug::FenceMemberAfterLostResponse,
        Bug::DropClassicAssignments,
    ];
    assert_noticed(&bugs, LIMIT, hunt::consumers);
}

#[test]
fn the_simulation_of_share_groups_notices_each_rule_that_is_taken_back() {
    let bugs = [
        Bug::ConfirmShareAckBeforeStored,
        Bug::AcceptWriteOfDeposedLeader,
        Bug::MergeGapIntoNextRange,
        Bug::AckRecordOfOtherMember,
        Bug::ApplyLateShareWrite,
        Bug::StartAddedPartitionAtLatest,
        Bug::IgnoreDeliveryLimit,
        Bug::KeepProgressOverLostRecords,
        Bug::RotateBySessionEpoch,
        Bug::FreeKeyBeforeStored,
        Bug::FreeKeyBeforeDeadLetter,
        Bug::ForgetKeysAtFailover,
        Bug::OvertakeDelayedRecord,
        Bug::ForgetPageChangedDuringWrite,
        Bug::ForgetPauseAtFailover,
        Bug::ForgetLocksAtFailover,
        Bug::DeliverBeforeLockStored,
        Bug::RenewLockWithoutWrite,
        Bug::KeepStoredLocksLong,
        Bug::IgnoreUnknownLocks,
        Bug::PassLockedRecordWithoutKey,
        Bug::KeepBlockedRecordsInWindow,
        Bug::ExpireDelayedRecords,
    ];
    assert_noticed(&bugs, LIMIT, hunt::shares);
}

#[test]
fn the_simulation_of_groups_notices_offsets_that_are_stored_acknowledged_or_expired_without_right() {
    for (bug, how) in [
        (Bug::FenceCommitOnlyWhenProposed, "which is no member, took effect"),
        (Bug::AckFailedCommit, "is acknowledged"),
        (Bug::ExpireOffsetsInUse, "is in use"),
    ] {
        let found = noticed(bug, LIMIT, hunt::groups).expect("it is noticed");
        assert!(found.contains(how), "{found:?}");
    }
}

/// A follower with offsets 0 to 9 in epochs 1, 2 and 5, which follows broker 1 in epoch 6.
fn follower() -> (ReplicaState, EpochCache) {
    let mut epochs = EpochCache::default();
    for (epoch, start) in [(1, 0), (2, 4), (5, 8)] {
        epochs.assign(LeaderEpoch(epoch), Offset(start));
    }
    let mut replica = ReplicaState::new(2, LogBounds { start: Offset(0), end: Offset(10) }, Offset(3));
    replica.lead(led(6), 0);
    (replica, epochs)
}

fn led(epoch: i32) -> Leadership {
    Leadership {
        leader: 1,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        elr: Vec::new(),
        lost: Vec::new(),
        min_insync_replicas: 2,
        recovering: false,
        flushed: false,
    }
}

fn judged(bug: Option<Bug>, reply: &Reply) -> Judgement {
    let (mut replica, epochs) = follower();
    let asked = replica.position(&epochs).expect("there is a leader");
    with(bug, || replica.judge_reply(&asked, reply, &epochs))
}

/// For races too rare for a bounded number of seeds, checks the state machine's decision directly.
#[test]
fn a_rule_decides_otherwise_when_it_is_taken_back() {
    let diverging = Reply::Diverging(EpochEnd { epoch: LeaderEpoch(2), end_offset: Offset(9) });
    assert_eq!(judged(None, &diverging), Judgement::Truncate { to: Offset(8) });
    assert_eq!(
        judged(Some(Bug::TruncateToEndOfOtherEpoch), &diverging),
        Judgement::Truncate { to: Offset(9) }
    );

    let race = Reply::OutOfRange { log_start: Offset(0), log_end: Offset(30) };
    assert_eq!(judged(None, &race), Judgement::Retry);
    assert_eq!(judged(Some(Bug::StartOverWhenOutOfRange), &race), Judgement::StartOver { at: Offset(0) });

    let (mut replica, epochs) = follower();
    let asked: Position = replica.position(&epochs).expect("there is a leader");
    let later = || replica.accepts_batch(&asked, Offset(10), LeaderEpoch(7));
    assert_eq!(
        (later(), with(Some(Bug::AppendBatchOfLaterEpoch), later)),
        (BatchVerdict::Leave, BatchVerdict::Append)
    );

    replica.lead(led(8), 0);
    let reply = Reply::Batches { high_watermark: Offset(5), log_start: Offset(0) };
    assert_eq!(replica.judge_reply(&asked, &reply, &epochs), Judgement::Drop);
    let taken =
        with(Some(Bug::AcceptResponseOfEarlierEpoch), || replica.judge_reply(&asked, &reply, &epochs));
    assert_eq!(taken, Judgement::Append);
}

/// Checks the decisions of a leader directly.
#[test]
fn a_leader_decides_otherwise_when_a_rule_is_taken_back() {
    let fetch = FollowerFetch {
        replica: 2,
        broker_epoch: 4,
        leader_epoch: LeaderEpoch(5),
        fetch_offset: Offset(0),
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset(0),
        is_flushed: false,
    };
    let leader = || {
        let mut leader = ReplicaState::new(1, LogBounds { start: Offset(0), end: Offset(0) }, Offset(0));
        let life = BrokerLife { epoch: 3, active: true };
        leader.see_brokers(&Lives::new([(2, life)].into()));
        leader.lead(Leadership { isr: vec![1], min_insync_replicas: 1, ..led(6) }, 0);
        leader
    };
    let fetched = || leader().follower_fetched(&fetch, 0, &EpochCache::default()).is_ok();
    assert_eq!((fetched(), with(Some(Bug::SkipFollowerEpochCheck), fetched)), (false, true));

    // It fetched as process 4, the metadata knows process 3: one of the two is gone.
    let joins = || {
        let mut leader = leader();
        let fetch = FollowerFetch { leader_epoch: LeaderEpoch(6), ..fetch };
        leader.follower_fetched(&fetch, 0, &EpochCache::default()).expect("the epoch fits");
        leader.next_isr_change(0, &IsrLimits::default()).is_some()
    };
    assert_eq!((joins(), with(Some(Bug::SkipBrokerEpochCheck), joins)), (false, true));

    let mut producers = Producers::default();
    producers.refused(&batch(0), 0);
    let overtakes = || producers.check(&batch(1)).is_ok();
    assert_eq!((overtakes(), with(Some(Bug::OvertakeRefusedBatch), overtakes)), (false, true));
}

/// A batch of one record of producer 1.
fn batch(sequence: i32) -> BatchHeader {
    BatchHeader {
        base_offset: Offset(0),
        batch_length: 100,
        partition_leader_epoch: LeaderEpoch(0),
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        base_sequence: sequence,
        record_count: 1,
    }
}

/// Rules about transactions in one partition.
#[test]
fn a_partition_opens_transactions_otherwise_when_a_rule_is_taken_back() {
    let transactional = BatchHeader { attributes: 1 << 4, ..batch(0) };
    let marker = BatchHeader { attributes: 0b11 << 4, base_sequence: -1, base_offset: Offset(1), ..batch(0) };
    let unasked = || Producers::default().check_transaction(&transactional, None).is_ok();
    assert_eq!((unasked(), with(Some(Bug::SkipTxnVerification), unasked)), (false, true));

    // The coordinator verified the batch and then ended the transaction. Its marker arrives first.
    let late = || {
        let mut producers = Producers::default();
        let guard = producers.verify(&transactional, false, 0).expect("nothing is open");
        producers.record_marker(&marker, TransactionResult::Abort, 1);
        producers.check_transaction(&transactional, Some(guard)).is_ok()
    };
    assert_eq!((late(), with(Some(Bug::ReuseTxnVerification), late)), (false, true));

    let forgotten = || {
        let (mut producers, mut restored) = (Producers::default(), Producers::default());
        producers.record(&transactional);
        restored.restore(&producers.entries());
        restored.first_unstable_offset(Offset(1)).is_none()
    };
    assert_eq!((forgotten(), with(Some(Bug::DropOpenTxnsFromSnapshot), forgotten)), (false, true));
}

/// Checks the decisions of the controller directly.
#[test]
fn a_controller_decides_otherwise_when_a_rule_is_taken_back() {
    let ids = |list: &[i32]| list.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let is_active = |_: BrokerId| true;
    let before = Partition {
        isr: ids(&[1]),
        elr: ids(&[2, 3]),
        ..Partition::new(ids(&[1, 2, 3]), ids(&[1, 2, 3]), 3)
    };

    // Broker 1 may have advanced the high watermark alone before it learnt that the minimum is now two.
    let lowered = || {
        let change = PartitionChange { min_insync_replicas: 2, ..PartitionChange::new(&before, &is_active) };
        change.build().expect("the minimum is another").elr
    };
    assert_eq!((lowered(), with(Some(Bug::KeepElrAfterMinIsrChange), lowered)), (ids(&[]), ids(&[2, 3])));

    // If broker 3 were assigned again before the leader saw either change, its old position would count.
    let dropped = || {
        let change = PartitionChange { replicas: ids(&[1, 2]), ..PartitionChange::new(&before, &is_active) };
        change.build().expect("the replicas are others").leader_epoch
    };
    assert_eq!(
        (dropped(), with(Some(Bug::KeepEpochWhenReplicaIsRemoved), dropped)),
        (LeaderEpoch(1), LeaderEpoch(0))
    );
}

#[test]
fn the_simulation_of_failure_detection_notices_trust_in_one_direction_and_in_one_clock() {
    use milena_sim::liveness::{cut_one_way, shift_clocks};
    assert_eq!(
        with(Some(Bug::TrustOneWayHeartbeats), || cut_one_way(1)),
        Err("the link is not named".to_owned())
    );
    assert!(with(Some(Bug::TrustOwnClock), || shift_clocks(1)).is_err_and(|it| it.contains("wrong time")));
}
