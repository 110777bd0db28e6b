//! Measures a partition's log without opening it, to choose between copies in two data directories.

use std::path::Path;

use milena_records::{LeaderEpoch, Offset};

use crate::checkpoint;
use crate::error::Error;
use crate::log::EPOCHS;
use crate::log_dir::LogDir;
use crate::{epochs, names};

/// The greater one holds more: as in an election, a later leader epoch counts before a longer log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Extent {
    /// Epoch of the last records; [`LeaderEpoch::NONE`] if there is none.
    pub last_epoch: LeaderEpoch,
    /// Base offset of the last segment.
    pub last_segment: Offset,
    pub last_segment_bytes: u64,
}

impl LogDir {
    /// How far the partition in `dir` goes.
    pub fn extent(&self, dir: &Path) -> Result<Extent, Error> {
        let fs = self.file_system();
        let epochs = checkpoint::read(fs, &dir.join(EPOCHS))?.and_then(|text| epochs::decode(&text).ok());
        let entries = fs.list(dir).map_err(Error::io("list", dir))?;
        let segments = entries.iter().filter_map(|entry| match names::parse(&entry.name)? {
            (base, names::LOG) => Some((base, entry.stat.len)),
            _ => None,
        });
        let (last_segment, last_segment_bytes) = segments.max().unwrap_or((Offset::ZERO, 0));
        let last_epoch = epochs.map_or(LeaderEpoch::NONE, |epochs| epochs.latest());
        Ok(Extent { last_epoch, last_segment, last_segment_bytes })
    }
}
