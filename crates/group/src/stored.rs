//! The stored messages, generated from `proto/group.proto`.
#![allow(clippy::all)]

include!("generated/milena.group.v1.rs");
