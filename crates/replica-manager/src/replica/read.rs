//! What clients read from a partition: batches, offsets by timestamp, end offsets of leader epochs.

use bytes::Bytes;
use milena_log::{AbortedIndex, AbortedTransaction, ReadError, ReadPlan, RecordTime, TimeSearch};
use milena_partition::{EpochRefusal, Role};
use milena_records::{LeaderEpoch, Offset};
use milena_wire::ErrorCode;
use tracing::error;

use super::{OpenReplica, Replica};

/// Start and limits of a fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchFrom {
    /// First offset to read.
    pub offset: i64,
    /// Most bytes, unless the first batch alone is larger.
    pub max_bytes: usize,
    /// Leader epoch known to the client; -1 if it sends none.
    pub current_leader_epoch: i32,
    /// Leader epoch of the client's last record; -1 if it sends none.
    pub last_fetched_epoch: i32,
    /// Whether a follower may answer too, up to its high watermark (KIP-392).
    pub from_follower: bool,
}

/// Result of a fetch.
pub struct Fetched {
    /// Whole batches.
    pub records: Bytes,
    /// The high watermark at the time of the read.
    pub high_watermark: Offset,
    /// The last stable offset at that time.
    pub last_stable_offset: Offset,
    /// The log start offset at that time.
    pub log_start: Offset,
    /// Aborted transactions that overlap the records, by their first offset; only for read_committed consumers.
    pub aborted: Vec<AbortedTransaction>,
    /// Set if the client's last epoch ended earlier in this log: the largest common epoch and its end offset.
    pub diverging: Option<(LeaderEpoch, Offset)>,
}

/// Why a fetch was refused.
#[derive(Debug)]
pub enum FetchRefusal {
    /// Another broker leads, or there is no leader.
    NotLeader {
        /// The leader, or -1.
        leader: i32,
        /// Its epoch.
        leader_epoch: i32,
    },
    /// The client's leader epoch is older or newer than the current one.
    Epoch(EpochRefusal),
    /// Below the log start offset or beyond the log end offset.
    OutOfRange,
    /// A new leader does not know the committed offset yet (KIP-207).
    OffsetNotAvailable,
    /// The log cannot be read.
    Storage,
    /// The partition was deleted, or the broker is shutting down.
    Closed,
}

impl FetchRefusal {
    /// The corresponding error code of Kafka's protocol.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } | Self::Closed => ErrorCode::NotLeaderOrFollower,
            Self::Epoch(EpochRefusal::Fenced { .. }) => ErrorCode::FencedLeaderEpoch,
            Self::Epoch(EpochRefusal::Unknown { .. }) => ErrorCode::UnknownLeaderEpoch,
            Self::OutOfRange => ErrorCode::OffsetOutOfRange,
            Self::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
            Self::Storage => ErrorCode::KafkaStorageError,
        }
    }

    /// The current leader and its epoch, if there is one (KIP-951).
    pub fn current_leader(&self) -> Option<(i32, i32)> {
        match self {
            Self::NotLeader { leader, leader_epoch } if *leader >= 0 => Some((*leader, *leader_epoch)),
            _ => None,
        }
    }
}

impl From<ReadError> for FetchRefusal {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::OutOfRange { .. } => Self::OutOfRange,
            ReadError::Fault(error) => Self::from(error),
        }
    }
}

impl From<milena_log::Error> for FetchRefusal {
    fn from(error: milena_log::Error) -> Self {
        error!(%error, "read failed");
        Self::Storage
    }
}

/// The offset that a ListOffsets request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// First record at or after this timestamp.
    Timestamp(i64),
    /// End of the readable records.
    Latest,
    /// Log start offset.
    Earliest,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// Last offset in tiered storage, which Milena does not have.
    LatestTiered,
}

/// Response to ListOffsets; -1 in each field without a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// The record's timestamp, or -1.
    pub timestamp: i64,
    /// The offset, or -1.
    pub offset: i64,
    /// The leader epoch of that offset, or -1.
    pub leader_epoch: i32,
}

impl FoundOffset {
    const NONE: Self = Self { timestamp: -1, offset: -1, leader_epoch: -1 };
}

/// Result of an offset query without reading records.
enum OffsetLookup {
    Known(FoundOffset),
    /// The record must be searched by timestamp, below this offset.
    ByTime(RecordTime, Offset),
}

