//! Truncations for which there is no room or no descriptor, and what of them outlives a loss of power.

use std::io::ErrorKind;
use std::path::Path;

use milena_log::fs::{Fault, FileSystem, Open};
use milena_log::{AbortedTransaction, LastShutdown, Log, OpenOptions};
use milena_records::{Compression, Offset, ProducerId};

use crate::support::*;

const EMFILE: i32 = 24;

/// Three segments of three batches each, with a snapshot.
fn three_segments(rig: &Rig) -> Log {
    let mut log = rig.create().unwrap();
    for offset in 0..9 {
        if offset % 3 == 0 {
            log.roll(0).unwrap();
        }
        log.append(&[batch(offset, 1, 30, offset)], 0).unwrap();
    }
    log.take_snapshot(&[], Offset(9)).unwrap();
    log.flush().unwrap();
    log
}

#[test]
fn a_log_that_finds_no_room_to_begin_anew_is_empty_and_goes_on_when_there_is() {
    let mut survived = 0;
    for fault in [Fault::Error(ErrorKind::StorageFull), Fault::System(EMFILE)] {
        for nth in 0..30 {
            let rig = Rig::new(small());
            let mut log = three_segments(&rig);
            rig.fs.fail_at(nth, fault);
            let begun = log.truncate_fully_and_start_at(Offset(20), 0);
            rig.fs.restart();
            // Both calls need at least one segment, even if the log has failed.
            log.cleanable(Offset(20), 0, 0);
            let _ = log.read(log.log_start(), 100, log.log_end(), true);
            if log.has_failed() {
                assert!(begun.is_err(), "change {nth}");
                continue;
            }
            assert_eq!((log.log_start(), log.log_end()), (Offset(20), Offset(20)), "change {nth}");
            survived += usize::from(begun.is_err());
            log.replay(&mut |_| panic!("nothing is left")).unwrap();
            log.append(&[batch(20, 1, 30, 0)], 0).unwrap();
            assert_eq!(log.flush().unwrap(), Offset(21));
            drop(log);
            rig.fs.lose_power(|_, synced, _| synced);
            let how = OpenOptions { log_start: Offset(20), ..options(LastShutdown::Unclean, 21) };
            let (log, report) = rig.open(&how).unwrap();
            assert_eq!(extents(&content(&log, 500)), [(20, 20)], "change {nth}");
            assert_eq!((log.segment_count(), report.torn_tail), (1, None), "change {nth}");
        }
    }
    assert!(survived > 8, "{survived}");
}

#[test]
fn a_truncation_that_finds_no_descriptor_can_be_tried_again() {
    let mut survived = 0;
    for nth in 0..20 {
        let rig = Rig::new(small());
        let mut log = three_segments(&rig);
        rig.fs.fail_at(nth, Fault::System(EMFILE));
        let cut = log.truncate_to(Offset(4));
        rig.fs.restart();
        log.cleanable(Offset(4), 0, 0);
        if log.has_failed() {
            continue;
        }
        survived += usize::from(cut.is_err());
        assert_eq!(log.truncate_to(Offset(4)).unwrap(), Offset(4), "change {nth}");
        log.append(&[batch(4, 1, 50, 0)], 0).unwrap();
        log.flush().unwrap();
        drop(log);
        rig.fs.lose_power(|_, synced, _| synced);
        let (log, _) = rig.open(&options(LastShutdown::Unclean, 5)).unwrap();
        assert_eq!(extents(&content(&log, 500)).len(), 5, "change {nth}");
    }
    assert!(survived > 0);
}

#[test]
fn an_aborted_transaction_that_was_cut_off_does_not_come_back_with_the_power() {
    for process_died in [false, true] {
        let rig = Rig::new(small());
        let mut log = rig.create().unwrap();
        let transaction = AbortedTransaction {
            producer_id: ProducerId(9),
            first_offset: Offset(0),
            last_offset: Offset(1),
            last_stable_offset: Offset(2),
        };
        log.append(&[batch(0, 1, 30, 0), batch(1, 1, 30, 0)], 0).unwrap();
        log.note_aborted(transaction).unwrap();
        log.flush().unwrap();
        assert_eq!(log.aborted_transactions(Offset(0), Offset(2)).unwrap(), [transaction]);
        // The new leader knows nothing of the marker; it was committed.
        log.truncate_to(Offset(1)).unwrap();
        if process_died {
            drop(log);
            log = rig.open(&options(LastShutdown::ProcessCrash, 1)).unwrap().0;
        }
        log.append(&[batch(1, 1, 30, 0)], 0).unwrap();
        log.roll(0).unwrap();
        log.take_snapshot(&[], Offset(2)).unwrap();
        log.flush().unwrap();
        drop(log);
        // All but the index has reached the disk by itself.
        let snapshot = Path::new(DIR).join("00000000000000000002.snapshot");
        rig.fs.open(&snapshot, Open::Existing).unwrap().sync().unwrap();
        rig.fs.sync_dir(Path::new(DIR)).unwrap();
        rig.fs.lose_power(|_, synced, _| synced);
        let (log, _) = rig.open(&options(LastShutdown::Unclean, 2)).unwrap();
        assert_eq!(
            (log.log_end(), log.aborted_transactions(Offset(0), Offset(2)).unwrap()),
            (Offset(2), vec![])
        );
    }
}

#[test]
fn epochs_return_with_the_records_when_a_crash_lowers_the_log_start() {
    let rig = Rig::new(small());
    let mut log = rig.create().unwrap();
    for (offset, epoch) in (0..).zip([1, 1, 3, 3, 3, 4]) {
        if offset % 2 == 1 {
            log.roll(0).unwrap();
        }
        log.append(&[batch_of(offset, 1, 30, offset, epoch, Compression::None)], 0).unwrap();
    }
    log.advance_log_start(Offset(4));
    log.close(&[]).unwrap();
    for (checkpoint, want) in [(4, &[(3, 4), (4, 5)][..]), (1, &[(1, 1), (3, 2), (4, 5)])] {
        let options = OpenOptions { log_start: Offset(checkpoint), ..options(LastShutdown::ProcessCrash, 6) };
        let (log, _) = rig.open(&options).unwrap();
        let epochs: Vec<_> =
            log.epochs().entries().iter().map(|it| (it.epoch.0, it.start_offset.0)).collect();
        assert_eq!(epochs, want, "log start {checkpoint}");
    }
}

#[test]
fn recent_batches_are_found_in_small_segments() {
    let log = three_segments(&Rig::new(small()));
    let found = |since_ms| log.recent_batches(2, since_ms).unwrap().len();
    assert_eq!((found(0), found(1)), (9, 3), "segments that are too old for retries end the search");
}

/// New batches overwrite the wrong entry, so no simulation shows it. Only a follower that asks before then gets a wrong
/// answer.
#[test]
fn an_epoch_that_a_truncation_leaves_behind_is_answered_wrong() {
    let latest = || {
        let mut log = three_segments(&Rig::new(small()));
        // It led for a moment, and wrote nothing.
        log.assign_epoch(milena_records::LeaderEpoch(5));
        log.truncate_to(log.log_end()).unwrap();
        log.epochs().latest().0
    };
    assert_eq!(
        (
            latest(),
            milena_bug_switches::with(Some(milena_bug_switches::Bug::KeepEpochsAfterTruncation), latest)
        ),
        (0, 5)
    );
}
