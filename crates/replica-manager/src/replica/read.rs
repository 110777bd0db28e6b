//! Runs the reads of a replica: plans under the lock, file access outside it.

use milena_records::{LeaderEpoch, Offset};
use milena_replica::{FetchRefusal, Read, Step};
use milena_server_common::task;

use super::Replica;

impl Replica {
    /// Runs a client's read. It completes in its first poll unless it has to wait, and may be dropped at any time.
    pub async fn read<R>(&self, mut read: R) -> R::Output
    where
        R: Read<Plan: Send, Output: Send> + Send + 'static,
    {
        loop {
            let output = match self.plan(&mut read) {
                Step::Done(output) => return output,
                Step::Read(plan) => read.run(plan),
                Step::Scan(plan) => {
                    let output;
                    (output, read) = match task::blocking(move || (read.run(plan), read)).await {
                        Some(scanned) => scanned,
                        // The runtime is shutting down.
                        None => std::future::pending().await,
                    };
                    output
                }
            };
            if let Some(output) = output {
                return output;
            }
        }
    }

    /// Runs a read as far as the page cache serves it. After `None`, [`Replica::read`] completes it.
    pub(crate) fn read_cached<R: Read>(&self, read: &mut R) -> Option<R::Output> {
        loop {
            match self.plan(read) {
                Step::Done(output) => return Some(output),
                Step::Scan(_) => return None,
                Step::Read(plan) => {
                    if let Some(output) = read.run(plan) {
                        return Some(output);
                    }
                }
            }
        }
    }

    /// Runs a read of this broker's own files on the calling thread.
    pub fn read_local<R: Read>(&self, mut read: R) -> R::Output {
        loop {
            let output = match self.plan(&mut read) {
                Step::Done(output) => return output,
                Step::Read(plan) | Step::Scan(plan) => read.run(plan),
            };
            if let Some(output) = output {
                return output;
            }
        }
    }

    /// See [`milena_replica::Replica::latest_offset`].
    pub fn latest_offset(&self, current_leader_epoch: i32) -> Result<Offset, FetchRefusal> {
        self.with(|state| state.latest_offset(current_leader_epoch, false)).ok_or(FetchRefusal::Closed)?
    }

    /// See [`milena_replica::Replica::preferred_read_replica`].
    pub fn preferred_read_replica(&self, candidates: &[i32], offset: i64) -> Option<i32> {
        self.with(|state| state.preferred_read_replica(candidates, Offset(offset)))?
    }

    /// See [`milena_replica::Replica::end_of_epoch`].
    pub fn end_of_epoch(
        &self,
        epoch: i32,
        current_leader_epoch: i32,
    ) -> Result<Option<(LeaderEpoch, Offset)>, FetchRefusal> {
        self.with(|state| state.end_of_epoch(LeaderEpoch(epoch), current_leader_epoch))
            .ok_or(FetchRefusal::Closed)?
    }

    fn plan<R: Read>(&self, read: &mut R) -> Step<R::Output, R::Plan> {
        self.with(|state| read.plan(state)).unwrap_or_else(|| Step::Done(read.closed()))
    }
}
