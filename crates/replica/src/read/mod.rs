//! Reads of a replica. All have one form, [`Read`]: the replica returns a plan, and the owner runs the plan without
//! holding the replica. The owner may wait in between.

mod fetch;
mod follower;
mod header;
mod offsets;
mod record_time;

use milena_log::{Error, ReadError, ReadPlan, Slice};
use milena_partition::EpochRefusal;
use milena_records::Offset;
use milena_wire::ErrorCode;
use tracing::error;

pub use fetch::{FetchFrom, FetchRead, Fetched};
pub use follower::FollowerRead;
pub use header::HeaderRead;
pub use offsets::{FoundOffset, OffsetQuery, OffsetRead};
pub use record_time::TimeRead;

use crate::Replica;

/// A read in progress. The owner calls [`Read::plan`] and [`Read::run`] in turn until one of them has the result. It may
/// drop the read at any point.
///
/// The replica may change between two calls. Each read checks that what it has read still belongs to the log.
pub trait Read {
    /// The result.
    type Output;
    /// A part of a file to read.
    type Plan;

    /// Looks at the replica; reads no file.
    fn plan(&mut self, replica: &mut Replica) -> Step<Self::Output, Self::Plan>;

    /// Reads the files. `None` means that [`Read::plan`] comes next.
    fn run(&mut self, plan: Self::Plan) -> Option<Self::Output>;

    /// The result if the replica has been closed.
    fn closed(&mut self) -> Self::Output;

    /// Does the whole read at once, for an owner that never waits.
    fn complete(mut self, replica: &mut Replica) -> Self::Output
    where
        Self: Sized,
    {
        loop {
            match self.plan(replica) {
                Step::Done(output) => return output,
                Step::Read(plan) | Step::Scan(plan) => {
                    if let Some(output) = self.run(plan) {
                        return output;
                    }
                }
            }
        }
    }
}

/// The next step of a read.
#[derive(Debug)]
pub enum Step<T, P> {
    /// The result.
    Done(T),
    /// A read of bounded size from a local file, which is expected in the page cache.
    Read(P),
    /// A read from the disk, or a search that decompresses records and may go through a whole segment. It needs a thread
    /// that may block.
    Scan(P),
}

/// Where the batches of a read are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    PageCache,
    Disk,
}

impl Source {
    fn step<T, P>(self, plan: P) -> Step<T, P> {
        match self {
            Self::PageCache => Step::Read(plan),
            Self::Disk => Step::Scan(plan),
        }
    }

    /// `None` if the read must be planned again for another thread: a wait for the disk would hold up all other clients
    /// of this one.
    fn read<T>(&mut self, read: impl FnOnce(bool) -> Result<Option<T>, Error>) -> Result<Option<T>, Error> {
        let found = read(*self == Self::Disk)?;
        if found.is_none() {
            *self = Self::Disk;
        }
        Ok(found)
    }

    fn run(&mut self, plan: ReadPlan) -> Result<Option<Slice>, Error> {
        self.read(|is_cold| if is_cold { plan.run_cold().map(Some) } else { plan.run_cached() })
    }
}

/// Why a client's read was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchRefusal {
    /// Another broker leads, or there is no leader.
    NotLeader {
        /// The leader, or -1.
        leader: i32,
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
            // The range was checked against the log start offset before, so the partition has the offset. A consumer
            // that is told otherwise would skip records.
            ReadError::OutOfRange { .. } => {
                error!(%error, "read failed");
                Self::Storage
            }
            ReadError::Fault(error) => Self::from(error),
        }
    }
}

impl From<Error> for FetchRefusal {
    fn from(error: Error) -> Self {
        error!(%error, "read failed");
        Self::Storage
    }
}

impl Replica {
    /// Checks that this replica leads in the epoch that a client knows; -1 matches every epoch.
    fn check_reader(&self, current_leader_epoch: i32) -> Result<(), FetchRefusal> {
        self.state.check_epoch(current_leader_epoch).map_err(FetchRefusal::Epoch)?;
        if self.state.is_held() || self.state.owes_end() {
            return Err(FetchRefusal::NotLeader { leader: -1, leader_epoch: -1 });
        }
        let (leader, leader_epoch) = (self.state.leadership().leader, self.leader_epoch().0);
        if self.is_leader() { Ok(()) } else { Err(FetchRefusal::NotLeader { leader, leader_epoch }) }
    }

    /// About the bytes that a reader at `offset` has not read.
    pub fn backlog_bytes(&self, offset: Offset) -> u64 {
        if offset < self.local_start() { u64::MAX } else { self.log.estimate_bytes_from(offset) }
    }

    /// End of the records that a consumer may read.
    fn readable_end(&self, read_committed: bool) -> Offset {
        if read_committed { self.last_stable_offset() } else { self.high_watermark() }
    }

    /// Plans a read of batches. A segment whose file is gone is suspected.
    fn plan_read(
        &mut self,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        let plan = self.log.plan_read(from, max_bytes, upper, at_least_one);
        if let Err(ReadError::Fault(error)) = &plan {
            self.read_failed(error, self.log.removals());
        }
        plan
    }
}
