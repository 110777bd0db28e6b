//! From files to a log: which segments are walked, and what in them is verified.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_partition::{EpochCache, OpenTransactions};
use milena_records::{BatchHeader, Offset};

use crate::aborted;
use crate::checkpoint::Durability;
use crate::cut::Cut;
use crate::entries::Entries;
use crate::epochs;
use crate::error::{Damage, Error};
use crate::log::Log;
use crate::log_dir::LastShutdown;
use crate::names::LOG;
use crate::offset_sums::{OffsetSum, SumAt};
use crate::open::{DamagePolicy, Files, OpenOptions, OpenReport};
use crate::removal::Reason;
use crate::replay::{ReplayEvent, Sequences, newest_snapshot};
use crate::scan::{Found, Scanner};
use crate::segment::{Place, Segment, TimestampOffset};
use crate::summary::Summary;

/// A log being recovered.
pub(crate) struct Recovery<'a> {
    pub log: Log,
    pub options: &'a OpenOptions,
    pub report: OpenReport,
    /// What the log is known to have held.
    pub summary: Summary,
    /// The epochs in their file; `None` if they are lost and must be gathered from all batches.
    pub saved_epochs: Option<EpochCache>,
    /// Transactions without a marker, as far as the walk has come.
    pub transactions: OpenTransactions,
    /// The offset of the producers' snapshot. The owner gets the batches from there on.
    pub replay_from: Offset,
    /// See [`epochs::recover_checked`].
    pub rise: Option<epochs::Rise>,
    /// The sums of walked segments. They continue those of the summary.
    pub walked: BTreeMap<Offset, SumAt>,
}

