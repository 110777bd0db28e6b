//! Applies one action to several items. Each result is printed, and any failure makes the command fail.

use std::io::Write;

use milena_admin::failure::{Failure, Outcome};
use milena_client::Error;
use milena_tool_common::output;

/// Results so far.
pub struct Each {
    failures: usize,
}

impl Each {
    /// No results yet.
    pub fn new() -> Self {
        Each { failures: 0 }
    }

    /// Prints that an item is done.
    pub fn done(&mut self, message: &str) -> Outcome {
        let mut out = output::stdout();
        writeln!(out, "{message}")?;
        Ok(out.flush()?)
    }

    /// Prints the failure of an item. The command continues with the others.
    pub fn failed(&mut self, failure: Failure) {
        self.failures += 1;
        // The exit code follows from the count, in `outcome`.
        let _ = failure.report();
    }

    /// Tells either.
    pub fn result(&mut self, result: Result<(), Error>, message: &str) -> Outcome {
        match result {
            Ok(()) => self.done(message),
            Err(error) => {
                self.failed(error.into());
                Ok(())
            }
        }
    }

    /// A failure if anything failed.
    pub fn outcome(self) -> Outcome {
        if self.failures == 0 { Ok(()) } else { Err(Failure::Reported) }
    }
}
