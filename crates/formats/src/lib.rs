//! Makes JSON of Avro and Protobuf, and formats JSON. Records and schemas are hostile input: depth and output are bounded.
//!
//! It only reads, and only with the writer's schema. The libraries for these formats do much more, and are slow to build.

mod avro;
mod decimal;
mod framing;
mod input;
pub mod json;
mod known_files;
mod proto_file;
mod protobuf;
#[cfg(test)]
mod tests;

pub use avro::AvroSchema;
pub use framing::{SchemaId, framed};
pub use protobuf::ProtobufSchema;

/// Deepest nesting of a schema or a value.
const MAX_DEPTH: usize = 64;
/// Longest JSON text that is made.
const MAX_JSON_BYTES: usize = 8 << 20;

/// Why a schema or a value cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Undecodable(pub &'static str);

type Result<T = ()> = std::result::Result<T, Undecodable>;

/// Two hexadecimal digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|it| char::from_digit(it.into(), 16))
        .collect()
}

fn check_limits(depth: usize, json: &str) -> Result {
    match () {
        () if depth > MAX_DEPTH => Err(Undecodable("it is nested too deeply")),
        () if json.len() > MAX_JSON_BYTES => Err(Undecodable("it is too long as JSON")),
        () => Ok(()),
    }
}

/// A name in a namespace. Every type holds a copy of its namespace, so the length is limited.
fn qualified(namespace: &str, name: &str) -> Result<String> {
    match namespace.len() {
        0 => Ok(name.to_owned()),
        1..=1024 => Ok(format!("{namespace}.{name}")),
        _ => Err(Undecodable("a name in the schema is too long")),
    }
}
