//! Takes over the directories of a stopped Apache Kafka.
//!
//! An import has two halves. First each node works alone: [`Survey`] reads its directories, and [`tree`] builds a folder
//! of hard links in each. Then the nodes start and found a cluster, and agree by the rules in [`decide`] on whose
//! metadata counts and which replica of each partition leads. Crate `broker` performs those steps.
//!
//! No file that Apache Kafka wrote is ever written to.

pub mod apache;
pub mod decide;
mod error;
mod survey;
pub mod tree;

use milena_reports::words::some_of;

pub use error::Error;
pub use survey::{Depth, Summary, Survey};

/// Receives the name of a step, how many of its partitions are done, and how many there are.
pub type Progress<'a> = &'a mut dyn FnMut(&str, usize, usize);
