//! The table of Apache Kafka's tools. The tools that start and stop a broker are here, all others in `kafka-tools`.

pub mod broker_process;
mod command_line;
mod server_start;
mod server_stop;

use std::ffi::{OsStr, OsString};
use std::process::ExitCode;

use milena_kafka_tools::cluster::{
    broker_api_versions, cluster_tool, cub, features, leader_election, log_dirs, metadata_quorum,
    reassign_partitions,
};
use milena_kafka_tools::console::{console_consumer, console_producer, console_share_consumer};
use milena_kafka_tools::disk::storage;
use milena_kafka_tools::group::{consumer_groups, groups, share_groups, streams_groups};
use milena_kafka_tools::security::{acls, delegation_tokens};
use milena_kafka_tools::settings::configs;
use milena_kafka_tools::topic::{delete_records, get_offsets, topics, transactions};
use milena_kafka_tools::{dump_log, perf};
use milena_tool_common::output::complain;

use command_line::RUN_CLASS;

/// One of Apache's tools.
#[derive(Debug, Clone, Copy)]
pub struct Tool {
    name: &'static str,
    /// Apache's class without its package; empty for a script without one.
    class: &'static str,
    main: Main,
}

/// What a tool does here.
#[derive(Debug, Clone, Copy)]
enum Main {
    /// What Apache's does.
    Runs(fn(&[String]) -> ExitCode),
    /// Nothing yet; the sentence says why.
    Absent(&'static str),
}

const fn tool(name: &'static str, class: &'static str, main: fn(&[String]) -> ExitCode) -> Tool {
    Tool { name, class, main: Main::Runs(main) }
}

const fn absent(name: &'static str, class: &'static str, why: &'static str) -> Tool {
    Tool { name, class, main: Main::Absent(why) }
}

const APACHES_WORKS: &str = "Apache Kafka's own works with this broker";

const TOOLS: &[Tool] = &[
    tool("kafka-topics", "TopicCommand", topics::main),
    tool("kafka-console-producer", "ConsoleProducer", console_producer::main),
    tool("kafka-console-consumer", "ConsoleConsumer", console_consumer::main),
    tool("kafka-consumer-groups", "ConsumerGroupCommand", consumer_groups::main),
    tool("kafka-console-share-consumer", "ConsoleShareConsumer", console_share_consumer::main),
    tool("kafka-share-groups", "ShareGroupCommand", share_groups::main),
    tool("kafka-streams-groups", "StreamsGroupCommand", streams_groups::main),
    tool("kafka-configs", "ConfigCommand", configs::main),
    tool("kafka-acls", "AclCommand", acls::main),
    tool("kafka-delegation-tokens", "DelegationTokenCommand", delegation_tokens::main),
    tool("kafka-get-offsets", "GetOffsetShell", get_offsets::main),
    tool("kafka-broker-api-versions", "BrokerApiVersionsCommand", broker_api_versions::main),
    tool("kafka-leader-election", "LeaderElectionCommand", leader_election::main),
    tool("kafka-reassign-partitions", "ReassignPartitionsCommand", reassign_partitions::main),
    tool("kafka-cluster", "ClusterTool", cluster_tool::main),
    tool("kafka-features", "FeatureCommand", features::main),
    tool("kafka-metadata-quorum", "MetadataQuorumCommand", metadata_quorum::main),
    tool("kafka-transactions", "TransactionsCommand", transactions::main),
    tool("kafka-groups", "GroupsCommand", groups::main),
    tool("kafka-delete-records", "DeleteRecordsCommand", delete_records::main),
    tool("kafka-log-dirs", "LogDirsCommand", log_dirs::main),
    tool("kafka-dump-log", "DumpLogSegments", dump_log::main),
    tool("kafka-producer-perf-test", "ProducerPerformance", perf::producer::main),
    tool("kafka-consumer-perf-test", "ConsumerPerformance", perf::consumer::main),
    tool("kafka-storage", "StorageTool", storage::main),
    tool(server_start::NAME, server_start::CLASS, server_start::main),
    tool("kafka-server-stop", "", server_stop::main),
    tool(RUN_CLASS, "", run_class),
    tool("cub", "", cub::main),
    absent("kafka-client-metrics", "ClientMetricsCommand", "brokers take no metrics from clients yet"),
    absent("kafka-share-consumer-perf-test", "ShareConsumerPerformance", APACHES_WORKS),
    absent("kafka-streams-application-reset", "StreamsResetter", APACHES_WORKS),
    absent("kafka-verifiable-producer", "VerifiableProducer", APACHES_WORKS),
    absent("kafka-verifiable-consumer", "VerifiableConsumer", APACHES_WORKS),
    absent(
        "kafka-replica-verification",
        "ReplicaVerificationTool",
        "`milena cluster health` tells which replicas lag",
    ),
    absent("kafka-e2e-latency", "EndToEndLatency", APACHES_WORKS),
    absent("kafka-metadata-shell", "MetadataShell", "`milena cluster describe` shows the metadata"),
    absent(
        "kafka-jmx",
        "JmxTool",
        "there is no Java machine; milena.http.listener serves metrics at /metrics",
    ),
];

impl Tool {
    /// The tool of this name: any directory, with or without `.sh`.
    pub fn named(called: &OsStr) -> Option<Tool> {
        let name = command_line::tool_name(called)?;
        TOOLS.iter().find(|tool| tool.name == name).copied()
    }

