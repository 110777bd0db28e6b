//! How a record names its schema: before the payload, or in a header.

use std::fmt;

use crate::input::Payload;
use crate::{Format, Invalid};

/// The name of a schema in a registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    /// Unique only within one context of the registry.
    Number(u32),
    /// Unique everywhere.
    Guid([u8; 16]),
}

impl SchemaId {
    /// The id with which `bytes` begin, and the rest: a zero and four bytes, or a one and a GUID.
    #[inline]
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
            Self::Guid(guid) => formatter
                .write_str(&[0..4, 4..6, 6..8, 8..10, 10..16].map(|it| hex::encode(&guid[it])).join("-")),
        }
    }
}

/// Schema id and payload of bytes in the framing of schema registries: a zero, then the id in four bytes.
#[inline]
pub fn framed(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (id, payload) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), payload)).filter(|(id, _)| *id > 0)
}

/// The key or the value of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordPart {
    Key,
    Value,
}

impl RecordPart {
    /// `key` or `value`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The header that may name its schema.
    #[inline]
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }

    /// The subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }
}

/// A key or value that names its schema.
#[derive(Debug, Clone, Copy)]
pub struct Framed<'a> {
    pub id: SchemaId,
    after_id: &'a [u8],
    /// The payload, if the id is in a header.
    apart: Option<&'a [u8]>,
}

impl<'a> Framed<'a> {
    /// Reads the id from the value of [`RecordPart::header`], or without one from the bytes.
    #[inline]
    pub fn of(header: Option<&'a [u8]>, bytes: &'a [u8]) -> Option<Self> {
        let (id, after_id) = SchemaId::split(header.unwrap_or(bytes))?;
        Some(Self { id, after_id, apart: header.map(|_| bytes) })
    }

    /// The positions of a Protobuf message in its file, and the payload.
    pub fn open(&self, format: Format) -> Result<(Vec<usize>, &'a [u8]), Invalid> {
        let (mut input, mut message) = (Payload(self.after_id), Vec::new());
        if format == Format::Protobuf && !(self.apart.is_some() && self.after_id.is_empty()) {
            let mut next = |most: usize| {
                let number =
                    input.zigzag().ok().and_then(|it| usize::try_from(it).ok()).filter(|it| *it <= most);
                number.ok_or_else(|| Invalid("the position of a message must follow the id".to_owned()))
            };
            for _ in 0..next(crate::MAX_DEPTH)? {
                message.push(next(usize::MAX)?);
            }
        }
        Ok((message, self.apart.unwrap_or(input.0)))
    }
}

/// What serializers write before a payload.
pub fn frame_prefix(id: u32, format: Format, message: &[usize]) -> Vec<u8> {
    let mut bytes = [&[0][..], &id.to_be_bytes()].concat();
    let message = if message == [0] { &[] } else { message };
    for number in [message.len()].iter().chain(message).filter(|_| format == Format::Protobuf) {
        let mut rest = number << 1;
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
    }
    bytes
}
