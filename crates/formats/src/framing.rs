//! How a record names its schema: before the payload, or in a header.

use std::fmt;

use crate::hex;

/// The name of a schema in a registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// Unique only within one context of the registry.
    Number(u32),
    /// Unique everywhere.
    Guid([u8; 16]),
}

impl SchemaId {
    /// The id with which `bytes` begin, and the rest: a zero and four bytes, or a one and a GUID.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes {
            [1, rest @ ..] => rest.split_first_chunk().map(|(guid, rest)| (Self::Guid(*guid), rest)),
            _ => framed(bytes).map(|(id, rest)| (Self::Number(id), rest)),
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => write!(formatter, "{id}"),
            Self::Guid(guid) => {
                formatter.write_str(&[0..4, 4..6, 6..8, 8..10, 10..16].map(|it| hex(&guid[it])).join("-"))
            }
        }
    }
}

/// Schema id and payload of bytes in the framing of schema registries: a zero, then the id in four bytes.
pub fn framed(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (id, payload) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), payload)).filter(|(id, _)| *id > 0)
}
