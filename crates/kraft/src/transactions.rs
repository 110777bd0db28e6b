//! The topic `__transaction_state`: the state of each transactional id.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_records::BatchHeader;

use crate::batch::{for_each_record, required};
use crate::codec::{Reader, Writer, messages};
use crate::{Entry, Error, Fault};

pub const TOPIC: &str = "__transaction_state";
/// The only type of record.
const TRANSACTION: i16 = 0;

/// The state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub producer_id: i64,
    /// The id before the epochs ran out, or -1.
    pub previous_producer_id: i64,
    /// The id that takes over when this transaction is complete, or -1.
    pub next_producer_id: i64,
    pub producer_epoch: i16,
    /// Goes with `next_producer_id`, or -1.
    pub next_producer_epoch: i16,
    /// Time-out of each transaction.
    pub timeout_ms: i32,
    /// How far the transaction is.
    pub status: Status,
    /// Its partitions by topic.
    pub partitions: Vec<(String, Vec<i32>)>,
    /// Time of the last change, in milliseconds since 1970.
    pub update_time_ms: i64,
    /// When the transaction began, or -1.
    pub start_time_ms: i64,
    /// 2 if the end of each transaction raises the epoch: KIP-890.
    pub client_version: i16,
}

/// How far a transaction is, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// None has begun.
    Empty = 0,
    /// It has partitions and no decision.
    Ongoing = 1,
    /// It commits; markers may be missing.
    PrepareCommit = 2,
    /// It aborts; markers may be missing.
    PrepareAbort = 3,
    /// It committed, and all markers are written.
    CompleteCommit = 4,
    /// It aborted, and all markers are written.
    CompleteAbort = 5,
    /// The transactional id is being removed.
    Dead = 6,
    /// A new producer is about to abort it.
    PrepareEpochFence = 7,
}

impl Status {
    /// Every status.
    pub const ALL: [Self; 8] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
        Self::Dead,
        Self::PrepareEpochFence,
    ];
}

/// Reads one partition of the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionsFold(BTreeMap<String, Transaction>);

impl TransactionsFold {
    /// Takes the next whole batch.
    ///
    /// # Errors
    /// If the batch is damaged or has an unknown record. The fold is of no use afterwards.
    pub fn apply(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), Error> {
        for_each_record(header, batch, |record| {
            let mut key = Reader::new(required(record.key, "key")?);
            let kind: i16 = key.get()?;
            if kind != TRANSACTION || header.is_control() {
                return Err(Fault::UnknownRecord { family: TOPIC, key: kind.into() });
            }
            let id: String = key.whole("TransactionLogKey")?;
            match record.value {
                Some(value) => self.0.insert(id, Transaction::decode(value)?),
                None => self.0.remove(&id),
            };
            Ok(())
        })
    }

    /// The content of the partition by transactional id.
    pub fn finish(self) -> BTreeMap<String, Transaction> {
        self.0
    }
}

impl Transaction {
    /// The record of this state, in the oldest version that holds it. `None` if a string has 32 KiB or more.
    pub fn to_entry(&self, id: &str) -> Option<Entry> {
        let partitions = self.partitions.iter().cloned().map(|(name, partitions)| Topic { name, partitions });
        let value = TransactionLogValue {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            timeout_ms: self.timeout_ms,
            status: self.status as i8,
            partitions: Some(partitions.collect()),
            update_time_ms: self.update_time_ms,
            start_time_ms: self.start_time_ms,
            previous_producer_id: self.previous_producer_id,
            next_producer_id: self.next_producer_id,
            client_version: self.client_version,
            next_producer_epoch: self.next_producer_epoch,
        };
        let tagged =
            (self.previous_producer_id, self.next_producer_id, self.client_version, self.next_producer_epoch);
        let flexible = tagged != (-1, -1, 0, -1);
        let key = Writer::numbered(TRANSACTION, false, &id.to_owned())?;
        Some(Entry { key: Some(key), value: Writer::numbered(flexible.into(), flexible, &value)? })
    }

    fn decode(value: &[u8]) -> Result<Self, Fault> {
        let it: TransactionLogValue = Reader::value(value, "TransactionLogValue", 1, 1)?;
        let status = Status::ALL.into_iter().find(|status| *status as i8 == it.status);
        Ok(Self {
            producer_id: it.producer_id,
            previous_producer_id: it.previous_producer_id,
            next_producer_id: it.next_producer_id,
            producer_epoch: it.producer_epoch,
            next_producer_epoch: it.next_producer_epoch,
            timeout_ms: it.timeout_ms,
            status: status
                .ok_or_else(|| Fault::Damaged(format!("unknown transaction status {}", it.status)))?,
            partitions: it
                .partitions
                .into_iter()
                .flatten()
                .map(|topic| (topic.name, topic.partitions))
                .collect(),
            update_time_ms: it.update_time_ms,
            start_time_ms: it.start_time_ms,
            client_version: it.client_version,
        })
    }
}

messages! {
    struct TransactionLogValue {
        producer_id: i64,
        producer_epoch: i16,
        timeout_ms: i32,
        status: i8,
        partitions: Option<Vec<Topic>>,
        update_time_ms: i64,
        start_time_ms: i64,
    } + tagged {
        0 => previous_producer_id: i64 = -1,
        1 => next_producer_id: i64 = -1,
        2 => client_version: i16,
        3 => next_producer_epoch: i16 = -1,
    }
    struct Topic { name: String, partitions: Vec<i32> }
}