impl Replica {
    /// Readable batches from `from` on. Offsets between the end of the readable records and the log end are valid and
    /// return no records.
    pub fn fetch(
        &self,
        from: &FetchFrom,
        read_committed: bool,
        at_least_one: bool,
    ) -> Result<Fetched, FetchRefusal> {
        let mut at = Offset(from.offset);
        loop {
            let planned = self.with(|state| {
                let planned = state.plan_fetch(from, at, read_committed, at_least_one)?;
                Ok::<_, FetchRefusal>((planned, state.log.removals()))
            });
            let ((mut fetched, plan), removals) = planned.ok_or(FetchRefusal::Closed)??;
            let Some(plan) = plan else { return Ok(fetched) };
            let beyond = plan.beyond();
            let slice = plan.run().inspect_err(|error| self.read_failed(error, removals))?;
            match beyond.filter(|next| slice.is_gap_up_to(*next)) {
                Some(next) => at = next,
                None => {
                    if read_committed {
                        let aborted = self.aborted(Offset(from.offset), slice.next_offset, removals)?;
                        let Some(aborted) = aborted else { continue };
                        fetched.aborted = aborted;
                    }
                    fetched.records = slice.bytes;
                    return Ok(fetched);
                }
            }
        }
    }

    /// Aborted transactions that overlap `from..to`, by their first offset. The lock is held while the index is looked
    /// up, not while it is read.
    ///
    /// `None` if segments have left the log since it counted `removals`: the records read before may belong to aborted
    /// transactions whose index entries are gone.
    pub(super) fn aborted(
        &self,
        from: Offset,
        to: Offset,
        removals: u64,
    ) -> Result<Option<Vec<AbortedTransaction>>, FetchRefusal> {
        let index_at = |next| {
            let index = self.with(|state| state.log.aborted_index(next));
            index.ok_or(FetchRefusal::Closed)?.map_err(FetchRefusal::from)
        };
        let mut found = AbortedIndex::search(from, to, index_at)?;
        if self.with(|state| state.log.removals()) != Some(removals) {
            return Ok(None);
        }
        found.sort_by_key(|transaction| transaction.first_offset);
        Ok(Some(found))
    }

    /// The replica among `candidates` from which a consumer at `offset` should read: the in-sync follower with the
    /// highest log end. `None` if this broker is a candidate itself or does not lead (KIP-392). A replica outside the
    /// ISR may have stopped replicating, and its consumers would make no progress.
    pub fn preferred_read_replica(&self, candidates: &[i32], offset: i64) -> Option<i32> {
        if candidates.contains(&self.broker) {
            return None;
        }
        let at = Offset(offset);
        self.with(|state| {
            let isr = &state.replica.leadership().isr;
            let in_sync = candidates.iter().filter(|id| isr.contains(id));
            let followers = in_sync.filter_map(|id| Some((state.replica.follower(*id)?, *id)));
            let having =
                followers.filter_map(|(follower, id)| Some((follower.log_end?, follower.log_start, id)));
            let readable = having.filter(|(end, start, _)| *start <= at && at <= *end);
            readable.max_by_key(|(end, _, id)| (*end, -id)).map(|(_, _, id)| id)
        })?
    }

    /// Answers ListOffsets.
    pub fn find_offset(
        &self,
        query: OffsetQuery,
        current_leader_epoch: i32,
        read_committed: bool,
    ) -> Result<FoundOffset, FetchRefusal> {
        loop {
            let known = self.with(|state| {
                let known = state.find_offset(query, current_leader_epoch, read_committed)?;
                Ok::<_, FetchRefusal>((known, state.log.removals()))
            });
            let (wanted, upper, removals) = match known.ok_or(FetchRefusal::Closed)?? {
                (OffsetLookup::Known(found), _) => return Ok(found),
                (OffsetLookup::ByTime(wanted, upper), removals) => (wanted, upper, removals),
            };
            // The lock is held while the position is looked up, not while records are read.
            let found = TimeSearch::run(|at| {
                let search = self.with(|state| state.log.time_search(wanted, at));
                search.ok_or(FetchRefusal::Closed)?.map_err(FetchRefusal::from)
            });
            let settled = self.with(|state| {
                let found = found.map(|it| {
                    let it = it.filter(|it| it.offset < upper && it.offset >= state.log.log_start());
                    it.map_or(FoundOffset::NONE, |it| FoundOffset {
                        timestamp: it.timestamp,
                        offset: it.offset.0,
                        leader_epoch: state.epoch_of(it.offset),
                    })
                });
                // The records read may have been removed in the meantime: search again.
                (state.log.removals() == removals).then_some(found)
            });
            if let Some(found) = settled.ok_or(FetchRefusal::Closed)? {
                return found;
            }
        }
    }

    /// The largest leader epoch up to `epoch`, and its end offset.
    pub fn end_of_epoch(
        &self,
        epoch: i32,
        current_leader_epoch: i32,
    ) -> Result<Option<(LeaderEpoch, Offset)>, FetchRefusal> {
        self.with(|state| {
            state.check_reader(current_leader_epoch)?;
            Ok(state.end_of_epoch(LeaderEpoch(epoch)))
        })
        .ok_or(FetchRefusal::Closed)?
    }
}

