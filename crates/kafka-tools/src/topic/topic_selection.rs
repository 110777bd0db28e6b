//! Which topics and partitions the flags of `kafka-topics` select.

use milena_admin::topics::TopicDescription;
use regex::Regex;

use crate::common::exception::Exception;
use crate::common::options::Options;
use crate::common::topic_filter;

/// Flags that describe only the partitions with a fault.
pub const REPORTS: &[&str] = &[
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

/// The topics that the flags select, by name.
pub fn select(options: &Options, all: Vec<TopicDescription>) -> Result<Vec<TopicDescription>, Exception> {
    let filter: Option<Regex> = options.value("topic")?.map(topic_filter::compile).transpose()?;
    let chosen = |topic: &TopicDescription| {
        filter.as_ref().is_none_or(|filter| filter.is_match(&topic.name))
            && !(topic.internal && options.has("exclude-internal"))
    };
    Ok(all.into_iter().filter(chosen).collect())
}

/// As [`select`]; a topic that was asked for by name has to exist unless `--if-exists` is given.
pub fn select_existing(
    options: &Options,
    all: Vec<TopicDescription>,
) -> Result<Vec<TopicDescription>, Exception> {
    let found = select(options, all)?;
    match options.value("topic")? {
        Some(name) if found.is_empty() && !name.is_empty() && !options.has("if-exists") => {
            Err(Exception::illegal_argument(format!("Topic '{name}' does not exist as expected")))
        }
        _ => Ok(found),
    }
}
