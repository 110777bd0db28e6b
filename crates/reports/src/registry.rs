//! The requests of the schema registry. They arrive at its HTTP port, or from Milena's own tools at a Kafka listener.

use serde::{Deserialize, Serialize};

/// Longest body of a request.
pub const MAX_BODY_BYTES: usize = 6 << 20;

/// A request of Confluent's API.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryRequest {
    /// As in HTTP.
    pub method: String,
    /// Path and query, encoded as in HTTP.
    pub target: String,
    /// JSON, or empty.
    pub body: String,
}

/// Its answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryResponse {
    /// As in HTTP.
    pub status: u16,
    /// JSON, or the text of a schema.
    pub body: String,
}

impl RegistryRequest {
    /// A request of its parts.
    pub fn new(method: &str, target: &str, body: &str) -> Self {
        Self { method: method.to_owned(), target: target.to_owned(), body: body.to_owned() }
    }
}
