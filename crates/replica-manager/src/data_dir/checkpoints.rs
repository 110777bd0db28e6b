//! Checkpoint files: offsets of partitions that survive a restart, by topic name and partition index.
//!
//! A checkpoint file is always replaced as a whole, so it must also contain the partitions that are not open yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_log::{Checkpoint, CheckpointEntry, Error};
use milena_records::Offset;
use milena_replica::Checkpointed;
use tracing::warn;

use super::DataDir;
use super::existing_logs::{CheckpointRow, Name};
use crate::partitions::Partitions;

impl DataDir {
    /// Writes the checkpoints of all partitions in this directory. An error is logged, and the next round tries again.
    pub(crate) fn checkpoint(&self, partitions: &Partitions) {
        if let Err(error) = self.try_checkpoint(partitions) {
            warn!(%error, "checkpoints not written");
        }
    }

    /// Writes the checkpoints of all partitions in this directory, for a caller that relies on them.
    pub(crate) fn try_checkpoint(&self, partitions: &Partitions) -> Result<(), Error> {
        self.write_checkpoints(|| self.checkpointed(partitions))
    }

    /// Writes all checkpoints: of the partitions that `open` returns, and of those that are not open yet.
    pub(crate) fn write_checkpoints(&self, open: impl FnOnce() -> Vec<CheckpointRow>) -> Result<(), Error> {
        self.write_unless_closed(open, false)
    }

    /// As [`Self::write_checkpoints`], for the last time. A job that ends after the stop would find no open partition,
    /// and leave all out.
    pub(crate) fn close_checkpoints(&self, rows: Vec<CheckpointRow>) -> Result<(), Error> {
        self.write_unless_closed(|| rows, true)
    }

    fn write_unless_closed(
        &self,
        open: impl FnOnce() -> Vec<CheckpointRow>,
        closes: bool,
    ) -> Result<(), Error> {
        let mut is_closed = self.checkpoints.lock().unwrap();
        if *is_closed {
            return Ok(());
        }
        *is_closed = closes;
        // Read before the open partitions are collected: a partition removed after this point may be among them.
        let gone = self.existing.lock().unwrap().gone.clone();
        let mut rows = open();
        self.existing.lock().unwrap().complete(&mut rows);
        self.write_rows(&rows)?;
        self.existing.lock().unwrap().gone.retain(|name| !gone.contains(name));
        Ok(())
    }

    pub(super) fn write_rows(&self, rows: &[CheckpointRow]) -> Result<(), Error> {
        let (mut recovery_points, mut log_starts, mut high_watermarks) = (Vec::new(), Vec::new(), Vec::new());
        for (topic, partition, offsets) in rows {
            let entry = |offset| CheckpointEntry { topic: topic.to_string(), partition: *partition, offset };
            recovery_points.push(entry(offsets.recovery_point));
            if offsets.high_watermark != Checkpointed::UNKNOWN {
                high_watermarks.push(entry(offsets.high_watermark));
            }
            if offsets.log_start > Offset::ZERO {
                log_starts.push(entry(offsets.log_start));
            }
        }
        // First, because a log that has only a recovery point counts as having lost its high watermark.
        self.root.write_checkpoint(Checkpoint::HighWatermark, &high_watermarks)?;
        self.root.write_checkpoint(Checkpoint::RecoveryPoint, &recovery_points)?;
        self.root.write_checkpoint(Checkpoint::LogStart, &log_starts)?;
        self.write_cleaner_checkpoint(cleaned(rows))
    }

