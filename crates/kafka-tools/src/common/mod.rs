//! What the tools have in common: options, exceptions, connections, and the formats of Java.

pub mod await_topic;
pub mod exception;
pub mod java;
pub mod options;
pub mod producer_properties;
pub mod tool;
pub mod topic_filter;
