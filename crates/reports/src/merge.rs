//! The steps by which `milena topic restore` moves the records of a *namesake* into a deleted topic. A namesake is a
//! topic that has taken the deleted one's name.
//!
//! A query is [`PREFIX`], a line with a [`MergeQuery`] as JSON, and for an append the batch.

use serde::{Deserialize, Serialize};

/// The first bytes of a query.
pub const PREFIX: &[u8] = b"merge ";
/// The client id of the command. It sees all partitions of a namesake.
pub const CLIENT_ID: &str = "milena-restore";

/// One step for a pair of topics.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MergeQuery {
    /// The id of the deleted topic.
    pub deleted: String,
    pub namesake: String,
    /// The step.
    pub request: MergeRequest,
}

/// What a broker is asked to do.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MergeRequest {
    /// The leader of each partition of the deleted topic, or -1. Fails if the topics could not change places.
    Leaders,
    /// The log start offset and the high watermark of this partition of the deleted topic.
    Bounds(i32),
    /// The batches of such a partition from an offset on, as they are stored.
    Read(i32, i64),
    /// Appends the batch to such a partition. The answer is its base offset.
    Append(i32),
    /// The [`NamesakeClient`]s of this broker.
    Clients,
    /// Shows clients no more partitions than the deleted topic has. The first time it also disconnects the producers, so
    /// that they refresh their metadata, and answers `true`.
    Align,
    /// Refuses writes to the namesake for the rest of the leader epoch. Returns a [`HeldPartition`] for each leadership.
    Hold {
        /// The producers, by id and epoch, that may finish their transactions.
        finishing: Vec<(i64, i16)>,
        /// After this time without a further request, the broker begins the next epoch.
        lease_ms: u64,
    },
    /// Deletes the namesake and restores the topic, if all of these holds are still in force. Answers whether they were.
    /// The numbers are the log start offsets of the deleted topic, for the groups that have no offset there.
    ExchangeWithStarts(Vec<HeldPartition>, Vec<i64>),
}

/// A partition of a namesake that refuses writes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldPartition {
    pub index: i32,
    /// The hold ends with this epoch.
    pub leader_epoch: i32,
    /// It also ends with the leader's process.
    pub broker_epoch: i64,
    /// The log end offset, if all records are replicated and no transaction is open.
    pub end: Option<i64>,
    /// The producers with open transactions, by id and epoch.
    pub open: Vec<(i64, i16)>,
}

/// A connected client that has used a namesake.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamesakeClient {
    pub id: String,
    /// Its address.
    pub host: String,
    /// The name of its library (KIP-511); empty if it gives none.
    pub software: String,
    /// What it has done.
    pub role: ClientRole,
}

/// How a client uses a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientRole {
    /// It fetches.
    Consumer,
    /// It writes without sequence numbers.
    Producer,
    /// It writes with them.
    IdempotentProducer,
}
