//! `kafka-console-consumer`
//!
//! Without `--group` Apache's tool joins a group with a random name, for which the broker makes it wait; this
//! one reads the partitions directly, which gives the same records in milliseconds and leaves no group behind.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use milena_admin::topics;
use milena_client::{
    Client, Consumer, ConsumerOptions, Error, GroupOptions, OffsetReset, OffsetSpec, Topic, TopicPartition,
};
use milena_tool_common::record::reading::{self, Stopped};

use super::console_tool::{ConsoleTool, formatter, limits, property};
use crate::common::await_topic::await_topic;
use crate::common::exception::Exception;
use crate::common::options::{Flag, Options, Refusal, switch, value};
use crate::common::tool::{self, Spec, When};
use crate::common::{java, topic_filter};

const FLAGS: &[Flag] = &[
    value("topic", "topic", "The topic to read."),
    value("include", "regex", "Topics to read, as a regular expression."),
    value("partition", "partition", "The partition to read; from its end unless --offset is given."),
    value("offset", "consume offset", "earliest, latest (default) or an offset."),
    value("consumer-property", "consumer_prop", "Deprecated: --command-property."),
    value("command-property", "consumer_prop", "A property of the consumer as key=value."),
    value("consumer.config", "config file", "Deprecated: --command-config."),
    value("command-config", "config file", "A properties file for the consumer."),
    value("formatter", "class", "Apache's default or no-op formatter."),
    value("property", "prop", "Deprecated: --formatter-property."),
    value(
        "formatter-property",
        "prop",
        "print.key, print.offset, print.headers, key.separator, ... as key=value.",
    ),
    value("formatter-config", "config file", "A properties file for the formatter."),
    switch("from-beginning", "Start at the first record instead of at the end."),
    value("max-messages", "num_messages", "Stop after so many records."),
    value("timeout-ms", "timeout_ms", "Stop when no record came for so long."),
    switch("skip-message-on-error", "Accepted; printing a record does not fail."),
    value("bootstrap-server", "server to connect to", "REQUIRED: The broker to connect to."),
    value("key-deserializer", "deserializer for keys", "Class that reads keys."),
    value("value-deserializer", "deserializer for values", "Class that reads values."),
    switch("enable-systest-events", "Print a line at the end."),
    value("isolation-level", "level", "read_uncommitted (default) or read_committed."),
    value("group", "consumer group id", "Read as a member of this group."),
    value("whitelist", "regex", "As --include; Kafka before 4.0."),
];

const SPEC: Spec = Spec {
    intro: "This tool helps to read data from Kafka topics and outputs it to standard output.",
    flags: FLAGS,
    throw,
};

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, work)
}

const TOOL: ConsoleTool = ConsoleTool {
    spec: &SPEC,
    logger: "org.apache.kafka.tools.consumer.ConsoleConsumer",
    old_config_flag: "consumer.config",
};

fn throw(exception: &Exception, when: When) -> ExitCode {
    TOOL.throw(exception, when)
}

fn check(options: &Options) -> Result<(), Refusal> {
    let refuse = |message: &str| Err(Refusal::Usage(message.to_owned()));
    if options.count(&["topic", "include", "whitelist"]) != 1 {
        return refuse("Exactly one of the following arguments is required: [topic], [include]");
    }
    if options.has("partition") {
        if !options.has("topic") {
            return refuse("The topic is required when partition is specified.");
        }
        if options.has("from-beginning") && options.has("offset") {
            return refuse("Options from-beginning and offset cannot be specified together.");
        }
    } else if options.has("offset") {
        return refuse("The partition is required when offset is specified.");
    }
    options.require(&["bootstrap-server"])?;
    TOOL.check_deprecated(options)?;
    start(options)?;
    Ok(())
}

/// What the consumer's properties and flags say together.
struct Settings {
    properties: BTreeMap<String, String>,
    group: Option<String>,
    reset: OffsetReset,
}

fn settings(options: &Options) -> Result<Settings, Refusal> {
    let (properties, group) = TOOL.properties(options)?;
    if group.is_some() && options.has("partition") {
        return Err(Refusal::Usage("Options group and partition cannot be specified together.".to_owned()));
    }
    let reset = property(&properties, "auto.offset.reset").map(str::trim);
    if let Some(reset) = reset.filter(|reset| options.has("from-beginning") && *reset != "earliest") {
        return Err(Refusal::Usage(format!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option"
        )));
    }
    let reset = match reset {
        Some(reset) => offset_reset(reset)?,
        None if options.has("from-beginning") => OffsetReset::Earliest,
        None => OffsetReset::Latest,
    };
    Ok(Settings { properties, group, reset })
}

/// Reads `auto.offset.reset`.
fn offset_reset(text: &str) -> Result<OffsetReset, Exception> {
    let ago = |duration| java::parse_duration(duration)?.try_into().ok();
    match text.split_once(':') {
        None if text == "earliest" => Some(OffsetReset::Earliest),
        None if text == "latest" => Some(OffsetReset::Latest),
        None if text == "none" => Some(OffsetReset::None),
        Some(("by_duration", duration)) => ago(duration).map(OffsetReset::ByDuration),
        _ => None,
    }
    .ok_or_else(|| {
        Exception::config(format!(
            "Invalid value {text} for configuration auto.offset.reset: it must be earliest, latest, none or \
             by_duration:<PnDTnHnMn.nS>"
        ))
    })
}

