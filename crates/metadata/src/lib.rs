//! The cluster's metadata as a replicated state machine: brokers, topics, partitions, settings, features.
//!
//! A request is decided on an [`Image`] ([`decide`]), which yields [`Record`]s and an answer and changes nothing. The
//! records travel through the quorum as one [`Command`], and [`State::apply`] puts them into the next image, the same
//! on every broker. [`Delta`] tells a broker what is new. A command that was decided on another state does nothing, so
//! a stale decision never takes effect.
//!
//! Absent on purpose: I/O, clocks, randomness of its own, knowledge of which node is the controller.

mod broker;
mod command;
mod controller;
pub mod decide;
mod deleted_epochs;
pub mod deletion;
mod delta;
pub mod election;
mod ids;
mod image;
mod listener_faults;
pub mod mirror;
mod move_cause;
pub mod names;
mod partition;
pub mod records;
mod refusal;
pub mod registry;
mod resource;
mod state;
mod stored;
pub mod tier;
pub mod tier_ownership;

#[cfg(test)]
mod tests;

pub use broker::{Broker, Endpoint};
pub use command::{Command, TooEarly};
pub use controller::DedicatedController;
pub use delta::{Delta, PartitionChanged};
pub use ids::{BrokerEpoch, BrokerId, PartitionEpoch, PublicTopicId};
pub use image::{Image, Topic};
pub use listener_faults::{ListenerFault, ListenerFaultKind};
pub use move_cause::MoveCause;
pub use partition::{LOST_DIRECTORY, Partition};
pub use records::Record;
pub use refusal::Refusal;
pub use resource::Resource;
pub use state::{Outcome, State};
pub use stored::DecodeError;
