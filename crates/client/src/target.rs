//! The destination of a request.

/// The broker that a request belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    /// Any broker that can be reached: for metadata and API versions.
    Any,
    /// The controller: topics, configs, ACLs.
    Controller,
    /// The broker with this id.
    Broker(i32),
    /// The coordinator of a consumer group.
    Group(&'a str),
    /// The coordinator of a transactional id.
    Transaction(&'a str),
}
