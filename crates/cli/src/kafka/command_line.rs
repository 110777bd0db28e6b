//! Finds which of Apache's tools a command line names.

use std::ffi::OsStr;
use std::path::Path;

/// The tool that runs another one by the name of its class.
pub const RUN_CLASS: &str = "kafka-run-class";

/// The name of the called tool: its file name without directory and `.sh`.
pub fn tool_name(called: &OsStr) -> Option<&str> {
    let file = Path::new(called).file_name()?.to_str()?;
    Some(file.strip_suffix(".sh").unwrap_or(file))
}

/// The name of a class without its package, which has changed between releases of Apache Kafka.
pub fn simple_name(class: &str) -> Option<&str> {
    class.rsplit('.').next().filter(|name| !name.is_empty())
}

/// The class that a command line names, and the arguments after it.
pub fn class(arguments: &[String]) -> Option<(&str, &[String])> {
    match arguments {
        // Flags for the Java machine, which is not there.
        [flag, _, rest @ ..] if flag == "-name" => class(rest),
        [flag, rest @ ..] if flag == "-daemon" || flag == "-loggc" => class(rest),
        [name, rest @ ..] => Some((name, rest)),
        [] => None,
    }
}
