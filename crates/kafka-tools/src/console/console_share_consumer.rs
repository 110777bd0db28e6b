//! `kafka-console-share-consumer`

use std::process::ExitCode;

use milena_client::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_tool_common::record::reading::{self, SharedSource, Stopped};

use super::console_tool::{ConsoleTool, formatter, limits};
use crate::common::await_topic::await_topic;
use crate::common::exception::Exception;
use crate::common::options::{Flag, Options, Refusal, refuse, switch, value};
use crate::common::tool::{self, Spec, When};

/// The default of both `client.id` and `group.id`.
const NAME: &str = "console-share-consumer";

const FLAGS: &[Flag] = &[
    value("topic", "topic", "REQUIRED: The topic to read."),
    value("bootstrap-server", "server to connect to", "REQUIRED: The broker to connect to."),
    value("group", "share group id", "The share group; console-share-consumer if left out."),
    switch("reject", "Reject the records instead of accepting them."),
    switch("release", "Release the records instead of accepting them."),
    switch("reject-message-on-error", "Accepted; printing a record does not fail."),
    value("consumer-property", "consumer_prop", "Deprecated: --command-property."),
    value("command-property", "consumer_prop", "A property of the consumer as key=value."),
    value("consumer-config", "config file", "Deprecated: --command-config."),
    value("command-config", "config file", "A properties file for the consumer."),
    value("formatter", "class", "Apache's default or no-op formatter."),
    value("property", "prop", "Deprecated: --formatter-property."),
    value(
        "formatter-property",
        "prop",
        "print.key, print.offset, print.delivery, key.separator, ... as key=value.",
    ),
    value("formatter-config", "config file", "A properties file for the formatter."),
    value("max-messages", "num_messages", "Stop after so many records."),
    value("timeout-ms", "timeout_ms", "Stop when no record came for so long."),
    value("key-deserializer", "deserializer for keys", "Class that reads keys."),
    value("value-deserializer", "deserializer for values", "Class that reads values."),
    switch("enable-systest-events", "Print a line at the end."),
];

const SPEC: Spec = Spec {
    intro: "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.",
    flags: FLAGS,
    throw,
};

const TOOL: ConsoleTool = ConsoleTool {
    spec: &SPEC,
    logger: "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    old_config_flag: "consumer-config",
};

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, work)
}

fn throw(exception: &Exception, when: When) -> ExitCode {
    TOOL.throw(exception, when)
}

fn check(options: &Options) -> Result<(), Refusal> {
    refuse(!options.has("topic"), "--topic is a required argument")?;
    options.require(&["bootstrap-server"])?;
    refuse(
        options.count(&["reject", "release"]) > 1,
        "At most one of --reject and --release may be specified.",
    )?;
    TOOL.check_deprecated(options)
}

async fn work(options: Options) -> Result<(), Refusal> {
    let (properties, group) = TOOL.properties(&options)?;
    let mut printer = formatter(&options)?;
    let limits = limits(&options)?;
    let mut share_options = ShareOptions::new(group.as_deref().unwrap_or(NAME));
    share_options.is_strict =
        properties.get("share.acquire.mode").is_some_and(|it| it.trim().eq_ignore_ascii_case("record_limit"));
    if let Some(text) = properties.get("max.poll.records") {
        share_options.max_records = text.trim().parse().ok().filter(|count| *count > 0).ok_or_else(|| {
            Exception::config(format!(
                "Invalid value {text} for configuration max.poll.records: it must be at least 1"
            ))
        })?;
    }
    let acknowledgement = match (options.has("reject"), options.has("release")) {
        (true, _) => Acknowledgement::Reject,
        (_, true) => Acknowledgement::Release,
        _ => Acknowledgement::Accept,
    };
    let topic = options.value("topic")?.unwrap_or_default();
    let bootstrap = options.value("bootstrap-server")?.unwrap_or_default();
    let client = tool::connect_to(bootstrap, &properties, NAME, "metadata").await?;
    let client_name = format!("[ShareConsumer clientId={NAME}]");
    let (count, stopped) = match await_topic(&client, topic, limits.idle, &client_name).await? {
        true => {
            let consumer = ShareConsumer::subscribe(&client, share_options, [topic.to_owned()]);
            reading::read(SharedSource { consumer, acknowledgement }, &limits, &mut printer).await
        }
        false => (0, Stopped::Idle),
    };
    TOOL.end(&options, count, stopped, printer)
}
