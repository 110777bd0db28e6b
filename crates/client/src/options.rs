//! The options of a client; every default is Kafka's unless a reason is given.

use std::time::Duration;

use crate::{Error, Security};

/// How a [`Client`](crate::Client) behaves.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Name sent to brokers, for their logs and quotas.
    pub client_id: String,
    /// Encryption and login.
    pub security: Security,
    /// An advertised `host:port`, and the host and port that are used in its place. For a client inside that broker.
    pub own_broker: Option<(String, (String, u16))>,
    /// The longest time that opening a connection may take, until the client is logged in.
    pub connect_timeout: Duration,
    /// The time-out of one response. The connection is closed afterwards, because its responses arrive in order.
    pub request_timeout: Duration,
    /// The longest time that one call may take with all its retries (`default.api.timeout.ms`).
    pub deadline: Duration,
    /// Pause before the second try; it doubles with each further one, up to `retry_backoff_max`.
    pub retry_backoff: Duration,
    /// Longest pause between two tries.
    pub retry_backoff_max: Duration,
    /// Requests that may wait for their answers on one connection.
    pub max_in_flight: usize,
    /// Largest answer that is read, in bytes.
    pub max_response_bytes: usize,
    /// Age at which a topic's metadata is refreshed.
    pub metadata_max_age: Duration,
    /// Called once per address when a broker is unreachable at its advertised address. Its requests are still retried.
    pub on_misadvertised: fn(&Error),
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: "milena".into(),
            security: Security::default(),
            own_broker: None,
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            deadline: Duration::from_secs(60),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            max_in_flight: 64,
            max_response_bytes: 100 << 20,
            metadata_max_age: Duration::from_secs(300),
            on_misadvertised: |_| {},
        }
    }
}
