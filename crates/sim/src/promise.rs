//! A panic in a state machine or an oracle counts as a violated invariant.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs a part of a simulation and returns its panic message, if any. The state stays as the panic left it.
pub(crate) fn broken_promise(part: impl FnOnce()) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(part)).err()?;
    let text = panic.downcast_ref::<String>().cloned();
    Some(text.or_else(|| panic.downcast_ref::<&str>().map(|it| (*it).to_owned())).unwrap_or_default())
}
