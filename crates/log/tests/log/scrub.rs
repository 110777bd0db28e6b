//! Damage in any file of a closed log: reads are right or fail, and a repair brings every batch back.

use std::path::{Path, PathBuf};

use milena_log::fs::{FileSystem, Open};
use milena_log::{LastShutdown, Log, LogConfig, OpenOptions};
use milena_records::{Offset, StoredBatch};

use crate::support::*;

const END: i64 = 90;

/// A closed log of several segments, its batches, and its second segment.
fn closed() -> (Rig, Vec<StoredBatch>, PathBuf) {
    let rig = Rig::new(small());
    let mut log = rig.create().unwrap();
    let batches: Vec<_> = (0..END / 3).map(|at| batch(at * 3, 3, 40, at * 10)).collect();
    for batch in batches.chunks(1) {
        log.append(batch, 0).unwrap();
    }
    let second = log.check_segment(Offset::ZERO).unwrap().unwrap().offsets().end;
    log.close(&[]).unwrap();
    (rig, batches, Path::new(DIR).join(format!("{:020}.log", second.0)))
}

fn open(rig: &Rig) -> Log {
    let options = options(LastShutdown::Clean, END);
    rig.recover(Summaries::Kept, REFUSE, &options, &mut |_| ()).unwrap().0
}

/// A gap between its segments counts as lost.
fn open_uncompacted(rig: &Rig) -> Log {
    let options = OpenOptions { may_have_gaps: false, ..options(LastShutdown::Clean, END) };
    rig.recover(Summaries::Kept, REFUSE, &options, &mut |_| ()).unwrap().0
}

/// Whether a read succeeds with another batch than that of its offset.
fn misleads(log: &Log) -> bool {
    (0..END).step_by(3).any(|at| {
        let read = log.read(Offset(at), 1, Offset(END), true);
        read.is_ok_and(|it| extents(&it.bytes) != [(at, at + 2)])
    })
}

/// Returns the number of segments that were replaced.
fn repair(log: &mut Log, sound: &[StoredBatch]) -> usize {
    let (mut from, mut replaced) = (Offset::ZERO, 0);
    while let Some(check) = log.check_segment(from).unwrap() {
        if let Some(finding) = check.verify(&mut |_| true).unwrap() {
            let first = |at| sound.iter().position(|it| it.header().last_offset() >= at);
            let mut fetch = |at: Offset| Some(bytes_of(&sound[first(at)?..]).into());
            if let Some(new) = check.rebuild(&finding, &mut fetch, &mut |_| true).unwrap() {
                replaced += usize::from(log.swap(new, 0).unwrap());
            }
        }
        from = check.offsets().end;
    }
    replaced
}

#[test]
fn flipped_bit_in_any_byte_misleads_no_read_and_is_repaired() {
    let (rig, _, segment) = closed();
    let files = ["log", "index", "timeindex"].map(|suffix| segment.with_extension(suffix));
    for file in files.into_iter().chain([Path::new(DIR).join("segment-summary")]) {
        let mut len = 0;
        rig.fs.edit(&file, |bytes| len = bytes.len());
        for position in 0..len {
            let (rig, batches, _) = closed();
            rig.fs.flip(&file, position, 4);
            let (mut log, place) = (open(&rig), format!("{} at {position}", file.display()));
            assert!(!misleads(&log), "{place}");
            repair(&mut log, &batches);
            assert_eq!(repair(&mut log, &batches), 0, "{place}");
            assert!(content(&log, 1000) == bytes_of(&batches), "{place}");
        }
    }
}

#[test]
fn shortened_segment_stays_until_another_replica_has_the_rest() {
    let size = batch(0, 3, 40, 0).total_size();
    for len in [0, 1, size, 3 * size + 70] {
        let (rig, batches, segment) = closed();
        rig.fs.edit(&segment, |bytes| bytes.truncate(len));
        let mut log = open(&rig);
        assert!(!misleads(&log), "{len}");
        assert_eq!((repair(&mut log, &batches[..15]), repair(&mut log, &batches)), (0, 1), "{len}");
        assert_eq!(content(&log, 1000), bytes_of(&batches));
    }
}

#[test]
fn missing_segment_is_no_gap() {
    let is_skipped = || {
        let (rig, _, segment) = closed();
        for suffix in ["log", "index", "timeindex"] {
            rig.fs.remove_file(&segment.with_extension(suffix)).unwrap();
        }
        misleads(&open(&rig))
    };
    assert!(!is_skipped());
    assert!(milena_bug_switches::with(Some(milena_bug_switches::Bug::TrustListOfSegments), is_skipped));
}

