//! `kafka-consumer-perf-test`: how fast records can be read.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use jiff::ZonedDateTime;
use milena_client::{Client, Consumer, ConsumerOptions, GroupOptions, OffsetReset, Topic};
use milena_tool_common::output::{self, complain};
use tokio::time::Instant;

use super::print_metrics;
use crate::common::exception::Exception;
use crate::common::options::{Flag, Options, Refusal, optional, switch, value};
use crate::common::tool::{self, Spec, When};
use crate::common::{java, topic_filter};

const CLIENT_ID: &str = "perf-consumer-client";

/// The longest wait for records before the time-out is looked at.
const POLL: Duration = Duration::from_millis(100);

const FLAGS: &[Flag] = &[
    value("bootstrap-server", "server to connect to", "REQUIRED: The broker to connect to."),
    value("broker-list", "server to connect to", "As --bootstrap-server; Kafka before 4.0."),
    value("topic", "topic", "The topic to read."),
    value("include", "regex", "Topics to read, as a regular expression."),
    value("num-records", "count", "REQUIRED: How many records to read."),
    value("messages", "count", "Deprecated: --num-records."),
    value("group", "gid", "The group to read in; one with a random name if left out."),
    value("fetch-size", "size", "Most bytes of one partition in one answer; 1048576 if left out."),
    switch("from-latest", "Without committed offsets, start at the end instead of at the start."),
    value("socket-buffer-size", "size", "Accepted; the system sizes its buffers."),
    value("threads", "count", "Accepted; there is one. Kafka before 4.0."),
    value("num-fetch-threads", "count", "Accepted; there is one. Kafka before 4.0."),
    value("consumer.config", "config file", "Deprecated: --command-config."),
    value("command-config", "config file", "A properties file for the consumer."),
    value("command-property", "prop1=val1", "A property of the consumer as key=value."),
    switch("print-metrics", "Print metrics at the end."),
    switch("show-detailed-stats", "Print a line after each interval instead of one at the end."),
    value("reporting-interval", "interval_ms", "That interval in milliseconds; 5000 if left out."),
    optional("timeout", "milliseconds", "Stop when no record came for so long; 10000 if left out."),
    value("date-format", "date format", "Form of times, as java.text.SimpleDateFormat has it."),
    switch("hide-header", "Leave out the names of the columns."),
];

const SPEC: Spec =
    Spec { intro: "This tool is used to verify the consumer performance.", flags: FLAGS, throw };

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, work)
}

fn throw(exception: &Exception, when: When) -> ExitCode {
    match when {
        When::Parsing => tool::usage(&SPEC, exception.message()),
        When::Running => {
            complain!("{}\n{exception}", exception.message());
            ExitCode::FAILURE
        }
    }
}

fn check(options: &Options) -> Result<(), Refusal> {
    if !options.has("broker-list") {
        options.require(&["bootstrap-server"])?;
    }
    for (names, list) in [
        (["topic", "include"], "[topic], [include]"),
        (["num-records", "messages"], "[num-records], [messages]"),
    ] {
        if options.count(&names) != 1 {
            let message = format!("Exactly one of the following arguments is required: {list}");
            return Err(Refusal::Usage(message));
        }
    }
    for (old, new) in [("messages", "num-records"), ("consumer.config", "command-config")] {
        if options.has(old) {
            writeln!(io::stdout(), "Warning: --{old} is deprecated. Use --{new} instead.")?;
        }
    }
    Ok(())
}

/// The totals that were read up to one moment.
#[derive(Clone, Copy)]
struct Mark {
    at: Instant,
    records: u64,
    bytes: u64,
    /// Time spent in rebalances.
    joining: Duration,
}

/// What was read between two marks.
struct Span {
    elapsed: Duration,
    fetching: Duration,
    joining: Duration,
    records: u64,
    mebibytes: f64,
}

impl Mark {
    fn since(&self, before: &Mark) -> Span {
        let (elapsed, joining) = (self.at - before.at, self.joining - before.joining);
        Span {
            elapsed,
            joining,
            fetching: elapsed.saturating_sub(joining),
            records: self.records - before.records,
            mebibytes: (self.bytes - before.bytes) as f64 / 1024.0 / 1024.0,
        }
    }
}

impl Span {
    /// The last four columns: times in milliseconds, and what was read in a second of fetching.
    fn fetched(&self) -> String {
        format!(
            "{}, {}, {:.4}, {:.4}",
            self.joining.as_millis(),
            self.fetching.as_millis(),
            per_second(self.mebibytes, self.fetching),
            per_second(self.records as f64, self.fetching)
        )
    }
}

fn per_second(amount: f64, time: Duration) -> f64 {
    amount / time.as_secs_f64().max(0.001)
}

