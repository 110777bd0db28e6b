//! The files with one offset for each partition of a data directory.

use milena_levels::Level;
use milena_records::Offset;

use super::{LogDir, unless_damaged};
use crate::checkpoint::{self, damaged, decode_lines, encode_lines, parse_offset};
use crate::error::Error;

/// A directory of a lower level may return to a release that would not update the checksums.
const CHECKSUMS: Level = Level(10);

/// Kinds of checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// Below it everything is durable.
    RecoveryPoint,
    HighWatermark,
    /// Log start offsets, of partitions where it is not the first segment's base.
    LogStart,
    /// How far compacted partitions have been cleaned.
    Cleaner,
    /// Recovery points of logs that could not be opened since an unclean shutdown. A later clean shutdown does not
    /// cover them. Kafka has no such file.
    Unrecovered,
}

impl Checkpoint {
    /// The entries in the text of a checkpoint file, or what is wrong with it.
    pub fn parse(text: &str) -> Result<Vec<CheckpointEntry>, String> {
        // Kafka creates the files empty and fills them later.
        if text.is_empty() {
            return Ok(Vec::new());
        }
        decode_lines(text, |line| {
            let mut words = line.split(' ');
            let (topic, partition, offset) = (words.next()?, words.next()?, words.next()?);
            let partition = partition.parse().ok().filter(|partition| *partition >= 0)?;
            words.next().is_none().then_some(())?;
            Some(CheckpointEntry { topic: topic.into(), partition, offset: parse_offset(offset)? })
        })
    }

    pub fn file(self) -> &'static str {
        match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::HighWatermark => "replication-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::Cleaner => "cleaner-offset-checkpoint",
            Self::Unrecovered => "unrecovered-offset-checkpoint",
        }
    }
}

/// One line of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointEntry {
    pub topic: String,
    pub partition: i32,
    pub offset: Offset,
}

impl LogDir {
    /// Offsets of a checkpoint; none if there is no file yet.
    pub fn read_checkpoint(&self, kind: Checkpoint) -> Result<Vec<CheckpointEntry>, Error> {
        let path = self.root.join(kind.file());
        Checkpoint::parse(&checkpoint::read_summed(&*self.fs, &path)?).map_err(|why| damaged(&path, why))
    }

    /// As [`Self::read_checkpoint`], or `None` for a damaged file. Without its offsets a log keeps more records and
    /// verifies more of them.
    pub fn sound_checkpoint(&self, kind: Checkpoint) -> Result<Option<Vec<CheckpointEntry>>, Error> {
        unless_damaged(self.read_checkpoint(kind))
    }

    /// Replaces a checkpoint as a whole; durable on return.
    pub fn write_checkpoint(&self, kind: Checkpoint, entries: &[CheckpointEntry]) -> Result<(), Error> {
        let text = encode_lines(entries, |text, entry| {
            text.push_str(&format!("{} {} {}", entry.topic, entry.partition, entry.offset.0));
        });
        // A damaged meta.properties must not end the checksums.
        match self.meta_properties() {
            Ok(meta) if meta.as_ref().is_none_or(|it| it.level < CHECKSUMS) => {
                self.replace(kind.file(), &text)
            }
            _ => checkpoint::replace_summed(&*self.fs, &self.root.join(kind.file()), &text),
        }
    }
}
