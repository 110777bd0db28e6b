//! A log whose `log-ends` has any content.
#![no_main]

#[allow(dead_code)]
#[path = "../../tests/log/support.rs"]
mod support;

libfuzzer_sys::fuzz_target!(|input: &[u8]| support::open_with_log_ends(|bytes| *bytes = input.to_vec()));
