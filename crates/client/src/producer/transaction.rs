//! Transactions of a producer, in the form that every broker since Kafka 0.11 knows: partitions are added before records
//! are sent to them, and the producer keeps its epoch.

use milena_wire::ErrorCode;
use milena_wire::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use milena_wire::end_txn::EndTxnRequest;

use super::Producer;
use super::sender::Identity;
use crate::{Error, Target};

/// The last version that a client may send (KIP-890).
const ADD: i16 = 3;
/// The last version after which the producer keeps its epoch (KIP-890).
const END: i16 = 4;

/// The transactional id, with its producer id and epoch.
#[derive(Debug)]
pub(super) struct Transactional {
    pub(super) id: String,
    pub(super) identity: Identity,
}

impl Producer {
    /// Begins a transaction that may write to every partition of `topic`.
    ///
    /// # Errors
    /// Also if the producer has no `transactional_id`.
    pub async fn begin_transaction(&self, topic: &str) -> Result<(), Error> {
        let Transactional { id, identity } = self.transactional()?;
        let partitions =
            self.shared.client.topic(topic, true).await?.partitions.iter().map(|it| it.index).collect();
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.as_str().into(),
            v3_and_below_producer_id: identity.id.0,
            v3_and_below_producer_epoch: identity.epoch.0,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.into(), partitions }],
            ..Default::default()
        };
        let client = &self.shared.client;
        let answer = client.send_retrying(Target::Transaction(id), request, ADD, refusal).await?;
        done(refusal(&answer), format!("add {topic} to a transaction of {id}"))
    }

    /// Commits what was sent since [`Producer::begin_transaction`].
    ///
    /// # Errors
    /// Also if one of the records was not acknowledged. The broker aborts the transaction after its time-out.
    pub async fn commit_transaction(&self) -> Result<(), Error> {
        self.flush().await?;
        if self.shared.accumulator.lock().unwrap().needs_producer_id {
            return Err(incomplete());
        }
        let Transactional { id, identity } = self.transactional()?;
        let request = EndTxnRequest {
            transactional_id: id.as_str().into(),
            producer_id: identity.id.0,
            producer_epoch: identity.epoch.0,
            committed: true,
        };
        let client = &self.shared.client;
        let answer = client.send_retrying(Target::Transaction(id), request, END, |it| it.error_code).await?;
        done(answer.error_code, format!("commit a transaction of {id}"))
    }

    fn transactional(&self) -> Result<&Transactional, Error> {
        let without = || {
            let code = ErrorCode::InvalidTxnState.code();
            Error::refused("use transactions", code, Some("the producer has no transactional_id".to_owned()))
        };
        self.shared.transactional.as_ref().ok_or_else(without)
    }
}

pub(super) fn incomplete() -> Error {
    let message = "a record of it was lost, so that it cannot be committed".to_owned();
    Error::refused("go on with the transaction", ErrorCode::TransactionAbortable.code(), Some(message))
}

/// The first non-zero error code.
fn refusal(answer: &AddPartitionsToTxnResponse) -> i16 {
    let partitions = answer.results_by_topic_v3_and_below.iter().flat_map(|it| &it.results_by_partition);
    partitions.map(|it| it.partition_error_code).find(|code| *code != 0).unwrap_or(0)
}

fn done(code: i16, what: String) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(Error::refused(what, code, None)) }
}
