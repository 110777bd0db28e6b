//! Appends a coordinator's marker, which ends a producer's transaction in this partition.

use milena_bug_switches::{Bug, is_on};
use milena_partition::{AppendRefusal, Marker, MarkerAddress, MarkerFence, MarkerVerdict};
use milena_records::{ControlRecord, ProducerEpoch, ProducerId, TransactionResult};
use milena_wire::ErrorCode;
use tracing::warn;

use crate::{Appended, Now, Replica};

/// Why a marker was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MarkerRefusal {
    /// This replica does not lead, or too few replicas are in sync.
    #[error(transparent)]
    Replica(#[from] AppendRefusal),
    /// The producer or the coordinator has a later epoch.
    #[error(transparent)]
    Fenced(#[from] MarkerFence),
    /// The coordinator's metadata is older or newer.
    #[error("the marker was sent to another leader epoch")]
    OtherEpoch,
    /// The log cannot be written; the cause has been logged.
    #[error("the log cannot be written; see the broker's log")]
    Storage,
    /// The owner has closed the replica.
    #[error("the partition is being deleted or the broker shuts down")]
    Closed,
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
            Self::Replica(AppendRefusal::Mirrored) => ErrorCode::PolicyViolation,
            Self::Fenced(MarkerFence::ProducerEpoch { .. }) => ErrorCode::InvalidProducerEpoch,
            Self::Fenced(MarkerFence::CoordinatorEpoch { .. }) => ErrorCode::TransactionCoordinatorFenced,
            Self::Storage => ErrorCode::KafkaStorageError,
        }
    }
}

impl Replica {
    /// Appends a marker, always with `acks=all`: it takes effect once it is replicated. A marker that is already in the
    /// log succeeds without being written again. `address` says which transaction the marker ends; a marker sent to
    /// another leader epoch is refused.
    pub fn append_marker(
        &mut self,
        marker: &Marker,
        address: Option<&MarkerAddress>,
        now: Now,
    ) -> Result<Appended, MarkerRefusal> {
        match self.state.check_append(true) {
            // A coordinator ends a transaction whose batches were all refused.
            Err(AppendRefusal::Mirrored) if address.is_some() => {
                return Ok(self.repeated(self.high_watermark()));
            }
            checked => checked?,
        }
        if address.is_some_and(|address| address.leader_epoch != self.leader_epoch())
            && !is_on(Bug::AcceptLateMarker)
        {
            return Err(MarkerRefusal::OtherEpoch);
        }
        if !self.has_ended_copied_transactions(now) {
            return Err(MarkerRefusal::Storage);
        }
        self.forget_copied(marker.producer_id);
        // The offset of an earlier marker is not remembered; it is below the log end.
        if address.is_some_and(|address| self.producers.is_late(marker, address)) {
            return Ok(self.repeated(self.log_end()));
        }
        let appended = match self.producers.check_marker(marker)? {
            MarkerVerdict::AlreadyWritten if self.followers_have_no_other_tail() => {
                self.repeated(self.log_end())
            }
            MarkerVerdict::AlreadyWritten | MarkerVerdict::Append => {
                // A marker may have the epoch after that of its transaction.
                let epoch = ProducerEpoch(marker.producer_epoch.0.saturating_sub(1));
                if marker.result == TransactionResult::Commit {
                    self.abort_earlier(marker.producer_id, epoch, now).ok_or(MarkerRefusal::Storage)?;
                }
                self.write_marker(marker, now).ok_or(MarkerRefusal::Storage)?
            }
        };
        // If nothing of this transaction was written here, its marker looks like that of the previous transaction, but
        // it must end this one as well. Otherwise a batch that was verified and is still on its way could begin the
        // transaction again.
        self.producers.marker_written(marker);
        if let Some(address) = address {
            self.producers.ended(marker.producer_id, address);
        }
        Ok(appended)
    }

    /// Aborts a transaction whose marker an unclean election, a cut or a restore has removed, before the marker of a later
    /// one can decide it. Its outcome is unknown, and an aborted record must never be served. `None` after an error.
    pub(crate) fn abort_earlier(
        &mut self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        now: Now,
    ) -> Option<()> {
        let Some(abort) = self.producers.abort_before(producer_id, epoch) else { return Some(()) };
        let marker = self.write_marker(&abort, now)?;
        warn!(
            dir = %self.log.dir().display(), producer_id = producer_id.0, offset = %marker.base_offset,
            "aborted a transaction whose marker the log has lost"
        );
        Some(())
    }

    /// Whether a follower that has reached the log end has also dropped what only earlier leaders had. That holds once
    /// this leader has written a batch. Until then a former leader may have records of the marker's transaction, and may
    /// be elected again: the transaction would stay open for ever.
    fn followers_have_no_other_tail(&self) -> bool {
        let has_written = self.log.epochs().epoch_of(self.log_end() + -1) == Some(self.leader_epoch());
        has_written || self.state.leadership().replicas.len() == 1 || is_on(Bug::SkipMarkerOnNewLeader)
    }

    pub(crate) fn write_marker(&mut self, marker: &Marker, now: Now) -> Option<Appended> {
        let Marker { result, coordinator_epoch, producer_id, producer_epoch, .. } = *marker;
        let mut batch = ControlRecord::end_transaction(
            result,
            coordinator_epoch,
            producer_id,
            producer_epoch,
            now.unix_ms,
        );
        batch.stamp(self.log_end(), self.leader_epoch());
        self.write(batch, now)
    }
}
