//! The client against a fake broker.

mod connection;
mod consumer;
mod fake;
mod login;
mod producer;
mod share_consumer;