#[test]
fn segment_that_is_lost_with_the_summary_stays_lost_after_a_restart() {
    let (rig, _, segment) = closed();
    rig.fs.remove_file(&segment).unwrap();
    rig.fs.remove_file(&Path::new(DIR).join("segment-summary")).unwrap();
    for log in [open_uncompacted(&rig), open(&rig)] {
        assert!(!misleads(&log));
        assert!([0, END - 3].iter().all(|at| log.read(Offset(*at), 1, Offset(END), true).is_ok()));
        // The markers of earlier transactions may be lost too.
        let unknown = log.aborted_transactions(Offset(0), Offset(3)).unwrap_err().damaged_segment();
        assert_eq!(log.suspected_segments().collect::<Vec<_>>(), [unknown.unwrap()]);
    }
}

#[test]
fn loss_of_power_explains_an_empty_summary_but_not_a_missing_one() {
    for is_missing in [false, true] {
        let (rig, summary) = (closed().0, Path::new(DIR).join("segment-summary"));
        rig.fs.open(&summary, Open::Truncate).unwrap();
        if is_missing {
            rig.fs.remove_file(&summary).unwrap();
        }
        let (_, report) = rig.open_summarized(&options(LastShutdown::Unclean, END)).unwrap();
        assert_eq!((report.lacks_summary, report.is_summary_torn), (true, !is_missing));
    }
}

#[test]
fn lost_segment_takes_what_another_replica_has_of_its_offsets() {
    for is_compacted in [false, true] {
        let (rig, mut batches, segment) = closed();
        let lost = extents(&rig.fs.content(&segment).unwrap());
        rig.fs.remove_file(&segment).unwrap();
        rig.fs.remove_file(&Path::new(DIR).join("segment-summary")).unwrap();
        batches.retain(|it| !(is_compacted && lost.contains(&extents(&it.to_bytes())[0])));
        let mut log = open_uncompacted(&rig);
        assert_eq!((repair(&mut log, &batches[..9]), repair(&mut log, &batches)), (0, 1));
        assert_eq!(content(&log, 1000), bytes_of(&batches));
        assert_eq!(content(&open(&rig), 1000), bytes_of(&batches));
    }
}

#[test]
fn first_segment_that_is_lost_with_the_summary_does_not_move_the_log_start() {
    for (log_start, is_whole) in [(0, false), (END, true)] {
        let (rig, ..) = closed();
        for name in ["00000000000000000000.log", "segment-summary"] {
            rig.fs.remove_file(&Path::new(DIR).join(name)).unwrap();
        }
        let options = OpenOptions {
            may_begin_later: false,
            log_start: Offset(log_start),
            ..options(LastShutdown::Clean, END)
        };
        let (log, _) = rig.recover(Summaries::Kept, REFUSE, &options, &mut |_| ()).unwrap();
        let read = log.read(Offset(log_start), 1, Offset(END), true);
        assert_eq!((log.log_start().0, read.is_ok()), (log_start, is_whole));
    }
}

#[test]
fn damaged_offset_does_not_make_a_log_longer_after_a_loss_of_power() {
    for (nth, recovery_point, end) in [(1, 0, Some(3)), (2, 0, Some(6)), (1, 9, None), (2, 9, None)] {
        let (rig, batches) = (Rig::new(small()), [0, 3, 6].map(|base| batch(base, 3, 40, 0)));
        rig.create().unwrap().append(&batches, 0).unwrap();
        rig.fs.flip(&Path::new(DIR).join("00000000000000000000.log"), nth * batches[0].total_size() + 6, 1);
        let options = OpenOptions { may_have_gaps: false, ..options(LastShutdown::Unclean, recovery_point) };
        let opened = rig.recover(Summaries::Kept, ALONE, &options, &mut |_| ());
        assert_eq!(opened.ok().map(|(log, _)| log.log_end().0), end, "{nth} {recovery_point}");
    }
}

#[test]
fn gap_that_was_appended_is_no_damage_after_a_crash() {
    let rig = Rig::new(small());
    rig.create().unwrap().append(&[batch(0, 3, 40, 0), batch(259, 3, 40, 0)], 0).unwrap();
    let options = OpenOptions { may_have_gaps: false, ..options(LastShutdown::ProcessCrash, 0) };
    let (log, _) = rig.recover(Summaries::Kept, REFUSE, &options, &mut |_| ()).unwrap();
    assert_eq!(log.log_end(), Offset(262));
}

#[test]
fn removed_file_of_epochs_fails_no_flush() {
    let rig = Rig::new(small());
    let mut log = rig.create().unwrap();
    log.append(&[batch(0, 3, 40, 0)], 0).unwrap();
    rig.fs.remove_file(&Path::new(DIR).join("leader-epoch-checkpoint")).unwrap();
    assert_eq!(log.flush().unwrap(), Offset(3));
}

