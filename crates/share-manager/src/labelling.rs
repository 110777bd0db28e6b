//! What a leader does with the records of a group that has order or delays: it reads their labels ahead of the members,
//! and cuts large batches down to the records that a member has acquired.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use milena_records::{BatchHeader, BatchRecords, Compression, batches};
use milena_replica::Fetched;
use milena_replica_manager::replica::ReadPattern;
use milena_share::{Acquired, Label, MAX_DECOMPRESSED, Window};
use milena_wire::ErrorCode;

use super::partition::SharePartition;
use super::settings::ShareSettings;

const READ_BYTES: usize = 512 << 10;
/// Work on fewer bytes costs less than its way to another thread, and a smaller batch is sent whole.
const SMALL_BYTES: usize = 32 << 10;

impl SharePartition {
    /// Admits what the window has room for, after one read if it lacks labels. The caller holds `reading`.
    pub(crate) async fn admit(self: &Arc<Self>, settings: &ShareSettings) -> Result<(), ErrorCode> {
        let next = self.change(|window| {
            window.advance(&settings.limits);
            window.next_unlabelled()
        });
        let Some(from) = next.flatten() else { return Ok(()) };
        let pattern = self.passed_remote_end().map_or(ReadPattern::Sequential, |_| ReadPattern::Scattered);
        let fetched = match self.read_as(pattern, from, READ_BYTES, settings.read_committed).await {
            Ok(fetched) if fetched.records.is_empty() => return Ok(()),
            Ok(fetched) => fetched,
            Err(refusal) => return self.handle_refused_read(&refusal),
        };
        let is_small = fetched.records.len() <= SMALL_BYTES
            && batches(&fetched.records)
                .map_while(Result::ok)
                .all(|it| it.0.compression() == Compression::None);
        let (offsets, labels) =
            compute(is_small, move || Label::of_batches(from, &fetched.records, |it| fetched.delivers(it)))
                .await?
                .map_err(|error| {
                    self.warn_of_unreadable_batch(from, &error);
                    ErrorCode::CorruptMessage
                })?;
        self.change(|window| {
            window.label(offsets, labels);
            window.advance(&settings.limits);
        });
        // The log may have more.
        self.waiters.wake();
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Reads which records compaction has left in the batches that have available offsets.
    pub(crate) async fn remaining(&self, fetched: &Fetched) -> Option<Remaining> {
        let mut remaining = BTreeMap::new();
        for (header, bytes) in
            batches(&fetched.records).map_while(Result::ok).filter(|it| Label::are_missing_in(&it.0))
        {
            let Some(from) = self.look(|it| first_deliverable(it, &header))? else { continue };
            let labels = compute(false, move || Label::of_batch(from, &bytes)).await.ok()?.ok()?;
            remaining.insert(header.base_offset.0, (from, labels));
        }
        Some(Remaining(remaining))
    }
}

/// By the base offset of a batch: the labels of its records from some offset on.
pub(crate) struct Remaining(BTreeMap<i64, (i64, Vec<Label>)>);

impl Remaining {
    /// Finishes the available offsets whose records compaction has removed: librdkafka does not acknowledge a response
    /// without records, so the key would wait for the lock to expire. Returns false if the batch must be read again,
    /// because an unread offset has become available.
    pub fn skip_compacted(&self, window: &mut Window, header: &BatchHeader) -> bool {
        let first = Label::are_missing_in(header).then(|| first_deliverable(window, header));
        let Some(first) = first.flatten() else { return true };
        let known = self.0.get(&header.base_offset.0).filter(|(from, _)| *from <= first);
        let Some((from, labels)) = known else { return false };
        window.skip_unlabelled(*from..header.next_offset().0, labels);
        true
    }
}

fn first_deliverable(window: &Window, header: &BatchHeader) -> Option<i64> {
    window.deliverable(header.base_offset.0..header.next_offset().0).first().map(|it| it.start)
}

/// The batch without the records that are not acquired. Members get a few records of each batch at a time, and would
/// otherwise receive and skip all the others again and again.
pub(crate) async fn cut(batch: Bytes, acquired: &[Acquired]) -> Bytes {
    if batch.len() <= SMALL_BYTES {
        return batch;
    }
    let (whole, acquired) = (batch.clone(), acquired.to_vec());
    let cutting = move || {
        let records = BatchRecords::open(&batch, MAX_DECOMPRESSED).ok()?;
        let mut ranges = acquired.iter().map(|it| &it.offsets).peekable();
        let selection = records.select(|record| {
            while ranges.next_if(|it| it.end <= record.offset.0).is_some() {}
            ranges.peek().is_some_and(|it| it.start <= record.offset.0)
        });
        let half = records.header().record_count as usize / 2;
        let selection = selection.ok().filter(|it| (1..=half).contains(&it.kept()))?;
        Some(records.rewrite(&selection, None).to_bytes())
    };
    milena_host::thread::spawn_blocking(cutting).await.ok().flatten().unwrap_or(whole)
}

async fn compute<T: Send + 'static>(
    is_small: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    match is_small {
        true => Ok(work()),
        false => milena_host::thread::spawn_blocking(work).await.map_err(|_| ErrorCode::UnknownServerError),
    }
}
