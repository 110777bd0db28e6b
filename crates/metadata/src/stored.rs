//! Bytes in the log and in the store: the messages of `proto/metadata.proto`.

use bytes::Bytes;
use milena_levels::NotWhole;
use milena_wire::Uuid;
use prost::Message;
use thiserror::Error;

#[allow(clippy::all, unused_qualifications)]
pub(crate) mod proto {
    include!("generated/milena.metadata.v1.rs");
}

/// Bytes that are not a command or a stored record of this release.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The bytes are not a message of the expected kind, or have unknown fields.
    #[error("{0}")]
    Message(#[from] NotWhole),
    /// A part that must be there is missing or out of range.
    #[error("metadata message without a valid {0}")]
    Missing(&'static str),
}

pub(crate) fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(crate) fn uuid(bytes: &[u8]) -> Result<Uuid, DecodeError> {
    Ok(Uuid(bytes.try_into().map_err(|_| DecodeError::Missing("id of 16 bytes"))?))
}

pub(crate) fn text(bytes: &[u8]) -> Result<String, DecodeError> {
    String::from_utf8(bytes.to_vec()).map_err(|_| DecodeError::Missing("UTF-8 name"))
}

pub(crate) fn number<const N: usize>(bytes: &[u8]) -> Result<[u8; N], DecodeError> {
    bytes.try_into().map_err(|_| DecodeError::Missing("number"))
}
