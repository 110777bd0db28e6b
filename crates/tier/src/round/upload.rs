//! Copies batches from the leader's log into new objects.

use std::ops::Range;

use milena_bug_switches::{Bug, is_on};
use milena_log::tiering::encode_producers;
use milena_metadata::tier::TierTransaction;
use milena_partition::Producers;
use milena_records::{BatchHeader, ControlRecord, LeaderEpoch, Offset, StoredBatch, batches};
use milena_replica::{FetchFrom, FetchRead};

use super::Draft;
use crate::object::ObjectBuilder;
use crate::stored::Entry;
use crate::{TierError, keys};

/// A long upload commits what it has after this time, so that local segments can go.
pub(super) const COMMIT_AFTER_MS: i64 = 10_000;

/// An object that the store has.
struct Uploaded {
    entry: Entry,
    last_epoch: LeaderEpoch,
    /// See [`ObjectBuilder::aborted_later`].
    aborted_later: Vec<i64>,
}

impl Draft<'_> {
    /// Adds the records that are due. After an error the draft has the objects before it.
    pub(super) async fn upload_new(&mut self) -> Result<(), TierError> {
        let (work, mut producers) = (self.round.work, Producers::default());
        let mut rest = work.upload.clone();
        // Otherwise the records in between were deleted before their upload, and with them all older ones.
        if rest.start == self.manifest.pointer.end {
            producers.restore(&self.manifest.producers());
        }
        while !rest.is_empty() {
            let uploaded = self.upload(rest.clone(), &mut producers).await?;
            rest.start = Offset(uploaded.entry.end);
            self.append(uploaded, &producers);
            if self.round.leader.elapsed_ms() >= COMMIT_AFTER_MS {
                break;
            }
        }
        Ok(())
    }

    /// Replaces the objects of a compacted topic by what the cleaner has left, once that is less than half, or if removed
    /// values must leave the store in time.
    pub(super) async fn replace_cleaned(&mut self) -> Result<(), TierError> {
        let Some(cleaned) = self.round.work.cleaned else { return Ok(()) };
        let entries = self.manifest.all_entries(self.round.parts).await?;
        let bytes: u64 = entries.iter().filter(|it| self.is_local(it)).map(|it| it.bytes).sum();
        if cleaned.must_erase || bytes > 2 * cleaned.local_bytes {
            self.replace_local(entries).await?;
        }
        Ok(())
    }

    /// Uploads all of the manifest's `entries` again that the disk has.
    pub(super) async fn replace_local(&mut self, mut entries: Vec<Entry>) -> Result<(), TierError> {
        let (round, removals) = (self.round, self.round.leader.removals());
        let replaced = entries.split_off(entries.partition_point(|it| !self.is_local(it)));
        let Some(first) = replaced.first() else { return Ok(()) };
        let (mut at, end) = (Offset(first.start).max(self.manifest.pointer.start), self.manifest.pointer.end);
        let mut producers = Producers::default();
        while at < end {
            let entry = self.upload_again(at..end, &mut producers).await?;
            at = Offset(entry.end);
            entries.push(entry);
        }
        // Like a slow consumer, it may have read a value and missed its tombstone.
        if round.leader.removals() != removals
            && round.leader.elapsed_ms() >= round.work.config.delete_retention_ms()
        {
            return Err(TierError::Outdated);
        }
        replaced.into_iter().for_each(|it| self.drop_object(it.store_id(), it.name));
        self.set_entries(entries);
        Ok(())
    }

    /// Whether the disk has all records of an entry that are not deleted.
    pub(super) fn is_local(&self, entry: &Entry) -> bool {
        Offset(entry.start).max(self.manifest.pointer.start) >= self.round.work.expiry.local_start
    }

    /// Replaces all entries. The commit writes new pages.
    pub(super) fn set_entries(&mut self, entries: Vec<Entry>) {
        for page in std::mem::take(&mut self.manifest.stored.pages) {
            self.drop_object(page.store_id(), page.name);
        }
        self.manifest.stored.entries = entries;
    }

    /// Writes one object with the first batches of `offsets`, which lie below the tier's end.
    pub(super) async fn upload_again(
        &mut self,
        offsets: Range<Offset>,
        producers: &mut Producers,
    ) -> Result<Entry, TierError> {
        let entry = self.upload(offsets, producers).await?.entry;
        // They were lost with their manifest.
        if self.manifest.stored.producers.is_empty() && entry.end == self.manifest.pointer.end.0 {
            self.manifest.stored.producers = encode_producers(&producers.entries()).into();
        }
        Ok(entry)
    }

    /// Writes one object with the first batches of `offsets`, and records them in `producers`.
    async fn upload(
        &mut self,
        offsets: Range<Offset>,
        producers: &mut Producers,
    ) -> Result<Uploaded, TierError> {
        let (round, sizes) = (self.round, self.round.sizes);
        let left = round.work.bytes.saturating_sub(self.result.uploaded_bytes) as usize;
        let _memory = round.leader.reserve(left.min(sizes.object_bytes)).await?;
        let mut object = ObjectBuilder::new(offsets.start, sizes.chunk_bytes);
        let last_epoch = loop {
            let epoch = self.read_into(&mut object, offsets.end, producers).await?;
            if object.entry.end >= offsets.end.0
                || object.entry.bytes as usize + sizes.chunk_bytes > sizes.object_bytes
            {
                break epoch;
            }
        };
        let aborted_later = object.aborted_later();
        let (entry, pieces) = object.finish(round.topic.1, round.place.index);
        let name = round.put(format!("{}/{:020}", keys::BATCHES, entry.start), pieces).await?;
        self.result.uploaded_bytes += entry.bytes;
        self.result.uploaded_objects += 1;
        let entry = Entry { owner: round.owner(), name, uploaded_ms: round.work.timing.now_ms, ..entry };
        Ok(Uploaded { entry, last_epoch, aborted_later })
    }

    /// Adds the next batches below `end` to an object, and returns the leader epoch of the last.
    async fn read_into(
        &self,
        object: &mut ObjectBuilder,
        end: Offset,
        producers: &mut Producers,
    ) -> Result<LeaderEpoch, TierError> {
        let (work, read_committed) = (self.round.work, !is_on(Bug::UploadUnstableRecords));
        let from = FetchFrom {
            offset: object.entry.end,
            max_bytes: self.round.sizes.chunk_bytes,
            current_leader_epoch: work.leader_epoch.0,
            last_fetched_epoch: -1,
            from_follower: false,
        };
        let fetched = self.round.leader.read(FetchRead::new(from, read_committed, true)).await?;
        if fetched.remote.is_some() || (read_committed && fetched.last_stable_offset < end) {
            return Err(TierError::Outdated);
        }
        let mut headers = Vec::new();
        for (header, batch) in
            batches(&fetched.records).map_while(Result::ok).take_while(|(it, _)| it.base_offset < end)
        {
            match StoredBatch::received(&batch).control() {
                Some(ControlRecord::EndTransaction { result, coordinator_epoch }) => {
                    producers.record_marker(&header, result, coordinator_epoch);
                }
                _ => producers.record(&header),
            }
            headers.push(header);
        }
        let mut records = fetched.records.slice(..headers.iter().map(BatchHeader::total_size).sum::<usize>());
        if headers.is_empty() {
            // Compaction has removed the rest. An empty batch takes consumers past it.
            let epoch =
                work.epochs.iter().rfind(|(_, start)| *start < end).map_or(LeaderEpoch::NONE, |it| it.0);
            let mut gap = BatchHeader::gap(1);
            gap.stamp(end + -1, epoch);
            object.push(gap.to_bytes(), &[gap.header()], &fetched.aborted);
            // Another replica may still have a batch there, of an epoch that this log cannot tell.
            return Ok(LeaderEpoch::NONE);
        }
        if records.len() < fetched.records.len() / 2 {
            // The rest of the buffer is not reserved.
            records = records.to_vec().into();
        }
        object.push(records, &headers, &fetched.aborted);
        Ok(headers[headers.len() - 1].partition_leader_epoch)
    }

    /// Makes an object the last of the manifest. `producers` are those at its end.
    fn append(&mut self, Uploaded { entry, last_epoch, aborted_later }: Uploaded, producers: &Producers) {
        let (work, pointer) = (self.round.work, &mut self.manifest.pointer);
        if entry.start > pointer.end.0 {
            pointer.start = Offset(entry.start);
        }
        (pointer.end, pointer.last_epoch, pointer.uploaded_ms) =
            (Offset(entry.end), last_epoch, entry.uploaded_ms);
        pointer.epochs = work.epochs.iter().copied().filter(|(_, start)| start.0 < entry.end).collect();
        let mut producers = producers.entries();
        let open = producers.iter().filter(|it| it.current_transaction_first_offset >= Offset::ZERO);
        // A log that has lost its snapshot knows a transaction only from its first local record on.
        let aborted_before =
            Vec::from_iter(pointer.unmarked.iter().filter(|it| it.is_aborted).map(|it| it.first_offset));
        pointer.unmarked = Vec::from_iter(open.map(|it| TierTransaction {
            producer_id: it.producer_id,
            producer_epoch: it.epoch,
            first_offset: it.current_transaction_first_offset,
            is_aborted: aborted_later.contains(&it.producer_id.0)
                || aborted_before.contains(&it.current_transaction_first_offset),
        }));
        producers.retain(|it| {
            it.current_transaction_first_offset >= Offset::ZERO
                || it.last_offset >= work.upload.start
                || work.timing.now_ms.saturating_sub(it.timestamp) < work.timing.producer_expiration_ms
        });
        self.manifest.stored.producers = encode_producers(&producers).into();
        self.manifest.stored.entries.push(entry);
    }
}
