//! Decisions: from an image and a request to the records that fulfil it. Nothing here changes anything.
//!
//! A caller proposes the records as one [`crate::Command`] that carries the index of the image they were decided on, one
//! command at a time; several requests may be decided in a row by applying each decision's records to a copy of the
//! image ([`Decision::preview`]) before the next.

pub mod acls;
pub mod broker_files;
pub mod broker_lists;
pub mod brokers;
pub mod budgets;
pub mod configs;
pub mod controller_defaults;
pub mod controllers;
pub mod coordination;
pub mod default_minimum;
pub mod delegation_tokens;
pub mod deletions;
pub mod directories;
pub mod downtime;
pub mod elect;
pub mod features;
pub mod floor;
pub mod founding;
pub mod isr;
pub mod longest_log;
pub mod lost_ends;
pub mod mirrors;
pub mod moves;
pub mod omitted;
pub mod partitions;
pub mod placement;
pub mod protection;
pub mod quotas;
pub mod reassign;
pub mod recovery;
pub mod registry;
pub mod replacements;
mod safe_default;
mod successors;
pub mod tier_loss;
pub mod tier_ownership;
pub mod tiers;
pub mod topics;
pub mod upgrade;
pub mod upkeep;
pub mod users;

use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use crate::records::PartitionSet;
use crate::{Image, Partition, PartitionEpoch, Record};

/// The records to propose, and the answer to give once they are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision<T> {
    /// The changes; none if there is nothing to do, and then the answer can be sent at once.
    pub records: Vec<Record>,
    pub answer: T,
}

impl<T> Decision<T> {
    /// An answer that needs no change.
    pub fn unchanged(answer: T) -> Self {
        Self { records: Vec::new(), answer }
    }

    /// The image after this decision is applied. The next request of the same command is decided on it. Its
    /// [`Image::index`] is still the one that the command must carry.
    pub fn preview(&self, image: &Image) -> Image {
        image.with(image.index(), &self.records)
    }
}

/// Source of randomness: returns 64 random bits at each call.
///
/// Topic ids must be unique over all time, so in production it is the system's generator.
pub type Random<'a> = &'a mut dyn FnMut() -> u64;

/// The present leader in a later epoch.
fn in_epoch(topic: Uuid, index: i32, partition: &Partition, leader_epoch: LeaderEpoch) -> Record {
    let partition_epoch = PartitionEpoch(partition.partition_epoch.0 + 1);
    PartitionSet { topic, index, partition: Partition { leader_epoch, partition_epoch, ..partition.clone() } }
        .into()
}
