//! Symbolic links, which operators leave when they move a log or a segment to another disk.

use std::io;
use std::path::Path;

use crate::fs::FileSystem;
use crate::log_dir::is_file_of_log;

/// The error for a link whose target is missing, or is empty like the mount point of a missing disk.
pub(crate) fn broken(fs: &dyn FileSystem, path: &Path) -> Option<io::Error> {
    let target = fs.link_target(path)?;
    let state = match fs.list(path) {
        Ok(files) if files.is_empty() => "empty",
        Err(error) if error.kind() == io::ErrorKind::NotFound => "missing",
        _ => return None,
    };
    let (path, target) = (path.display(), target.display());
    Some(io::Error::other(format!(
        "{path} is a link to {target}, which is {state}: mount its disk, or give this copy up with `rm {path}` and \
         restart the broker"
    )))
}

/// Deletes the log behind `dir`, if that is a link. The folder there and other files in it are the operator's.
pub(crate) fn empty_target(fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
    if fs.link_target(dir).is_none() || broken(fs, dir).is_some() {
        return Ok(());
    }
    fs.list(dir)?
        .iter()
        .filter(|it| is_file_of_log(it))
        .try_for_each(|it| fs.remove_file(&dir.join(&it.name)))
}
