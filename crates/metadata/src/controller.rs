//! The record of a node that votes on metadata and hosts no partitions.

use milena_wire::Uuid;

use crate::BrokerId;

/// A node with `process.roles=controller`. A node that is also a broker is registered only as a [`crate::Broker`].
///
/// Clients do not see it. The registration shows which voters cannot coordinate groups, and its directory id reveals a
/// voter that has lost its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DedicatedController {
    /// Node id, unique among brokers and controllers.
    pub id: BrokerId,
    /// Id of its data directory.
    pub directory: Uuid,
    /// Where other nodes reach it, as host:port.
    pub peer_address: String,
}
