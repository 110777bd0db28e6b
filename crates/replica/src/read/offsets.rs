//! Answers ListOffsets: the first and last offset of a partition, and offsets by timestamp.

use milena_bug_switches::{Bug, is_on};
use milena_log::{Error, RecordTime, TimeSearch, TimestampOffset};
use milena_partition::Origin;
use milena_records::Offset;

use super::{FetchRefusal, Read, Step};
use crate::Replica;

/// The offset that a ListOffsets request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// First record at or after this timestamp.
    Timestamp(i64),
    /// End of the readable records.
    Latest,
    /// Log start offset.
    Earliest,
    /// First offset in the files of this broker.
    EarliestLocal,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// Last offset in tiered storage.
    LatestTiered,
    /// First offset that is still to be uploaded.
    EarliestPendingUpload,
}

/// Response to ListOffsets; -1 in each field without a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    pub timestamp: i64,
    pub offset: i64,
    /// The leader epoch that wrote it.
    pub leader_epoch: i32,
}

impl FoundOffset {
    const NONE: Self = Self { timestamp: -1, offset: -1, leader_epoch: -1 };
}

/// A search for an offset.
#[derive(Debug)]
pub struct OffsetRead {
    query: OffsetQuery,
    current_leader_epoch: i32,
    read_committed: bool,
    search: Option<Search>,
}

/// A search by timestamp that has begun.
#[derive(Debug)]
struct Search {
    wanted: RecordTime,
    /// End of the readable records when it began.
    upper: Offset,
    /// The count of the log when it began.
    removals: u64,
    progress: Progress,
}

#[derive(Debug)]
enum Progress {
    /// The segment with this offset comes next.
    At(Offset),
    Ended(Result<Option<TimestampOffset>, Error>),
}

type OffsetStep = Step<Result<FoundOffset, FetchRefusal>, TimeSearch>;

impl OffsetRead {
    /// `current_leader_epoch` is the one that the client knows, or -1.
    pub fn new(query: OffsetQuery, current_leader_epoch: i32, read_committed: bool) -> Self {
        Self { query, current_leader_epoch, read_committed, search: None }
    }

    fn try_plan(&mut self, replica: &Replica) -> Result<OffsetStep, FetchRefusal> {
        // After segments have left the log, the search begins again: the records read may be gone.
        if let Some(search) = self.search.take().filter(|it| it.removals == replica.log.removals()) {
            return self.continue_search(search, replica);
        }
        replica.check_reader(self.current_leader_epoch)?;
        let done = |found| Ok(Step::Done(Ok(found)));
        let latest = || replica.latest_offset(self.current_leader_epoch, self.read_committed);
        let wanted = match self.query {
            OffsetQuery::Earliest => return done(replica.start_at(replica.log_start())),
            OffsetQuery::EarliestLocal => return done(replica.start_at(replica.local_start())),
            OffsetQuery::LatestTiered => {
                let last = replica.tier().map(|it| (it.end.0 - 1, it.last_epoch.0));
                let (offset, leader_epoch) = last.unwrap_or((-1, -1));
                return done(FoundOffset { timestamp: -1, offset, leader_epoch });
            }
            OffsetQuery::EarliestPendingUpload if !replica.config.uses_store() => {
                return done(FoundOffset::NONE);
            }
            OffsetQuery::EarliestPendingUpload => {
                let uploaded = replica.tier().map_or(Offset::ZERO, |it| it.end);
                return done(replica.start_at(uploaded.max(replica.log_start())));
            }
            OffsetQuery::Latest => {
                let offset = latest()?;
                let leader_epoch = replica.next_epoch(offset);
                return done(FoundOffset { timestamp: -1, offset: offset.0, leader_epoch });
            }
            OffsetQuery::Timestamp(time) => RecordTime::Since(time),
            OffsetQuery::MaxTimestamp => RecordTime::Largest,
        };
        let (upper, removals) = (latest()?, replica.log.removals());
        self.continue_search(
            Search { wanted, upper, removals, progress: Progress::At(Offset::ZERO) },
            replica,
        )
    }

    fn continue_search(&mut self, search: Search, replica: &Replica) -> Result<OffsetStep, FetchRefusal> {
        let record = match search.progress {
            Progress::At(at) => match replica.log.time_search(search.wanted, at)? {
                Some(plan) => {
                    self.search = Some(search);
                    return Ok(Step::Scan(plan));
                }
                None => None,
            },
            Progress::Ended(record) => record?,
        };
        let record = record.filter(|it| (replica.log_start()..search.upper).contains(&it.offset));
        let found = record.map_or(FoundOffset::NONE, |it| FoundOffset {
            timestamp: it.timestamp,
            offset: it.offset.0,
            leader_epoch: replica.epoch_of(it.offset),
        });
        Ok(Step::Done(Ok(found)))
    }
}

impl Read for OffsetRead {
    type Output = Result<FoundOffset, FetchRefusal>;
    type Plan = TimeSearch;

    fn plan(&mut self, replica: &mut Replica) -> OffsetStep {
        self.try_plan(replica).unwrap_or_else(|refusal| Step::Done(Err(refusal)))
    }

    fn run(&mut self, plan: TimeSearch) -> Option<Self::Output> {
        self.search.as_mut()?.progress = match (plan.look(), plan.next_segment()) {
            (Ok(None), Some(next)) => Progress::At(next),
            (record, _) => Progress::Ended(record),
        };
        None
    }

    fn closed(&mut self) -> Self::Output {
        Err(FetchRefusal::Closed)
    }
}

impl Replica {
    /// End of the records that a consumer may read. A new leader refuses while its high watermark may be lower than the
    /// one that its predecessor reported (KIP-207).
    pub fn latest_offset(
        &self,
        current_leader_epoch: i32,
        read_committed: bool,
    ) -> Result<Offset, FetchRefusal> {
        self.check_reader(current_leader_epoch)?;
        match self.state.knows_latest_offset() {
            true => Ok(self.readable_end(read_committed)),
            false => Err(FetchRefusal::OffsetNotAvailable),
        }
    }

    fn start_at(&self, start: Offset) -> FoundOffset {
        // An empty log has no epochs yet; its first record will get the current one.
        let leader_epoch =
            if start == self.log_end() { self.next_epoch(start) } else { self.epoch_of(start) };
        FoundOffset { timestamp: -1, offset: start.0, leader_epoch }
    }

    /// The epoch for a consumer that begins at the end. No batch of a mirrored partition has its leader epoch.
    fn next_epoch(&self, end: Offset) -> i32 {
        match self.state.origin() == Origin::Mirrored && !is_on(Bug::ListLeaderEpochOfMirror) {
            true => self.epoch_of(end + -1),
            false => self.leader_epoch().0,
        }
    }

    fn epoch_of(&self, offset: Offset) -> i32 {
        self.log.epochs().epoch_of(offset).map_or(-1, |epoch| epoch.0)
    }
}
