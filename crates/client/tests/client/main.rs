//! The client against a fake broker.
#![allow(clippy::disallowed_methods, reason = "these tests run on the real machine")]

mod connection;
mod consumer;
mod fake;
mod login;
mod producer;
mod share_consumer;
