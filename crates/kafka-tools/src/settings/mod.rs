//! `kafka-configs`: settings, quotas and users.

mod config_changes;
mod config_entity;
pub mod configs;
mod quota_configs;
mod user_configs;
