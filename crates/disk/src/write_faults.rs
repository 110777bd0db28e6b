//! Judges folders by whether writes in them succeed, whatever the error is.
//!
//! A failed write makes its folder suspect. A probe then repeats what a log needs there, because a replica that has
//! handed over writes nothing that could show the end of the fault.
#![allow(clippy::disallowed_methods, reason = "it looks at a real device")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tracing::{error, info};

/// How long writes must fail before a folder is unwritable.
const LASTING: Duration = Duration::from_secs(1);
/// How long none must fail before it is writable again. It is longer than a client's pause before a retry.
const QUIET: Duration = Duration::from_secs(2);
/// Each relapse within this time makes that wait four times as long, up to this time.
const MEMORY: Duration = Duration::from_secs(120);
/// The files that a new segment needs, with its producer snapshot.
const PROBE_FILES: usize = 4;

/// The folders of one data directory in which writes fail.
#[derive(Debug, Default)]
pub struct WriteFaults {
    suspects: Mutex<BTreeMap<PathBuf, Suspect>>,
    /// Whether a folder is unwritable, for callers that should take no lock otherwise.
    has_any: AtomicBool,
}

#[derive(Debug, Default)]
struct Suspect {
    /// The file and the length that the next probe tries.
    probe: Option<(PathBuf, u64)>,
    error: String,
    /// Whether a write has failed since the last look.
    has_failed: bool,
    writability: Writability,
}

impl WriteFaults {
    /// Has a folder probed, although no write has failed in it.
    pub fn suspect(&self, folder: &Path) {
        let mut suspects = self.suspects.lock().unwrap();
        suspects.entry(folder.to_owned()).or_default().probe.get_or_insert_with(|| (folder.to_owned(), 0));
    }

    /// Whether a folder is unwritable.
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Why a folder, or the one that holds it, is unwritable.
    pub fn of(&self, folder: &Path) -> Option<String> {
        let suspects = self.has_any().then(|| self.suspects.lock().unwrap())?;
        let mut found = folder.ancestors().take(2).filter_map(|it| suspects.get(it));
        found.find(|it| it.writability.is_unwritable).map(|it| it.error.clone())
    }

    /// Notes that `path` could not be changed, or could not grow to `len` bytes.
    pub(crate) fn note(&self, path: &Path, len: u64, error: &io::Error) {
        let Some(folder) = path.parent() else { return };
        let mut suspects = self.suspects.lock().unwrap();
        let suspect = suspects.entry(folder.to_owned()).or_default();
        suspect.has_failed = true;
        if suspect.probe.as_ref().is_none_or(|(probed, _)| probed == folder) {
            (suspect.probe, suspect.error) = (Some((path.to_owned(), len)), describe(path, error));
        }
    }

    /// Probes and judges the suspects, `elapsed` after the last call. May wait for the disk.
    pub(crate) fn look(&self, elapsed: Duration) {
        let probes = Vec::from_iter(
            self.suspects
                .lock()
                .unwrap()
                .iter()
                .filter_map(|(folder, it)| Some((folder.clone(), it.probe.clone()?))),
        );
        for (folder, (path, len)) in probes {
            let probed = probe(&folder, &path, len);
            let mut suspects = self.suspects.lock().unwrap();
            let suspect = suspects.entry(folder).or_default();
            match probed {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    (suspect.has_failed, suspect.error) = (true, describe(&path, &error));
                }
                _ => _ = suspect.probe.take_if(|(probed, _)| *probed == path),
            }
        }
        let mut suspects = self.suspects.lock().unwrap();
        suspects.retain(|_, it| {
            it.writability.look(std::mem::take(&mut it.has_failed), elapsed) || it.probe.is_some()
        });
        let cause = suspects.values().find(|it| it.writability.is_unwritable).map(|it| it.error.clone());
        drop(suspects);
        match (self.has_any.swap(cause.is_some(), Ordering::Relaxed), cause) {
            (false, Some(cause)) => {
                error!(cause, event = "disk", "writes fail: other replicas take over where they can")
            }
            (true, None) => info!(event = "disk", "writes succeed again"),
            _ => {}
        }
    }
}

fn describe(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}

/// Changes no file of a log. Opening a log removes the temporary files that a crash leaves.
fn probe(folder: &Path, path: &Path, len: u64) -> io::Result<()> {
    if path.is_file() {
        File::options().read(true).write(true).open(path)?;
    }
    let names: [_; PROBE_FILES] = std::array::from_fn(|nth| folder.join(format!("write-probe-{nth}.tmp")));
    let written = names.iter().try_for_each(|it| File::create(it)?.write_all_at(&[0], len.saturating_sub(1)));
    written.and(names.iter().try_for_each(fs::remove_file))
}

/// Decides about one folder. Pure.
#[derive(Debug, Default)]
struct Writability {
    is_unwritable: bool,
    /// Time since the first of the present failures.
    failing: Option<Duration>,
    /// Time since the last failure, or since the folder became writable.
    quiet: Duration,
    /// The quiet time that ends the present or the last fault; zero if there was none lately.
    wait: Duration,
}

impl Writability {
    /// Returns whether there is anything to remember.
    fn look(&mut self, has_failed: bool, elapsed: Duration) -> bool {
        self.failing = self.failing.map(|it| it + elapsed);
        self.quiet = if has_failed { Duration::ZERO } else { self.quiet + elapsed };
        if has_failed && *self.failing.get_or_insert_default() >= LASTING && !self.is_unwritable {
            (self.is_unwritable, self.wait) = (true, (4 * self.wait).clamp(QUIET, MEMORY));
        } else if self.failing.is_some() && self.quiet >= if self.is_unwritable { self.wait } else { QUIET } {
            *self = Self { wait: self.wait, ..Self::default() };
        }
        self.failing.is_some() || (!self.wait.is_zero() && self.quiet < MEMORY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lasting_failures_count_and_each_relapse_counts_for_longer() {
        // One look a second; `x` is a failure, and `U` an unwritable folder.
        for (failures, want) in [
            ("x..x..x..", "........."),
            ("xxxx...", ".UUUU.."),
            ("x.x.x...", "..UUUU.."),
            ("xx..xx.........", ".UU..UUUUUUUU.."),
        ] {
            let mut writability = Writability::default();
            let seen = failures.chars().map(|it| {
                writability.look(it == 'x', LASTING);
                if writability.is_unwritable { 'U' } else { '.' }
            });
            assert_eq!(String::from_iter(seen), want, "{failures}");
            assert!(!writability.look(false, MEMORY), "{failures}");
        }
    }

    #[test]
    fn folder_is_unwritable_until_its_probe_succeeds() {
        let (home, faults) = (tempfile::tempdir().unwrap(), WriteFaults::default());
        let [sick, sound] = ["t-0", "t-1"].map(|it| home.path().join(it));
        fs::write(&sick, "").and(fs::create_dir(&sound)).unwrap();
        for folder in [&sick, &sound] {
            faults.note(&folder.join("0.log"), 9, &io::Error::other("once"));
        }
        (0..9).for_each(|_| faults.look(LASTING));
        assert!(faults.of(&sick).is_some_and(|it| it.contains("t-0/0.log: Not a directory")));
        assert_eq!(faults.of(&sound), None);
        fs::remove_file(&sick).and(fs::create_dir(&sick)).unwrap();
        faults.look(QUIET);
        assert_eq!((faults.has_any(), sick.read_dir().unwrap().count()), (false, 0));
    }
}
