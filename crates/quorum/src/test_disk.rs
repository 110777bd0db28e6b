//! Disks in memory for this crate's tests.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use milena_log::FileSystem;
use milena_log::fs::{Fault, MemoryFs};

use crate::disk::Disk;

pub(crate) const POWER_LOSS: Fault = Fault::Crash { after_bytes: 77 };
/// No room ever returns.
pub(crate) const FULL: Fault = full_for(u64::MAX);

pub(crate) const fn full_for(operations: u64) -> Fault {
    Fault::Lasting { kind: ErrorKind::StorageFull, operations }
}

/// A file system in which `dir` is durable.
pub(crate) fn memory_with(dir: impl AsRef<Path>) -> MemoryFs {
    let fs = MemoryFs::new();
    disk(&fs).create_dir(dir.as_ref()).unwrap();
    fs.open_volume(dir.as_ref()).unwrap().sync().unwrap();
    fs
}

pub(crate) fn disk(fs: &MemoryFs) -> Arc<Disk> {
    Arc::new(Disk { fs: Arc::new(fs.clone()), health: Arc::default(), below_sled: None })
}

/// A disk whose operation number `at` meets `fault`. A lack of room also hits sled, if it passes.
pub(crate) fn failing(fs: &MemoryFs, at: u64, fault: Fault) -> Arc<Disk> {
    let passes = matches!(fault, Fault::Lasting { .. }) && fault != FULL;
    let disk =
        Disk { fs: Arc::new(fs.clone()), health: Arc::default(), below_sled: passes.then(|| fs.clone()) };
    if fault == FULL {
        disk.health.close();
    }
    fs.fail_at(at, fault);
    Arc::new(disk)
}

/// A copy of `fs`, in which `survives` has decided about each unsynced part.
pub(crate) fn after_power_loss(fs: &MemoryFs, survives: impl FnMut() -> bool) -> MemoryFs {
    let after = fs.duplicate();
    after.lose_sectors(survives);
    after
}