    /// The tool that replaces a class of Apache's. The package is ignored, because it has changed between releases.
    fn of_class(class: &str) -> Option<Tool> {
        let name = command_line::simple_name(class)?;
        TOOLS.iter().find(|tool| tool.class == name).copied()
    }

    /// Runs the tool with the arguments after its name.
    pub fn run(self, arguments: Vec<OsString>) -> ExitCode {
        let arguments: Vec<String> =
            arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
        match self.main {
            Main::Runs(main) => main(&arguments),
            Main::Absent(why) => {
                complain!("error: {} is not offered here: {why}", self.name);
                ExitCode::FAILURE
            }
        }
    }

    /// `milena help TOOL`. It succeeds although most tools end `--help` with a failure, as Apache's do.
    pub fn help(self) -> ExitCode {
        let code = self.run(if self.name == RUN_CLASS { Vec::new() } else { vec!["--help".into()] });
        if matches!(self.main, Main::Runs(_)) { ExitCode::SUCCESS } else { code }
    }

    /// The names of the tools that run here if `run` is true, and otherwise of those that are not offered.
    pub fn names(run: bool) -> impl Iterator<Item = &'static str> {
        TOOLS.iter().filter(move |tool| matches!(tool.main, Main::Runs(_)) == run).map(|tool| tool.name)
    }
}

/// `kafka-run-class`: runs the tool that replaces a class of Apache Kafka.
fn run_class(arguments: &[String]) -> ExitCode {
    let Some((class, rest)) = command_line::class(arguments) else {
        complain!("USAGE: {RUN_CLASS} [-daemon] [-name servicename] [-loggc] classname [opts]");
        return ExitCode::FAILURE;
    };
    match Tool::of_class(class) {
        Some(tool) => tool.run(rest.iter().map(OsString::from).collect()),
        None => {
            complain!(
                "error: no tool here replaces the class {class}; `milena help all` lists the tools, and Apache \
                 Kafka's own work with this broker"
            );
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_are_found_by_file_name() {
        for (called, want) in [
            ("kafka-topics", Some("kafka-topics")),
            ("/opt/kafka/bin/kafka-topics.sh", Some("kafka-topics")),
            ("./kafka-console-consumer.sh", Some("kafka-console-consumer")),
            ("milena", None),
            ("kafka-topics.bat", None),
            ("", None),
        ] {
            assert_eq!(Tool::named(OsStr::new(called)).map(|tool| tool.name), want, "{called}");
        }
    }

    #[test]
    fn tools_are_found_by_class_of_any_package() {
        for (class, want) in [
            ("kafka.tools.GetOffsetShell", Some("kafka-get-offsets")),
            ("org.apache.kafka.tools.consumer.ConsoleConsumer", Some("kafka-console-consumer")),
            ("kafka.admin.TopicCommand", Some("kafka-topics")),
            ("kafka.Kafka", Some("kafka-server-start")),
            ("", None),
            ("kafka.", None),
            ("com.example.Main", None),
        ] {
            assert_eq!(Tool::of_class(class).map(|tool| tool.name), want, "{class}");
        }
    }
}
