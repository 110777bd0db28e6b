//! What goes wrong with the file system in memory: failed operations, lost writes and losses of power.

use std::io;
use std::path::Path;

use super::{Inode, MemoryFs, State};

/// What a disk writes whole or not at all.
const SECTOR: usize = 512;

/// What goes wrong at the chosen operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The operation fails once with this kind and does nothing.
    Error(io::ErrorKind),
    /// Like `Error`, with an OS error number, because some have no `io::ErrorKind`.
    System(i32),
    /// A write stores this many bytes of its first piece, then it and every later operation fail, until
    /// [`MemoryFs::restart`] or [`MemoryFs::lose_power`]: the process died in the middle of it.
    Crash {
        /// Bytes that still arrive.
        after_bytes: usize,
    },
    /// Like `Error`, but a write stores this many bytes before it fails.
    Torn {
        /// How it fails.
        kind: io::ErrorKind,
        /// Bytes that still arrive.
        after_bytes: usize,
    },
    /// So many operations in a row fail with this kind, and each write stores half of its bytes.
    Lasting { kind: io::ErrorKind, operations: u64 },
    /// [`MemoryFs::fail_write_back`] happens just before it.
    WriteBack,
}

/// Bytes that an operation about to happen may still store, or its failure.
pub(super) enum WriteAllowance {
    Go,
    Partly(usize, io::Error),
}

impl MemoryFs {
    /// Lets `fault` happen at the `nth` change from now, counted from 0.
    pub fn fail_at(&self, nth: u64, fault: Fault) {
        let mut state = self.lock();
        (state.fault, state.has_failed) = (Some((state.changes + nth, fault)), false);
    }

    /// Whether the last fault of [`MemoryFs::fail_at`] has happened.
    pub fn has_failed(&self) -> bool {
        self.lock().has_failed
    }

    /// Drops all unsynced writes as Linux does after an error of the device: reads still find them, but no sync stores
    /// them. The next sync of each such file fails, and so does that of the volume.
    pub fn fail_write_back(&self) {
        self.lock().fail_write_back();
    }

    /// Whether a sync will still fail for [`MemoryFs::fail_write_back`].
    pub fn has_unreported_loss(&self) -> bool {
        !self.lock().unreported.is_empty()
    }

    /// Whether a crash has happened and nothing works any more.
    pub fn is_dead(&self) -> bool {
        self.lock().dead
    }

    /// The process is started again on the same machine: the kernel kept what was written.
    pub fn restart(&self) {
        let mut state = self.lock();
        state.dead = false;
        state.fault = None;
        state.locked.clear();
    }

    /// The machine lost power and came back: only what was synced is there.
    ///
    /// Of the bytes written after the synced part of a file, `keep` says how many survived, given the path, the synced
    /// length and the written length. Names survive if their directory was synced.
    ///
    /// A file that was only overwritten is torn by sectors. A changed one survives if `keep` allows its first byte.
    pub fn lose_power(&self, keep: impl FnMut(&Path, usize, usize) -> usize) {
        self.lock().boot += 1;
        self.abort(keep);
    }

    /// As [`MemoryFs::lose_power`], on a disk that keeps no order. `survives` decides about the unsynced names, and about
    /// each unsynced length and sector.
    pub fn lose_sectors(&self, mut survives: impl FnMut() -> bool) {
        let mut state = self.lock();
        if survives() {
            state.durable_names = state.names.clone();
        }
        for (inode, changed) in std::mem::take(&mut state.changed) {
            let written = state.stored(inode);
            let Some(Inode::File { data, durable, .. }) = state.inodes.get_mut(&inode) else { continue };
            if survives() {
                durable.resize(written.len(), 0);
            }
            let sectors = durable.chunks_mut(SECTOR).zip(written.chunks(SECTOR));
            for (old, new) in sectors.take(changed.end.div_ceil(SECTOR)).skip(changed.start / SECTOR) {
                if survives() {
                    old.iter_mut().zip(new).for_each(|(old, new)| *old = *new);
                }
            }
            data.clone_from(durable);
        }
        drop(state);
        self.lose_power(|_, synced, _| synced);
    }

    /// Simulates a file system that aborts after a device error and is remounted without a reboot. The content is as
    /// after [`MemoryFs::lose_power`].
    pub fn abort(&self, mut keep: impl FnMut(&Path, usize, usize) -> usize) {
        self.restart();
        let mut state = self.lock();
        let state = &mut *state;
        state.mounts += 1;
        for inode in Vec::from_iter(state.lost.keys().copied()) {
            let stored = state.stored(inode);
            if let Some(Inode::File { data, .. }) = state.inodes.get_mut(&inode) {
                *data = stored;
            }
        }
        (state.lost, state.unreported) = Default::default();
        state.names = state.durable_names.clone();
        for (path, inode) in &state.names {
            if let Some(Inode::File { data, durable, .. }) = state.inodes.get_mut(inode) {
                let (synced, written) = (durable.len(), data.len());
                if written > synced && data[..synced] == durable[..] {
                    data.truncate(keep(path, synced, written).clamp(synced, written));
                } else if written == synced {
                    let sectors =
                        (0..).step_by(SECTOR).zip(data.chunks_mut(SECTOR).zip(durable.chunks(SECTOR)));
                    for (at, (new, old)) in sectors {
                        if new != old && keep(path, at, at + 1) <= at {
                            new.copy_from_slice(old);
                        }
                    }
                } else {
                    data.clone_from(durable);
                }
                durable.clone_from(data);
            }
        }
    }
}

impl State {
    pub(super) fn alive(&self) -> io::Result<()> {
        if self.dead { Err(io::Error::other("the process has crashed")) } else { Ok(()) }
    }

    /// Counts one change of `len` bytes and says whether it happens.
    pub(super) fn change(&mut self, len: usize) -> io::Result<WriteAllowance> {
        self.alive()?;
        let at = self.changes;
        self.changes += 1;
        let Some((_, fault)) = self.fault.filter(|(due, _)| *due == at) else {
            return Ok(WriteAllowance::Go);
        };
        (self.fault, self.has_failed) = (None, true);
        match fault {
            Fault::Lasting { kind, operations } => {
                let rest = Fault::Lasting { kind, operations: operations - 1 };
                self.fault = (operations > 1).then_some((at + 1, rest));
                Ok(WriteAllowance::Partly(len / 2, kind.into()))
            }
            Fault::WriteBack => {
                self.fail_write_back();
                Ok(WriteAllowance::Go)
            }
            Fault::Error(kind) => Err(kind.into()),
            Fault::System(code) => Err(io::Error::from_raw_os_error(code)),
            Fault::Torn { kind, after_bytes } => Ok(WriteAllowance::Partly(after_bytes, kind.into())),
            Fault::Crash { after_bytes } => {
                self.dead = true;
                Ok(WriteAllowance::Partly(after_bytes, io::Error::other("the process crashes")))
            }
        }
    }

    /// A change that happens whole or not at all.
    pub(super) fn change_whole(&mut self) -> io::Result<()> {
        match self.change(0)? {
            WriteAllowance::Go => Ok(()),
            WriteAllowance::Partly(_, error) => Err(error),
        }
    }

    fn fail_write_back(&mut self) {
        let State { inodes, lost, unreported, .. } = self;
        for (id, inode) in inodes {
            if let Inode::File { data, durable, .. } = inode
                && data != durable
            {
                lost.entry(*id)
                    .or_default()
                    .extend((0..data.len()).filter(|at| data.get(*at) != durable.get(*at)));
                unreported.extend([0, *id]);
            }
        }
    }
}
