//! Two topics exchange their names, and each change of the disk fails in turn.

use std::io;

use milena_config::{BrokerConfig, TopicConfig};
use milena_log::fs::{Fault, MemoryFs};
use milena_metadata::Image;
use milena_metadata::records::TopicCreated;
use milena_replica::Checkpointed;

use super::reopening_tests::append;
use super::*;
use crate::data_dirs::DataDirs;
use crate::testing::{REFUSE, no_partitions};

/// Topic id, log start and log end. Only the checkpoints know the log start.
const LOGS: [(Uuid, Offset, Offset); 2] =
    [(Uuid([7; 16]), Offset(1), Offset(3)), (Uuid([8; 16]), Offset(4), Offset(6))];
const BEFORE: [&str; 2] = ["a", "b"];
const EXCHANGED: [&str; 2] = ["b", "a"];

fn image(names: [&str; 2]) -> Image {
    let topics =
        names.iter().zip(LOGS).map(|(name, (id, ..))| TopicCreated { id, name: name.to_string() }.into());
    Image::default().with(1, &Vec::from_iter(topics))
}

fn start(fs: &MemoryFs, root: &Path) -> DataDirs {
    let dir = DataDir::open_on(Arc::new(fs.clone()), root, &[], 64).unwrap();
    dir.storage.keep_summaries();
    DataDirs::new(dir, false, Vec::new(), Vec::new())
}

fn open(dirs: &DataDirs, name: &str, id: Uuid) -> Result<milena_log::Log, Error> {
    let config = TopicConfig::resolve(&Default::default(), &BrokerConfig::new(Default::default()).unwrap());
    Ok(dirs.open_partition((name, id, 0), &config, None, REFUSE, &[])?.recovered.log)
}

fn written(root: &Path) -> MemoryFs {
    let fs = MemoryFs::new();
    let dirs = start(&fs, root);
    let rows = Vec::from_iter(BEFORE.into_iter().zip(LOGS).map(|(name, (id, log_start, end))| {
        let mut log = open(&dirs, name, id).unwrap();
        append(&mut log, end.0);
        let recovery_point = log.close(&[]).unwrap();
        (
            name.into(),
            0,
            Checkpointed { recovery_point, log_start, high_watermark: end, ..Default::default() },
        )
    }));
    dirs.first().write_checkpoints(|| rows).unwrap();
    fs
}

/// `then` gives the directories that go on after the fault. By then the exchange may have been taken back.
fn fail_each_change(fault: Fault, then: impl Fn(DataDirs, &MemoryFs, &Path) -> DataDirs) {
    // The directory's health is watched on the real disk.
    let root = tempfile::tempdir().unwrap();
    let fs = written(root.path());
    let (dirs, before) = (start(&fs, root.path()), fs.changes());
    dirs.follow_names(&image(EXCHANGED));
    let changes = fs.changes() - before;
    assert!(changes >= 4, "each log is renamed twice");
    for (nth, names) in (0..changes).flat_map(|nth| [(nth, EXCHANGED), (nth, BEFORE)]) {
        let fs = written(root.path());
        let dirs = start(&fs, root.path());
        fs.fail_at(nth, fault);
        dirs.follow_names(&image(EXCHANGED));
        let dirs = then(dirs, &fs, root.path());
        dirs.follow_names(&image(names));
        for (name, (id, start, end)) in names.into_iter().zip(LOGS) {
            let offsets = open(&dirs, name, id).map(|it| (it.log_start(), it.log_end()));
            assert_eq!(offsets.map_err(|it| it.to_string()), Ok((start, end)), "change {nth}, {names:?}");
        }
    }
}

fn after_power_loss(dirs: DataDirs, fs: &MemoryFs, root: &Path) -> DataDirs {
    drop(dirs);
    fs.lose_power(|_, _, _| 0);
    start(fs, root)
}

#[test]
fn logs_keep_their_offsets_after_a_crash() {
    fail_each_change(Fault::Crash { after_bytes: 3 }, |dirs, fs, root| {
        drop(dirs);
        fs.restart();
        start(fs, root)
    });
}

#[test]
fn logs_keep_their_offsets_after_a_power_loss() {
    fail_each_change(Fault::Crash { after_bytes: 3 }, after_power_loss);
}

#[test]
fn logs_keep_their_offsets_after_a_full_disk() {
    let full = Fault::Error(io::ErrorKind::StorageFull);
    fail_each_change(full, |dirs, _, _| dirs);
    fail_each_change(full, |dirs, fs, root| {
        dirs.first().try_checkpoint(&no_partitions()).unwrap();
        after_power_loss(dirs, fs, root)
    });
}
