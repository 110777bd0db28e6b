//! Free disk space: the pure decision on its level, and the thread that checks it.
//!
//! As a disk fills, the broker first warns, then throttles producers, then refuses them. All other writes continue in
//! the reserve and in the space of the ballast.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::health::Health;

/// Interval between checks. A disk that fills faster is noticed by the write that fails.
const LOOK: Duration = Duration::from_millis(200);
/// Neither reserve nor ballast is more than this part of a volume.
const LARGEST_PART: u64 = 16;

/// How much free space is left, and which writes that allows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// All writes are allowed.
    #[default]
    Ample = 0,
    /// All writes are allowed, with a warning: less than four times the reserve.
    Low = 1,
    /// Producers are slowed: less than twice the reserve.
    Scarce = 2,
    /// Producers are refused: less than the reserve, or a write has failed for lack of space.
    Full = 3,
}

/// A volume's size and the bytes of it that can still be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Volume {
    /// All bytes.
    pub total: u64,
    /// Those left.
    pub free: u64,
}

impl Volume {
    /// The volume that holds `path`; `None` if the system does not tell.
    pub fn of(path: &Path) -> Option<Self> {
        let volume = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        Some(Self { total: bytes(volume.f_blocks), free: bytes(volume.f_bavail) })
    }
}

/// Bytes that are kept free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Margins {
    /// Producers are refused when less is free; zero never refuses them before a write fails.
    pub reserve: u64,
    /// Held by a file that is deleted when the disk is full; zero for none.
    pub ballast: u64,
}

impl Margins {
    /// The margins capped for this volume, so that they do not take up most of a small one.
    fn on(self, volume: Volume) -> Self {
        let part = volume.total / LARGEST_PART;
        Self { reserve: self.reserve.min(part), ballast: self.ballast.min(part) }
    }

    /// The level for `free` bytes, given the previous level `before`. `failed` means that a write has hit a full disk
    /// since.
    fn judge(self, before: SpaceLevel, free: u64, failed: bool) -> SpaceLevel {
        // Leaving `Full` takes extra free space, so that the level does not flap.
        let full = if before == SpaceLevel::Full { self.reserve + self.reserve / 2 } else { self.reserve };
        match free {
            _ if failed => SpaceLevel::Full,
            free if free < full => SpaceLevel::Full,
            free if free < 2 * self.reserve => SpaceLevel::Scarce,
            free if free < 4 * self.reserve => SpaceLevel::Low,
            _ => SpaceLevel::Ample,
        }
    }
}

/// Checks that a directory is in place and writable, and its free space; sets its level and maintains the ballast.
#[derive(Debug)]
pub struct SpaceKeeper {
    health: Arc<Health>,
    directory: PathBuf,
    margins: Margins,
}

impl SpaceKeeper {
    /// For `directory`, whose writers tell `health`.
    pub fn new(health: Arc<Health>, directory: &Path, margins: Margins) -> Self {
        health.hold_ballast_in(directory);
        Self { health, directory: directory.to_owned(), margins }
    }

    /// Checks once; returns the level and the bytes that producers may still use.
    pub fn look(&self) -> Option<(SpaceLevel, u64)> {
        self.health.check_anchors();
        let volume = Volume::of(&self.directory).filter(|_| !self.health.is_displaced())?;
        if self.health.failure().is_none() {
            self.health.write_faults().look(LOOK);
        }
        let margins = self.margins.on(volume);
        self.health.set_reserve(margins.reserve);
        let failed = self.health.take_out_of_room();
        // Producers may not use the space of a deleted ballast.
        let missing = if self.health.ballast_bytes() > 0 { 0 } else { margins.ballast };
        let free = volume.free.saturating_sub(missing);
        let level = margins.judge(self.health.level(), free, failed);
        self.health.set_level(level);
        if level == SpaceLevel::Full {
            self.health.throw_ballast();
        } else if missing > 0 && free >= 2 * margins.reserve {
            self.health.take_ballast(margins.ballast);
        }
        Some((level, free))
    }

    /// Checks periodically on a thread of its own, until the value returned is dropped. `report` is called on each
    /// change of level.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn run(self, report: impl Fn(SpaceLevel, u64) + Send + 'static) -> std::io::Result<SpaceWatch> {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        milena_host::thread::spawn(
            "disk-space",
            milena_host::critical::thread("disk space watch", move || {
                let mut last = SpaceLevel::Ample;
                while !stopped.load(Ordering::Relaxed) {
                    if let Some((level, free)) = self.look()
                        && level != last
                    {
                        last = level;
                        report(level, free);
                    }
                    milena_host::waiting::sleep(LOOK);
                }
            }),
        )?;
        Ok(SpaceWatch { stop })
    }
}

