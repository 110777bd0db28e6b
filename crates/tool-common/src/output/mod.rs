//! What tools print: tables for people, JSON for programs.

mod table;

use std::fmt;
use std::io::{self, BufWriter, StdoutLock, Write};

use clap::ValueEnum;
use milena_admin::failure::Outcome;
use serde::Serialize;

pub use table::{Align, Table};

/// Prints a line on standard error, as `eprintln!` does, but without a panic if it is closed.
#[macro_export]
macro_rules! complain {
    ($($message:tt)*) => { $crate::output::write_error(format_args!($($message)*)) };
}
pub use crate::complain;

/// What [`complain`] does.
pub fn write_error(message: fmt::Arguments<'_>) {
    let _ = writeln!(io::stderr(), "{message}");
}

/// Escapes the control characters in a text that a client chose, so that it cannot control a terminal or begin a line.
pub fn printable(text: &str) -> String {
    text.chars()
        .map(|it| if it.is_control() { it.escape_default().to_string() } else { it.to_string() })
        .collect()
}

/// How a result is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Format {
    /// Aligned columns.
    #[default]
    Table,
    /// One JSON document with a stable schema (docs/cli.md).
    Json,
}

/// Buffered standard output. Every write reports a broken pipe instead of panicking as `println!` does.
pub fn stdout() -> BufWriter<StdoutLock<'static>> {
    BufWriter::with_capacity(64 * 1024, io::stdout().lock())
}

/// Prints `value` as JSON, or as what `table` makes of it.
pub fn print<T: Serialize>(format: Format, value: &T, table: impl FnOnce(&T) -> Vec<Table>) -> Outcome {
    let mut out = stdout();
    match format {
        Format::Json => {
            serde_json::to_writer_pretty(&mut out, value).map_err(io::Error::from)?;
            writeln!(out)?;
        }
        Format::Table => {
            for (at, table) in table(value).iter().enumerate() {
                if at > 0 {
                    writeln!(out)?;
                }
                table.write_to(&mut out)?;
            }
        }
    }
    Ok(out.flush()?)
}

/// Prints one line on standard output, and flushes it.
pub fn say(message: fmt::Arguments<'_>) -> Outcome {
    let mut out = stdout();
    writeln!(out, "{message}")?;
    Ok(out.flush()?)
}