#[test]
fn offset_that_moves_within_a_gap_misleads_no_read_and_is_repaired() {
    let bases = [0, 8, 17, 20, 36, 47];
    let batches = bases.map(|at| batch(at, 3, 12_000, 0));
    let first_from = |at: i64| bases.partition_point(|base| base + 2 < at);
    let (segment, size) = (Path::new(DIR).join(format!("{:020}.log", 0)), batches[0].total_size());
    for case in 0..bases.len() * 8 {
        let (nth, bit, was_read) = (case / 8, 1 << (case % 4), case % 8 < 4);
        let rig = Rig::new(LogConfig::default());
        let mut log = rig.create().unwrap();
        log.append(&batches, 0).unwrap();
        log.roll(0).unwrap();
        log.append(&[batch(END - 3, 3, 1, 0)], 0).unwrap();
        log.close(&[]).unwrap();
        let mut log = open(&rig);
        if was_read {
            assert!(content(&log, 1).starts_with(&bytes_of(&batches)));
        }
        rig.fs.edit(&segment, |bytes| bytes[nth * size + 7] ^= bit);
        for at in bases.into_iter().flat_map(|base| [base, base + 2]) {
            if let Ok(read) = log.read(Offset(at), 1, Offset(END), true) {
                assert!(read.bytes == batches[first_from(at)].to_bytes(), "case {case}, offset {at}");
            }
        }
        let check = log.check_segment(Offset::ZERO).unwrap().unwrap();
        let finding = check.verify(&mut |_| true).unwrap().unwrap();
        let mut fetch = |at: Offset| Some(bytes_of(&batches[first_from(at.0)..]).into());
        let new = check.rebuild(&finding, &mut fetch, &mut |_| true).unwrap();
        assert!(new.is_some_and(|it| log.swap(it, 0).unwrap()), "case {case}");
        assert!(content(&log, 1).starts_with(&bytes_of(&batches)), "case {case}");
    }
}

#[test]
fn offsets_keep_their_checksum_in_a_crash_and_a_truncation_and_get_one_in_a_check() {
    for (case, bit) in ["crashed", "truncated", "upgraded"].into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let rig = Rig::new(LogConfig { delete: false, ..small() });
        let mut log = rig.create().unwrap();
        for base in [0, 8, 20, 23, 26] {
            log.append(&[batch(base, 3, 40, 0)], 0).unwrap();
        }
        if case == "truncated" {
            log.truncate_to(Offset(26)).unwrap();
        } else if case == "upgraded" {
            log.close(&[]).unwrap();
            rig.fs.edit(&Path::new(DIR).join("segment-summary"), Vec::clear);
            log = rig.open_summarized(&options(LastShutdown::Clean, 0)).unwrap().0;
            let check = log.check_segment(Offset::ZERO).unwrap().unwrap();
            assert_eq!(check.verify(&mut |_| true).unwrap(), None);
            log.note_verified(&check);
        }
        let position = batch(0, 3, 40, 0).total_size() + 7;
        rig.fs.edit(&Path::new(DIR).join(format!("{:020}.log", 0)), |bytes| bytes[position] ^= bit);
        let options = options(LastShutdown::ProcessCrash, 0);
        let (log, _) = rig.recover(Summaries::Kept, REFUSE, &options, &mut |_| ()).unwrap();
        let read = log.read(Offset(8), 1, Offset(END), true).ok().map(|it| it.base_offset);
        assert_eq!(read, (bit == 0).then_some(Offset(8)), "{case}");
    }
}

#[test]
fn only_the_first_read_of_a_segment_with_gaps_walks_all_of_it() {
    for step in [1, 2] {
        let mut log = Rig::new(LogConfig::default()).create().unwrap();
        log.append(&[0, 1, 2, 3, 4].map(|nth| batch(nth * step, 1, 300_000, 0)), 0).unwrap();
        let plan = |nth| log.plan_read(Offset(nth * step), 1, Offset(END), true).unwrap();
        assert_eq!(plan(2).run_cached().unwrap().is_some(), step == 1);
        plan(0).run().unwrap();
        assert!((0..5).all(|nth| plan(nth).run_cached().unwrap().is_some()));
    }
}

#[test]
fn unopened_log_takes_any_damaged_batch_from_a_damaged_replica_but_not_from_a_diverged_one() {
    let size = batch(0, 3, 40, 0).total_size();
    // No checksum covers the leader epoch.
    for field in (0..size).filter(|it| !(12..16).contains(it)) {
        let ((own, batches, segment), (other, ..)) = (closed(), closed());
        own.fs.flip(&segment, size + field, 4);
        other.fs.flip(&segment, field, 4);
        let diverged = |from: Offset| vec![bytes_of(&[batch(from.0, 3, 41, 0)]).into()];
        assert!(!own.storage.repair_unopened(&segment, &diverged).unwrap(), "{field}");
        let read = |from| vec![other.storage.read_unopened(Path::new(DIR), from).unwrap()];
        assert!(own.storage.repair_unopened(&segment, &read).unwrap(), "{field}");
        assert!(content(&open(&own), 1000) == bytes_of(&batches), "{field}");
    }
}
