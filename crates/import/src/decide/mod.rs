//! The decisions of an import. Nothing here reads a file, a clock or a random source.

pub mod coordination;
pub mod plan;
pub mod report;
pub(crate) mod settings;
pub(crate) mod state;
pub mod steps;
#[cfg(test)]
mod tests;

/// Why a node must not go on with its start. Waiting cannot solve any of these.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "this node's directories are imported, but a node with an empty directory has founded the cluster without them. \
         Stop all nodes, empty that node's directory, run `milena import --undo` on the others, and import every node"
    )]
    FoundedEmpty,
    #[error(
        "the cluster was imported with {0} ACLs, and without an authorizer every client could do everything. Set \
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer (in a container \
         KAFKA_AUTHORIZER_CLASS_NAME), and super.users as before"
    )]
    NoAuthorizer(usize),
    #[error(
        "no imported node has a replica of {0} that was in sync. Run `milena import --undo` on every node, then import \
         all brokers with all their directories, or let Apache Kafka elect leaders first"
    )]
    NoReplica(String),
    #[error("the newest metadata cannot be imported: {}", .0.join("; "))]
    Metadata(Vec<String>),
    #[error(
        "the note {0:?} of the import cannot be read; all nodes must run the same release until it has ended"
    )]
    UnreadableNote(String),
}
