//! Messages of every API and version: those of real clients, random ones and hostile ones.

mod common;
mod fuzz_seeds;
mod golden;
mod hostile;
mod layout;
mod oracle;
mod round_trip;
