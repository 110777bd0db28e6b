//! The file `end`: how far the log went when the node last stopped. The log only grows, so the mark stays true, also
//! under a release that does not write it. Without it a shortened log looks like an unfinished write, and a voter would
//! forget what it has acknowledged.

use std::path::Path;

use milena_log::fs;

use super::crc32c;

const NAME: &str = "end";

/// Not synced, and errors are ignored: a mark that cannot be read is ignored too.
pub(super) fn write(dir: &Path, segment: u32, position: u64) {
    let text = format!("{segment} {position}");
    let _ = fs::write(&dir.join(NAME), &format!("{text} {}", crc32c(text.as_bytes())));
}

/// Segment and position.
pub(super) fn read(dir: &Path) -> Option<(u32, u64)> {
    let text = fs::read_to_string(&dir.join(NAME)).ok()?;
    let (text, _) = text.rsplit_once(' ').filter(|(text, crc)| crc.parse() == Ok(crc32c(text.as_bytes())))?;
    let (segment, position) = text.split_once(' ')?;
    segment.parse().ok().zip(position.parse().ok())
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn mark_is_read_as_written_or_not_at_all(segment: u32, position: u64, at: usize, byte: u8) {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), segment, position);
        assert_eq!(read(dir.path()), Some((segment, position)));
        let mut bytes = std::fs::read(dir.path().join(NAME)).unwrap();
        let at = at % bytes.len();
        bytes[at] = byte;
        std::fs::write(dir.path().join(NAME), bytes).unwrap();
        assert!(read(dir.path()).is_none_or(|it| it == (segment, position)));
    }
}
