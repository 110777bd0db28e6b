//! Appends a client's batch or a coordinator's marker, and waits until it is flushed and replicated.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use milena_host::Instant;
use milena_partition::{Guard, Marker, MarkerAddress, Replication};
use milena_records::{BatchHeader, Prefixes};
use milena_replica::{Acks, Appended, MarkerRefusal, Now, ProduceRefusal, ValidBatch};
use milena_wire::ErrorCode;
use tokio::sync::oneshot;

use super::{OpenReplica, Replica, State, now};

/// Fewest waiting batches among which those of producers that have given up are searched for.
const SWEEP: usize = 64;

impl Replica {
    /// Appends one batch. It is validated outside the lock. Await [`Replica::settled`] before it is acknowledged.
    pub fn append(
        self: &Arc<Self>,
        batch: Bytes,
        acks: Acks,
        zstd_allowed: bool,
        guard: Option<Guard>,
    ) -> Result<Appended, ProduceRefusal> {
        self.append_valid(self.validate(batch, acks, zstd_allowed, None)?, guard)
    }

    /// The first step of [`Replica::append`].
    pub fn validate(
        &self,
        batch: Bytes,
        acks: Acks,
        zstd_allowed: bool,
        prefixes: Option<&mut Prefixes>,
    ) -> Result<ValidBatch, ProduceRefusal> {
        let now = now();
        let admitted = self.with(|state| state.admit(batch, acks, now)).ok_or(ProduceRefusal::Closed)??;
        admitted.validate_noting(zstd_allowed, prefixes)
    }

    /// Its second step, which must follow without a wait.
    pub fn append_valid(
        self: &Arc<Self>,
        batch: ValidBatch,
        guard: Option<Guard>,
    ) -> Result<Appended, ProduceRefusal> {
        let append = |open: &mut OpenReplica| {
            open.check_hold(&batch)?;
            let (header, now) = (batch.header(), now());
            let will_roll = open.state.log().will_roll(header, header.total_size(), now.unix_ms);
            self.slowly_if(will_roll, || open.state.append(batch, guard, now))
        };
        self.write(append).ok_or(ProduceRefusal::Closed)?
    }

    /// Appends a marker. It takes effect once it is replicated: await [`Replica::settled`].
    pub fn append_marker(
        self: &Arc<Self>,
        marker: &Marker,
        address: Option<&MarkerAddress>,
    ) -> Result<Appended, MarkerRefusal> {
        let append = |open: &mut OpenReplica| {
            if let Some(hold) = &mut open.hold {
                hold.finishing.retain(|it| it.0 != marker.producer_id.0);
            }
            open.state.append_marker(marker, address, now())
        };
        self.write(append).ok_or(MarkerRefusal::Closed)?
    }

    /// See [`milena_replica::Replica::verify`].
    pub fn verify(&self, batch: &BatchHeader, begins_at_zero: bool) -> Option<Guard> {
        self.with(|state| state.verify(batch, begins_at_zero, now()))?
    }

    /// See [`milena_replica::Replica::will_be_retried`].
    pub fn will_be_retried(&self, batch: Option<&BatchHeader>) {
        self.with(|state| state.will_be_retried(batch, now()));
    }

    /// Waits until a batch is flushed and replicated as its `acks` and the topic's `flush.messages` require, at most
    /// until `deadline`.
    pub async fn settled(&self, appended: &Appended, deadline: Instant) -> ErrorCode {
        let code = self.settled_here(appended, deadline).await;
        if code != ErrorCode::NotLeaderOrFollower {
            return code;
        }
        // The log of a deleted topic keeps the batch. After an error, a restore would also bring back the retry.
        let successor = self.successor.lock().await.clone();
        match successor.filter(|it| it.replication_of(appended) != Replication::EpochOver) {
            Some(successor) => {
                successor.request_flush(true);
                Box::pin(successor.settled(appended, deadline)).await
            }
            None => code,
        }
    }

    fn replication_of(&self, appended: &Appended) -> Replication {
        self.with(|it| it.replication_of(appended.leader_epoch, appended.end))
            .unwrap_or(Replication::EpochOver)
    }

    async fn settled_here(&self, appended: &Appended, deadline: Instant) -> ErrorCode {
        if appended.must_flush {
            match self.flushed(appended).await {
                ErrorCode::None => {}
                code => return code,
            }
        }
        if appended.needs_replicas() { self.replicated(appended, deadline).await } else { ErrorCode::None }
    }

    /// Waits until all in-sync replicas have a batch, at most until `deadline`.
    pub(crate) async fn replicated(&self, appended: &Appended, deadline: Instant) -> ErrorCode {
        // Followers confirm the batches of a request together, so mostly only one has to wait.
        if self.replication_of(appended) == Replication::Done {
            return ErrorCode::None;
        }
        let (producer, result) = oneshot::channel();
        self.with_open(|open| {
            if open.acks.len() >= open.sweep_at.max(SWEEP) {
                open.acks.retain(|producer| !producer.is_closed());
                open.sweep_at = 2 * open.acks.len();
            }
            open.acks.push(appended, producer);
            open.settle_acks();
        });
        match tokio::time::timeout_at(deadline, result).await {
            Ok(Ok(code)) => code,
            // The partition was closed.
            Ok(Err(_)) => ErrorCode::NotLeaderOrFollower,
            Err(_) => ErrorCode::RequestTimedOut,
        }
    }

    /// Calls `append` under the lock, and wakes the requests and followers that wait for its batch.
    fn write<E>(
        self: &Arc<Self>,
        append: impl FnOnce(&mut OpenReplica) -> Result<Appended, E>,
    ) -> Option<Result<Appended, E>> {
        let result = self.with_open(|open| append(open).inspect(|_| open.settle_acks()))?;
        if let Ok(appended) = &result {
            self.touched.store(true, Ordering::Relaxed);
            if appended.must_flush {
                self.request_flush(true);
            }
            if appended.replicated {
                self.waiters.wake();
            } else {
                self.waiters.wake_followers();
                self.isr.watch(self);
            }
        }
        Some(result)
    }
}

/// Whether copying these batches into the log is likely to close its active segment.
pub(super) fn will_roll(state: &State, batches: &[u8], now: Now) -> bool {
    BatchHeader::parse(batches).is_ok_and(|first| state.log().will_roll(&first, batches.len(), now.unix_ms))
}
