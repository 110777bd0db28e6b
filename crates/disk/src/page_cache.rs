//! Whether the page cache under a directory is still the one that took earlier writes.
//!
//! An unsynced write survives a process crash, but not a machine crash or a remount: a file system that aborts after a
//! device error drops unsynced data and is then mounted again.

use std::io;
use std::path::Path;

use crate::platform;

/// Identifies this run of the operating system: differs after every boot. If the system does not tell, it also differs
/// in every process, so that each crash counts as one of the machine.
pub fn boot_id() -> io::Result<String> {
    platform::boot_id()
}

/// Identifies the file system that holds `dir` for as long as it stays mounted, through whatever path or namespace;
/// `None` if the system provides no such id.
pub fn mount_id(dir: &Path) -> Option<String> {
    platform::mount_id(dir)
}
