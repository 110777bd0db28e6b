//! The stored form, generated from `proto/txn.proto`.
#![allow(clippy::all)]

include!("generated/milena.txn.v1.rs");
