//! Whether the page cache under a directory is still the one that took earlier writes.
//!
//! An unsynced write survives a process crash, but not a machine crash or a remount: a file system that aborts after a
//! device error drops unsynced data and is then mounted again.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{major, minor};

/// Identifies this run of the operating system: differs after every boot.
pub fn boot_id() -> io::Result<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned())
}

/// Identifies the file system that holds `dir` for as long as it stays mounted, through whatever path or namespace;
/// `None` if the system provides no such id.
///
/// Linux shows a directory in `/sys/fs` for each ext4, XFS or F2FS that is mounted, by the name of its device. It lives
/// as long as the superblock, and its inode number is not reused for a long time. The mount ids of
/// `/proc/self/mountinfo` would not do: a container has new ones each time it starts, over the same page cache. Btrfs,
/// overlay and network file systems cannot be found by device in this way.
pub fn mount_id(dir: &Path) -> Option<String> {
    let device = std::fs::metadata(dir).ok()?.dev();
    let link = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    let device = std::fs::read_link(link).ok()?;
    let name = device.file_name()?;
    ["ext4", "xfs", "f2fs"].iter().find_map(|kind| {
        let mounted = std::fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok()?;
        Some(format!("{kind}-{}", mounted.ino()))
    })
}
