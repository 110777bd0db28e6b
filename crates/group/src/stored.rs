//! The stored messages, generated from `proto/group.proto`.
#![allow(missing_docs, clippy::all)]

include!("generated/milena.group.v1.rs");
