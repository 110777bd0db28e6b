//! `cub`, with which start scripts made for Confluent's images wait for a cluster.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use milena_client::{Client, ClientOptions};
use milena_tool_common::output::complain;
use milena_tool_common::runtime::block_on;

use crate::common::{java, tool};

/// Between two questions.
const PAUSE: Duration = Duration::from_millis(200);

/// Waits for what containers depend on.
#[derive(Debug, Parser)]
#[command(name = "cub", disable_help_subcommand = true)]
enum Command {
    /// Wait until the cluster has enough brokers.
    KafkaReady {
        /// Brokers to ask first.
        #[arg(
            short,
            long = "bootstrap_broker_list",
            value_name = "HOST:PORT",
            required_unless_present = "config"
        )]
        bootstrap: Option<String>,
        /// Properties file for the client.
        #[arg(short, long, value_name = "FILE")]
        config: Option<String>,
        /// Accepted; there is no ZooKeeper to ask.
        #[arg(short, long = "zookeeper_connect", value_name = "HOST:PORT")]
        zookeeper: Option<String>,
        /// Accepted; the protocol is that of the properties file.
        #[arg(short, long = "security-protocol", value_name = "PROTOCOL")]
        security: Option<String>,
        /// Brokers that there must be.
        #[arg(value_name = "EXPECTED_BROKERS")]
        expected: usize,
        /// The longest wait in seconds.
        #[arg(value_name = "TIMEOUT")]
        timeout: u64,
    },
    /// Return at once: there is no ZooKeeper to wait for.
    ZkReady {
        /// Passed over.
        #[arg(value_name = "HOST:PORT")]
        connect: String,
        /// Passed over.
        #[arg(value_name = "TIMEOUT")]
        timeout: u64,
    },
}

pub fn main(arguments: &[String]) -> ExitCode {
    let (bootstrap, config, expected, timeout) = match tool::parse("cub", arguments) {
        Ok(Command::KafkaReady { bootstrap, config, expected, timeout, .. }) => {
            (bootstrap, config, expected, Duration::from_secs(timeout))
        }
        Ok(Command::ZkReady { .. }) => {
            complain!("there is no ZooKeeper to wait for: brokers keep the metadata themselves");
            return ExitCode::SUCCESS;
        }
        Err(code) => return code,
    };
    let properties = match config.as_deref().map(java::load_properties).transpose() {
        Ok(properties) => properties.unwrap_or_default(),
        Err(exception) => {
            complain!("{exception}");
            return ExitCode::FAILURE;
        }
    };
    let bootstrap = bootstrap.or_else(|| properties.get("bootstrap.servers").cloned()).unwrap_or_default();
    let security = match tool::security(&properties) {
        Ok(security) => security,
        Err(exception) => {
            complain!("{exception}");
            return ExitCode::FAILURE;
        }
    };
    let options = ClientOptions { deadline: timeout, security, ..ClientOptions::default() };
    match block_on(ready(&bootstrap, expected, &options)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(last) => {
            complain!("error: {expected} broker(s) were expected at {bootstrap} within {timeout:?}: {last}");
            ExitCode::FAILURE
        }
    }
}

/// Waits until there are enough brokers. The error says why there were not.
async fn ready(bootstrap: &str, expected: usize, options: &ClientOptions) -> Result<(), String> {
    let (began, timeout) = (Instant::now(), options.deadline);
    loop {
        let last = match Client::connect(&[bootstrap.to_owned()], options.clone()).await {
            Ok(client) => match client.metadata().brokers.len() {
                found if found >= expected => return Ok(()),
                found => format!("{found} are there"),
            },
            Err(error) => error.to_string(),
        };
        if began.elapsed() + PAUSE >= timeout {
            return Err(last);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_start_scripts_are_understood() {
        for line in [
            "cub kafka-ready -b kafka:9092 1 20",
            "cub kafka-ready -c client.properties -s PLAINTEXT 3 60",
            "cub kafka-ready -b kafka:9092 -z zookeeper:2181 1 20",
            "cub zk-ready zookeeper:2181 120",
        ] {
            assert!(Command::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
        assert!(Command::try_parse_from("cub kafka-ready 1 20".split(' ')).is_err());
    }
}
