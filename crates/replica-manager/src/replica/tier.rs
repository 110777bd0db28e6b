//! Reads across both tiers, and what the uploader needs of a replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_log::{Error, Prefix, RecordTime};
use milena_metadata::tier::TierPointer;
use milena_records::{BatchHeader, Offset};
use milena_replica::{
    FetchFrom, FetchRead, FetchRefusal, Fetched, FoundOffset, HeaderRead, OffsetQuery, OffsetRead,
    RemoteRange, TierEnd,
};
use milena_tier::{FetchLimits, RemoteBatches};
use milena_wire::ErrorCode;

use super::{Replica, State, now};

/// The pauses while a header is downloaded. They are short, because other partitions wait meanwhile.
const HEADER_PAUSES_MS: [u64; 6] = [5, 10, 20, 40, 80, 0];

/// How a reader goes through tiered storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPattern {
    /// It reads on where it has stopped, so its chunk is kept and the following ones are downloaded.
    Sequential,
    /// It needs a few records here and there.
    Scattered,
}

/// Reads from tiered storage.
pub trait RemoteReader: Send + Sync {
    /// The first batches of `range`. `None` while they are being downloaded; the replica's waiters are woken then.
    fn fetch(
        &self,
        replica: &Arc<Replica>,
        range: &RemoteRange,
        limits: FetchLimits,
        pattern: ReadPattern,
    ) -> Result<Option<RemoteBatches>, FetchRefusal>;

    /// Searches `range` for a record.
    fn find(
        &self,
        range: RemoteRange,
        wanted: RecordTime,
    ) -> BoxFuture<'_, Result<Option<FoundOffset>, ErrorCode>>;

    /// About the timestamp of the first record of `range`. `None` while the manifest is being downloaded.
    fn first_time(&self, range: &RemoteRange) -> Option<i64>;

    /// Whether this broker has lately found the cluster's objects in its store.
    fn is_verified(&self) -> bool;

    /// Whether the store is known to give back what it has got, so that uploaded segments may leave the disk.
    fn may_remove_local(&self) -> bool {
        self.is_verified()
    }

    /// Whether the partition's segments stay on the disk because their objects were not found.
    fn lacks_objects(&self, _pointer: &TierPointer) -> bool {
        false
    }
}

