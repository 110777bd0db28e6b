//! Tracks disk operations in progress, and derives the disk's state from failed ones.
//!
//! Every append passes through here, so tracking takes no lock. The watcher thread measures standstills, because the
//! thread that does an operation may hang forever.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use milena_host::Instant;

use crate::anchor::Anchor;
use crate::ballast::Ballast;
use crate::slowness::Slowness;
use crate::space::{SpaceLevel, Volume};
use crate::write_faults::WriteFaults;

/// Maximum number of operations tracked at once. Ignoring further ones is harmless: on a hung disk the tracked ones
/// stay unfinished too.
const SLOTS: usize = 64;

/// Pause between attempts of an operation that waits for disk space.
const RETRY: Duration = Duration::from_millis(20);

/// A full volume may show this many free bytes: a file system keeps some, and others delete files.
const SLACK_BYTES: u64 = 4 << 20;

/// Whether there was no room, on the disk or in a quota: nothing is broken.
fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether the device failed, or the file system gave up on it.
fn is_fault(error: &io::Error) -> bool {
    let of_the_device = [rustix::io::Errno::IO, rustix::io::Errno::NXIO, rustix::io::Errno::NODEV];
    error.kind() == io::ErrorKind::ReadOnlyFilesystem
        || error.raw_os_error().is_some_and(|code| of_the_device.iter().any(|it| it.raw_os_error() == code))
}

/// What an operation asks of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Bytes, lengths, names: done when the kernel has them.
    Change = 0,
    /// Durability: done when the device says so.
    Sync = 1,
}

/// Reads are tracked as a further kind.
pub(crate) const READ: usize = 2;
/// How many kinds there are.
pub(crate) const KINDS: usize = 3;

/// What is under way on one disk, and how much was finished.
#[derive(Debug)]
pub struct Health {
    /// `[kind][slot]`: zero, or the operation's unique number.
    slots: [[AtomicU64; SLOTS]; KINDS],
    begun: AtomicU64,
    finished: [AtomicU64; KINDS],
    /// An operation has failed for lack of space since the last check.
    out_of_room: AtomicBool,
    level: AtomicU8,
    /// Bytes below which producers are refused.
    reserve: AtomicU64,
    seen: Mutex<Option<Seen>>,
    ballast: Mutex<Option<Ballast>>,
    anchors: Mutex<Vec<Anchor>>,
    is_displaced: AtomicBool,
    failure: OnceLock<String>,
    closing: AtomicBool,
    is_backing_off: AtomicBool,
    write_faults: WriteFaults,
    pub(crate) slowness: Slowness,
    standstills: Mutex<Vec<Duration>>,
}

impl Default for Health {
    fn default() -> Self {
        let slots = || std::array::from_fn(|_| AtomicU64::new(0));
        Self {
            slots: [slots(), slots(), slots()],
            begun: AtomicU64::new(0),
            finished: Default::default(),
            out_of_room: AtomicBool::new(false),
            level: AtomicU8::new(SpaceLevel::Ample as u8),
            reserve: AtomicU64::new(0),
            seen: Mutex::default(),
            ballast: Mutex::default(),
            anchors: Mutex::default(),
            is_displaced: AtomicBool::new(false),
            failure: OnceLock::new(),
            closing: AtomicBool::new(false),
            is_backing_off: AtomicBool::new(false),
            write_faults: WriteFaults::default(),
            slowness: Slowness::default(),
            standstills: Mutex::default(),
        }
    }
}

/// What a [`crate::watch`] saw last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Seen {
    /// For how long the disk has finished nothing while something was under way.
    pub standstill: Duration,
    /// For how long the oldest unfinished operation has been under way.
    pub oldest_unfinished: Duration,
    /// As `standstill`, but only of writes and flushes, and without an allowance for a device that cannot be observed.
    pub pause: Duration,
}

