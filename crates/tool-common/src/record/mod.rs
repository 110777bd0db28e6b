//! Converts records between topics and text.

pub mod lines;
pub mod reading;
pub mod sending;
pub mod template;

pub use milena_admin::record::*;
