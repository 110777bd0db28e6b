//! What `milena`'s commands, Apache's tools and the drills have in common: connecting, reading files, printing.

pub mod connection;
pub mod consent;
pub mod offset_file;
pub mod output;
pub mod outside;
pub mod platform;
pub mod profiles;
pub mod progress;
pub mod readiness;
pub mod record;
pub mod runtime;
pub mod security;
