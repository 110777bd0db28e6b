//! One replica of a partition: appends, replication, truncation, reads and changes of role. The broker and the simulator
//! both run this code.
//!
//! `milena-partition` decides and `milena-log` stores; [`Replica`] connects them. It has no lock, clock or runtime: its
//! owner passes the time with each call, and files are reached through the log's `FileSystem`. Slow work is handed to
//! the owner, which does it without holding the replica: validating a batch ([`Admitted`]), reading ([`Read`]) and
//! flushing.

mod acks;
mod append;
mod cleaning;
mod copy;
mod damage;
mod flush;
mod follower;
mod from_metadata;
mod leader;
mod local_retention;
mod markers;
mod messages;
mod open;
mod promotion;
mod read;
mod recall;
mod recent;
mod refusal;
mod replica;
mod retention;
mod reused_epochs;
mod roles;
#[cfg(test)]
mod tests;
mod tier;
mod truncation;
mod validate;

pub use acks::{Acks, WaitingAcks};
pub use append::{Appended, RETRY_WINDOW_MS};
pub use cleaning::CleaningLimits;
pub use copy::{CopyPermits, CopyStep, SourcePosition, SourceResponse};
pub use damage::RepairRead;
pub use follower::FollowStep;
pub use from_metadata::{leadership, lives, origin};
pub use leader::{Follower, PositionResult};
pub use markers::MarkerRefusal;
pub use messages::{Outcome, Position, Refusal, Response};
pub use open::{Checkpointed, RecoveredLog, keep_tier, kept, log_config, owner_of, step_while_open};
pub use promotion::AbortedCopy;
pub use read::{
    FetchFrom, FetchRead, FetchRefusal, Fetched, FollowerRead, FoundOffset, HeaderRead, OffsetQuery,
    OffsetRead, Read, Step, TimeRead,
};
pub use recent::RecentMemory;
pub use refusal::ProduceRefusal;
pub use replica::{Now, Replica};
pub use retention::DeleteRefusal;
pub use tier::{RemoteRange, TierEnd};
pub use validate::{Admitted, ValidBatch};
