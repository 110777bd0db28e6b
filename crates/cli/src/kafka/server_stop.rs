//! `kafka-server-stop`: SIGTERM to the brokers of this machine that run this program.

use std::process::ExitCode;

use milena_kafka_tools::common::java;
use milena_tool_common::output::complain;
use milena_tool_common::platform;
use rustix::process::{Pid, Signal, kill_process};

use super::broker_process::BrokerProcess;

const USAGE: &str = "Usage: kafka-server-stop [--process-role=value] [--node-id=value]";

pub fn main(arguments: &[String]) -> ExitCode {
    let Some(wanted) = BrokerFilter::parse(arguments) else {
        complain!("{USAGE}");
        return ExitCode::FAILURE;
    };
    if !platform::IS_LINUX {
        complain!(
            "error: brokers can be found on Linux only: press Ctrl-C in the broker's terminal, or send it SIGTERM"
        );
        return ExitCode::FAILURE;
    }
    let running: Vec<_> = BrokerProcess::all().filter(|broker| wanted.includes(broker)).collect();
    if running.is_empty() {
        complain!("No kafka server to stop");
        return ExitCode::FAILURE;
    }
    let mut code = ExitCode::SUCCESS;
    for process in running.iter().filter_map(|broker| Pid::from_raw(broker.pid.try_into().ok()?)) {
        if let Err(error) = kill_process(process, Signal::TERM) {
            complain!("error: process {}: {error}", process.as_raw_nonzero());
            code = ExitCode::FAILURE;
        }
    }
    code
}

/// The brokers to stop; all, if no flag is given.
#[derive(Debug, Default, PartialEq, Eq)]
struct BrokerFilter {
    role: Option<String>,
    node_id: Option<String>,
}

impl BrokerFilter {
    fn parse(arguments: &[String]) -> Option<Self> {
        let mut wanted = BrokerFilter::default();
        for argument in arguments {
            let (name, value) = argument.split_once('=')?;
            match name {
                "--process-role" => wanted.role = Some(value.to_owned()),
                "--node-id" => wanted.node_id = Some(value.to_owned()),
                _ => return None,
            }
        }
        Some(wanted)
    }

    fn includes(&self, broker: &BrokerProcess) -> bool {
        if *self == BrokerFilter::default() {
            return true;
        }
        let file =
            broker.flags.config.as_ref().and_then(|file| java::read_properties(&file.to_string_lossy()).ok());
        let Some(settings) = file else { return false };
        let is = |names: &[&str], wanted: &str| {
            names.iter().find_map(|name| settings.get(*name)).is_some_and(|value| value == wanted)
        };
        // A node's id is looked at first, as Kafka's script does.
        match (&self.node_id, &self.role) {
            (Some(id), _) => is(&["node.id", "broker.id"], id),
            (None, Some(role)) => is(&["process.roles"], role),
            (None, None) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_is_found_by_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.properties");
        std::fs::write(&file, "process.roles=broker,controller\nnode.id=3\n").unwrap();
        let mut broker = BrokerProcess::default();
        broker.flags.config = Some(file);
        let wanted = |line: &str| BrokerFilter::parse(&[line.to_owned()]).unwrap();
        assert!(wanted("--node-id=3").includes(&broker));
        assert!(!wanted("--node-id=4").includes(&broker));
        assert!(wanted("--process-role=broker,controller").includes(&broker));
        assert!(!wanted("--process-role=broker").includes(&broker));
        assert_eq!(BrokerFilter::parse(&["--bogus=1".to_owned()]), None);
    }
}