async fn work(options: Options) -> Result<(), Refusal> {
    let wanted: u64 = options.number("num-records")?.or(options.number("messages")?).unwrap_or_default();
    let timeout_ms: u64 = options.number("timeout")?.unwrap_or(10_000);
    let interval = Duration::from_millis(options.number("reporting-interval")?.unwrap_or(5_000));
    if interval.is_zero() {
        return Err(Exception::illegal_argument("Reporting interval must be greater than 0.").into());
    }
    let date_format = java::date_format(options.value("date-format")?.unwrap_or("yyyy-MM-dd HH:mm:ss:SSS"))?;
    let now = || ZonedDateTime::now().strftime(&date_format).to_string();
    let is_detailed = options.has("show-detailed-stats");
    let mut out = output::stdout();
    if !options.has("hide-header") {
        let first = if is_detailed { "time, threadId" } else { "start.time, end.time" };
        writeln!(
            out,
            "{first}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
             fetch.MB.sec, fetch.nMsg.sec"
        )?;
        out.flush()?;
    }
    let (mut consumer, client_id) = consumer(&options).await?;
    let start_time = now();
    let start = Mark { at: Instant::now(), records: 0, bytes: 0, joining: Duration::ZERO };
    let (mut mark, mut reported, mut last_record_at) = (start, start, start.at);
    while mark.records < wanted && last_record_at.elapsed() <= Duration::from_millis(timeout_ms) {
        let generation = consumer.generation().map(|(it, _)| it);
        // Without partitions the poll is spent on joining alone.
        let timeout = if consumer.assignment().is_empty() { Duration::ZERO } else { POLL };
        let began = Instant::now();
        let fetched = consumer.poll(timeout).await?;
        mark.at = Instant::now();
        if consumer.generation().map(|(it, _)| it) != generation {
            mark.joining += mark.at - began;
        }
        for record in fetched.iter().flat_map(|batch| batch.iter()) {
            let record = record?;
            mark.records += 1;
            mark.bytes += (record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len)) as u64;
            last_record_at = mark.at;
        }
        if mark.at - reported.at >= interval {
            if is_detailed {
                let span = mark.since(&reported);
                writeln!(
                    out,
                    "{}, 0, {:.4}, {:.4}, {}, {:.4}, {}",
                    now(),
                    mark.since(&start).mebibytes,
                    per_second(span.mebibytes, span.elapsed),
                    mark.records,
                    per_second(span.records as f64, span.elapsed),
                    span.fetched()
                )?;
                out.flush()?;
            }
            reported = mark;
        }
    }
    if mark.records < wanted {
        writeln!(
            out,
            "WARNING: Exiting before consuming the expected number of records: timeout ({timeout_ms} ms) exceeded. You can \
             use the --timeout option to increase the timeout."
        )?;
    }
    mark.at = Instant::now();
    let (end_time, total) = (now(), mark.since(&start));
    consumer.close().await?;
    if !is_detailed {
        writeln!(
            out,
            "{start_time}, {end_time}, {:.4}, {:.4}, {}, {:.4}, {}",
            total.mebibytes,
            per_second(total.mebibytes, total.elapsed),
            total.records,
            per_second(total.records as f64, total.elapsed),
            total.fetched()
        )?;
    }
    if options.has("print-metrics") {
        let metrics = [
            ("bytes-consumed-total", mark.bytes as f64),
            ("records-consumed-rate", per_second(total.records as f64, total.elapsed)),
            ("records-consumed-total", mark.records as f64),
        ];
        print_metrics(&mut out, &client_id, "consumer-fetch-manager-metrics", &metrics)?;
    }
    Ok(out.flush()?)
}

/// The consumer, and its client id.
async fn consumer(options: &Options) -> Result<(Consumer, String), Refusal> {
    let mut properties = match options.value("command-config")?.or(options.value("consumer.config")?) {
        Some(path) => java::load_properties(path)?,
        None => Default::default(),
    };
    properties.extend(java::key_values(options.values("command-property")));
    let bootstrap = options.value("bootstrap-server")?.or(options.value("broker-list")?).unwrap_or_default();
    let client: Client = tool::connect_to(bootstrap, &properties, CLIENT_ID, "metadata").await?;
    let consumer_options = ConsumerOptions {
        reset: if options.has("from-latest") { OffsetReset::Latest } else { OffsetReset::Earliest },
        partition_max_bytes: options.number("fetch-size")?.unwrap_or(1 << 20),
        read_committed: properties.get("isolation.level").is_some_and(|it| it == "read_committed"),
        ..ConsumerOptions::default()
    };
    let group = match options.value("group")? {
        Some(group) => group.to_owned(),
        None => format!("perf-consumer-{}", milena_storage_format::random_id()),
    };
    let group = GroupOptions::new(group);
    let consumer = match options.value("include")? {
        Some(include) => {
            let include = topic_filter::compile(include)?;
            let matches = Box::new(move |it: &Topic| !it.is_internal && include.is_match(&it.name));
            Consumer::subscribe_matching(
                &client,
                consumer_options,
                group,
                matches,
                topic_filter::REFRESH_INTERVAL,
            )
        }
        None => {
            let topics = options.values("topic").map(str::to_owned);
            Consumer::subscribe(&client, consumer_options, group, topics)
        }
    };
    Ok((consumer, properties.remove("client.id").unwrap_or_else(|| CLIENT_ID.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebalances_do_not_count_as_fetching() {
        let start = Mark { at: Instant::now(), records: 0, bytes: 0, joining: Duration::ZERO };
        let end = Mark {
            at: start.at + Duration::from_millis(2_500),
            records: 1_000,
            bytes: 4 << 20,
            joining: Duration::from_millis(500),
        };
        assert_eq!(end.since(&start).fetched(), "500, 2000, 2.0000, 500.0000");
    }
}
