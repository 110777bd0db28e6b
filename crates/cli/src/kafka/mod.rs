//! Apache Kafka's tools by their own names, flags and output.
//!
//! Standard output and exit codes are those of Kafka 4.3 byte for byte; standard error has the same
//! lines without Java's stack traces. `tests/cli/run` compares each with Apache's own tool.

mod acl_flags;
mod acls;
mod add_scram;
mod await_topic;
mod broker_api_versions;
pub mod broker_process;
mod cluster_tool;
mod config_entity;
mod configs;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod console_tool;
mod consumer_groups;
mod cub;
mod delegation_tokens;
mod delete_records;
mod describe_groups;
mod describe_share_groups;
mod describe_topics;
mod dump_log;
mod exception;
mod features;
mod get_offsets;
mod groups;
mod java;
mod leader_election;
mod line_reader;
mod log_dirs;
mod message_formatter;
mod metadata_quorum;
mod options;
mod perf;
mod producer_properties;
mod quota_configs;
mod reassign_partitions;
mod reassignment_file;
mod reset_offsets;
mod run_class;
mod server_start;
mod server_stop;
mod share_groups;
mod storage;
mod throttles;
mod tool;
mod topic_filter;
mod topics;
mod transactions;
mod user_configs;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use crate::output::complain;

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

/// Every tool.
const TOOLS: &[Tool] = &[
    tool("kafka-topics", "TopicCommand", topics::main),
    tool("kafka-console-producer", "ConsoleProducer", console_producer::main),
    tool("kafka-console-consumer", "ConsoleConsumer", console_consumer::main),
    tool("kafka-consumer-groups", "ConsumerGroupCommand", consumer_groups::main),
    tool("kafka-console-share-consumer", "ConsoleShareConsumer", console_share_consumer::main),
    tool("kafka-share-groups", "ShareGroupCommand", share_groups::main),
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
    tool("kafka-server-start", "Kafka", server_start::main),
    tool("kafka-server-stop", "", server_stop::main),
    tool(run_class::NAME, "", run_class::main),
    tool("cub", "", cub::main),
    absent("kafka-client-metrics", "ClientMetricsCommand", "brokers take no metrics from clients yet"),
    absent("kafka-share-consumer-perf-test", "ShareConsumerPerformance", APACHES_WORKS),
    absent(
        "kafka-streams-groups",
        "StreamsGroupCommand",
        "streams groups are not offered yet; Kafka Streams works",
    ),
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
        let file = Path::new(called).file_name()?.to_str()?;
        let name = file.strip_suffix(".sh").unwrap_or(file);
        TOOLS.iter().find(|tool| tool.name == name).copied()
    }

    /// The tool that stands in for a class of Apache's, of whatever package: it changed with releases.
    fn of_class(class: &str) -> Option<Tool> {
        let name = class.rsplit('.').next().filter(|name| !name.is_empty())?;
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

    /// Names of all tools, of those that run here or of the others.
    pub fn names(run: bool) -> impl Iterator<Item = &'static str> {
        TOOLS.iter().filter(move |tool| matches!(tool.main, Main::Runs(_)) == run).map(|tool| tool.name)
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
