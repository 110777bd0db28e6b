//! What a node takes from its machine: clocks, threads, and the places where they wait.
//!
//! The machine is the real one, unless a simulator has entered a [`Host`] on this thread. Crates `log` and `transport` find
//! files and the network in the same way. `clippy-node.toml` forbids the calls that would bypass all this.

pub mod clock;
pub mod critical;
mod simulation;
pub mod sync_threads;
pub mod thread;
pub mod waiting;

pub use simulation::{Host, Machine, NodeLocal, is_simulated, provided, shortened};
/// A simulated node has a runtime whose clock is paused.
pub use tokio::time::Instant;
