//! Logs that were set aside, and logs whose files leave their place while they are open.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_log::fs::{FileSystem, Open};
use milena_log::{EpochEnd, Log, LogDir, StrayLog};
use milena_records::{Compression, LeaderEpoch, Offset};

use crate::support::{DIR, Rig, TOPIC, batch_of, small};

const LAST_SEGMENT: &str = "00000000000000000002.log";

/// Two batches of epoch 1 in one segment, and three of epoch 4 in the next.
fn written(rig: &Rig) -> Log {
    let mut log = rig.create().unwrap();
    for offset in 0..5 {
        if offset == 2 {
            log.roll(0).unwrap();
        }
        log.append(&[batch_of(offset, 1, 20, 0, if offset < 2 { 1 } else { 4 }, Compression::None)], 0)
            .unwrap();
    }
    log
}

type Change = fn(&Rig, &Path);
/// Leader epoch and offset.
type End = (i32, i64);

#[test]
fn stray_log_ends_with_its_last_whole_batch_unless_more_may_follow() {
    let table: [(&str, Change, Option<End>); 7] = [
        ("intact", |_, _| (), Some((4, 5))),
        (
            "torn",
            |rig, dir| rig.fs.edit(&dir.join(LAST_SEGMENT), |it| it.truncate(it.len() - 3)),
            Some((4, 4)),
        ),
        ("last segment empty", |rig, dir| rig.fs.edit(&dir.join(LAST_SEGMENT), Vec::clear), Some((1, 2))),
        (
            "no records",
            |rig, dir| {
                rig.fs.edit(&dir.join(LAST_SEGMENT), Vec::clear);
                rig.fs.edit(&dir.join("00000000000000000000.log"), Vec::clear);
            },
            Some((-1, 0)),
        ),
        ("damaged in the middle", |rig, dir| rig.fs.edit(&dir.join(LAST_SEGMENT), |it| it[16] = 9), None),
        ("no topic id", |rig, dir| rig.fs.remove_file(&dir.join("partition.metadata")).unwrap(), None),
        (
            "with records that a recovery cut off",
            |rig, dir| drop(rig.fs.open(&dir.join("00000000000000000009.log.lost"), Open::Create)),
            None,
        ),
    ];
    for (what, change, want) in table {
        let rig = Rig::new(small());
        drop(written(&rig));
        let root = LogDir::open(Arc::new(rig.fs.clone()), Path::new("/")).unwrap();
        assert_eq!(root.stray_paths().unwrap(), Vec::<PathBuf>::new());
        let path = root.rename_stray("orders", 0, 1).unwrap();
        change(&rig, &path);
        let stray = root.stray(&path).unwrap();
        let end = want.map(|(epoch, end)| EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end) });
        assert_eq!(stray.log, end.map(|end| StrayLog { topic_id: TOPIC, partition: 0, end }), "{what}");
        assert_eq!(root.stray_paths().unwrap(), [path]);
        root.remove_stray(&stray).unwrap();
        assert_eq!(root.partitions().unwrap(), []);
    }
}

#[test]
fn stray_log_whose_name_was_cut_has_no_known_partition() {
    let rig = Rig::new(small());
    drop(written(&rig));
    let root = LogDir::open(Arc::new(rig.fs.clone()), Path::new("/")).unwrap();
    // The name keeps only the 1 of 12.
    let topic = "t".repeat(214);
    rig.fs.rename(Path::new(DIR), &root.partition_path(&topic, 12)).unwrap();
    let path = root.rename_stray(&topic, 12, 1).unwrap();
    assert!(path.to_string_lossy().contains("t-1."));
    assert_eq!(root.stray(&path).unwrap().log, None);
}

#[test]
fn open_log_notices_that_its_active_segment_is_gone_or_shorter() {
    let table: [(Change, Option<&str>); 4] = [
        (|_, _| (), None),
        (|rig, dir| rig.fs.remove_dir_all(dir).unwrap(), Some("was deleted or moved away")),
        (|rig, dir| rig.fs.rename(dir, Path::new("/elsewhere")).unwrap(), Some("was deleted or moved away")),
        (
            |rig, dir| rig.fs.edit(&dir.join(LAST_SEGMENT), Vec::clear),
            Some("was replaced or cut: it has 0 of 264 bytes"),
        ),
    ];
    for (change, want) in table {
        let rig = Rig::new(small());
        let log = written(&rig);
        change(&rig, Path::new(DIR));
        assert_eq!(log.presence().unwrap().fault(), want.map(|it| format!("{DIR}/{LAST_SEGMENT} {it}")));
    }
}
