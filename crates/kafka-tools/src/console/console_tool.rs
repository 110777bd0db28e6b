//! What `kafka-console-consumer` and `kafka-console-share-consumer` have in common: properties, formatter, limits, end.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, StdoutLock, Write};
use std::process::ExitCode;
use std::time::Duration;

use milena_tool_common::output::{self, complain};
use milena_tool_common::record::Consumed;
use milena_tool_common::record::reading::{Limits, Sink, Stopped};

use super::message_formatter::MessageFormatter;
use crate::common::exception::Exception;
use crate::common::java;
use crate::common::options::{Options, Refusal};
use crate::common::tool::{self, Spec, When};

/// One of the two tools.
pub struct ConsoleTool {
    /// Its flags and help.
    pub spec: &'static Spec,
    /// The class that Apache's tool logs as.
    pub logger: &'static str,
    /// The deprecated name of `--command-config`.
    pub old_config_flag: &'static str,
}

impl ConsoleTool {
    /// Prints an exception as Apache's tool does and says how to exit.
    pub fn throw(&self, exception: &Exception, when: When) -> ExitCode {
        match when {
            When::Parsing => tool::usage(self.spec, exception.message()),
            When::Running => {
                java::log("ERROR", "Unknown error when running consumer: ", self.logger);
                complain!("{exception}");
                ExitCode::FAILURE
            }
        }
    }

    /// Refuses a deprecated flag beside its new name, and warns of it otherwise.
    pub fn check_deprecated(&self, options: &Options) -> Result<(), Refusal> {
        let renamed = [
            ("command-property", "consumer-property"),
            ("command-config", self.old_config_flag),
            ("formatter-property", "property"),
        ];
        if let Some((new, old)) = renamed.iter().find(|(new, old)| options.has(new) && options.has(old)) {
            return Err(Refusal::Usage(format!("Options --{old} and --{new} cannot be specified together.")));
        }
        for (new, old) in renamed.iter().filter(|(_, old)| options.has(old)) {
            writeln!(
                io::stdout(),
                "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
            )?;
        }
        Ok(())
    }

    /// The consumer's properties from file and flags, and the group that they and `--group` agree on.
    pub fn properties(
        &self,
        options: &Options,
    ) -> Result<(BTreeMap<String, String>, Option<String>), Refusal> {
        let old_config_flag = self.old_config_flag;
        let file = match either(options, "command-config", old_config_flag).next() {
            Some(path) => java::load_properties(path)?,
            None => BTreeMap::new(),
        };
        let extra = java::key_values(either(options, "command-property", "consumer-property"));
        let mut groups: Vec<&str> =
            [options.value("group")?, property(&file, "group.id"), property(&extra, "group.id")]
                .into_iter()
                .flatten()
                .collect();
        groups.sort_unstable();
        groups.dedup();
        if groups.len() > 1 {
            let groups: Vec<String> = groups.iter().map(|it| format!("'{it}'")).collect();
            return Err(Refusal::Usage(format!(
                "The group ids provided in different places (directly using '--group', via '--consumer-property', \
                 or via '--{old_config_flag}') do not match. Detected group ids: {}",
                groups.join(", ")
            )));
        }
        let group = groups.first().map(|it| (*it).to_owned());
        let mut properties = file;
        properties.extend(extra);
        Ok((properties, group))
    }

    /// Prints why reading stopped and how many records were read.
    pub fn end(
        &self,
        options: &Options,
        count: u64,
        stopped: Stopped,
        mut printer: Printer,
    ) -> Result<(), Refusal> {
        let outcome = self.conclude(stopped);
        complain!("Processed a total of {count} messages");
        if options.has("enable-systest-events") {
            writeln!(printer.out, "shutdown_complete")?;
            printer.flush()?;
        }
        outcome
    }

    /// Prints the closing lines of Apache's tool. It treats neither a time-out nor a failed read as a failure.
    fn conclude(&self, stopped: Stopped) -> Result<(), Refusal> {
        let exception = match stopped {
            Stopped::Done => return Ok(()),
            Stopped::Signal(number) => return Err(Refusal::Signal(number)),
            Stopped::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                complain!("Unable to write to standard out, closing consumer.");
                return Ok(());
            }
            Stopped::Output(error) => return Err(error.into()),
            Stopped::Idle => "org.apache.kafka.common.errors.TimeoutException".to_owned(),
            Stopped::Failed(error) => Exception::from(error).to_string(),
        };
        java::log("ERROR", "Error processing message, terminating consumer process: ", self.logger);
        complain!("{exception}");
        Ok(())
    }
}

/// What `--max-messages` and `--timeout-ms` say.
pub fn limits(options: &Options) -> Result<Limits, Refusal> {
    Ok(Limits {
        records: options.number::<i64>("max-messages")?.and_then(|count| u64::try_from(count).ok()),
        idle: options
            .number::<i64>("timeout-ms")?
            .and_then(|ms| u64::try_from(ms).ok())
            .map(Duration::from_millis),
        ends: None,
    })
}

/// The value of a property.
pub fn property<'a>(properties: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    properties.get(name).map(String::as_str)
}

/// The printer that the formatter's flags describe.
pub fn formatter(options: &Options) -> Result<Printer, Refusal> {
    let class = options.value("formatter")?.unwrap_or("DefaultMessageFormatter");
    let format = match class.rsplit('.').next() {
        Some("NoOpMessageFormatter") => None,
        Some("DefaultMessageFormatter") => {
            let mut properties = match options.value("formatter-config")? {
                Some(path) => java::load_properties(path)?,
                None => BTreeMap::new(),
            };
            for (flag, name) in
                [("key-deserializer", "key.deserializer"), ("value-deserializer", "value.deserializer")]
            {
                if let Some(class) = options.value(flag)? {
                    properties.insert(name.to_owned(), class.to_owned());
                }
            }
            properties.extend(java::key_values(either(options, "formatter-property", "property")));
            Some(MessageFormatter::new(&properties).map_err(Refusal::Usage)?)
        }
        _ => return Err(Refusal::Usage(class.to_owned())),
    };
    Ok(Printer { format, out: output::stdout() })
}

/// Prints records on standard output.
pub struct Printer {
    format: Option<MessageFormatter>,
    out: BufWriter<StdoutLock<'static>>,
}

impl Sink for Printer {
    fn take(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        match &self.format {
            Some(format) => format.write(&mut self.out, consumed),
            None => Ok(()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Values of an option and of the deprecated one that means the same.
fn either<'a>(options: &'a Options, new: &'a str, old: &'a str) -> impl Iterator<Item = &'a str> {
    options.values(new).chain(options.values(old))
}