/// An operation that has begun; it ends when this is dropped.
#[derive(Debug)]
pub struct Operation<'a> {
    health: &'a Health,
    kind: usize,
    slot: Option<usize>,
    /// Only for a [`Kind::Change`].
    began: Option<Instant>,
}

thread_local! {
    /// The slot that this thread tries first. It differs between threads, so it is usually free.
    static FIRST_SLOT: usize = NEXT_THREAD.fetch_add(1, Ordering::Relaxed);
}
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

impl Health {
    /// Begins an operation of the calling thread.
    pub fn begin(&self, kind: Kind) -> Operation<'_> {
        self.track(kind as usize)
    }

    /// Begins a read that may wait for the disk.
    pub fn begin_read(&self) -> Operation<'_> {
        self.track(READ)
    }

    fn track(&self, kind: usize) -> Operation<'_> {
        let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
        let slots = &self.slots[kind];
        let first = FIRST_SLOT.with(|first| *first);
        let free = (0..SLOTS)
            .map(|at| (first + at) % SLOTS)
            .find(|at| slots[*at].compare_exchange(0, number, Ordering::AcqRel, Ordering::Relaxed).is_ok());
        Operation {
            health: self,
            kind,
            slot: free,
            began: (kind == Kind::Change as usize).then(Instant::now),
        }
    }

    /// Whether the kernel has lately blocked a change, as it does when too many pages wait for write-back.
    pub fn is_slow(&self) -> bool {
        self.slowness.lasts(Instant::now)
    }

    /// Does an operation and counts it as unfinished until it returns.
    ///
    /// # Errors
    /// Those of `act`.
    pub fn during<T>(&self, kind: Kind, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _operation = self.begin(kind);
        act().inspect_err(|error| self.failed(error))
    }

    /// Like [`Health::during`], for a repeatable operation that must not fail on a full disk. Frees the ballast, then
    /// waits for space until [`Health::close`]. While it waits, the watcher sees the disk as stalled.
    ///
    /// # Errors
    /// Those of `act`.
    pub fn until_room<T>(&self, kind: Kind, act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let _operation = self.begin(kind);
        self.repeat(act, || None)
    }

    /// Like [`Health::until_room`], for work made of several operations that are counted one by one: only the waiting
    /// counts here.
    ///
    /// # Errors
    /// Those of `act`.
    pub fn again_with_room<T>(&self, act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.repeat(act, || Some(self.begin(Kind::Change)))
    }

    fn repeat<'a, T>(
        &'a self,
        mut act: impl FnMut() -> io::Result<T>,
        begin_waiting: impl Fn() -> Option<Operation<'a>>,
    ) -> io::Result<T> {
        let mut waiting = None;
        loop {
            let result = act().inspect_err(|error| self.failed(error));
            match result {
                Err(error) if is_full(&error) && !self.closing.load(Ordering::Acquire) => {
                    waiting.get_or_insert_with(|| {
                        tracing::warn!(%error, "no room for metadata, waiting for some");
                        begin_waiting()
                    });
                    milena_host::waiting::sleep(RETRY);
                }
                result => return result,
            }
        }
    }

    /// Handles a failed operation. A full disk deletes the ballast; a device error marks the directory as failed.
    pub fn failed(&self, error: &io::Error) {
        if is_full(error) {
            self.out_of_room.store(true, Ordering::Release);
            self.set_level(SpaceLevel::Full);
            self.throw_ballast();
        } else if is_fault(error) {
            self.condemn(error);
        }
    }

    /// Handles a failure to change `path`, or to make it `len` bytes long. Unless the volume is full or the device has
    /// failed, it counts against the folder of `path`. That includes a lack of inodes or of quota.
    pub fn write_failed(&self, path: &Path, len: u64, error: &io::Error) {
        use io::ErrorKind::{AlreadyExists, Interrupted, NotFound};
        if is_fault(error) || (is_full(error) && !self.has_free_bytes()) {
            self.failed(error);
        } else if !matches!(error.kind(), AlreadyExists | Interrupted | NotFound) {
            self.write_faults.note(path, len, error);
        }
    }

    fn has_free_bytes(&self) -> bool {
        let root = self.anchors.lock().unwrap().first().map(|it| it.path.clone());
        self.level() != SpaceLevel::Full
            && root
                .and_then(|it| Volume::of(&it))
                .is_some_and(|it| it.free > self.reserve_bytes().max(SLACK_BYTES))
    }

    /// The folders in which writes fail. A [`crate::SpaceKeeper`] keeps them up to date.
    pub fn write_faults(&self) -> &WriteFaults {
        &self.write_faults
    }

    /// Whether the replicas on this disk should stay out of the ISRs that they have left after a stall.
    pub fn is_backing_off(&self) -> bool {
        self.is_backing_off.load(Ordering::Relaxed)
    }

    pub fn set_backing_off(&self, is_backing_off: bool) {
        self.is_backing_off.store(is_backing_off, Ordering::Relaxed);
    }

    /// The lengths of the recent long standstills, which count towards the limit of a [`crate::watch`].
    pub fn standstills(&self) -> Vec<Duration> {
        self.standstills.lock().unwrap().clone()
    }

    pub(crate) fn set_standstills(&self, lengths: Vec<Duration>) {
        *self.standstills.lock().unwrap() = lengths;
    }

    /// Marks the directory as failed. Also used for any sync error: the kernel has then dropped writes that it had
    /// accepted, and reports that only once.
    pub fn condemn(&self, error: &io::Error) {
        if self.failure.set(error.to_string()).is_ok() {
            tracing::error!(%error, "the data directory has failed");
        }
    }

    /// Why the directory failed, if it did. It must not be used again, because a device error may have lost the last
    /// writes.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// The current free-space level.
    pub fn level(&self) -> SpaceLevel {
        match self.level.load(Ordering::Acquire) {
            0 => SpaceLevel::Ample,
            1 => SpaceLevel::Low,
            2 => SpaceLevel::Scarce,
            _ => SpaceLevel::Full,
        }
    }

    /// Bytes that are kept free: when less is left, producers are refused.
    pub fn reserve_bytes(&self) -> u64 {
        self.reserve.load(Ordering::Relaxed)
    }

    /// Size of the ballast; zero while there is none.
    pub fn ballast_bytes(&self) -> u64 {
        self.ballast.lock().unwrap().as_ref().map_or(0, Ballast::bytes)
    }

    /// The watcher's latest measurement; `None` if no watcher runs.
    pub fn seen(&self) -> Option<Seen> {
        *self.seen.lock().unwrap()
    }

    /// Adopts the ballast that the last run left in `directory`, if any, so that a full disk can free it even during
    /// start-up.
    pub fn hold_ballast_in(&self, directory: &Path) {
        *self.ballast.lock().unwrap() = Some(Ballast::in_directory(directory));
    }

    /// From now on the data directory fails if `directory` vanishes or is replaced. A [`crate::SpaceKeeper`] checks that.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn anchor(&self, directory: &Path) -> io::Result<()> {
        if milena_host::is_simulated() {
            return Ok(());
        }
        let anchor = Anchor::at(directory)?;
        self.anchors.lock().unwrap().push(anchor);
        Ok(())
    }

    /// Whether the data directory has failed because it is no longer at its path. What is there now is not this
    /// process's to write.
    pub fn is_displaced(&self) -> bool {
        self.is_displaced.load(Ordering::Acquire)
    }

    /// Ends all waits for disk space, because the process is stopping.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// May wait for the disk.
    pub(crate) fn check_anchors(&self) {
        if let Some(what) = self.anchors.lock().unwrap().iter().find_map(Anchor::displacement) {
            self.is_displaced.store(true, Ordering::Release);
            self.condemn(&io::Error::other(what));
        }
    }

    pub(crate) fn set_level(&self, level: SpaceLevel) {
        self.level.store(level as u8, Ordering::Release);
    }

    pub(crate) fn take_out_of_room(&self) -> bool {
        self.out_of_room.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn set_reserve(&self, bytes: u64) {
        self.reserve.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set_seen(&self, seen: Option<Seen>) {
        *self.seen.lock().unwrap() = seen;
    }

    pub(crate) fn throw_ballast(&self) {
        match self.ballast.lock().unwrap().as_mut().map(Ballast::throw) {
            Some(Ok(true)) => tracing::warn!("the disk is full: the ballast is deleted to make room"),
            Some(Err(error)) => tracing::warn!(%error, "ballast not deleted"),
            Some(Ok(false)) | None => {}
        }
    }

    pub(crate) fn take_ballast(&self, bytes: u64) {
        if let Some(Err(error)) = self.ballast.lock().unwrap().as_mut().map(|ballast| ballast.take(bytes)) {
            tracing::debug!(%error, "no ballast");
        }
    }

    /// Number of the oldest unfinished operation of a kind.
    pub(crate) fn oldest(&self, kind: usize) -> Option<u64> {
        let numbers = self.slots[kind].iter().map(|slot| slot.load(Ordering::Acquire));
        numbers.filter(|number| *number != 0).min()
    }

    /// Operations of a kind that have ended since the start.
    pub(crate) fn finished(&self, kind: usize) -> u64 {
        self.finished[kind].load(Ordering::Acquire)
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            self.health.slots[self.kind][slot].store(0, Ordering::Release);
        }
        self.health.finished[self.kind].fetch_add(1, Ordering::AcqRel);
        if let Some(began) = self.began {
            self.health.slowness.note(began, began.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_unfinished_operation_is_the_first_begun() {
        let health = Health::default();
        assert_eq!(health.oldest(Kind::Change as usize), None);
        let first = health.begin(Kind::Change);
        let second = health.begin(Kind::Change);
        let sync = health.begin(Kind::Sync);
        assert_eq!(health.oldest(Kind::Change as usize), Some(1));
        assert_eq!(health.oldest(Kind::Sync as usize), Some(3));
        drop(first);
        assert_eq!(health.oldest(Kind::Change as usize), Some(2));
        drop((second, sync));
        assert_eq!((health.oldest(Kind::Change as usize), health.oldest(Kind::Sync as usize)), (None, None));
        assert_eq!((health.finished(Kind::Change as usize), health.finished(Kind::Sync as usize)), (2, 1));
    }

    #[test]
    fn device_error_condemns_the_directory_and_others_do_not() {
        let health = Health::default();
        for code in [rustix::io::Errno::NOENT, rustix::io::Errno::NOSPC, rustix::io::Errno::MFILE] {
            assert!(health.during(Kind::Sync, || Err::<(), _>(code.into())).is_err());
            assert_eq!(health.failure(), None, "{code}");
        }
        assert!(health.during(Kind::Sync, || Err::<(), _>(rustix::io::Errno::IO.into())).is_err());
        assert!(health.failure().is_some_and(|why| why.contains("Input/output error")));
    }

    #[test]
    fn what_waits_for_room_goes_on_when_there_is_some_and_ends_with_the_process() {
        let health = Health::default();
        let mut left = 3;
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        let done = health.until_room(Kind::Change, || {
            left -= 1;
            if left > 0 { Err(full()) } else { Ok(left) }
        });
        assert_eq!(done.unwrap(), 0);
        health.close();
        let refused = health.until_room(Kind::Change, || Err::<(), _>(full()));
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn more_operations_than_slots_do_not_hide_the_oldest() {
        let health = Health::default();
        let many: Vec<_> = (0..SLOTS + 3).map(|_| health.begin(Kind::Change)).collect();
        assert_eq!(health.oldest(Kind::Change as usize), Some(1));
        drop(many);
        assert_eq!(health.oldest(Kind::Change as usize), None);
        assert_eq!(health.finished(Kind::Change as usize), SLOTS as u64 + 3);
    }
}
