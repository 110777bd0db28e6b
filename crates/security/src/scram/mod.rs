//! SCRAM (RFC 5802, RFC 7677) as Kafka implements it: the server can check a password without storing it.

pub(crate) mod client;
mod credential;
mod message;
pub(crate) mod server;

#[cfg(test)]
mod tests;

pub use credential::{
    DEFAULT_ITERATIONS, InvalidIterations, MAX_ITERATIONS, MIN_ITERATIONS, RANDOM_BYTES, ScramCredential,
    ScramHash, random_text,
};
