//! The balancer: decides which replicas and leaderships move, and how fast.
//!
//! One round has four steps. [`History::observe`] takes the metadata and a [`Sample`] of each broker. [`plan`] is a pure
//! function of metadata, history and [`Policy`]. [`Plan::decide`] turns the plan into records for the metadata log, and
//! [`History::remember`] notes what was committed.
//!
//! Every move has a [`MoveCause`](milena_metadata::MoveCause). Without a cause nothing moves, however uneven the cluster
//! is. The history is lost with the controller: its successor finds running moves in the metadata, and waits again for
//! every cause that needs time.
//!
//! Absent on purpose: I/O, clocks, randomness.

mod copy_rate;
mod history;
mod layout;
mod plan;
mod planner;
mod policy;
mod sample;

pub use copy_rate::UNSAMPLED_COPY_RATE;
pub use history::History;
pub use layout::{BrokerState, BrokerSummary};
pub use plan::{Move, Obstacle, Plan, Wait};
pub use planner::{forecast, plan};
pub use policy::Policy;
pub use sample::{ReplicaSample, Sample};
