//! The root of a data directory.

use std::path::Path;
use std::sync::Arc;

use milena_levels::Level;
use milena_log::fs::{FileSystem, MemoryFs, Open};
use milena_log::{Checkpoint, CheckpointEntry, DirEntryKind, LastShutdown, LogDir, MetaProperties};
use milena_records::Offset;

fn open(fs: &MemoryFs) -> LogDir {
    LogDir::open(Arc::new(fs.clone()), Path::new("/var/data")).unwrap()
}

fn text(fs: &MemoryFs, name: &str) -> String {
    String::from_utf8(fs.content(&Path::new("/var/data").join(name)).unwrap()).unwrap()
}

#[test]
fn a_directory_has_one_owner() {
    let fs = MemoryFs::new();
    let first = open(&fs);
    let second = LogDir::open(Arc::new(fs.clone()), Path::new("/var/data")).unwrap_err();
    assert_eq!(second.io_kind(), Some(std::io::ErrorKind::WouldBlock));
    drop(first);
    open(&fs);
}

#[test]
fn meta_properties_read_back_also_as_kafka_writes_them() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    assert_eq!(dir.meta_properties().unwrap(), None);
    let meta =
        MetaProperties { cluster_id: "c".into(), node_id: 3, directory_id: "d".into(), level: Level::FIRST };
    dir.write_meta_properties(&meta).unwrap();
    assert_eq!(dir.meta_properties().unwrap(), Some(meta.clone()));
    let path = Path::new("/var/data/meta.properties");
    let kafka = "#\n#Sat Nov 21 01:00:00 UTC 2026\ncluster.id=c\nversion=1\ndirectory.id=d\nnode.id=3\n";
    fs.edit(path, |bytes| *bytes = kafka.into());
    assert_eq!(dir.meta_properties().unwrap(), Some(meta));
    fs.edit(path, |bytes| *bytes = b"version=0\n".to_vec());
    let error = dir.meta_properties().unwrap_err().to_string();
    assert!(error.contains("version 0 is of an Apache Kafka with ZooKeeper, expected 1"), "{error}");
}

/// The first release reads `version` alone, refuses any but 1, and prints what it found.
#[test]
fn directory_says_its_level_and_a_later_one_is_no_damage() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    let meta =
        MetaProperties { cluster_id: "c".into(), node_id: 3, directory_id: "d".into(), level: Level(2) };
    dir.write_meta_properties(&meta).unwrap();
    assert_eq!(dir.meta_properties().unwrap(), Some(meta));
    let path = Path::new("/var/data/meta.properties");
    let text = "version=2 (written at level 2 of Milena: start release 0.2.0 or later here and keep this file)\n\
                cluster.id=c\nnode.id=3\ndirectory.id=d\nmilena.level=2\nmilena.release=0.2.0\n";
    assert_eq!(self::text(&fs, "meta.properties"), text);
    let knows = format!("this release ({}) knows levels up to {}", milena_levels::RELEASE, Level::NEWEST);
    for (release, start) in [("milena.release=0.9.0\n", "release 0.9.0 or later"), ("", "a later release")] {
        let later = format!("version=3\ncluster.id=c\nnode.id=3\nmilena.level=99\n{release}");
        fs.edit(path, |bytes| *bytes = later.clone().into());
        let error = dir.meta_properties().unwrap_err().to_string();
        assert_eq!(error, format!("/var/data was written at level 99, {knows}: start {start} here"));
    }
}

#[test]
fn checkpoints_are_kafkas_text() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    for (kind, file) in [
        (Checkpoint::RecoveryPoint, "recovery-point-offset-checkpoint"),
        (Checkpoint::HighWatermark, "replication-offset-checkpoint"),
        (Checkpoint::LogStart, "log-start-offset-checkpoint"),
    ] {
        assert_eq!(dir.read_checkpoint(kind).unwrap(), []);
        let entry = |topic: &str, partition, offset| CheckpointEntry {
            topic: topic.into(),
            partition,
            offset: Offset(offset),
        };
        let entries = [entry("a-b", 0, 17), entry("c", 12, 0)];
        dir.write_checkpoint(kind, &entries).unwrap();
        assert_eq!(text(&fs, file), "0\n2\na-b 0 17\nc 12 0\n");
        assert_eq!(dir.read_checkpoint(kind).unwrap(), entries);
        fs.edit(&Path::new("/var/data").join(file), |bytes| bytes.truncate(9));
        assert!(dir.read_checkpoint(kind).is_err());
        fs.edit(&Path::new("/var/data").join(file), Vec::clear);
        assert_eq!(dir.read_checkpoint(kind).unwrap(), [], "as Kafka creates it");
    }
}

