//! The state of the disk under a data directory, shared by all writers: stalls, free space and failures.
//!
//! Partition logs and the Raft log write to the same device. Both tell a [`Health`] when
//! they begin and end an operation; a [`watch`] on a thread that never touches the disk concludes from that whether
//! the device has stopped answering. What a broker does about it is not known here.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod anchor;
mod ballast;
mod device;
mod health;
mod page_cache;
mod platform;
mod slowness;
mod space;
mod stall;
mod watch;
mod write_faults;

pub use device::Device;
pub use health::{Health, Kind, Operation, Seen};
pub use page_cache::{boot_id, mount_id};
pub use platform::{SECTOR, open_direct};
pub use space::{Margins, SpaceKeeper, SpaceLevel, SpaceWatch, Volume};
pub use watch::{Limits, Stillness, Watch, watch};
pub use write_faults::WriteFaults;

/// Longest time for which records and Raft state stay set aside. They may hold data that was erased since.
pub const ASIDE_MS: i64 = 7 * 86_400_000;
