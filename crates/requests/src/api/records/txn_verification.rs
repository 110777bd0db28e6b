//! Asks the transaction coordinator about the batches of a Produce request before they are appended (KIP-890).
//!
//! The leader asks at the first batch of a transaction in a partition. For clients of Produce 12 and later the
//! coordinator adds the partition to the transaction; for older ones it verifies that the client has done so. Requests
//! without such a batch are appended at once. `transaction.partition.verification.enable` switches the verification for
//! older clients off.

use std::sync::Arc;

use milena_coordinators::transactions::{Support, Target, TxnVerifier, VerificationRequest};
use milena_partition::Guard;
use milena_records::BatchHeader;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::Replica;
use milena_wire::produce::ProduceRequest;
use milena_wire::{ErrorCode, Records};

use super::produce::topic_ref;

/// The coordinator's answers for the partitions of a request.
pub(crate) struct Guards {
    /// By the positions of topic and partition in the request, ascending.
    by_place: Vec<((usize, usize), Result<Guard, ErrorCode>)>,
    /// For partitions about which the coordinator was not asked.
    otherwise: Guard,
}

impl Guards {
    /// Verification is off: everything may be appended.
    pub(crate) fn waived() -> Self {
        Self { by_place: Vec::new(), otherwise: Guard::WAIVED }
    }

    /// The request had nothing to verify.
    pub(crate) fn unasked() -> Self {
        Self { by_place: Vec::new(), otherwise: Guard::UNASKED }
    }

    /// The guard to append a batch with. An error is the response for its partition.
    pub(crate) fn of(&self, topic: usize, partition: usize) -> Result<Guard, ErrorCode> {
        match self.by_place.binary_search_by_key(&(topic, partition), |(place, _)| *place) {
            Ok(at) => self.by_place[at].1,
            Err(_) => Ok(self.otherwise),
        }
    }
}

/// The producer of a request's transactional batches; `None` if it has none.
///
/// # Errors
/// The code for the whole request: transactional batches need a transactional id, and one producer.
pub(crate) fn transaction(request: &ProduceRequest) -> Result<Option<BatchHeader>, ErrorCode> {
    let batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let mut producer: Option<BatchHeader> = None;
    for header in batches.filter_map(|data| transactional(data.records.as_ref())) {
        let others = |first: &BatchHeader| {
            (first.producer_id, first.producer_epoch) != (header.producer_id, header.producer_epoch)
        };
        if producer.as_ref().is_some_and(others) {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        producer = Some(header);
    }
    match producer {
        Some(_) if request.transactional_id.is_none() => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        producer => Ok(producer),
    }
}

/// The header of a batch that is part of a transaction.
fn transactional(records: Option<&Records>) -> Option<BatchHeader> {
    let bytes = records?.parts().first()?;
    if !milena_records::looks_transactional(bytes) {
        return None;
    }
    BatchHeader::parse(bytes).ok().filter(BatchHeader::is_transactional)
}

/// A request to the coordinator, ready to be sent.
pub(crate) struct Verification {
    verification: VerificationRequest,
    asked: Vec<AskedPartition>,
}

struct AskedPartition {
    place: (usize, usize),
    guard: Guard,
    replica: Arc<Replica>,
    header: BatchHeader,
}

impl Verification {
    /// What `request` has to ask about the transactional batches of `producer`; `None` if nothing. Partitions that
    /// accept no batches now are left out, because another broker leads them or too few replicas are in sync. If that
    /// changes before the coordinator answers, [`Guard::UNASKED`] refuses their batches.
    ///
    /// Asking may add a partition to the transaction, which later writes a marker there. So topics for which `may_write`
    /// is false are left out too.
    pub(crate) fn of(
        partitions: &Partitions,
        request: &ProduceRequest,
        producer: &BatchHeader,
        version: i16,
        may_write: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let support = Support::of_produce(version);
        let (mut asked, mut targets) = (Vec::new(), Vec::new());
        for (topic_place, topic) in request.topic_data.iter().enumerate() {
            let reference = topic_ref(version, topic);
            for (place, data) in topic.partition_data.iter().enumerate() {
                let Some(header) = transactional(data.records.as_ref()) else { continue };
                let Ok(replica) = partitions.find(&reference, data.index) else { continue };
                if !may_write(&replica.topic) {
                    continue;
                }
                let Some(guard) = replica.verify(&header, !support.verifies_only()) else { continue };
                targets.push(Target {
                    topic_id: replica.topic_id,
                    topic: Arc::clone(&replica.topic),
                    index: replica.index,
                });
                asked.push(AskedPartition { place: (topic_place, place), guard, replica, header });
            }
        }
        let verification = VerificationRequest {
            transactional_id: request.transactional_id.as_ref()?.to_string(),
            producer_id: producer.producer_id.0,
            producer_epoch: producer.producer_epoch.0,
            support,
            targets,
        };
        (!asked.is_empty()).then_some(Self { verification, asked })
    }

    /// Sends the request and returns what may be appended.
    pub(crate) async fn ask(self, verifier: &TxnVerifier) -> Guards {
        let answers = verifier.verify(&self.verification).await;
        let granted = self.asked.into_iter().zip(answers).map(|(asked, answer)| {
            if answer == Err(ErrorCode::NotEnoughReplicas) {
                // The client sends this batch again; a later one must not be appended before it.
                asked.replica.will_be_retried(Some(&asked.header));
            }
            (asked.place, answer.map(|()| asked.guard))
        });
        Guards { by_place: granted.collect(), ..Guards::unasked() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_that_was_not_verified_gets_the_guard_that_refuses_transactions() {
        assert_eq!(Guards::unasked().of(0, 1), Ok(Guard::UNASKED));
        assert_eq!(Guards::waived().of(0, 1), Ok(Guard::WAIVED));
    }
}
