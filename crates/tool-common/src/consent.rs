//! Asks for the consent to a loss, which `--accept-loss` gives beforehand.

use std::io;

use milena_admin::failure::{Failure, Outcome};

use crate::output::complain;

/// Fails unless standard input says yes. The caller has printed what would be lost, and has changed nothing.
pub fn ask() -> Outcome {
    complain!("type yes to go on:");
    match io::stdin().lines().next() {
        Some(Ok(answer)) if answer.trim().eq_ignore_ascii_case("yes") => Ok(()),
        _ => Err(Failure::new("nothing was changed").hint("answer yes, or give --accept-loss")),
    }
}
