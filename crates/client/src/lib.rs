//! A small Kafka client: the command line, tests, benchmarks and drills speak through it.
//!
//! [`Client`] sends any request of `milena-wire` to the broker it belongs to; [`Producer`], [`Consumer`] and
//! [`ShareConsumer`] are built on it. It is made for people who debug brokers: it sends only what the caller requests,
//! its errors say what to do, and its options bound its memory. Not supported: Kerberos, transactions, the newer group
//! protocol, cooperative rebalancing.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod address;
mod all_brokers;
mod client;
mod connection;
mod consumer;
mod ending;
mod error;
mod link;
mod metadata;
mod options;
mod producer;
mod retry;
mod security;
mod share;
mod target;
mod transport;
mod versions;

pub use client::Client;
pub use consumer::{
    Consumer, ConsumerOptions, Fetched, GroupOptions, OffsetReset, OffsetSpec, TopicMatcher, TopicPartition,
    offset_fetch_code,
};
pub use error::{Error, Served};
pub use metadata::{Broker, Metadata, Partition, Topic};
pub use options::ClientOptions;
pub use producer::{Acks, Delivered, Delivery, Producer, ProducerOptions, ProducerRecord, partition_for_key};
pub use security::{InvalidSecurity, Login, LoginFault, Security, TlsFault};
pub use share::{Acknowledgement, ShareConsumer, ShareOptions};
pub use target::Target;
pub use versions::BrokerVersions;
