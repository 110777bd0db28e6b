//! The seeds that every build runs, and the mistakes that the simulator must notice.

mod bugs;
mod groups;
mod handling;
mod levels;
mod liveness;
mod mirrors;
mod noticing;
mod schemas;
mod seeds;
mod tiers;
mod transactions;
mod zones;
