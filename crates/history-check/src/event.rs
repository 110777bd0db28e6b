//! What happened: one event per operation of a client, with the moments at which it began and ended.

use serde::{Deserialize, Serialize};

/// Microseconds since the history began, by one monotonic clock.
pub type Micros = u64;

/// A record's value. No two sends of a history share one.
pub type Value = u64;

/// An operation, or a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum Event {
    /// A record was sent.
    Send(Send),
    /// A transaction ended, or its end was tried.
    Transaction(Transaction),
    /// A consumer was given records of a partition.
    Poll(Poll),
    /// A consumer got a new assignment or position, so its next poll need not continue the previous one.
    Assigned(Assigned),
    /// An offset was committed.
    Commit(Commit),
    /// A client has fetched a committed offset.
    FetchedCommit(FetchedCommit),
    /// A client has fetched the end offset of a partition.
    EndOffset(EndOffset),
    /// A consumer has read a partition up to its end, after all other operations had ended.
    Driven(Driven),
    /// A fault was injected, or healed.
    Fault(Fault),
}

/// One send of a record, from the application's `send` call to its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Send {
    /// When it was handed to the producer.
    pub began: Micros,
    /// When its outcome was known.
    pub ended: Micros,
    pub producer: u32,
    /// Its sequence number among the sends of that producer.
    pub number: u64,
    /// Topic and partition, as in `orders-0`.
    pub partition: String,
    /// What was sent.
    pub value: Value,
    /// The transaction it belongs to, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<u64>,
    /// The result that the producer received.
    pub outcome: Outcome,
}

/// The result that a producer received.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The write was acknowledged.
    Acked {
        /// Its offset; absent if the broker does not know any more (a repeat of an old batch).
        offset: Option<i64>,
        /// The broker that acknowledged it, if the client knows.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        broker: Option<i32>,
    },
    /// The write was refused and will never take effect.
    Refused {
        /// Kafka's error code.
        code: String,
    },
    /// The write may or may not have taken effect.
    Unknown {
        /// The last error that the client received.
        why: String,
    },
}

/// The end of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// When the producer requested its end. No reader of committed records may see it earlier.
    pub began: Micros,
    /// When the answer came.
    pub ended: Micros,
    /// As in [`Send::transaction`].
    pub transaction: u64,
    /// How it ended.
    pub settled: Settled,
}

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Settled {
    /// The coordinator has confirmed the commit.
    Committed,
    /// The coordinator has confirmed the abort, or its producer aborted without ever requesting a commit.
    Aborted,
    /// The producer requested a commit, and the result is unknown.
    Unknown,
}

/// What a consumer may be given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Isolation {
    /// Everything below the high watermark.
    #[default]
    Uncommitted,
    /// Nothing of open or aborted transactions.
    Committed,
}

/// Records that one poll returned of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    /// When the request was sent.
    pub began: Micros,
    /// When the poll returned.
    pub ended: Micros,
    pub consumer: u32,
    /// Topic and partition.
    pub partition: String,
    /// Offsets and values, as they came.
    pub records: Vec<(i64, Value)>,
    /// The consumer's isolation level.
    #[serde(default)]
    pub isolation: Isolation,
}

/// A consumer has a new assignment or position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assigned {
    /// When the consumer learned of it.
    pub at: Micros,
    pub consumer: u32,
    /// The group, generation (or member epoch) and member that gave it the partitions; absent for a consumer that
    /// chose them by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<(String, i32, String)>,
    /// Topics and partitions.
    pub partitions: Vec<String>,
}

/// A commit of one offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// When the request was sent.
    pub began: Micros,
    /// When the answer came.
    pub ended: Micros,
    pub group: String,
    /// Topic and partition.
    pub partition: String,
    /// The committer; the commits of one committer are sent one after the other.
    pub committer: u32,
    /// What was committed.
    pub offset: i64,
    /// The transaction it belongs to, if any. The group's offsets must then be fetched with `require_stable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<u64>,
    /// The result that the committer received; the offset of `Acked` is ignored.
    pub outcome: Outcome,
}

/// An answer to OffsetFetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchedCommit {
    /// When the request was sent.
    pub began: Micros,
    /// When the answer came.
    pub ended: Micros,
    pub group: String,
    /// Topic and partition.
    pub partition: String,
    /// The committed offset; `None` if there is none.
    pub offset: Option<i64>,
}

/// An answer to ListOffsets for the latest offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndOffset {
    /// When the request was sent.
    pub began: Micros,
    /// When the answer came.
    pub ended: Micros,
    /// Topic and partition.
    pub partition: String,
    /// The high watermark, or the last stable offset for readers of committed records.
    pub offset: i64,
    /// Which of the two.
    #[serde(default)]
    pub isolation: Isolation,
}

/// The last read: it is over when the consumer's position has reached the end offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Driven {
    pub at: Micros,
    /// The consumer. It began at the log start offset and read without interruption.
    pub consumer: u32,
    /// Topic and partition.
    pub partition: String,
    /// The end offset, exclusive.
    pub end: i64,
}

/// Something was done to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub at: Micros,
    /// What, for people.
    pub what: String,
}
