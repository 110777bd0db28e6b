//! The balancer on small simulated clusters; `examples/compare.rs` runs large ones.
//!
//! Every round of every test checks that no partition loses its leader, its minimum of in-sync replicas or a replica.

mod causes;
mod cluster;
mod comparison;
mod restraint;
mod rivals;
