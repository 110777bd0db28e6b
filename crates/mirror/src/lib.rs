//! Decisions of a mirror: what a leader may do, how far a copy lags, when topics are promoted, and how fast it is
//! read. No I/O and no clock: the time arrives with each call, in milliseconds.
//!
//! Crate `metadata` decides about topics and states, crate `replica` about batches, and crate `group` about offsets.

mod client;
mod comparison;
mod lag;
mod leader;
mod log_start;
mod promotion;
mod providers;
mod quiet;
mod rate;

pub use client::{check_client_settings, is_client_setting};
pub use comparison::Comparison;
pub use lag::Lag;
pub use leader::{MirrorLeader, StepOutcome};
pub use log_start::HeldStart;
pub use promotion::{CopyState, Ends, Next, Promotion, Report, Task};
pub use providers::{is_provider_topic, provider_topics};
pub use quiet::QuietWatch;
pub use rate::{FetchSize, RateLimit};
