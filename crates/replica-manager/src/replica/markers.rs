//! Appends a coordinator's marker, which ends a producer's transaction in this partition.

use std::sync::Arc;

use milena_partition::{AppendRefusal, Marker, MarkerAddress, MarkerFence, MarkerVerdict};
use milena_records::ControlRecord;
use milena_server_common::clock;
use milena_wire::ErrorCode;

use super::append::{Appended, StorageFault};
use super::{OpenReplica, Replica};

/// Why a marker was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MarkerRefusal {
    /// The replica accepts no writes now.
    #[error(transparent)]
    Replica(#[from] AppendRefusal),
    /// The producer or the coordinator has a newer epoch.
    #[error(transparent)]
    Fenced(#[from] MarkerFence),
    /// The marker was sent to another leader epoch.
    #[error("the marker was sent to another leader epoch")]
    OtherEpoch,
    /// The log cannot be written.
    #[error("the log cannot be written; see the broker's log")]
    Storage,
    /// The partition is being deleted, or the broker shuts down.
    #[error("the partition is being deleted or the broker shuts down")]
    Closed,
}

impl From<StorageFault> for MarkerRefusal {
    fn from(_: StorageFault) -> Self {
        Self::Storage
    }
}

impl MarkerRefusal {
    /// The corresponding error code of Kafka's protocol. The coordinator retries after all of them, except after those
    /// for a fenced epoch.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Replica(AppendRefusal::NotLeader { .. }) | Self::OtherEpoch | Self::Closed => {
                ErrorCode::NotLeaderOrFollower
            }
            Self::Replica(AppendRefusal::NotEnoughReplicas { .. }) => ErrorCode::NotEnoughReplicas,
            Self::Fenced(MarkerFence::ProducerEpoch { .. }) => ErrorCode::InvalidProducerEpoch,
            Self::Fenced(MarkerFence::CoordinatorEpoch { .. }) => ErrorCode::TransactionCoordinatorFenced,
            Self::Storage => ErrorCode::KafkaStorageError,
        }
    }
}

impl Replica {
    /// Appends a marker, always for all in-sync replicas. A marker that is already in the log succeeds without being
    /// written again. It takes effect once it is replicated: await [`Replica::replicated`] unless
    /// [`Appended::replicated`] is true. `address` says which transaction the marker ends; a marker sent to another
    /// leader epoch is refused.
    pub fn append_marker(
        self: &Arc<Self>,
        marker: &Marker,
        address: Option<&MarkerAddress>,
    ) -> Result<Appended, MarkerRefusal> {
        let now = clock::unix_ms();
        let flush_messages = self.config.load().flush_messages();
        let appended = self
            .with(|state| state.append_marker(marker, address, flush_messages, now))
            .ok_or(MarkerRefusal::Closed)??;
        self.after_append(&appended);
        Ok(appended)
    }
}

impl OpenReplica {
    fn append_marker(
        &mut self,
        marker: &Marker,
        address: Option<&MarkerAddress>,
        flush_messages: i64,
        now: i64,
    ) -> Result<Appended, MarkerRefusal> {
        self.replica.check_append(true)?;
        let leader_epoch = self.replica.leadership().leader_epoch;
        if address.is_some_and(|address| address.leader_epoch != leader_epoch) {
            return Err(MarkerRefusal::OtherEpoch);
        }
        let is_late = address.is_some_and(|address| self.producers.is_late(marker, address));
        let verdict = match is_late {
            true => MarkerVerdict::AlreadyWritten,
            false => self.producers.check_marker(marker)?,
        };
        if verdict == MarkerVerdict::AlreadyWritten {
            // If nothing of this transaction was written here, its marker looks like that of the previous transaction,
            // but it must end this one as well. Otherwise a batch that was verified and is still on its way could begin
            // the transaction again.
            if !is_late {
                self.producers.marker_written(marker);
            }
            self.remember_end(marker, address);
            // The offset of the earlier marker is not remembered; it is below the log end.
            return Ok(self.repeated(self.log.log_end(), flush_messages));
        }
        let mut batch = ControlRecord::end_transaction(
            marker.result,
            marker.coordinator_epoch,
            marker.producer_id,
            marker.producer_epoch,
            now,
        );
        batch.stamp(self.log.log_end(), leader_epoch);
        let appended = self.write(batch, flush_messages, now)?;
        self.producers.marker_written(marker);
        self.remember_end(marker, address);
        Ok(appended)
    }

    fn remember_end(&mut self, marker: &Marker, address: Option<&MarkerAddress>) {
        if let Some(address) = address {
            self.producers.ended(marker.producer_id, address);
        }
    }
}