impl Recovery<'_> {
    /// Loads, walks, cuts.
    pub fn run(
        mut self,
        files: &Files,
        replay: &mut dyn FnMut(ReplayEvent<'_>),
    ) -> Result<(Log, OpenReport), Error> {
        self.load_segments(files)?;
        let aborted_are_right = self.load_aborted(files)?;
        // After the recovery point, a power failure may have lost data that a newer snapshot depends on.
        let trusted = match self.options.shutdown {
            LastShutdown::Unclean => self.options.recovery_point,
            _ => Offset(i64::MAX),
        };
        let snapshot = newest_snapshot(&self.log, trusted);
        let offset = snapshot.as_ref().map_or(Offset::ZERO, |(_, offset)| *offset);
        if let Some((entries, offset)) = &snapshot {
            let open = entries.iter().filter(|entry| entry.current_transaction_first_offset >= Offset::ZERO);
            for open in open.filter(|_| aborted_are_right) {
                self.transactions.begin(open.producer_id, open.current_transaction_first_offset);
            }
            replay(ReplayEvent::Snapshot(entries, *offset));
        }
        self.replay_from = offset;
        if self.log.storage.keeps_summaries() && self.options.shutdown == LastShutdown::ProcessCrash {
            // Nothing confirms the newer epochs in their file, and the walk sees their batches anyway.
            self.log.epochs_changed |= self.log.epochs.truncate_from_end(offset.max(self.summary.end));
        }
        let transactions_from = if aborted_are_right { offset } else { Offset::ZERO };
        if !aborted_are_right {
            self.begin_rebuilding_aborted()?;
        }
        self.forget_aborted(transactions_from)?;
        self.walk_all(files, transactions_from, replay)?;
        if !aborted_are_right {
            self.finish_rebuilding_aborted()?;
            self.log.summarized_to = Offset::NONE;
        }
        let (log, report) = self.finish()?;
        if offset > log.log_end() {
            // The snapshot covers batches that were truncated.
            replay(ReplayEvent::Snapshot(&[], Offset::ZERO));
            log.replay(replay)?;
        }
        Ok((log, report))
    }

    /// Opens every segment's indexes. Those that cannot be right are left empty, to be rebuilt.
    fn load_segments(&mut self, files: &Files) -> Result<(), Error> {
        let (storage, dir) = (Arc::clone(&self.log.storage), self.log.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        let bases: BTreeSet<&Offset> = files.logs.keys().chain(self.summary.segments.keys()).collect();
        for base in bases {
            let mut segment = Segment::new(place, *base, self.options.now_ms);
            if let Some(stat) = files.logs.get(base) {
                (segment.size, segment.modified_ms) = (stat.len, stat.modified_ms);
            }
            (segment.may_be_linked, segment.indexes_may_be_linked) = (true, true);

            let mut load = || -> std::io::Result<()> {
                if let Some(len) = files.indexes.get(base).filter(|len| **len > 0) {
                    segment.index = Entries::open(&*segment.index_file(place)?, *len)?;
                }
                if let Some(len) = files.time_indexes.get(base).filter(|len| **len > 0) {
                    segment.times = Entries::open(&*segment.time_file(place)?, *len)?;
                }
                Ok(())
            };
            load().map_err(Error::io("open the indexes of", &place.path(*base, LOG)))?;
            if let Some(last) = segment.times.last() {
                segment.newest =
                    TimestampOffset { timestamp: last.timestamp, offset: *base + i64::from(last.relative) };
            }
            if let Some(known) = self.summary.segments.get(base).filter(|it| it.size > segment.size) {
                if !known.is_closed {
                    let damage = Damage::Short { len: segment.size, missing: known.size - segment.size };
                    return Err(Error::Damaged {
                        path: place.path(*base, LOG),
                        position: segment.size,
                        damage,
                    });
                }
                segment.mark_incomplete(known);
            }
            self.log.segments.push(segment);
        }
        if self.log.segments.is_empty() {
            let start = self.options.log_start;
            self.log.segments.push(Segment::create(place, start, self.options.now_ms)?);
            self.log.flush.lock().expect("the log is not shared yet").pending.names_changed();
        }
        Ok(())
    }

    /// Walks what must be walked, oldest first.
    fn walk_all(
        &mut self,
        files: &Files,
        transactions_from: Offset,
        replay: &mut dyn FnMut(ReplayEvent<'_>),
    ) -> Result<(), Error> {
        let dirty_from = match self.options.shutdown {
            LastShutdown::Clean => self.log.segments.len(),
            // Include a segment that ends at the recovery point: it may have been closed after the flush, and its
            // indexes may then be stale, perhaps from before a truncation.
            _ => self.log.segment_of(self.options.recovery_point + -1),
        };
        let mut expected = self.log.segments[0].base_offset;
        let mut at = 0;
        while at < self.log.segments.len() {
            let base = self.log.segments[at].base_offset;
            // A roll that failed half-way leaves an empty file, while the previous segment keeps growing.
            let is_last = at + 1 == self.log.segments.len();
            if self.log.segments[at].size == 0 && at > 0 && (!is_last || base < expected) {
                self.remove_segment(at)?;
                continue;
            }
            if base < expected {
                let damage = Damage::Misplaced { expected, found: base };
                return Err(self.damaged(at, 0, damage));
            }
            if base > expected && self.lost_before(at) {
                expected = self.without_lost(at, expected)?;
                break;
            }
            let next_base = self.log.segments.get(at + 1).map(|next| next.base_offset);
            let wanted_by_replay =
                next_base.is_none_or(|next| next > transactions_from) || self.saved_epochs.is_none();
            let dirty = at >= dirty_from;
            if self.log.segments[at].is_incomplete {
                expected = next_base.unwrap_or(self.summary.end);
                if wanted_by_replay {
                    return Err(self.damaged(at, 0, Damage::Gap { from: base, to: expected }));
                }
                at += 1;
                continue;
            }
            // Index writes survive a process crash, but may not survive a power failure.
            let rebuild = (dirty && self.options.shutdown == LastShutdown::Unclean)
                || files.lacks_indexes(base)
                || !self.indexes_look_right(at);
            if dirty || rebuild || wanted_by_replay || is_last {
                let from = if self.saved_epochs.is_none() { Offset::ZERO } else { transactions_from };
                expected = self.walk(at, Walk { rebuild, dirty, from, transactions_from }, replay)?;
            } else {
                expected = next_base.expect("the last segment is walked");
            }
            at += 1;
        }
        self.log.log_end = expected;
        if let Some(offset) = self.rise.as_ref().and_then(epochs::Rise::doubtful)
            && self.options.refuses_doubtful_epoch
        {
            let damage = Damage::Header(format!("the leader epoch falls at offset {offset}"));
            return Err(self.damaged(self.log.segment_of(offset), 0, damage));
        }
        Ok(())
    }

    /// Walks segment `at`; returns the offset after its last batch.
    fn walk(
        &mut self,
        at: usize,
        walk: Walk,
        replay: &mut dyn FnMut(ReplayEvent<'_>),
    ) -> Result<Offset, Error> {
        let Walk { rebuild, dirty, from, transactions_from } = walk;
        let (storage, dir) = (Arc::clone(&self.log.storage), self.log.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        let options = self.options;
        let interval = self.log.config.index_interval_bytes;
        let is_last = at + 1 == self.log.segments.len();
        let segment = &mut self.log.segments[at];
        let path = place.path(segment.base_offset, LOG);
        if segment.size == 0 && !rebuild {
            return Ok(segment.base_offset);
        }
        let file = segment.log_file(place)?;
        let end = segment.size;
        let rebuild = rebuild || !segment.last_entry_matches(&*file);
        let long_tail = end.saturating_sub(options.verify_tail_bytes);
        let tail = match options.shutdown {
            LastShutdown::ProcessCrash => long_tail.max(end.saturating_sub(CRASH_TAIL_BYTES)),
            _ => long_tail,
        };
        let start = if rebuild {
            segment.reset(place)?;
            self.report.indexes_rebuilt.push(segment.base_offset);
            0
        } else {
            let mut start = segment.floor_position(place, from)?;
            if dirty {
                start = start.min(segment.floor_of_byte(place, tail)?);
            }
            if is_last {
                start = start.min(segment.last_indexed());
                segment.rewind_to_index();
            }
            start
        };
        let verify = |header: &BatchHeader, position: u64, sequences: &Sequences| {
            let undurable =
                header.base_offset >= options.recovery_point && options.shutdown == LastShutdown::Unclean;
            let is_replayed = header.base_offset >= transactions_from;
            let is_news = is_replayed && position >= long_tail && !sequences.expect(header);
            // One bit of a marker decides between commit and abort.
            (header.is_control() && is_replayed)
                || (dirty && (position + header.total_size() as u64 > tail || undurable || is_news))
        };
        let mut sequences = Sequences::default();
        let mut scanner = Scanner::new(&*file, start, end, segment.base_offset);
        // End of the previous batch. Unknown if the scan starts inside a segment.
        let mut previous_end = (start == 0).then_some(segment.base_offset);
        // Only a summary tells of a gap that a mirror has copied.
        let mut may_have_gaps = options.may_have_gaps || !is_last || !storage.keeps_summaries();
        let known =
            self.summary.segments.get(&segment.base_offset).filter(|it| it.offset_sum != OffsetSum::UNKNOWN);
        let sum = if start == 0 && known.is_none() { OffsetSum::EMPTY } else { OffsetSum::UNKNOWN };
        let walked = self.walked.entry(segment.base_offset).or_insert(SumAt { position: start, sum });
        loop {
            match scanner
                .next(|header, position| verify(header, position, &sequences))
                .map_err(Error::io("read", &path))?
            {
                Found::Batch { header, position } => {
                    if let Some(expected) = previous_end.filter(|it| dirty && *it < header.base_offset) {
                        let is_known = header.next_offset() <= options.recovery_point.max(self.summary.end);
                        if !is_known && scanner.has_risen(may_have_gaps).map_err(Error::io("read", &path))? {
                            let damage = Damage::Misplaced { expected, found: header.base_offset };
                            return self.bad(Cut { at, position, end, expected, damage }, dirty, true);
                        }
                        // The topic was compacted once.
                        may_have_gaps = true;
                    }
                    walked.sum =
                        known.filter(|it| it.size == position).map_or(walked.sum, |it| it.offset_sum);
                    walked.sum.add(header.last_offset());
                    walked.position = scanner.position();
                    self.report.batches_walked += 1;
                    if verify(&header, position, &sequences) {
                        self.report.bytes_verified += header.total_size() as u64;
                    }
                    if dirty && position >= long_tail {
                        sequences.add(&header);
                    }
                    if rebuild || (is_last && position >= segment.size) {
                        segment.note((&header).into(), interval);
                        if segment.index.is_due() {
                            segment.write_entries(place)?;
                        }
                    }
                    let begins = previous_end.unwrap_or(header.base_offset);
                    // No checksum covers the epoch of a batch, but the summary has confirmed the file.
                    if self.log.epochs.epoch_of(begins).is_none()
                        || self.saved_epochs.as_ref().is_none_or(|it| it.epoch_of(begins).is_none())
                        || begins >= self.summary.end
                    {
                        // Old logs of Apache Kafka have epochs that go back.
                        self.log.epochs_changed |= match dirty {
                            true => {
                                epochs::recover_checked(&mut self.log.epochs, &mut self.rise, &header, begins)
                            }
                            false => epochs::recover(&mut self.log.epochs, &header, begins),
                        };
                    }
                    previous_end = Some(header.next_offset());
                    if header.base_offset >= transactions_from {
                        let control = aborted::read_control(&*file, &header, position)
                            .map_err(Error::io("read", &path))?;
                        segment.learn_transaction(&header, control, &mut self.transactions);
                        if header.base_offset >= self.replay_from {
                            self.log.bytes_since_snapshot += header.total_size() as u64;
                            ReplayEvent::of(&header, control).into_iter().for_each(&mut *replay);
                        }
                    }
                }
                Found::End => break,
                Found::Bad(damage) => {
                    let cut =
                        Cut { at, position: scanner.position(), end, expected: scanner.expected(), damage };
                    let followed = dirty
                        && options.damage != DamagePolicy::CutThere
                        && scanner.valid_batch_behind().map_err(Error::io("read", &path))?.is_some();
                    return self.bad(cut, dirty, followed);
                }
            }
        }
        segment.write_aborted(place)?;
        if (rebuild || dirty) && !is_last {
            segment.seal(place)?;
            self.log.flush.lock().expect("the log is not shared yet").pending.sealed(segment.base_offset);
        } else if segment.has_due_entries() {
            segment.write_entries(place)?;
        }
        segment.load_first_timestamp(place)?;
        Ok(scanner.expected())
    }

    fn indexes_look_right(&self, at: usize) -> bool {
        let segment = &self.log.segments[at];
        let index = segment.index.last();
        // A crash of another broker can leave an index extended with zeros: its last entry is not larger.
        let padded = index.is_some_and(|last| last.relative == 0 && segment.index.len() > 1);
        let beyond = index.is_some_and(|last| u64::from(last.position) >= segment.size);
        let missing = segment.index.len() == 0 && segment.size > MISSING_INDEX_TOLERATED;
        let times = segment.times.last();
        let times_padded = times.is_some_and(|last| last.timestamp <= 0 && segment.times.len() > 1);
        // A segment closed cleanly has its newest time as the last entry, unless no batch has a time.
        let is_last = at + 1 == self.log.segments.len();
        let times_missing = segment.times.len() == 0 && segment.size > 0 && !is_last;
        let is_contradicted = || match self.summary.segments.get(&segment.base_offset) {
            Some(known) if known.size == segment.size && known.newest == segment.newest => false,
            Some(known) if known.is_closed => true,
            // Damaged batches prove nothing about the index; their next read reports them.
            _ => segment.has_wrong_newest(self.log.place(), !is_last).unwrap_or(false),
        };
        !(padded || beyond || missing || times_padded || times_missing || is_contradicted())
    }

    pub fn remove_segment(&mut self, at: usize) -> Result<(), Error> {
        self.log.remove_segment(at, Reason::Damage, self.options.now_ms)?;
        self.log.flush.lock().expect("the log is not shared yet").pending.names_changed();
        Ok(())
    }

    pub fn damaged(&self, at: usize, position: u64, damage: Damage) -> Error {
        let path = self.log.place().path(self.log.segments[at].base_offset, LOG);
        Error::Damaged { path, position, damage }
    }

    fn finish(mut self) -> Result<(Log, OpenReport), Error> {
        let options = self.options;
        let log = &mut self.log;
        let end = log.log_end;
        if end < options.recovery_point && options.damage != DamagePolicy::CutThere {
            // The log ends at a batch boundary below the recovery point. A torn write cannot cause that.
            let at = log.segments.len() - 1;
            let len = log.segments[at].size;
            let damage = Damage::Gap { from: end, to: options.recovery_point };
            return Err(self.damaged(at, len, damage));
        }
        let known = self.summary.segments.get(&log.active().base_offset);
        if end > self.summary.end && known.is_some_and(|it| !it.is_closed && it.size == log.active().size) {
            let (at, position) = (log.segments.len() - 1, log.active().last_indexed());
            let why = format!("its last batch ends at offset {end}, and ended at {}", self.summary.end);
            return Err(self.damaged(at, position, Damage::Header(why)));
        }
        if options.shutdown == LastShutdown::Unclean || options.damage == DamagePolicy::CutThere {
            log.forget_summary()?;
        }
        for segment in log.segments.iter_mut().filter(|it| it.size > 0) {
            let known = self.summary.segments.get(&segment.base_offset).filter(|it| it.size == segment.size);
            let walked = self.walked.get(&segment.base_offset).filter(|it| it.position == segment.size);
            segment.offset_sum =
                known.map(|it| it.offset_sum).or(walked.map(|it| it.sum)).unwrap_or(OffsetSum::UNKNOWN);
        }
        let state = &log.flush;
        let mut flush = state.lock().expect("the log is not shared yet");
        flush.recovery_point =
            if options.shutdown == LastShutdown::Clean { end } else { flush.recovery_point.min(end) };
        drop(flush);
        while let Some(at) = log.snapshots.iter().position(|snapshot| *snapshot > end) {
            log.remove_snapshot(at)?;
        }
        // A crash during truncation can leave derived files that still describe the longer log.
        let (storage, dir) = (Arc::clone(&log.storage), log.dir.clone());
        if let Some(last) = log.segments.last_mut() {
            last.truncate_aborted(Place { storage: &storage, dir: &dir }, end)?;
        }
        log.log_start = options.log_start.max(log.segments[0].base_offset);
        // An epoch that begins at the log end was assigned and not written in yet: it stays.
        log.epochs_changed |= log.epochs.truncate_from_end(end + 1);
        if log.log_start > end {
            let start = log.log_start;
            log.start_at(start, Reason::Retention, options.now_ms)?;
        }
        log.correct_last_epoch()?;
        log.restore_early_epochs()?;
        if log.log_start > Offset::ZERO {
            log.epochs_changed |= log.epochs.truncate_from_start(log.log_start);
        }
        log.restore_cleaned_to(options.cleaned_to);
        log.leave_linked_segment(options.now_ms)?;
        // Replacing the file is most of the work after a crash. As after an append, newer epochs may wait for the next
        // index entries or snapshot: another start would find them in the batches again.
        let saved = self.saved_epochs.as_ref().map_or(&[][..], EpochCache::entries);
        let has_only_grown = !saved.is_empty() && log.epochs.entries().starts_with(saved);
        if !(has_only_grown && options.shutdown == LastShutdown::ProcessCrash) {
            log.save_epochs(Durability::Later)?;
        }
        let has_rebuilt = !self.report.indexes_rebuilt.is_empty();
        // A single segment needs none before its next snapshot, and a start with many logs would wait for the files.
        if (log.summarized_to <= Offset::ZERO || has_rebuilt)
            && !self.report.lacks_summary
            && (log.segments.len() > 1 || log.active().aborted.len() > 0)
        {
            log.summarize();
        }
        Ok((self.log, self.report))
    }
}

/// How to walk a segment.
#[derive(Clone, Copy)]
struct Walk {
    /// Make its indexes anew, from its start.
    rebuild: bool,
    /// It may hold what a crash tore: verify.
    dirty: bool,
    /// Batches from here on must be seen, for producers or epochs.
    from: Offset,
    /// Transactions are learnt from those from here on.
    transactions_from: Offset,
}

/// See [`OpenOptions::verify_tail_bytes`].
const CRASH_TAIL_BYTES: u64 = 256 << 10;
/// A closed segment this small may rightly have no index entry.
const MISSING_INDEX_TOLERATED: u64 = 2 << 20;
