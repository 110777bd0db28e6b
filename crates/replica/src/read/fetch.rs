//! Reads batches for a consumer or a share group, with the aborted transactions among them.

use bytes::Bytes;
use milena_log::{AbortedIndex, AbortedTransaction, Error, ReadPlan};
use milena_records::{BatchHeader, LeaderEpoch, Offset};

use super::{FetchRefusal, Read, Source, Step};
use crate::{RemoteRange, Replica};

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
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fetched {
    /// Whole batches; the first may begin before the requested offset.
    pub records: Bytes,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// Aborted transactions that overlap the records, by their first offset; only for `read_committed` consumers.
    pub aborted: Vec<AbortedTransaction>,
    /// Set if the client's last epoch ended earlier in this log: the largest common epoch and its end offset.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// Set instead of the records if these are only in tiered storage.
    pub remote: Option<RemoteRange>,
}

impl Fetched {
    /// Whether one of its batches has records for an application: it is not empty, no marker, and not aborted.
    pub fn delivers(&self, header: &BatchHeader) -> bool {
        let includes = |it: &AbortedTransaction| {
            it.producer_id == header.producer_id
                && (it.first_offset..=it.last_offset).contains(&header.base_offset)
        };
        let is_aborted = header.is_transactional() && self.aborted.iter().any(includes);
        header.record_count > 0 && !header.is_control() && !is_aborted
    }
}

/// A read of batches. Offsets between the end of the readable records and the log end are valid and return no records.
#[derive(Debug)]
pub struct FetchRead {
    from: FetchFrom,
    read_committed: bool,
    at_least_one: bool,
    /// Where to read; beyond the requested offset if compaction has left a gap.
    at: Offset,
    /// The count of the log when the batches were planned.
    removals: u64,
    fetched: Fetched,
    stage: Stage,
    source: Source,
}

#[derive(Debug)]
enum Stage {
    Batches,
    /// The batches end at `end`. The search for their aborted transactions continues at `next`.
    Aborted {
        end: Offset,
        next: Option<Offset>,
    },
    Failed(Error),
}

/// See [`Read::Plan`].
#[derive(Debug)]
pub enum FetchPlan {
    /// Batches of one segment.
    Batches(ReadPlan),
    /// The aborted transactions of one segment that begin before this offset.
    Aborted(AbortedIndex, Offset),
}

type FetchStep = Step<Result<Fetched, FetchRefusal>, FetchPlan>;

impl FetchRead {
    /// With `at_least_one` the first batch is returned even if it exceeds `max_bytes`.
    pub fn new(from: FetchFrom, read_committed: bool, at_least_one: bool) -> Self {
        let (at, fetched) = (Offset(from.offset), Fetched::default());
        Self {
            from,
            read_committed,
            at_least_one,
            at,
            removals: 0,
            fetched,
            stage: Stage::Batches,
            source: Source::PageCache,
        }
    }

    fn try_plan(&mut self, replica: &mut Replica) -> Result<FetchStep, FetchRefusal> {
        match std::mem::replace(&mut self.stage, Stage::Batches) {
            // The repair has logged it, and Java's consumer asks again a thousand times a second.
            Stage::Failed(error)
                if error.damaged_segment().is_some_and(|it| replica.suspects.contains(&it)) =>
            {
                Err(FetchRefusal::Storage)
            }
            Stage::Failed(error) => {
                replica.read_failed(&error, self.removals);
                Err(error.into())
            }
            Stage::Aborted { end, next } if replica.log.removals() == self.removals => {
                let index = match next.map(|next| replica.log.aborted_index(next)).transpose() {
                    Err(Error::Damaged { .. }) if !self.has_transactions() => None,
                    index => index?.flatten(),
                };
                match index {
                    Some(index) => Ok(self.source.step(FetchPlan::Aborted(index, end))),
                    None => {
                        self.fetched.aborted.sort_by_key(|transaction| transaction.first_offset);
                        Ok(Step::Done(self.finish()))
                    }
                }
            }
            // After segments have left the log, the batches are read again: they may belong to aborted transactions
            // whose index entries are gone.
            Stage::Aborted { .. } | Stage::Batches => self.plan_batches(replica),
        }
    }

    fn has_transactions(&self) -> bool {
        milena_records::batches(&self.fetched.records).flatten().any(|(it, _)| it.is_transactional())
    }

    fn plan_batches(&mut self, replica: &mut Replica) -> Result<FetchStep, FetchRefusal> {
        let from = &self.from;
        match from.from_follower && !replica.is_leader() {
            true => replica.state.check_epoch(from.current_leader_epoch).map_err(FetchRefusal::Epoch)?,
            false => replica.check_reader(from.current_leader_epoch)?,
        }
        self.fetched = Fetched {
            high_watermark: replica.high_watermark(),
            last_stable_offset: replica.last_stable_offset(),
            log_start: replica.log_start(),
            diverging: replica.divergence(from)?,
            ..Fetched::default()
        };
        if self.fetched.diverging.is_some() {
            return Ok(Step::Done(self.finish()));
        }
        if self.at < replica.log_start() || self.at > replica.log_end() {
            return Err(FetchRefusal::OutOfRange);
        }
        let upper = replica.readable_end(self.read_committed);
        if self.at >= upper || (from.max_bytes == 0 && !self.at_least_one) {
            return Ok(Step::Done(self.finish()));
        }
        if let Some(RemoteRange { pointer, .. }) =
            replica.remote_range().filter(|it| self.at < it.offsets.end)
        {
            self.fetched.remote = Some(RemoteRange { offsets: self.at..upper.min(pointer.end), pointer });
            return Ok(Step::Done(self.finish()));
        }
        self.removals = replica.log.removals();
        if self.source == Source::PageCache
            && let Some((records, end)) =
                replica.read_recent(self.at..upper, from.max_bytes, self.at_least_one)
        {
            return if self.take(records, end) {
                Ok(Step::Done(self.finish()))
            } else {
                self.try_plan(replica)
            };
        }
        let plan = replica.plan_read(self.at, from.max_bytes, upper, self.at_least_one)?;
        Ok(self.source.step(FetchPlan::Batches(plan)))
    }

