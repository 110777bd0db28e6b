//! Avro, Protobuf and JSON Schema: parses and compares schemas; checks, encodes and decodes values.
//!
//! Records and schemas are hostile input: depth and output are bounded.

mod avro;
mod budget;
mod comparison;
mod decimal;
mod framing;
mod input;
pub mod json;
mod json_schema;
mod protobuf;
mod schema;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
pub mod tree;

pub use avro::AvroSchema;
pub use framing::{Framed, RecordPart, SchemaId, frame_prefix, framed};
pub use protobuf::ProtobufSchema;
pub use schema::{Finding, Form, Format, Invalid, Schema, SchemaSource, Unions};

/// Deepest nesting of a schema or a value.
const MAX_DEPTH: usize = 64;
/// Longest JSON text that is made.
const MAX_JSON_BYTES: usize = 8 << 20;

/// Why a schema or a value cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Undecodable(pub &'static str);

type Result<T = ()> = std::result::Result<T, Undecodable>;

fn check_limits(depth: usize, json: &str) -> Result {
    match () {
        () if depth > MAX_DEPTH => Err(Undecodable("it is nested too deeply")),
        () if json.len() > MAX_JSON_BYTES => Err(Undecodable("it is too long as JSON")),
        () => Ok(()),
    }
}
