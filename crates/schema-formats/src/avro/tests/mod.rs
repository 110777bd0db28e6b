//! Avro, through the interface of the registry.

mod compatibility;
mod limits;
mod properties;
mod texts;
mod values;

use crate::{Format, Schema, testing};

/// `R(…)` is short for a record `R` with these fields, and `E(…)` for an enum `E` with these symbols.
fn expanded(text: &str) -> String {
    text.replace("R(", "{'type':'record','name':'R','fields':[")
        .replace("E(", "{'type':'enum','name':'E','symbols':[")
        .replace(')', "]}")
}

fn parse(text: &str) -> Result<Box<dyn Schema>, String> {
    testing::parse(Format::Avro, &expanded(text), &[])
}

fn schema(text: &str) -> Box<dyn Schema> {
    parse(text).unwrap()
}