    /// Returns whether the result is complete.
    fn try_run(&mut self, plan: FetchPlan) -> Result<bool, Error> {
        match plan {
            FetchPlan::Batches(plan) => {
                let beyond = plan.beyond();
                let Some(slice) = self.source.run(plan)? else { return Ok(false) };
                if let Some(next) = beyond.filter(|next| slice.is_gap_up_to(*next)) {
                    self.at = next;
                    return Ok(false);
                }
                Ok(self.take(slice.bytes, slice.next_offset))
            }
            FetchPlan::Aborted(index, end) => {
                let found = &mut self.fetched.aborted;
                let next = self.source.read(|is_cold| match is_cold {
                    true => index.collect(end, found).map(Some),
                    false => index.collect_cached(end, found),
                })?;
                self.stage = Stage::Aborted { end, next: next.unwrap_or(Some(index.position())) };
                Ok(false)
            }
        }
    }

    /// Takes the batches, which end at `end`. Returns whether the result is complete.
    fn take(&mut self, records: Bytes, end: Offset) -> bool {
        self.fetched.records = records;
        self.stage = Stage::Aborted { end, next: Some(Offset(self.from.offset)) };
        !self.read_committed
    }

    fn finish(&mut self) -> Result<Fetched, FetchRefusal> {
        Ok(std::mem::take(&mut self.fetched))
    }
}

impl Read for FetchRead {
    type Output = Result<Fetched, FetchRefusal>;
    type Plan = FetchPlan;

    fn plan(&mut self, replica: &mut Replica) -> FetchStep {
        self.try_plan(replica).unwrap_or_else(|refusal| Step::Done(Err(refusal)))
    }

    fn run(&mut self, plan: FetchPlan) -> Option<Self::Output> {
        match self.try_run(plan) {
            Ok(is_complete) => is_complete.then(|| self.finish()),
            Err(error) => {
                self.stage = Stage::Failed(error);
                None
            }
        }
    }

    fn closed(&mut self) -> Self::Output {
        Err(FetchRefusal::Closed)
    }
}

impl Replica {
    /// The replica among `candidates` from which a consumer at `offset` should read: the in-sync follower with the
    /// highest log end. `None` if this broker is a candidate itself or does not lead (KIP-392). A replica outside the
    /// ISR may have stopped replicating, and its consumers would make no progress.
    pub fn preferred_read_replica(&self, candidates: &[i32], offset: Offset) -> Option<i32> {
        if candidates.contains(&self.broker) {
            return None;
        }
        let in_sync = candidates.iter().filter(|id| self.state.leadership().isr.contains(id));
        let followers = in_sync.filter_map(|id| Some((self.state.follower(*id)?, *id)));
        let ranges = followers.filter_map(|(follower, id)| Some((follower.log_end?, follower.log_start, id)));
        let readable = ranges.filter(|(end, start, _)| (*start..=*end).contains(&offset));
        readable.max_by_key(|(end, _, id)| (*end, -id)).map(|(_, _, id)| id)
    }

    /// Answers OffsetForLeaderEpoch: the largest leader epoch up to `epoch`, and its end offset.
    pub fn end_of_epoch(
        &self,
        epoch: LeaderEpoch,
        current_leader_epoch: i32,
    ) -> Result<Option<(LeaderEpoch, Offset)>, FetchRefusal> {
        self.check_reader(current_leader_epoch)?;
        Ok(self.find_end_of_epoch(epoch))
    }

    /// Where the client's last epoch ends in this log, if that is before the client's position. An epoch that this log
    /// never had is out of range.
    fn divergence(&self, from: &FetchFrom) -> Result<Option<(LeaderEpoch, Offset)>, FetchRefusal> {
        if from.last_fetched_epoch < 0 {
            return Ok(None);
        }
        let asked = LeaderEpoch(from.last_fetched_epoch);
        let (epoch, end) = self.find_end_of_epoch(asked).ok_or(FetchRefusal::OutOfRange)?;
        Ok((epoch < asked || end.0 < from.offset).then_some((epoch, end)))
    }

    fn find_end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        if epoch == self.leader_epoch() {
            return Some((epoch, self.log_end()));
        }
        let uncopied = || self.state.end_of_uncopied_epoch(epoch, self.log.epochs());
        self.log.end_offset_for_epoch(epoch).or_else(uncopied).map(|found| (found.epoch, found.end_offset))
    }
}