/// How often a caller that waits for uploads looks whether they have ended.
const UPLOAD_CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Replica {
    /// Has the leaders among these replicas upload their records below the offsets, and waits for that.
    pub async fn upload_now(mut wanted: Vec<(Arc<Self>, Offset)>) {
        wanted.retain(|(it, _)| {
            it.remote.is_some() && it.config().uploads() && !milena_metadata::names::is_internal(&it.topic)
        });
        while !wanted.is_empty() {
            let left = milena_server_common::task::blocking(move || {
                wanted.retain_mut(|(it, end)| {
                    it.with(|state| {
                        state.want_upload(std::mem::take(end));
                        state.owes_upload()
                    }) == Some(true)
                });
                wanted
            });
            wanted = left.await.unwrap_or_default();
            tokio::time::sleep(UPLOAD_CHECK_INTERVAL).await;
        }
    }

    /// Reads batches from the tier that has them. [`Fetched::remote`] is set if they are being downloaded.
    pub async fn fetch(
        self: &Arc<Self>,
        from: FetchFrom,
        read_committed: bool,
        at_least_one: bool,
    ) -> Result<Fetched, FetchRefusal> {
        self.fetch_as(ReadPattern::Sequential, from, read_committed, at_least_one).await
    }

    /// As [`Self::fetch`], for a reader of either pattern.
    pub async fn fetch_as(
        self: &Arc<Self>,
        pattern: ReadPattern,
        from: FetchFrom,
        read_committed: bool,
        at_least_one: bool,
    ) -> Result<Fetched, FetchRefusal> {
        let fetched = self.read_waiting(FetchRead::new(from, read_committed, at_least_one), true).await?;
        let Some(range) = &fetched.remote else { return Ok(fetched) };
        let limits = FetchLimits { max_bytes: from.max_bytes, at_least_one, read_committed };
        Ok(match self.remote.as_ref().ok_or(FetchRefusal::Storage)?.fetch(self, range, limits, pattern)? {
            Some(RemoteBatches { records, aborted, .. }) => {
                Fetched { records, aborted, remote: None, ..fetched }
            }
            None => fetched,
        })
    }

    /// A [`HeaderRead`] of the leader over both tiers. After an error a download may still be under way.
    pub async fn header_at(self: &Arc<Self>, offset: Offset) -> Result<Option<BatchHeader>, String> {
        if self.remote_end().is_none_or(|end| offset >= end) {
            return self.read(HeaderRead(offset)).await;
        }
        for pause_ms in HEADER_PAUSES_MS {
            let from = FetchFrom {
                offset: offset.0,
                max_bytes: 1,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                from_follower: false,
            };
            match self.fetch_as(ReadPattern::Scattered, from, false, true).await {
                Ok(fetched) if fetched.remote.is_none() => {
                    return Ok(BatchHeader::parse(&fetched.records).ok());
                }
                Ok(_) => tokio::time::sleep(Duration::from_millis(pause_ms)).await,
                Err(_) => break,
            }
        }
        Err(format!("tiered storage has not delivered offset {offset} yet"))
    }

    /// Answers ListOffsets over both tiers.
    pub async fn find_offset(
        &self,
        query: OffsetQuery,
        current_leader_epoch: i32,
        read_committed: bool,
    ) -> Result<FoundOffset, ErrorCode> {
        let local = self.read(OffsetRead::new(query, current_leader_epoch, read_committed)).await;
        let local = local.map_err(|refusal| refusal.code())?;
        let wanted = match query {
            OffsetQuery::Timestamp(time) => RecordTime::Since(time),
            OffsetQuery::MaxTimestamp => RecordTime::Largest,
            _ => return Ok(local),
        };
        // Afterwards, so that it includes the segments that have left the disk during the local search.
        let Some(range) = self.remote_range() else { return Ok(local) };
        let remote = self.remote.as_ref().ok_or(ErrorCode::KafkaStorageError)?.find(range, wanted).await?;
        Ok(remote
            .filter(|it| wanted != RecordTime::Largest || it.timestamp >= local.timestamp)
            .unwrap_or(local))
    }

    /// About the timestamp of the record at `offset`, if that is only in the tier and its manifest is at hand.
    pub fn remote_time(&self, offset: Offset) -> Option<i64> {
        let reader = self.remote.as_ref()?;
        let mut range = self.remote_range().filter(|it| offset < it.offsets.end)?;
        range.offsets.start = range.offsets.start.max(offset);
        reader.first_time(&range)
    }

    /// Whether this replica's uploaded segments may leave the disk.
    pub(crate) fn may_remove_local(&self) -> bool {
        self.remote.as_ref().is_some_and(|it| it.may_remove_local())
    }

    /// See [`RemoteReader::lacks_objects`].
    pub(crate) fn lacks_objects(&self) -> bool {
        let pointer = self.look(|state| state.tier().cloned()).flatten();
        self.remote.as_ref().zip(pointer).is_some_and(|(remote, it)| remote.lacks_objects(&it))
    }

    /// The end of the offsets that are only in the tier, if there are any.
    pub fn remote_end(&self) -> Option<Offset> {
        self.remote.as_ref()?;
        Some(self.remote_range()?.offsets.end)
    }

    /// Looks at the replica under its lock; `None` if it is closed.
    pub fn look<T>(&self, look: impl FnOnce(&State) -> T) -> Option<T> {
        self.with(|state| look(state))
    }

    /// See [`milena_replica::Replica::offer_tier_end`].
    pub fn offer_tier_end(&self, end: &TierEnd) -> Result<bool, Error> {
        let offered =
            self.slowly(|| self.change(|state| state.offer_tier_end(end, now()))).unwrap_or(Ok(true));
        self.touched.store(true, Ordering::Relaxed);
        self.has_removed.store(true, Ordering::Relaxed);
        self.waiters.wake();
        offered
    }

    /// Puts records from the store in front of the log. `checkpoint` writes the checkpoints. Returns false if the log has
    /// changed since the prefix was begun.
    pub fn prepend(
        &self,
        mut prefix: Prefix,
        checkpoint: impl FnOnce() -> Result<(), Error>,
    ) -> Result<bool, Error> {
        prefix.close()?;
        if let Some(flush) = self.with(|state| state.prepare_prepend()).flatten() {
            flush?.run()?;
        }
        checkpoint()?;
        self.touched.store(true, Ordering::Relaxed);
        self.slowly(|| self.change(|state| state.prepend(&mut prefix))).unwrap_or(Ok(false))
    }

    /// Applies a newer pointer.
    pub(crate) fn set_tier(&self, pointer: Option<Arc<TierPointer>>) {
        self.change(|state| state.set_tier(pointer));
        self.touched.store(true, Ordering::Relaxed);
    }

    /// Whether segments leave the disk once they are uploaded.
    pub(crate) fn is_tiered(&self) -> bool {
        self.remote.is_some() && self.config.load().remote_storage_enable()
    }

    fn remote_range(&self) -> Option<RemoteRange> {
        self.with(|state| state.remote_range())?
    }
}
