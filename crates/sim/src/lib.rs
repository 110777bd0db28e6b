//! A whole cluster on one thread, from one seed.
//!
//! The product's own code runs in it: `replica` and `log` for the replicas, `metadata` for the controller. What
//! surrounds them is simulated: network, clocks, file systems, a Raft that is always right, clients. Faults come from a
//! schedule that the seed draws. After every event the oracles check safety. At the end, with all faults healed, they
//! check that the cluster has converged.
//!
//! Transactions have a simulation of their own, [`transactions`], with simpler replication and a rougher network; so have
//! classic groups and their offsets, [`groups`], groups of the consumer protocol, [`consumers`], share groups,
//! [`shares`], [`streams`] groups, clusters of brokers of different releases, [`levels`], [`mirrors`], and
//! failure detection, [`liveness`].
//!
//! A failing seed prints the schedule cut down to the faults that matter; the same seed gives the same run, event for
//! event.

mod cleaner;
mod client;
pub mod consumers;
mod control;
mod damage;
mod disk;
mod exchange;
mod faults;
mod follower;
mod frame;
pub mod groups;
pub mod handling;
mod hosted;
pub mod hunt;
mod incidents;
mod leader;
pub mod levels;
pub mod liveness;
mod message;
pub mod mirrors;
mod network;
mod node;
mod oracle;
pub mod plan;
mod promise;
mod queue;
mod raft;
pub mod random;
mod records;
mod replica_oracle;
pub mod report;
pub mod schemas;
pub mod shares;
mod shrink;
pub mod streams;
pub mod tiers;
pub mod transactions;
mod world;

pub use incidents::Incidents;
pub use oracle::Violation;
pub use plan::{Fault, Plan};
pub use report::Report;
pub use shrink::{fewest, shrink};
pub use world::{Options, run};

/// The settings of a broker in the modes whose replicas are not flushed for each batch.
fn caching_broker() -> milena_config::BrokerConfig {
    let caching = [(milena_config::tables::WRITE_CACHING.to_owned(), "true".to_owned())];
    milena_config::BrokerConfig::new(caching.into()).expect("the setting is valid")
}
