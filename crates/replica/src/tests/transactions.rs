//! A transaction's outcome survives a loss of power in a topic that caches, and the absence of a replica.

use milena_log::recovery::{Owner, Policy, Standing};
use milena_log::{CleaningOptions, LastShutdown};
use milena_partition::Marker;
use milena_records::{Offset, TransactionResult};

use super::*;
use crate::{Checkpointed, Outcome, Response};

const CACHING: (&str, &str) = ("milena.write.caching", "true");

const ABORT: Marker = Marker {
    producer_id: PRODUCER,
    producer_epoch: ProducerEpoch(0),
    coordinator_epoch: 0,
    result: TransactionResult::Abort,
    transaction_version: 0,
};

fn keyed(mut batch: BatchBuilder, key: &[u8], value: Option<&[u8]>) -> BatchBuilder {
    batch.push(NOW.unix_ms, Some(key), value, &[]);
    batch
}

fn plain(key: &[u8], value: Option<&[u8]>) -> BatchBuilder {
    keyed(BatchBuilder::new(Compression::None), key, value)
}

fn transactional() -> BatchBuilder {
    let batch = BatchBuilder::new(Compression::None).producer(PRODUCER, ProducerEpoch(0), 0);
    keyed(batch.transactional(), b"aborted", Some(b"1"))
}

fn flush(replica: &mut Replica) {
    replica.begin_flush().unwrap().run().unwrap();
}

fn copy(leader: &Replica, follower: &mut Replica) {
    let read = leader.log().read(follower.log_end(), usize::MAX, leader.log_end(), true).unwrap();
    let empty = Response::unknown_topic(&follower.position().unwrap());
    let high_watermark = leader.high_watermark();
    follower.follow(&Response { outcome: Outcome::Batches(read.bytes), high_watermark, ..empty }, NOW);
    assert_eq!(follower.log_end(), leader.log_end());
}

#[test]
fn topic_that_caches_flushes_only_transactions_before_they_are_acknowledged() {
    let [mut leader, mut follower] = [0, 1].map(|broker| replica(broker, &[CACHING]).1);
    leader.lead(leadership(0, 1, &[0, 1]), NOW);
    follower.lead(leadership(0, 1, &[0, 1]), NOW);
    type Write = fn(&mut Replica) -> Appended;
    let record: Write = |it| produce(it, transactional(), Guard::WAIVED, NOW).unwrap();
    let marker: Write = |it| it.append_marker(&ABORT, None, NOW).unwrap();
    let other: Write = |it| produce(it, plain(b"k", None), Guard::WAIVED, NOW).unwrap();
    for (name, write, want) in [
        ("before", other, false),
        ("record", record, true),
        ("marker", marker, true),
        ("after", other, false),
    ] {
        let first = write(&mut leader).must_flush;
        // As when the sender disconnects during the flush, and sends the batch again.
        drop(leader.begin_flush());
        let repeated = write(&mut leader).must_flush;
        copy(&leader, &mut follower);
        assert_eq!([first, repeated, follower.owes_flush_by_count()], [want; 3], "{name}");
        for replica in [&mut leader, &mut follower] {
            flush(replica);
            assert!(!replica.owes_flush_by_count(), "{name}");
        }
    }
}

#[test]
fn transaction_of_a_killed_process_is_flushed_before_its_repeat_is_acknowledged() {
    let (fs, mut killed) = replica(0, &[CACHING]);
    killed.lead(leadership(0, 1, &[0]), NOW);
    produce(&mut killed, transactional(), Guard::WAIVED, NOW).unwrap();
    let config = Arc::clone(&killed.config);
    drop(killed);
    let (storage, owner) = (Storage::new(Arc::new(fs), 16), Owner::of(Standing::Eligible, Policy::Refuse));
    let (dir, offsets) = (Path::new("/words-0"), Checkpointed::default());
    let log =
        RecoveredLog::recover(&storage, dir, LastShutdown::ProcessCrash, offsets, &config, owner, 0).unwrap();
    let mut replica = Replica::new(0, config, log);
    replica.lead(leadership(0, 2, &[0]), NOW);
    let repeated = produce(&mut replica, transactional(), Guard::WAIVED, NOW).unwrap();
    assert_eq!((repeated.end, repeated.must_flush), (Offset(1), true));
}

