//! Tiered storage: the formats of its objects, and all decisions about uploading, reading, deleting and restoring them.
//! The broker and the simulator both run this code.
//!
//! Objects never change, and no name is used twice. A manifest lists the objects of a partition, and the cluster's
//! metadata points to it. The order is always: objects, manifest, pointer, and only then local files and dropped objects.
//!
//! Functions that need the store are `async` over the traits of [`store`]. They use no runtime and no clock.

pub mod backup;
pub mod claims;
mod excerpt;
pub mod keys;
mod lost;
mod manifest;
mod object;
mod omission;
pub mod owner;
mod part;
mod read;
pub mod restore;
mod round;
mod schedule;
pub mod schemas;
pub mod store;
pub mod successors;
pub mod survey;
#[cfg(test)]
mod tests;

#[allow(clippy::all, unused_qualifications)]
mod stored {
    include!("generated/milena.tier.v1.rs");
}

pub use lost::{lost_offsets, unreadable_offsets};
pub use manifest::{Manifest, tier_end};
pub use part::{Content, Part, PartKind, Parts};
pub use read::{FetchLimits, RemoteBatches, fetch, find, first_time, following};
pub use round::{Leader, Reservation, Round, RoundResult, Sizes};
pub use schedule::{Schedule, Timing, Work, pending_bytes};
pub use store::{Answer, Listing, Store, TierError};
