//! Runs tiered storage on a broker: downloads for consumers, uploads of leaders, backups and restores on the coordinator.
//! Crate `tier` decides. A broker without `milena.tier.store` has no task for any of it.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod adoption;
mod backup_check;
mod backups;
mod cache;
mod commits;
mod disk_cache;
mod downloads;
mod local_removal;
mod loss;
mod manager;
mod observed;
mod ownership;
mod recall;
mod repair;
mod restore;
mod schemas;
mod status;
mod take_over;
mod tier_ends;
mod uploads;
mod verification;

pub use backup_check::verify_backup;
pub use downloads::Downloads;
pub use manager::TierManager;
pub use milena_tier::TierError;
pub use status::without_store;
pub use verification::open;
