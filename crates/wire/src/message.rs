//! The traits that every generated message implements.

use crate::{ApiKey, DecodeError, EncodeError, Reader, Writer};

/// A request, a response, or another versioned value (such as a subscription inside JoinGroup).
pub trait Message: Sized {
    /// Reads one message of `version`. Fields that the version lacks keep Kafka's defaults,
    /// unknown tagged fields are skipped, bytes after the message are left in the reader.
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Writes the message as `version` has it.
    ///
    /// Fields that the version lacks are left out, whatever they hold. `None` in a field that
    /// this version does not let be null is written as the empty string, array or struct.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

/// A request, with the type of its response.
pub trait Request: Message {
    /// The API it belongs to.
    const KEY: ApiKey;
    /// The answer, always of the request's version.
    type Response: Response;
}

/// The answer to a request.
pub trait Response: Message {
    /// The API it belongs to.
    const KEY: ApiKey;

    /// Tells the client how long to wait before its next request (KIP-219). Some responses have no field for it.
    fn throttle(&mut self, _ms: i32) {}

    /// How long the client must wait, in milliseconds.
    fn throttle_time(&self) -> i32 {
        0
    }

    /// Calls `each` with every error code in it that is not 0: its own, and those of topics, partitions or groups.
    fn errors(&self, _each: fn(ApiKey, i16)) {}
}

/// The body of a message or of a struct inside one; the version is already checked.
pub(crate) trait Struct: Sized {
    /// The minimum size of one value in any version. It bounds what an array may allocate.
    const MIN_SIZE: usize;

    fn get(r: &mut Reader, v: i16) -> Result<Self, DecodeError>;

    fn put(&self, w: &mut Writer, v: i16);
}
