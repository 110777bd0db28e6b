//! What differs between operating systems: the ids of a boot and of a mount, the statistics of a device, and direct
//! writes.
#![allow(clippy::disallowed_methods, reason = "it looks at a real device")]

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{major, minor};

const IS_LINUX: bool = cfg!(target_os = "linux");

/// Position, length and memory of a direct write are multiples of this.
pub const SECTOR: usize = 512;

/// Opens a file for writes past the page cache, if its file system says that it takes single sectors.
#[cfg(target_os = "linux")]
pub fn open_direct(path: &Path) -> Option<File> {
    use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags, statx};
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::DIOALIGN).ok()?;
    let fits = |align: u32| (1..=SECTOR).contains(&(align as usize));
    (fits(found.stx_dio_offset_align) && fits(found.stx_dio_mem_align)).then_some(())?;
    rustix::fs::open(path, OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())
        .ok()
        .map(File::from)
}

/// Only Linux has direct writes.
#[cfg(not(target_os = "linux"))]
pub fn open_direct(_path: &Path) -> Option<File> {
    None
}

pub(crate) fn boot_id() -> io::Result<String> {
    static ELSEWHERE: LazyLock<String> = LazyLock::new(|| boot_session().unwrap_or_else(id_of_this_process));
    match IS_LINUX {
        true => std::fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned()),
        false => Ok(ELSEWHERE.clone()),
    }
}

/// Linux shows a directory in `/sys/fs` for each ext4, XFS or F2FS that is mounted, by the name of its device. It lives
/// as long as the superblock, and its inode number is not reused for a long time. The mount ids of
/// `/proc/self/mountinfo` would not do: a container has new ones each time it starts, over the same page cache. Btrfs,
/// overlay and network file systems cannot be found by device in this way.
pub(crate) fn mount_id(dir: &Path) -> Option<String> {
    let device = std::fs::read_link(block_device(dir)?).ok()?;
    let name = device.file_name()?;
    ["ext4", "xfs", "f2fs"].iter().find_map(|kind| {
        let mounted = std::fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok()?;
        Some(format!("{kind}-{}", mounted.ino()))
    })
}

/// The file with the statistics of the device that holds `path`. It may not exist.
pub(crate) fn device_statistics(path: &Path) -> Option<PathBuf> {
    Some(block_device(path)?.join("stat"))
}

fn block_device(path: &Path) -> Option<PathBuf> {
    let device = rustix::fs::stat(path).ok()?.st_dev;
    IS_LINUX.then(|| format!("/sys/dev/block/{}:{}", major(device), minor(device)).into())
}

/// The boot id of macOS. The program is asked, because the system call takes unsafe code.
fn boot_session() -> Option<String> {
    let mut sysctl = Command::new("/usr/sbin/sysctl");
    let output = sysctl.args(["-n", "kern.bootsessionuuid"]).stdin(Stdio::null()).output().ok()?;
    let id = str::from_utf8(&output.stdout).ok()?.trim();
    (output.status.success() && !id.is_empty()).then(|| id.to_owned())
}

fn id_of_this_process() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("unknown-{}-{}", std::process::id(), now.as_nanos())
}
