//! The one table of settings, and everything that follows from it.
//!
//! Each setting is declared once (see [`tables`]) with its name, type, default, bounds, scope and documentation.
//! From the row derive: parsing and validation with the sentences Kafka's tools print ([`Setting::parse`]), the typed
//! views [`TopicConfig`], [`BrokerConfig`] and [`GroupConfig`], the entries of DescribeConfigs ([`describe`]), and
//! `docs/reference/settings.md` ([`docs::render`]).
//!
//! Settings reach a broker in the form Kafka's users know: a `server.properties` file ([`properties`]), container
//! environment variables ([`environment`]), `--set key=value`, and at run time through AlterConfigs ([`load`],
//! [`BrokerConfig::with_dynamic`]).
//!
//! Absent on purpose: files, sockets, the process environment. Their contents arrive as arguments.

pub mod agreement;
mod altered;
mod amounts;
mod bitnami;
mod broker_config;
pub mod budgets;
mod check;
pub mod container;
pub mod describe;
pub mod docs;
pub mod environment;
mod error;
pub mod first_user;
mod foreign_classes;
pub mod host_numbers;
mod http_apis;
mod java_properties;
mod key_files;
pub mod kind;
mod listener_variables;
pub mod listeners;
pub mod load;
mod of_listener;
mod older_names;
pub mod own;
pub mod properties;
pub mod providers;
pub mod quorum;
mod resource_config;
mod roles;
mod schema_rules;
mod setting;
pub mod tables;
pub mod text;
mod tier;
mod topic_config;
pub mod topic_list;

#[cfg(test)]
mod tests;

pub use broker_config::{BrokerConfig, Layer};
pub use check::Check;
pub use error::{Invalid, StartError};
pub use http_apis::HttpApi;
pub use java_properties::JavaProperties;
pub use kind::{ConfigType, Value};
pub use resource_config::{ClientMetricsConfig, GroupConfig, OffsetReset};
pub use roles::Roles;
pub use schema_rules::{NameStrategy, SchemaRules};
pub use setting::{Agreement, Effect, Scope, Setting, Synonym, Unit};
pub use tier::AgeAndSize;
pub use topic_config::{CompressionType, DEFAULT_MIN_ISR, TimestampType, TopicConfig};

/// Overrides of one resource by name, in a stable order. Values are the texts the client sent.
pub type Overrides = std::collections::BTreeMap<String, String>;