impl OpenReplica {
    /// The parts of the response that need no disk read, and the read to run after the lock is released.
    fn plan_fetch(
        &self,
        from: &FetchFrom,
        at: Offset,
        read_committed: bool,
        at_least_one: bool,
    ) -> Result<(Fetched, Option<ReadPlan>), FetchRefusal> {
        match from.from_follower {
            true => self.replica.check_epoch(from.current_leader_epoch).map_err(FetchRefusal::Epoch)?,
            false => self.check_reader(from.current_leader_epoch)?,
        }
        let fetched = Fetched {
            records: Bytes::new(),
            high_watermark: self.replica.high_watermark(),
            last_stable_offset: self.last_stable_offset(),
            log_start: self.log.log_start(),
            aborted: Vec::new(),
            diverging: self.divergence(from)?,
        };
        if fetched.diverging.is_some() {
            return Ok((fetched, None));
        }
        if at < self.log.log_start() || at > self.log.log_end() {
            return Err(FetchRefusal::OutOfRange);
        }
        let upper = self.upper(read_committed);
        if at >= upper || (from.max_bytes == 0 && !at_least_one) {
            return Ok((fetched, None));
        }
        let plan = self.log.plan_read(at, from.max_bytes, upper, at_least_one)?;
        Ok((fetched, Some(plan)))
    }

    fn find_offset(
        &self,
        query: OffsetQuery,
        current_leader_epoch: i32,
        read_committed: bool,
    ) -> Result<OffsetLookup, FetchRefusal> {
        self.check_reader(current_leader_epoch)?;
        let upper = self.upper(read_committed);
        Ok(match query {
            // The high watermark of a new leader may be lower than the one that its predecessor reported (KIP-207).
            OffsetQuery::Latest | OffsetQuery::Timestamp(_) | OffsetQuery::MaxTimestamp
                if !self.replica.knows_latest_offset() =>
            {
                return Err(FetchRefusal::OffsetNotAvailable);
            }
            OffsetQuery::Latest => {
                let leader_epoch = self.replica.leadership().leader_epoch.0;
                OffsetLookup::Known(FoundOffset { timestamp: -1, offset: upper.0, leader_epoch })
            }
            OffsetQuery::Earliest => {
                let start = self.log.log_start();
                // An empty log has no epochs yet; its first record will get the current one.
                let is_empty = start == self.log.log_end();
                let leader_epoch =
                    if is_empty { self.replica.leadership().leader_epoch.0 } else { self.epoch_of(start) };
                OffsetLookup::Known(FoundOffset { timestamp: -1, offset: start.0, leader_epoch })
            }
            OffsetQuery::LatestTiered => OffsetLookup::Known(FoundOffset::NONE),
            OffsetQuery::Timestamp(time) => OffsetLookup::ByTime(RecordTime::Since(time), upper),
            OffsetQuery::MaxTimestamp => OffsetLookup::ByTime(RecordTime::Largest, upper),
        })
    }

    fn epoch_of(&self, offset: Offset) -> i32 {
        self.log.epochs().epoch_of(offset).map_or(-1, |epoch| epoch.0)
    }

    /// End of the records that a consumer may read.
    fn upper(&self, read_committed: bool) -> Offset {
        if read_committed { self.last_stable_offset() } else { self.replica.high_watermark() }
    }

    fn check_reader(&self, current_leader_epoch: i32) -> Result<(), FetchRefusal> {
        self.replica.check_epoch(current_leader_epoch).map_err(FetchRefusal::Epoch)?;
        match self.replica.role() {
            Role::Leader => Ok(()),
            Role::Follower => {
                let leadership = self.replica.leadership();
                Err(FetchRefusal::NotLeader {
                    leader: leadership.leader,
                    leader_epoch: leadership.leader_epoch.0,
                })
            }
        }
    }

    /// Where the client's last epoch ends in this log, if that is before the client's position. An epoch that this log
    /// never had is out of range.
    fn divergence(&self, from: &FetchFrom) -> Result<Option<(LeaderEpoch, Offset)>, FetchRefusal> {
        if from.last_fetched_epoch < 0 {
            return Ok(None);
        }
        let asked = LeaderEpoch(from.last_fetched_epoch);
        let (epoch, end) = self.end_of_epoch(asked).ok_or(FetchRefusal::OutOfRange)?;
        Ok((epoch < asked || end.0 < from.offset).then_some((epoch, end)))
    }

    fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        if epoch == self.replica.leadership().leader_epoch {
            return Some((epoch, self.log.log_end()));
        }
        self.log.end_offset_for_epoch(epoch).map(|found| (found.epoch, found.end_offset))
    }
}
