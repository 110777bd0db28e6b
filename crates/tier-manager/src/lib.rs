//! Runs tiered storage on a broker: downloads for consumers, uploads of leaders, backups and restores on the coordinator.
//! Crate `tier` decides. A broker without `milena.tier.store` has no task for any of it.

mod backups;
mod cache;
mod commits;
mod disk_cache;
mod downloads;
mod manager;
mod observed;
mod restore;
mod schemas;
mod status;
mod tier_ends;
mod uploads;
mod verification;

pub use downloads::Downloads;
pub use manager::TierManager;
pub use status::without_store;
pub use verification::open;