/// Cleans all records at `now_ms`, and returns the offsets of the batches that are left.
fn clean(replica: &mut Replica, now_ms: i64) -> Vec<i64> {
    let now = Now { unix_ms: now_ms, ..NOW };
    let range = replica.survey(now).0;
    flush(replica);
    let options =
        CleaningOptions { map_bytes: 4096, load_factor: 0.9, io_bytes: 4096, delete_retention_ms: 1, now_ms };
    let mut cleaning = replica.begin_cleaning(range, options).unwrap();
    let end = cleaning.map_keys(&mut |_| true).unwrap();
    while let Some(group) = cleaning.next_group(&mut |_| true).unwrap() {
        assert!(replica.swap_cleaned(group, now).unwrap());
    }
    replica.cleaned(&cleaning, end);
    let read = replica.log().read(Offset::ZERO, usize::MAX, end, true).unwrap();
    let batches = milena_records::batches(&read.bytes).map(|it| it.unwrap().0);
    batches.filter(|it| it.record_count > 0).map(|it| it.base_offset.0).collect()
}

#[test]
fn markers_and_tombstones_stay_on_every_replica_until_all_are_in_sync() {
    let settings = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1")];
    let [mut leader, mut follower] = [0, 1].map(|broker| replica(broker, &settings).1);
    let lead = |replica: &mut Replica, partition_epoch, isr: &[i32]| {
        replica.lead(Leadership { replicas: vec![0, 1, 2], partition_epoch, ..leadership(0, 1, isr) }, NOW);
    };
    lead(&mut leader, 1, &[0]);
    lead(&mut follower, 1, &[0, 1]);
    produce(&mut leader, transactional(), Guard::WAIVED, NOW).unwrap();
    produce(&mut leader, plain(b"deleted", Some(b"1")), Guard::WAIVED, NOW).unwrap();
    leader.append_marker(&ABORT, None, NOW).unwrap();
    produce(&mut leader, plain(b"deleted", None), Guard::WAIVED, NOW).unwrap();
    for round in 4..8 {
        produce(&mut leader, plain(b"last", Some(b"1")), Guard::WAIVED, NOW).unwrap();
        flush(&mut leader);
        leader.note_flush();
        copy(&leader, &mut follower);
        let is_back = round == 7;
        for replica in [&mut leader, &mut follower] {
            if is_back {
                lead(replica, 2, &[0, 1, 2]);
            }
            // The producer has expired, so nothing else keeps its marker.
            replica.producers.expire(i64::MAX, 0);
            let want = if is_back { vec![round] } else { vec![2, 3, round] };
            assert_eq!(clean(replica, round * 10_000), want, "broker {} round {round}", replica.broker);
        }
    }
}

#[test]
fn later_transaction_does_not_commit_one_whose_marker_was_lost() {
    // The epoch of the next batch, if there is one, and of the commit; whether offset 0 is aborted.
    for (batch_epoch, marker_epoch, want) in
        [(None, 0, false), (None, 1, false), (None, 2, true), (Some(1), 1, true), (Some(1), 2, true)]
    {
        let mut leader = replica(0, &[]).1;
        leader.lead(leadership(0, 1, &[0]), NOW);
        produce(&mut leader, transactional(), Guard::WAIVED, NOW).unwrap();
        let later = batch_epoch.map(|epoch| {
            let batch = BatchBuilder::new(Compression::None).producer(PRODUCER, ProducerEpoch(epoch), 0);
            produce(&mut leader, keyed(batch.transactional(), b"committed", None), Guard::WAIVED, NOW)
                .unwrap()
        });
        let commit = Marker {
            producer_epoch: ProducerEpoch(marker_epoch),
            result: TransactionResult::Commit,
            ..ABORT
        };
        leader.append_marker(&commit, None, NOW).unwrap();
        let aborted = leader.log().aborted_transactions(Offset::ZERO, leader.log_end()).unwrap();
        let aborted = Vec::from_iter(aborted.iter().map(|it| (it.first_offset, it.last_offset)));
        assert_eq!(
            aborted,
            Vec::from_iter(want.then_some((Offset(0), Offset(1)))),
            "{batch_epoch:?} {marker_epoch}"
        );
        assert!(later.is_none_or(|it| it.base_offset == Offset(2)));
    }
}