    /// Removes a partition that is about to be created from the checkpoints, if there was one of that name before.
    /// Otherwise a start after a crash would apply the old offsets to the new log.
    pub(super) fn clear_checkpoints(&self, name: &Name) -> Result<(), Error> {
        if !self.existing.lock().unwrap().gone.contains(name) {
            return Ok(());
        }
        let _guard = self.checkpoints.lock().unwrap();
        // All removed partitions at once: when a topic is created again, its other partitions follow.
        let gone = self.existing.lock().unwrap().gone.clone();
        if !gone.contains(name) {
            return Ok(());
        }
        let keep = |kind| -> Result<Vec<CheckpointEntry>, Error> {
            let mut entries = self.root.sound_checkpoint(kind)?.unwrap_or_default();
            entries.retain(|it| !gone.contains(&(it.topic.clone(), it.partition)));
            Ok(entries)
        };
        for kind in [Checkpoint::RecoveryPoint, Checkpoint::LogStart, Checkpoint::HighWatermark] {
            self.root.write_checkpoint(kind, &keep(kind)?)?;
        }
        self.write_cleaner_checkpoint(keep(Checkpoint::Cleaner)?)?;
        self.existing.lock().unwrap().gone.retain(|name| !gone.contains(name));
        Ok(())
    }

    /// Lists logs also under the names that they are about to get, so that a start after a crash finds their offsets
    /// under either. The caller holds the lock of the checkpoints.
    pub(super) fn copy_checkpoints(&self, renames: &BTreeMap<Name, Name>) -> Result<(), Error> {
        use Checkpoint::{Cleaner, HighWatermark, LogStart, RecoveryPoint, Unrecovered};
        let taken = BTreeSet::from_iter(renames.values());
        for kind in [HighWatermark, RecoveryPoint, LogStart, Cleaner, Unrecovered] {
            let before = self.root.sound_checkpoint(kind)?.unwrap_or_default();
            let mut entries = Vec::new();
            for it in &before {
                let name = (it.topic.clone(), it.partition);
                entries.extend((!taken.contains(&name)).then(|| it.clone()));
                entries.extend(renames.get(&name).map(|to| CheckpointEntry { topic: to.0.clone(), ..*it }));
            }
            match kind {
                _ if entries == before => {}
                Cleaner => self.write_cleaner_checkpoint(entries)?,
                _ => self.root.write_checkpoint(kind, &entries)?,
            }
        }
        Ok(())
    }

    /// Writes how far partitions are cleaned. An error is only logged: cleaning a section twice loses nothing.
    pub(crate) fn checkpoint_cleaner(&self, partitions: &Partitions) {
        let _guard = self.checkpoints.lock().unwrap();
        let mut rows = self.checkpointed(partitions);
        self.existing.lock().unwrap().complete(&mut rows);
        if let Err(error) = self.write_cleaner_checkpoint(cleaned(&rows)) {
            warn!(%error, "cleaner checkpoint not written");
        }
    }

    fn write_cleaner_checkpoint(&self, cleaned: Vec<CheckpointEntry>) -> Result<(), Error> {
        let mut written = self.cleaned.lock().unwrap();
        if written.as_ref() != Some(&cleaned) {
            self.root.write_checkpoint(Checkpoint::Cleaner, &cleaned)?;
            *written = Some(cleaned);
        }
        Ok(())
    }

    /// The checkpoints of all open partitions in this directory.
    pub(super) fn checkpointed(&self, partitions: &Partitions) -> Vec<CheckpointRow> {
        let all = partitions.all();
        let here = all.iter().filter(|replica| self.hosts(replica));
        here.filter_map(|it| Some((Arc::clone(&it.topic), it.index, it.offsets_to_save()?))).collect()
    }

    /// Records the logs that could not be opened, before a mark in the directory declares its logs trustworthy: the
    /// mark does not cover them.
    pub(super) fn note_unrecovered(&self) -> Result<(), Error> {
        let unrecovered = self.existing.lock().unwrap().unrecovered();
        if self.root.sound_checkpoint(Checkpoint::Unrecovered)?.as_ref() != Some(&unrecovered) {
            self.root.write_checkpoint(Checkpoint::Unrecovered, &unrecovered)?;
        }
        Ok(())
    }
}

fn cleaned(rows: &[CheckpointRow]) -> Vec<CheckpointEntry> {
    let cleaned = rows.iter().filter(|(.., offsets)| offsets.cleaned_to > Offset::ZERO);
    let entry = |(topic, partition, offsets): &CheckpointRow| CheckpointEntry {
        topic: topic.to_string(),
        partition: *partition,
        offset: offsets.cleaned_to,
    };
    cleaned.map(entry).collect()
}
