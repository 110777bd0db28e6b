//! Notices that a directory was deleted, moved, unmounted or replaced. Writes to open files succeed after all of these,
//! but the next start would not find them.
#![allow(clippy::disallowed_methods, reason = "it looks at a real device")]

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A directory that must stay at its path.
#[derive(Debug)]
pub(crate) struct Anchor {
    pub(crate) path: PathBuf,
    /// While it is open, no other directory gets its inode number.
    directory: File,
}

impl Anchor {
    pub(crate) fn at(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), directory: File::open(path)? })
    }

    /// What has happened to the directory; `None` if it is in place, or if the file system does not tell. A disk that
    /// hangs makes this call wait.
    pub(crate) fn displacement(&self) -> Option<String> {
        // Both are read now: network and overlay file systems may change the numbers of a directory.
        let what = match (self.path.metadata(), self.directory.metadata()) {
            (Err(error), _) | (_, Err(error)) if is_gone(&error) => "was deleted or moved away",
            (Ok(found), Ok(held)) if identity(&found) != identity(&held) => {
                "was replaced by another directory, or its volume was unmounted"
            }
            _ => return None,
        };
        Some(format!("{} {what}", self.path.display()))
    }
}

fn identity(directory: &Metadata) -> (u64, u64) {
    (directory.dev(), directory.ino())
}

fn is_gone(error: &io::Error) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
    matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn directory_is_displaced_only_if_its_path_leads_elsewhere() {
        const GONE: Option<&str> = Some("was deleted or moved away");
        const REPLACED: Option<&str> = Some("was replaced by another directory, or its volume was unmounted");
        type Change = fn(&Path) -> io::Result<()>;
        fn moved(path: &Path) -> io::Result<()> {
            fs::rename(path, path.with_extension("old"))
        }
        let table: [(&str, Change, Option<&str>); 8] = [
            ("files come and go", |it| fs::write(it.join("a"), "").and(fs::remove_file(it.join("a"))), None),
            ("moved and back", |it| moved(it).and(fs::rename(it.with_extension("old"), it)), None),
            (
                "moved and linked",
                |it| moved(it).and(std::os::unix::fs::symlink(it.with_extension("old"), it)),
                None,
            ),
            ("deleted", |it| fs::remove_dir(it), GONE),
            ("moved", moved, GONE),
            ("its parent is deleted", |it| fs::remove_dir_all(it.parent().unwrap()), GONE),
            ("deleted and created", |it| fs::remove_dir(it).and(fs::create_dir(it)), REPLACED),
            ("moved and created", |it| moved(it).and(fs::create_dir(it)), REPLACED),
        ];
        for (what, change, want) in table {
            let home = tempfile::tempdir().unwrap();
            let path = home.path().join("volume/data");
            fs::create_dir_all(&path).unwrap();
            let anchor = Anchor::at(&path).unwrap();
            change(&path).unwrap();
            assert_eq!(anchor.displacement(), want.map(|it| format!("{} {it}", path.display())), "{what}");
        }
    }

    #[test]
    fn error_of_a_slow_or_busy_system_is_no_displacement() {
        use rustix::io::Errno;
        for code in [Errno::TIMEDOUT, Errno::IO, Errno::INTR, Errno::NOMEM, Errno::ACCESS] {
            assert!(!is_gone(&code.into()), "{code}");
        }
        assert!(is_gone(&Errno::STALE.into()));
    }
}