/// Stops the checks when dropped. Does not wait for the thread, which may hang in a check.
#[derive(Debug)]
pub struct SpaceWatch {
    stop: Arc<AtomicBool>,
}

impl Drop for SpaceWatch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_are_warned_of_then_slowed_then_refused() {
        let margins = Margins { reserve: 100, ballast: 50 };
        for (before, free, failed, want) in [
            (SpaceLevel::Ample, 400, false, SpaceLevel::Ample),
            (SpaceLevel::Ample, 399, false, SpaceLevel::Low),
            (SpaceLevel::Low, 200, false, SpaceLevel::Low),
            (SpaceLevel::Low, 199, false, SpaceLevel::Scarce),
            (SpaceLevel::Scarce, 100, false, SpaceLevel::Scarce),
            (SpaceLevel::Scarce, 99, false, SpaceLevel::Full),
            (SpaceLevel::Ample, 1_000, true, SpaceLevel::Full),
            (SpaceLevel::Full, 149, false, SpaceLevel::Full),
            (SpaceLevel::Full, 150, false, SpaceLevel::Scarce),
            (SpaceLevel::Full, 400, false, SpaceLevel::Ample),
        ] {
            assert_eq!(margins.judge(before, free, failed), want, "{before:?} {free} {failed}");
        }
    }

    #[test]
    fn without_a_reserve_only_a_failed_write_makes_the_disk_full() {
        let margins = Margins { reserve: 0, ballast: 0 };
        assert_eq!(margins.judge(SpaceLevel::Ample, 0, false), SpaceLevel::Ample);
        assert_eq!(margins.judge(SpaceLevel::Ample, 0, true), SpaceLevel::Full);
        assert_eq!(margins.judge(SpaceLevel::Full, 0, false), SpaceLevel::Ample);
    }

    #[test]
    fn margins_take_no_more_than_a_sixteenth_of_a_small_volume() {
        let margins = Margins { reserve: 128, ballast: 64 };
        let on = |total| margins.on(Volume { total, free: 0 });
        assert_eq!(on(1_600), Margins { reserve: 100, ballast: 64 });
        assert_eq!(on(160), Margins { reserve: 10, ballast: 10 });
        assert_eq!(on(1 << 40), margins);
    }

    #[test]
    fn directory_that_is_replaced_fails_and_its_successor_gets_no_ballast() {
        let home = tempfile::tempdir().unwrap();
        let (dir, health) = (home.path().join("data"), Arc::<Health>::default());
        std::fs::create_dir(&dir).unwrap();
        health.anchor(&dir).unwrap();
        let keeper = SpaceKeeper::new(Arc::clone(&health), &dir, Margins { reserve: 0, ballast: 1 << 20 });
        assert_eq!((keeper.look().is_some(), health.failure()), (true, None));
        health.throw_ballast();
        std::fs::remove_dir(&dir).and(std::fs::create_dir(&dir)).unwrap();
        assert_eq!((keeper.look(), health.is_displaced()), (None, true));
        assert!(health.failure().is_some_and(|why| why.contains("was replaced")));
        assert_eq!(dir.read_dir().unwrap().count(), 0);
    }

    #[test]
    fn ballast_is_thrown_by_the_write_that_fails_and_taken_again_when_there_is_room() {
        let dir = tempfile::tempdir().unwrap();
        let health = Arc::<Health>::default();
        let margins = Margins { reserve: 0, ballast: 1 << 20 };
        let keeper = SpaceKeeper::new(Arc::clone(&health), dir.path(), margins);
        let held = || dir.path().join("milena.ballast").metadata().map(|it| it.len()).unwrap_or(0);
        assert_eq!(keeper.look().map(|it| it.0), Some(SpaceLevel::Ample));
        assert_eq!((held(), health.ballast_bytes()), (1 << 20, 1 << 20));
        let full = || Err::<(), _>(std::io::ErrorKind::StorageFull.into());
        assert!(health.during(crate::Kind::Change, full).is_err());
        assert_eq!((held(), health.ballast_bytes(), health.level()), (0, 0, SpaceLevel::Full));
        assert_eq!(keeper.look().map(|it| it.0), Some(SpaceLevel::Full), "the failure is news to it");
        assert_eq!(held(), 0);
        assert_eq!(keeper.look().map(|it| it.0), Some(SpaceLevel::Ample));
        assert_eq!(held(), 1 << 20);
    }
}