fn ended(dir: &LogDir) -> (LastShutdown, Option<i64>) {
    let last_run = dir.begin().unwrap();
    (last_run.shutdown, last_run.broker_epoch)
}

#[test]
fn the_end_of_the_last_run_decides_what_is_trusted() {
    type Row = (&'static str, fn(&LogDir, &MemoryFs), (LastShutdown, Option<i64>));
    let table: [Row; 9] = [
        ("a new directory", |_, _| {}, (LastShutdown::Unclean, None)),
        ("stopped in order", |dir, _| dir.mark_clean(5).unwrap(), (LastShutdown::Clean, Some(5))),
        ("the process died", |dir, _| dir.mark_running(5).unwrap(), (LastShutdown::ProcessCrash, Some(5))),
        (
            "the machine died",
            |dir, fs| {
                dir.mark_running(5).unwrap();
                fs.lose_power(|_, synced, _| synced);
            },
            (LastShutdown::Unclean, Some(5)),
        ),
        (
            "the file system aborted, and was mounted again",
            |dir, fs| {
                dir.mark_running(5).unwrap();
                fs.abort(|_, synced, _| synced);
            },
            (LastShutdown::Unclean, Some(5)),
        ),
        (
            "the process died, and had noted no mount",
            |dir, fs| {
                dir.mark_running(5).unwrap();
                let old = |text: &mut Vec<u8>| *text = b"broker.epoch=5\nboot.id=boot-0\n".to_vec();
                fs.edit(Path::new("/var/data/running"), old);
            },
            (LastShutdown::ProcessCrash, Some(5)),
        ),
        (
            "died after an I/O error",
            |dir, _| {
                dir.mark_running(5).unwrap();
                dir.mark_suspect().unwrap();
            },
            (LastShutdown::Unclean, None),
        ),
        (
            "died before it was registered again after a clean stop",
            |dir, _| {
                dir.mark_running(5).unwrap();
                dir.mark_clean(5).unwrap();
                dir.begin().unwrap();
            },
            (LastShutdown::ProcessCrash, Some(5)),
        ),
        (
            "lost power before it was registered again after a clean stop",
            |dir, fs| {
                dir.mark_clean(5).unwrap();
                dir.begin().unwrap();
                fs.lose_power(|_, synced, _| synced);
            },
            (LastShutdown::Unclean, Some(5)),
        ),
    ];
    for (what, steps, want) in table {
        let fs = MemoryFs::new();
        let dir = open(&fs);
        fs.sync_dir(Path::new("/")).unwrap();
        fs.sync_dir(Path::new("/var")).unwrap();
        steps(&dir, &fs);
        assert_eq!(ended(&dir), want, "{what}");
    }
}

/// A process that dies before it hears of its registration is remembered with the run before it.
#[test]
fn processes_that_asked_for_an_epoch_are_remembered_until_one_has_it() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    fs.sync_dir(Path::new("/")).unwrap();
    fs.sync_dir(Path::new("/var")).unwrap();
    let registering = |dir: &LogDir| dir.begin().unwrap().registering;
    dir.mark_registering("new").unwrap();
    assert_eq!(registering(&dir), [""; 0], "nothing is known of what was there before");
    dir.mark_running(5).unwrap();
    dir.mark_registering("a").unwrap();
    dir.mark_registering("b").unwrap();
    assert_eq!(ended(&dir), (LastShutdown::ProcessCrash, Some(5)));
    assert_eq!(registering(&dir), ["a", "b"]);
    for number in 0..15 {
        dir.mark_registering(&number.to_string()).unwrap();
    }
    assert_eq!(registering(&dir).len(), 16);
    assert_eq!((&*registering(&dir)[0], &*registering(&dir)[15]), ("b", "14"));
    dir.mark_running(6).unwrap();
    assert_eq!(registering(&dir), [""; 0]);

    dir.mark_clean(6).unwrap();
    assert_eq!(ended(&dir), (LastShutdown::Clean, Some(6)));
    dir.mark_registering("c").unwrap();
    assert_eq!(ended(&dir), (LastShutdown::ProcessCrash, Some(6)));
    assert_eq!(registering(&dir), ["c"]);
    fs.lose_power(|_, synced, _| synced);
    assert_eq!(ended(&dir), (LastShutdown::Unclean, Some(6)), "whichever process has registered");
    dir.mark_registering("d").unwrap();
    assert_eq!(ended(&dir), (LastShutdown::Unclean, Some(6)), "before the logs are recovered");
}

