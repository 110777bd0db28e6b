//! The segments of a replica that may be damaged. The owner verifies them, and replaces them with the help of other
//! replicas.

use bytes::Bytes;
use milena_log::{Error, ReadPlan, SegmentCheck};
use milena_records::Offset;

use crate::{Now, Read, Replica, Step};

impl Replica {
    /// Whether a segment is suspected of damage. Another replica may have it intact.
    pub fn is_damaged(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// An offset in each suspected segment, ascending.
    pub fn suspects(&self) -> Vec<Offset> {
        self.suspects.iter().copied().collect()
    }

    /// Suspects the segment of `offset`.
    pub fn suspect(&mut self, offset: Offset) {
        self.suspects.insert(offset);
    }

    /// Ends a suspicion: the segment was verified, or is gone.
    pub fn clear_suspect(&mut self, offset: Offset) {
        self.suspects.remove(&offset);
    }

    /// See [`milena_log::Log::begin_summary`]. An uncompacted log of one segment can do without one.
    pub fn begin_summary(&mut self) {
        self.note_replicas();
        if self.config.compacts() || self.log.outline_from(Offset::ZERO).len() > 1 {
            self.log.begin_summary();
        }
    }

    /// See [`milena_log::Log::note_verified`].
    pub fn note_verified(&mut self, check: &SegmentCheck) {
        self.log.note_verified(check);
    }

    /// Closes the segment of `offset` if it is the active one, so that it can be replaced, and prepares its check.
    pub fn begin_repair(&mut self, offset: Offset, now: Now) -> Result<Option<SegmentCheck>, Error> {
        if self.log.outline_from(offset).len() == 1 && self.log.roll(now.unix_ms)? {
            self.rebuild_producers(now)?;
            self.segment_rolled(self.log_end());
        }
        self.log.check_segment(offset)
    }

    /// Handles a failed read that was planned when the log had counted `removals`. If segments have left the log since,
    /// the data may have been overwritten during the read.
    pub(crate) fn read_failed(&mut self, error: &Error, removals: u64) {
        if self.log.removals() == removals {
            self.suspects.extend(error.damaged_segment());
        }
    }
}

/// Reads batches for another replica's repair or comparison, in any role and up to the log end.
#[derive(Debug)]
pub struct RepairRead {
    at: Offset,
    removals: u64,
    error: Option<Error>,
}

impl RepairRead {
    /// Most bytes, unless the first batch alone is larger.
    const BYTES: usize = 1 << 20;

    /// Reads from `offset` on.
    pub fn new(offset: Offset) -> Self {
        Self { at: offset, removals: 0, error: None }
    }
}

impl Read for RepairRead {
    type Output = Result<Bytes, String>;
    type Plan = ReadPlan;

    fn plan(&mut self, replica: &mut Replica) -> Step<Self::Output, ReadPlan> {
        if let Some(error) = self.error.take() {
            replica.read_failed(&error, self.removals);
            return Step::Done(Err(error.to_string()));
        }
        self.removals = replica.log.removals();
        replica
            .log
            .plan_stored(self.at, Self::BYTES)
            .map_or_else(|error| Step::Done(Err(error.to_string())), Step::Scan)
    }

    fn run(&mut self, plan: ReadPlan) -> Option<Self::Output> {
        let beyond = plan.beyond();
        let slice = plan.run().map_err(|error| self.error = Some(error)).ok()?;
        let Some(next) = beyond.filter(|next| slice.is_gap_up_to(*next)) else {
            return Some(Ok(slice.bytes));
        };
        self.at = next;
        None
    }

    fn closed(&mut self) -> Self::Output {
        Err("the replica is closed".to_owned())
    }
}
