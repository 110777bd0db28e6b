//! What differs between operating systems: how a whole data directory is synced, how space is reserved, and what
//! is known about the page cache.

#[cfg(target_os = "linux")]
pub(super) use linux::{
    evict, is_cached, read_ahead, read_direct, read_part, reserve, stop_reading_ahead, sync_part,
    sync_volume, write_back,
};
#[cfg(not(target_os = "linux"))]
pub(super) use other::{
    evict, is_cached, read_ahead, read_direct, read_part, reserve, stop_reading_ahead, sync_part,
    sync_volume, write_back,
};

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::File;
    use std::io;
    use std::num::NonZeroU64;
    use std::ops::Range;
    use std::os::fd::AsRawFd;
    use std::path::Path;

    use rustix::fs::{Advice, FallocateFlags, Mode, OFlags, fadvise, fallocate, open, syncfs};
    use rustix::io::{Errno, ReadWriteFlags, pread, preadv2};
    use rustix::system::uname;

    use crate::fs::Wait;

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

    /// See [`crate::fs::File::read_part`].
    #[allow(
        unsafe_code,
        reason = "rustix would fill the buffer with zeros first, or read into all of its capacity"
    )]
    pub fn read_part(
        file: &File,
        into: &mut Vec<u8>,
        position: u64,
        len: usize,
        wait: Wait,
    ) -> io::Result<usize> {
        into.reserve_exact(len);
        let (fd, spare) = (libc::c_long::from(file.as_raw_fd()), into.spare_capacity_mut().as_mut_ptr());
        let piece = libc::iovec { iov_base: spare.cast(), iov_len: len };
        // SAFETY: the borrow keeps the descriptor open, and the kernel writes at most `len` bytes to `spare`, which has
        // room for them. All arguments have the width of a register.
        let read = unsafe {
            match wait {
                Wait::ForDisk => libc::syscall(libc::SYS_pread64, fd, spare, len, position),
                Wait::Never => {
                    let flags = libc::c_long::from(libc::RWF_NOWAIT);
                    libc::syscall(libc::SYS_preadv2, fd, &raw const piece, 1_usize, position, 0_usize, flags)
                }
            }
        };
        match usize::try_from(read).map_err(|_| io::Error::last_os_error()) {
            // Linux 5.9 and 5.10 report the end of the file for bytes that are not cached.
            Ok(0) if wait == Wait::Never => Err(io::ErrorKind::WouldBlock.into()),
            Ok(read) => {
                // SAFETY: the kernel has written so many bytes.
                unsafe { into.set_len(into.len() + read) };
                Ok(read)
            }
            // Not every file system knows the flag. A real error comes again.
            Err(error) if wait == Wait::Never && error.kind() != io::ErrorKind::WouldBlock => {
                read_part(file, into, position, len, Wait::ForDisk)
            }
            Err(error) => Err(error),
        }
    }

    pub fn stop_reading_ahead(file: &File) {
        let _ = fadvise(file, 0, None, Advice::Random);
    }

    /// One call reads no more than the device's read-ahead, which is at least [`STEP`] as a rule.
    pub fn read_ahead(file: &File, bytes: Range<u64>) {
        for position in bytes.clone().step_by(STEP) {
            let len = NonZeroU64::new((bytes.end - position).min(STEP as u64));
            let _ = fadvise(file, position, len, Advice::WillNeed);
        }
    }

    const STEP: usize = 128 << 10;

    /// It does not wait, so it leaves the report of an error to the sync.
    #[allow(unsafe_code, reason = "rustix has no sync_file_range")]
    pub fn write_back(file: &File) {
        // SAFETY: the borrow keeps the descriptor open, and the call takes no memory.
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }

    pub fn evict(file: &File, bytes: Range<u64>) {
        if let len @ Some(_) = NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
            let _ = fadvise(file, bytes.start, len, Advice::DontNeed);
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
    use std::ops::Range;
    use std::os::unix::fs::FileExt;
    use std::path::Path;

    use crate::fs::Wait;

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

    /// May always wait.
    pub fn read_part(
        file: &File,
        into: &mut Vec<u8>,
        position: u64,
        len: usize,
        _: Wait,
    ) -> io::Result<usize> {
        let start = into.len();
        into.resize(start + len, 0);
        let read = file.read_at(&mut into[start..], position);
        into.truncate(start + *read.as_ref().unwrap_or(&0));
        read
    }

    pub fn stop_reading_ahead(_: &File) {}

    pub fn read_ahead(_: &File, _bytes: Range<u64>) {}

    pub fn write_back(_: &File) {}

    pub fn evict(_: &File, _bytes: Range<u64>) {}

    /// There is no cheap way to know.
    pub fn is_cached(_: &File, _position: u64) -> bool {
        true
    }

    /// Reserves nothing: the portable call would lengthen the file, and a segment's length is the end of its batches.
    pub fn reserve(_: &File, _len: u64) -> io::Result<()> {
        Ok(())
    }
}
