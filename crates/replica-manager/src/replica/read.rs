//! Runs the reads of a replica: plans under the lock, file access outside it.

use std::sync::Arc;

use milena_records::{LeaderEpoch, Offset};
use milena_replica::{FetchRefusal, Read, RecentMemory, Step};
use milena_server_common::memory_budget::Reservation;
use milena_server_common::task;

use super::Replica;

impl Replica {
    /// Runs a client's read. It completes in its first poll unless it has to wait, and may be dropped at any time.
    pub async fn read<R>(&self, read: R) -> R::Output
    where
        R: Read<Plan: Send, Output: Send> + Send + 'static,
    {
        self.read_waiting(read, false).await
    }

    /// As [`Self::read`]. With `may_queue` it waits for the disk behind other such reads, and has a low priority.
    pub(super) async fn read_waiting<R>(&self, mut read: R, may_queue: bool) -> R::Output
    where
        R: Read<Plan: Send, Output: Send> + Send + 'static,
    {
        loop {
            let output = match self.plan(&mut read) {
                Step::Done(output) => return output,
                Step::Read(plan) => read.run(plan),
                Step::Scan(plan) => {
                    let output;
                    let scan = move || (read.run(plan), read);
                    let scanned = match may_queue {
                        true => self.threads.load_full().readers.run(scan).await,
                        false => task::blocking(scan).await,
                    };
                    (output, read) = match scanned {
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

    /// See [`milena_replica::Replica::keep_recent_in`].
    pub(crate) fn keep_recent_in(&self, memory: &Arc<RecentMemory>) {
        self.with(|state| state.keep_recent_in(Arc::clone(memory)));
    }

    /// See [`milena_replica::Replica::backlog_bytes`].
    pub fn backlog_bytes(&self, offset: i64) -> usize {
        self.with(|state| state.backlog_bytes(Offset(offset)) as usize).unwrap_or(0)
    }

    /// `max.message.bytes`.
    pub fn largest_batch(&self) -> usize {
        self.config.load().max_message_bytes().max(0) as usize
    }

    /// Makes `memory`, which no records use yet, large enough for the batch at `offset`.
    pub async fn reserve_batch(self: &Arc<Self>, offset: i64, memory: &mut Reservation) {
        let backlog = if self.largest_batch() > memory.bytes() { self.backlog_bytes(offset) } else { 0 };
        if backlog > memory.bytes() {
            // Boxed, so that other reads have no memory for it.
            Box::pin(async {
                let header = self.header_at(Offset(offset)).await.ok().flatten();
                if let Some(size) = header.map(|it| it.total_size()).filter(|it| *it > memory.bytes()) {
                    memory.wait_for(size, size, backlog).await;
                }
            })
            .await;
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
