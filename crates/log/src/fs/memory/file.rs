//! An open file of the file system in memory.

use std::io::{self, IoSlice};

use super::faults::WriteAllowance;
use super::{Inode, MemoryFs, put};
use crate::fs::{File, Wait};

#[derive(Debug)]
pub(super) struct MemoryFile {
    pub fs: MemoryFs,
    pub inode: u64,
}

impl File for MemoryFile {
    fn read_at(&self, into: &mut Vec<u8>, position: u64) -> io::Result<usize> {
        self.read_part(into, position, into.capacity() - into.len(), Wait::ForDisk)
    }

    fn read_part(&self, into: &mut Vec<u8>, position: u64, len: usize, wait: Wait) -> io::Result<usize> {
        let mut state = MemoryFs::lock(&self.fs);
        state.alive()?;
        if state.is_cold && wait == Wait::Never {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let Some(Inode::File { data, .. }) = state.inodes.get(&self.inode) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let rest = data.get(position as usize..).unwrap_or_default();
        let read = rest.len().min(len);
        into.extend_from_slice(&rest[..read]);
        state.bytes_read += read as u64;
        Ok(read)
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let mut state = MemoryFs::lock(&self.fs);
        let mut bytes = Vec::from_iter(pieces.iter().map(|piece| &**piece)).concat();
        let error = match state.change(bytes.len())? {
            WriteAllowance::Go => None,
            WriteAllowance::Partly(stored, error) => {
                bytes.truncate(stored);
                Some(error)
            }
        };
        let now = state.now_ms;
        let Some(Inode::File { data, modified_ms, .. }) = state.inodes.get_mut(&self.inode) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let start = position as usize;
        if !bytes.is_empty() {
            put(data, start, &bytes);
            *modified_ms = now;
            state.note_change(self.inode, start..start + bytes.len());
        }
        if let Some(lost) = state.lost.get_mut(&self.inode) {
            lost.retain(|at| !(start..start + bytes.len()).contains(at));
        }
        error.map_or(Ok(bytes.len()), Err)
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        let mut state = MemoryFs::lock(&self.fs);
        state.change_whole()?;
        state.reserved.insert(self.inode, len);
        Ok(())
    }

    fn set_modified(&self, time_ms: i64) -> io::Result<()> {
        let mut state = MemoryFs::lock(&self.fs);
        state.alive()?;
        if let Some(Inode::File { modified_ms, .. }) = state.inodes.get_mut(&self.inode) {
            *modified_ms = time_ms;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = MemoryFs::lock(&self.fs);
        state.change_whole()?;
        state.reserved.remove(&self.inode);
        state.note_change(self.inode, len as usize..usize::MAX);
        let now = state.now_ms;
        if let Some(Inode::File { data, modified_ms, .. }) = state.inodes.get_mut(&self.inode) {
            data.resize(len as usize, 0);
            *modified_ms = now;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let delay = MemoryFs::lock(&self.fs).before_sync;
        delay.inspect(|delay| delay());
        let mut state = MemoryFs::lock(&self.fs);
        let result = state.change_whole().and_then(|()| {
            state.sync(self.inode);
            state.report(self.inode)
        });
        let held = state.held.take();
        drop(state);
        if let Some(until) = held {
            let _ = until.recv();
        }
        result
    }

    fn len(&self) -> io::Result<u64> {
        let state = MemoryFs::lock(&self.fs);
        state.alive()?;
        Ok(state.stat(self.inode).len)
    }
}