/// Where `--partition` starts.
fn start(options: &Options) -> Result<OffsetSpec, Refusal> {
    let Some(text) = options.value("offset")? else {
        return Ok(if options.has("from-beginning") { OffsetSpec::Earliest } else { OffsetSpec::Latest });
    };
    match text.to_ascii_lowercase().as_str() {
        "earliest" => Ok(OffsetSpec::Earliest),
        "latest" => Ok(OffsetSpec::Latest),
        number => number.parse().ok().filter(|offset| *offset >= 0).map(OffsetSpec::At).ok_or_else(|| {
            Refusal::Usage(format!(
                "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a \
                 non-negative long."
            ))
        }),
    }
}

async fn work(options: Options) -> Result<(), Refusal> {
    let settings = settings(&options)?;
    let mut printer = formatter(&options)?;
    let limits = limits(&options)?;
    let bootstrap = options.value("bootstrap-server")?.unwrap_or_default();
    let client = tool::connect_to(bootstrap, &settings.properties, "console-consumer", "metadata").await?;
    let (count, stopped) = match topics_are_there(&options, &client, limits.idle).await? {
        true => match consumer(&options, &settings, &client).await? {
            Ok(consumer) => reading::read(consumer, &limits, &mut printer).await,
            Err(error) => (0, Stopped::Failed(error)),
        },
        false => (0, Stopped::Idle),
    };
    TOOL.end(&options, count, stopped, printer)
}

/// The consumer. The inner error says why it would fail at its first record.
async fn consumer(
    options: &Options,
    settings: &Settings,
    client: &Client,
) -> Result<Result<Consumer, Error>, Refusal> {
    let isolation = options.value("isolation-level")?.or(property(&settings.properties, "isolation.level"));
    let consumer_options = ConsumerOptions {
        read_committed: isolation == Some("read_committed"),
        reset: settings.reset,
        ..ConsumerOptions::default()
    };
    let include = options.value("include")?.or(options.value("whitelist")?);
    let include = include.map(topic_filter::compile).transpose()?;
    if let Some(partition) = options.number::<i32>("partition")? {
        let partitions = options.values("topic").map(|topic| (topic.to_owned(), partition));
        let start = start(options)?;
        return Ok(Ok(Consumer::assign(client, consumer_options, partitions.map(|it| (it, start)))));
    }
    match &settings.group {
        Some(group) => {
            let mut group_options = GroupOptions::new(group.clone());
            if property(&settings.properties, "enable.auto.commit").is_some_and(|it| !java::is_true(it)) {
                group_options.auto_commit = None;
            }
            group_options.instance_id = settings.properties.get("group.instance.id").cloned();
            let Some(include) = include else {
                let topics = options.values("topic").map(str::to_owned);
                return Ok(Ok(Consumer::subscribe(client, consumer_options, group_options, topics)));
            };
            let max_age =
                property(&settings.properties, "metadata.max.age.ms").and_then(|it| it.parse().ok());
            let every = max_age.map_or(topic_filter::REFRESH_INTERVAL, Duration::from_millis);
            let matches = Box::new(move |it: &Topic| !it.is_internal && include.is_match(&it.name));
            Ok(Ok(Consumer::subscribe_matching(client, consumer_options, group_options, matches, every)))
        }
        None => {
            let topics: Vec<String> = match &include {
                Some(include) => topics::list(client)
                    .await?
                    .into_iter()
                    .filter(|it| !it.internal && include.is_match(&it.name))
                    .map(|it| it.name)
                    .collect(),
                None => options.values("topic").map(str::to_owned).collect(),
            };
            let partitions = all_partitions(client, &topics).await?;
            let Some(start) = settings.reset.start() else {
                // Nothing is committed outside of a group.
                let (topic, partition) = partitions.into_iter().next().unwrap_or_default();
                return Ok(Err(Error::NoPosition { topic, partition }));
            };
            Ok(Ok(Consumer::assign(client, consumer_options, partitions.into_iter().map(|it| (it, start)))))
        }
    }
}

/// Waits for a topic that was named and does not exist yet.
async fn topics_are_there(
    options: &Options,
    client: &Client,
    timeout: Option<Duration>,
) -> Result<bool, Refusal> {
    match options.value("topic")? {
        Some(topic) => Ok(await_topic(client, topic, timeout, "[Consumer clientId=console-consumer]").await?),
        None => Ok(true),
    }
}

/// Every partition of the topics.
async fn all_partitions(client: &Client, topics: &[String]) -> Result<Vec<TopicPartition>, Refusal> {
    let mut partitions = Vec::new();
    for name in topics {
        let topic = client.topic(name, false).await?;
        partitions.extend(topic.partitions.iter().map(|it| (name.clone(), it.index)));
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_resets_are_those_of_kafka() {
        for (text, want) in [
            ("earliest", Some(OffsetReset::Earliest)),
            ("latest", Some(OffsetReset::Latest)),
            ("none", Some(OffsetReset::None)),
            ("by_duration:P1DT1H", Some(OffsetReset::ByDuration(Duration::from_secs(90_000)))),
            ("by_duration:-PT1H", None),
            ("by_duration", None),
            ("smallest", None),
        ] {
            assert_eq!(offset_reset(text).ok(), want, "{text}");
        }
    }
}
