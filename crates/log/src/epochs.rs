//! The text of `leader-epoch-checkpoint`, and the repair of a file that lacks the oldest epochs.

use milena_bug_switches::{Bug, is_on};
use milena_partition::{EpochCache, EpochEntry};
use milena_records::{BatchHeader, LeaderEpoch, Offset};

use crate::checkpoint::{decode_lines, encode_lines, parse_offset};
use crate::error::Error;
use crate::log::Log;

impl Log {
    /// Reads the epochs of the batches before the first known epoch. The file drops them when the log start offset is
    /// raised, but a crash before the next checkpoint lowers that offset again. Without them a leader could not see that
    /// a follower's log diverges there.
    pub(crate) fn restore_early_epochs(&mut self) -> Result<(), Error> {
        let known_from = self.epochs.entries().first().map_or(self.log_end, |first| first.start_offset);
        if known_from <= self.log_start || is_on(Bug::SkipEpochFileSync) {
            return Ok(());
        }
        let (mut epochs, mut end) = (EpochCache::default(), self.log_start);
        for segment in &self.segments[self.segment_of(self.log_start)..] {
            let start = segment.floor_position(self.place(), self.log_start)?;
            let stopped = segment.batches(self.place())?.find(start, segment.size, |header, _| {
                // Batches of early Kafka versions have no epoch.
                if header.base_offset >= known_from || header.partition_leader_epoch < LeaderEpoch(0) {
                    return Ok(Some(()));
                }
                if header.next_offset() > end {
                    epochs.appended(header.partition_leader_epoch, end);
                    end = header.next_offset();
                }
                Ok(None)
            })?;
            if stopped.is_some() {
                break;
            }
        }
        for entry in self.epochs.entries() {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        self.epochs_changed |= epochs != self.epochs;
        self.epochs = epochs;
        Ok(())
    }
}

/// Adds the epoch of a batch that may be newer than the file; returns whether anything changed. The batch before it ends at
/// `begins`.
pub(crate) fn recover(cache: &mut EpochCache, header: &BatchHeader, begins: Offset) -> bool {
    let epoch = header.partition_leader_epoch;
    if epoch > cache.latest() {
        return cache.assign(epoch, begins);
    }
    // The file may end with an epoch in which this broker led and wrote nothing, before it copied older batches.
    let starts_here = |last: &EpochEntry| (begins..=header.base_offset).contains(&last.start_offset);
    cache.entries().last().is_some_and(starts_here) && cache.appended(epoch, begins)
}

/// The last rise of the epoch that only the header of one batch has shown.
pub(crate) struct Rise {
    begins: Offset,
    /// The batch after it, if that has a lower epoch again.
    lower: Option<(BatchHeader, Offset)>,
}

impl Rise {
    /// The offset of the only batch that contradicts it. The epoch of either batch may be damaged.
    pub fn doubtful(&self) -> Option<Offset> {
        self.lower.map(|(header, _)| header.base_offset)
    }
}

/// As [`recover`], but takes a rise back when the next two batches contradict it: no checksum covers the epoch of a
/// batch. The scrubber then finds that batch, because the file disagrees with it.
pub(crate) fn recover_checked(
    cache: &mut EpochCache,
    rise: &mut Option<Rise>,
    header: &BatchHeader,
    begins: Offset,
) -> bool {
    let latest = cache.latest();
    match rise.take().filter(|_| header.partition_leader_epoch < latest) {
        Some(Rise { begins: at, lower: None }) => {
            *rise = Some(Rise { begins: at, lower: Some((*header, begins)) })
        }
        Some(Rise { begins: at, lower: Some(lower) }) => {
            cache.truncate_from_end(at);
            recover(cache, &lower.0, lower.1);
            recover(cache, header, begins);
            return true;
        }
        None if header.partition_leader_epoch > latest => *rise = Some(Rise { begins, lower: None }),
        None => {}
    }
    recover(cache, header, begins)
}

/// Kafka's text.
pub(crate) fn encode(cache: &EpochCache) -> String {
    encode_lines(cache.entries(), |text, entry| {
        text.push_str(&format!("{} {}", entry.epoch.0, entry.start_offset.0));
    })
}

/// Reads Kafka's text. Columns that do not grow are as bad as text that does not parse.
pub(crate) fn decode(text: &str) -> Result<EpochCache, String> {
    let entries = decode_lines(text, |line| {
        let (epoch, start) = line.split_once(' ')?;
        let epoch = epoch.parse().ok().filter(|epoch| *epoch >= 0).map(LeaderEpoch)?;
        Some(EpochEntry { epoch, start_offset: parse_offset(start)? })
    })?;
    // The file is not synced at once, so a loss of power may leave only the first digits of the last offset.
    if !text.ends_with('\n') {
        return Err("an unfinished last line".into());
    }
    EpochCache::from_entries(entries).ok_or_else(|| "epochs that do not grow".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_kafkas_and_bad_text_is_refused() {
        let mut cache = EpochCache::default();
        cache.assign(LeaderEpoch(0), Offset(0));
        cache.assign(LeaderEpoch(3), Offset(170));
        assert_eq!(encode(&cache), "0\n2\n0 0\n3 170\n");
        assert_eq!(decode(&encode(&cache)), Ok(cache));
        for (text, why) in [
            ("", "version None, expected 0"),
            ("1\n0\n", "version Some(\"1\"), expected 0"),
            ("0\n", "no count in the second line"),
            ("0\n2\n0 0\n", "1 lines, 2 announced"),
            ("0\n1\n0 -4\n", "a line that does not parse"),
            ("0\n2\n3 0\n3 5\n", "epochs that do not grow"),
        ] {
            assert_eq!(decode(text), Err(why.into()), "{text:?}");
        }
    }
}
