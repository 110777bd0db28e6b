//! Failure detection, without sockets and clocks: which nodes exchange heartbeats and how often, what a heartbeat
//! says, and which peers are alive.
//!
//! [`Monitor`] is the whole state of one node. Crate `peer` runs it over gRPC, and the simulator over its own network.
//!
//! The number of heartbeats grows with the cluster, not with its square: see [`Pace`]. A broker that does not vote has
//! streams only to the witnesses, and learns the state of the other brokers from the controller.

mod clocks;
mod detector;
#[cfg(test)]
mod detector_tests;
pub mod disk_pause;
mod gaps;
mod heartbeat;
mod leases;
mod monitor;
mod pace;
mod punctuality;
mod relay;
mod round_trip;

pub use clocks::{AgreedClock, CLOCK_TOLERANCE_MS, Clocks};
pub use detector::{Cause, Detector, Evidence, Expectations, Incarnation, Path, PeerState};
pub use heartbeat::{DeathReport, DiskState, Echo, Grant, Heartbeat, HeartbeatBody, LogEnd, Wants};
pub use monitor::{Changes, Health, Leading, Monitor, PeerHealth, PeerStateChange};
pub use pace::{Members, Pace, Paces};
pub use relay::{Observed, Relay, RelayPosition};
