//! Asks the transaction coordinator about a transaction that writes to a partition for the first time (KIP-890): the
//! coordinator adds the partition to the transaction, or for older producers only verifies it.
//!
//! The coordinator is the leader of the Raft group `coordination`. While that changes, the request is repeated for a
//! short time: clients wait longer after an error than an election takes.

use std::sync::Arc;
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_peer::Peers;
use milena_peer::transactions::Transactional;
use milena_peer::transactions::message::{EnlistRequest, EnlistResponse, EnlistedPartition, Partition};
use milena_quorum::{GroupHandle, NodeId};
use milena_wire::{ErrorCode, Uuid};
use tokio::time::{Instant, timeout_at};

/// Longest time for all attempts together.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for one response; another broker may be the coordinator afterwards.
const ATTEMPT: Duration = Duration::from_secs(1);
/// Pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(5);

/// How long a batch waits for its producer's previous transaction to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retries {
    /// `add.partitions.to.txn.retry.backoff.ms`: pause between attempts.
    pub(crate) pause: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`, at most `request.timeout.ms`: longest time for all attempts
    /// together.
    pub(crate) longest: Duration,
}

impl Retries {
    /// By the broker's settings.
    pub fn of(config: &BrokerConfig) -> Self {
        let longest = config.add_partitions_to_txn_retry_backoff_max_ms().min(config.request_timeout_ms());
        let millis = |ms: i32| Duration::from_millis(ms.max(0) as u64);
        Self { pause: millis(config.add_partitions_to_txn_retry_backoff_ms()), longest: millis(longest) }
    }

    /// Calls `ask` with the deadline, again while the producer's previous transaction has not ended. This concerns only
    /// new clients: for older ones partitions are only verified.
    async fn run<F>(self, mut ask: impl FnMut(Instant) -> F) -> Vec<Result<(), ErrorCode>>
    where
        F: Future<Output = Vec<Result<(), ErrorCode>>>,
    {
        let until = Instant::now() + self.longest;
        loop {
            let answers = ask(until).await;
            let is_concurrent = answers.contains(&Err(ErrorCode::ConcurrentTransactions));
            if !is_concurrent || Instant::now() >= until {
                return answers;
            }
            tokio::time::sleep(self.pause).await;
        }
    }
}

/// Capabilities of the client, by its version of Produce. They decide what the coordinator is asked and which error
/// codes the client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// Adds partitions itself; does not know TRANSACTION_ABORTABLE. Produce before version 11.
    Default,
    /// Adds partitions itself. Produce 11.
    Abortable,
    /// Relies on the partition leader to add partitions, and uses a new epoch for each transaction. Produce 12 and
    /// later.
    EpochBump,
}

impl Support {
    /// The capabilities of a client that uses this version of Produce.
    pub fn of_produce(version: i16) -> Self {
        match version {
            ..=10 => Self::Default,
            11 => Self::Abortable,
            12.. => Self::EpochBump,
        }
    }

    /// Whether partitions are only verified, not added.
    pub fn verifies_only(self) -> bool {
        self != Self::EpochBump
    }

    /// The code for a producer, given the coordinator's `code`. `None` is success.
    ///
    /// A fenced producer gets INVALID_PRODUCER_EPOCH. Temporary errors become NOT_ENOUGH_REPLICAS: all clients retry
    /// it, without refreshing their metadata. Apache Kafka uses the same codes.
    pub(crate) fn producer_code(self, code: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if self == Self::Default => ErrorCode::InvalidTxnState,
            ErrorCode::ConcurrentTransactions if self == Self::EpochBump => code,
            ErrorCode::ConcurrentTransactions
            | ErrorCode::NetworkException
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
            _ => code,
        }
    }
}

/// A partition to which a transaction writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub topic_id: Uuid,
    pub topic: Arc<str>,
    pub index: i32,
}

/// A request to the transaction coordinator.
#[derive(Debug, Clone)]
pub struct VerificationRequest {
    /// From the client's request.
    pub transactional_id: String,
    /// From the batch.
    pub producer_id: i64,
    /// From the batch.
    pub producer_epoch: i16,
    /// Capabilities of the client.
    pub support: Support,
    /// Partitions of one Produce request.
    pub targets: Vec<Target>,
}

/// Sends requests to the coordinator, on this or another broker. Clones share the same connections.
#[derive(Clone)]
pub struct TxnVerifier {
    raft: GroupHandle,
    peers: Option<Peers>,
    local: Arc<dyn Transactional>,
    retries: Retries,
}

impl TxnVerifier {
    /// Calls `local` while this broker leads `raft`, and otherwise its leader through `peers`.
    pub fn new(
        raft: GroupHandle,
        peers: Option<Peers>,
        local: Arc<dyn Transactional>,
        retries: Retries,
    ) -> Self {
        Self { raft, peers, local, retries }
    }

    /// Adds the partitions to the transaction, or verifies that they belong to it. Returns for each, in order, success
    /// or the code for the producer. Takes at most three seconds, and as long as [`Retries`] allow.
    pub async fn verify(&self, verification: &VerificationRequest) -> Vec<Result<(), ErrorCode>> {
        self.retries.run(|until| self.once(verification, until)).await
    }

    /// One request; the coordinator may wait `until` then for the previous transaction.
    async fn once(&self, verification: &VerificationRequest, until: Instant) -> Vec<Result<(), ErrorCode>> {
        let count = verification.targets.len();
        let deadline = Instant::now() + TIMEOUT;
        let mut leader = self.raft.leader();
        let mut last = ErrorCode::CoordinatorNotAvailable;
        while Instant::now() < deadline {
            let elected = timeout_at(deadline, leader.wait_for(|now| now.leader.is_some())).await;
            let Ok(Ok(elected)) = elected.map(|found| found.map(|now| now.leader)) else { break };
            let Some(coordinator) = elected else { continue };
            let moved = leader.wait_for(|now| now.leader.is_some_and(|now| now != coordinator));
            let asked = tokio::select! {
                answer = self.ask(coordinator, request(verification, until)) => answer,
                Ok(_) = moved => continue,
            };
            match asked.filter(|answer| answer.codes.len() == count) {
                Some(answer) => {
                    let codes: Vec<_> = answer.codes.iter().map(|code| error_code(*code)).collect();
                    match codes.iter().find(|code| is_elsewhere(**code)) {
                        Some(code) => last = *code,
                        None => {
                            return codes.into_iter().map(|it| verdict(verification.support, it)).collect();
                        }
                    }
                }
                None => last = ErrorCode::NetworkException,
            }
            tokio::time::sleep(PAUSE).await;
        }
        vec![verdict(verification.support, last); count]
    }

    /// The coordinator's response, if it answers in time.
    async fn ask(&self, coordinator: NodeId, request: EnlistRequest) -> Option<EnlistResponse> {
        if coordinator == self.raft.node_id() {
            return tokio::time::timeout(ATTEMPT, self.local.enlist(request)).await.ok();
        }
        self.peers.as_ref()?.enlist(coordinator, request, ATTEMPT).await.ok()
    }
}

/// Whether to try again, because the coordinator has changed.
fn is_elsewhere(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)
}

fn verdict(support: Support, code: ErrorCode) -> Result<(), ErrorCode> {
    match support.producer_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

/// Converts a code from another broker. A code of a later release becomes UNKNOWN_SERVER_ERROR.
pub(super) fn error_code(code: i32) -> ErrorCode {
    i16::try_from(code).ok().and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError)
}

fn request(verification: &VerificationRequest, until: Instant) -> EnlistRequest {
    let max_wait = until.saturating_duration_since(Instant::now());
    let partitions = verification.targets.iter().map(|target| EnlistedPartition {
        partition: Some(partition(target.topic_id, target.index)),
        topic: target.topic.to_string(),
    });
    EnlistRequest {
        transactional_id: verification.transactional_id.clone(),
        producer_id: verification.producer_id,
        producer_epoch: verification.producer_epoch.into(),
        verify_only: verification.support.verifies_only(),
        partitions: partitions.collect(),
        patience_ms: Some(max_wait.as_millis().try_into().unwrap_or(u32::MAX)),
    }
}

/// Identifies a partition in messages between brokers.
pub(super) fn partition(topic: Uuid, index: i32) -> Partition {
    let id = u128::from_be_bytes(topic.0);
    Partition { topic_high: (id >> 64) as u64, topic_low: id as u64, index, leader_epoch: None }
}

/// The topic id in a message between brokers.
pub(super) fn topic_id(partition: &Partition) -> Uuid {
    let id = u128::from(partition.topic_high) << 64 | u128::from(partition.topic_low);
    Uuid(id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_get_codes_that_they_understand() {
        use ErrorCode as E;
        for (code, default, abortable, epoch_bump) in [
            (E::None, E::None, E::None, E::None),
            (E::ProducerFenced, E::InvalidProducerEpoch, E::InvalidProducerEpoch, E::InvalidProducerEpoch),
            (E::TransactionAbortable, E::InvalidTxnState, E::TransactionAbortable, E::TransactionAbortable),
            (
                E::ConcurrentTransactions,
                E::NotEnoughReplicas,
                E::NotEnoughReplicas,
                E::ConcurrentTransactions,
            ),
            (E::NotCoordinator, E::NotEnoughReplicas, E::NotEnoughReplicas, E::NotEnoughReplicas),
            (E::InvalidTxnState, E::InvalidTxnState, E::InvalidTxnState, E::InvalidTxnState),
            (
                E::InvalidProducerIdMapping,
                E::InvalidProducerIdMapping,
                E::InvalidProducerIdMapping,
                E::InvalidProducerIdMapping,
            ),
        ] {
            for (support, expected) in [
                (Support::Default, default),
                (Support::Abortable, abortable),
                (Support::EpochBump, epoch_bump),
            ] {
                assert_eq!(support.producer_code(code), expected, "{code:?} {support:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_the_transaction_before_as_long_as_it_is_configured_to() {
        let millis = Duration::from_millis;
        let concurrent = vec![Err(ErrorCode::ConcurrentTransactions)];
        // Pause, limit, when the previous transaction ends; number of attempts, and their total time.
        for (pause, longest, over, asked, took) in
            [(20, 100, 50, 4, 60), (20, 100, 500, 6, 100), (30, 100, 500, 5, 120), (20, 0, 50, 1, 0)]
        {
            let retries = Retries { pause: millis(pause), longest: millis(longest) };
            let (began, mut times) = (Instant::now(), 0);
            let answers = retries.run(|until| {
                assert_eq!(until - began, millis(longest));
                times += 1;
                let is_over = began.elapsed() >= millis(over);
                std::future::ready(if is_over { vec![Ok(())] } else { concurrent.clone() })
            });
            let answers = answers.await;
            assert_eq!(answers == concurrent, over > longest, "{pause} {longest} {over}");
            assert_eq!((times, began.elapsed()), (asked, millis(took)), "{pause} {longest} {over}");
        }
    }

    #[test]
    fn topic_ids_survive_the_way() {
        let id = Uuid([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
        assert_eq!(topic_id(&partition(id, 3)), id);
    }
}
