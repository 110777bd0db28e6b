//! What differs between operating systems: how a whole data directory is synced, how space is reserved, and what
//! is known about the page cache.

#[cfg(target_os = "linux")]
pub(super) use linux::{is_cached, read_direct, reserve, sync_part, sync_volume};
#[cfg(not(target_os = "linux"))]
pub(super) use other::{is_cached, read_direct, reserve, sync_part, sync_volume};

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open, syncfs};
    use rustix::io::{Errno, ReadWriteFlags, pread, preadv2};
    use rustix::system::uname;

    /// Makes everything in the directory `root` durable. `sync_tree` calls [`sync_part`] for all that is in it.
    pub fn sync_volume(root: &File, sync_tree: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        match syncfs_tells_errors(&uname().release().to_string_lossy()) {
            true => Ok(syncfs(root)?),
            false => sync_tree(),
        }
    }

    /// Syncs one file or directory for [`sync_volume`].
    pub fn sync_part(file: File) -> io::Result<()> {
        file.sync_all()
    }

    /// Allocates `len` bytes for a file without changing its length, where the file system can.
    pub fn reserve(file: &File, len: u64) -> io::Result<()> {
        match fallocate(file, FallocateFlags::KEEP_SIZE, 0, len) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            reserved => Ok(reserved?),
        }
    }

    /// Whether a byte is in the page cache. Other errors are left to the read that follows.
    pub fn is_cached(file: &File, position: u64) -> bool {
        let read = preadv2(file, &mut [io::IoSliceMut::new(&mut [0])], position, ReadWriteFlags::NOWAIT);
        read != Err(Errno::AGAIN)
    }

    /// Reads with `O_DIRECT`, for which memory, position and length must be multiples of the disk's block.
    pub fn read_direct(path: &Path, position: u64, len: usize) -> io::Result<Vec<u8>> {
        const BLOCK: usize = 4096;
        let file = open(path, OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?;
        let skipped = position as usize % BLOCK;
        let blocks = (skipped + len).next_multiple_of(BLOCK);
        let mut bytes = vec![0; blocks + BLOCK];
        let start = bytes.as_ptr().align_offset(BLOCK);
        let read = pread(&file, &mut bytes[start..start + blocks], position - skipped as u64)?;
        bytes.truncate(start + read.clamp(skipped, skipped + len));
        bytes.drain(..start + skipped);
        Ok(bytes)
    }

    /// Whether `syncfs` reports writes that were lost, as it does from Linux 5.8 on.
    fn syncfs_tells_errors(release: &str) -> bool {
        let mut numbers =
            release.split(|char: char| !char.is_ascii_digit()).map_while(|part| part.parse::<u32>().ok());
        (numbers.next(), numbers.next()) >= (Some(5), Some(8))
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn kernels_that_tell_errors_of_a_whole_file_system_are_known_by_their_release() {
            for (release, want) in [
                ("5.8.0", true),
                ("5.15.0-91-generic", true),
                ("6.1", true),
                ("10.0.1", true),
                ("5.7.19", false),
                ("4.18.0-553.el8_10.x86_64", false),
                ("", false),
            ] {
                assert_eq!(syncfs_tells_errors(release), want, "{release}");
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    /// On macOS `fsync` only hands data to the drive. `sync_all` is `F_FULLFSYNC`, which takes milliseconds and empties
    /// the drive's whole cache, so one call at the end covers all files.
    pub fn sync_volume(root: &File, sync_tree: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        sync_tree()?;
        root.sync_all()
    }

    pub fn sync_part(file: File) -> io::Result<()> {
        Ok(rustix::fs::fsync(file)?)
    }

    /// There is no portable way.
    pub fn read_direct(_: &Path, _position: u64, _len: usize) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::InvalidInput.into())
    }

    /// There is no cheap way to know.
    pub fn is_cached(_: &File, _position: u64) -> bool {
        true
    }

    /// Reserves nothing: the portable call would lengthen the file, and a segment's length is the end of its batches.
    pub fn reserve(_: &File, _len: u64) -> io::Result<()> {
        Ok(())
    }
}
