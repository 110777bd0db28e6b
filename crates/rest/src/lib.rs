//! Records over HTTP: Milena's own routes, and those of Confluent's REST proxy.
//!
//! Like the console, it is a Kafka client with the login of its caller, so the brokers' ACLs and quotas apply. It runs on
//! one thread of its own, which the first request starts.

mod admission;
mod confluent;
mod cursor;
mod problem;
mod reading;
mod request;
mod routes;
mod sessions;
mod worker;
mod writing;

use milena_admin::failure::Outcome;
use milena_client::ClientOptions;

pub use worker::RestPages;

/// How the cluster is reached.
pub struct RestOptions {
    /// For all callers, in a cluster without protection.
    pub anonymous: Option<Upstream>,
    /// For callers with a password.
    pub by_password: Option<Upstream>,
    /// For callers with a token.
    pub by_token: Option<Upstream>,
    /// Whether ACLs of a user or group name a host. Brokers see this broker's address, so such a user must be on this
    /// machine.
    pub has_acls_by_host: Box<dyn Fn(&str) -> bool + Send + Sync>,
    /// The address under which callers reach this very broker.
    pub advertised_url: Option<String>,
    /// Most streams and consumers.
    pub max_readers: usize,
}

/// Whose proxy version 2 follows where they differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Dialect {
    #[default]
    Confluent,
    /// Records have a `timestamp`, Protobuf's fields their declared names, and `application/json` is the format binary.
    Karapace,
}

/// A listener of this broker.
pub struct Upstream {
    /// As `host:port`.
    pub address: String,
    /// Whether it accepts PLAIN.
    pub allows_plain: bool,
    /// Makes the options of a new client. Certificates may have been renewed since the last call.
    pub client: Box<dyn Fn() -> Outcome<ClientOptions> + Send + Sync>,
}