#[test]
fn the_clean_marker_is_kafkas_and_an_empty_one_counts() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    dir.mark_clean(42).unwrap();
    let json: serde_json::Value = serde_json::from_str(&text(&fs, ".kafka_cleanshutdown")).unwrap();
    assert_eq!(json, serde_json::json!({"version": 0, "brokerEpoch": 42}));
    fs.edit(Path::new("/var/data/.kafka_cleanshutdown"), Vec::clear);
    assert_eq!(ended(&dir), (LastShutdown::Clean, None));
}

#[test]
fn start_that_opens_no_log_leaves_the_last_run_as_it_was() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    dir.mark_running(41).unwrap();
    dir.undo_begin(&dir.begin().unwrap()).unwrap();
    assert_eq!(ended(&dir), (LastShutdown::ProcessCrash, Some(41)));
    dir.mark_clean(42).unwrap();
    dir.undo_begin(&dir.begin().unwrap()).unwrap();
    assert_eq!(ended(&dir), (LastShutdown::Clean, Some(42)));
}

#[test]
fn directories_are_told_apart_by_name() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    for name in ["b-0", "a-b-12", "state", "x-01", "-3", "a-1.00000000000000000000000000000001-delete"] {
        fs.create_dir(&dir.root().join(name)).unwrap();
        fs.open(&dir.root().join(name).join("partition.metadata"), Open::Create).unwrap();
        fs.edit(&dir.root().join(name).join("partition.metadata"), |bytes| bytes.push(b'v'));
    }
    let deleted = dir.rename_deleted("b", 0, 0xab).unwrap();
    assert_eq!(deleted, dir.root().join("b-0.000000000000000000000000000000ab-delete"));
    let long = "t".repeat(249);
    fs.create_dir(&dir.partition_path(&long, 7)).unwrap();
    let stray = dir.rename_stray(&long, 7, 1).unwrap();
    assert_eq!(stray.file_name().unwrap().len(), 255);
    let found: Vec<_> = dir.partitions().unwrap().into_iter().map(|found| found.kind).collect();
    let partition = DirEntryKind::Partition { topic: "a-b".into(), partition: 12 };
    assert_eq!(found, [DirEntryKind::Deleted, partition, DirEntryKind::Deleted, DirEntryKind::Stray]);
    dir.remove(&deleted).unwrap();
    assert_eq!(dir.partitions().unwrap().len(), 3);
}

#[test]
fn of_two_copies_the_one_with_the_later_epoch_goes_further_and_then_the_longer() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    let copy = |name: &str, epochs: &str, segments: &[(i64, usize)]| {
        let path = dir.root().join(name);
        fs.create_dir(&path).unwrap();
        let write = |name: &str, content: &[u8]| {
            fs.open(&path.join(name), Open::Create).unwrap();
            fs.edit(&path.join(name), |bytes| *bytes = content.to_vec());
        };
        write("leader-epoch-checkpoint", epochs.as_bytes());
        segments.iter().for_each(|(base, size)| write(&format!("{base:020}.log"), &vec![0; *size]));
        dir.extent(&path).unwrap()
    };
    let in_order = [
        copy("a-0", "", &[(0, 900)]),
        copy("b-0", "0\n1\n0 0\n", &[(0, 900), (70, 10)]),
        copy("c-0", "0\n2\n0 0\n2 50\n", &[(0, 900), (50, 10)]),
        copy("d-0", "0\n2\n0 0\n2 50\n", &[(0, 900), (50, 20)]),
        copy("e-0", "0\n2\n0 0\n2 50\n", &[(0, 900), (50, 20), (60, 0)]),
    ];
    assert!(in_order.is_sorted_by(|before, after| before < after), "{in_order:?}");
}

/// Where `log.dirs` names a directory that has other things in it.
#[test]
fn folder_that_only_looks_like_a_partition_is_left_as_it_is() {
    let fs = MemoryFs::new();
    let dir = open(&fs);
    let folder = Path::new("/var/data/photos-2026");
    fs.create_dir(folder).unwrap();
    fs.open(&folder.join("mountain.jpg"), Open::Create).unwrap();
    let torn = Path::new("/var/data/words-0");
    fs.create_dir(torn).unwrap();
    fs.open(&torn.join("00000000000000000000.log"), Open::Create).unwrap();
    let left = || {
        assert_eq!(dir.partitions().unwrap(), []);
        [folder, torn].map(|path| fs.stat(path).is_ok())
    };
    assert_eq!(left(), [true, true], "the directory may be another program's");
    let meta =
        MetaProperties { cluster_id: "c".into(), node_id: 3, directory_id: "d".into(), level: Level::FIRST };
    dir.write_meta_properties(&meta).unwrap();
    assert_eq!(left(), [true, false], "only a creation that was cut short is removed");
}
