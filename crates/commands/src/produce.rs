//! `milena produce`

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::{Args, ValueEnum};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{counted, time};
use milena_client::{Acks, ProducerOptions};
use milena_records::Compression;
use milena_registry_client::Choice;
use milena_registry_client::lines::{self, Encoding, Encodings};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::complain;
use milena_tool_common::progress::Progress;
use milena_tool_common::record::NewRecord;
use milena_tool_common::record::lines::Lines;
use milena_tool_common::record::sending::{Sending, Settled};
use milena_wire::ErrorCode;

use crate::arguments::key_value;
use crate::candidates;
use crate::each::Each;

/// This many failed records are printed one by one. The rest are only counted.
const MAX_PRINTED_FAILURES: usize = 10;

/// Write records, one a line of standard input.
#[derive(Debug, Args)]
pub struct ProduceArgs {
    /// Topic; may be left out if every line is JSON that names one.
    #[arg(value_name = "TOPIC", add = candidates::topics())]
    topic: Option<String>,
    /// What a line is: the value, or a record as `milena consume -f json` prints it.
    #[arg(short, long, value_enum, default_value_t)]
    format: LineFormat,
    /// Values to write instead of reading standard input; may be repeated.
    #[arg(short, long = "value", value_name = "VALUE")]
    values: Vec<String>,
    /// Key of every record that has none of its own.
    #[arg(short, long)]
    key: Option<String>,
    /// What separates key and value on a line.
    #[arg(short = 'K', long, value_name = "TEXT", conflicts_with = "key")]
    key_separator: Option<String>,
    /// Header of every record; may be repeated.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,
    /// Partition of every record; otherwise the key decides, as in Kafka's Java client.
    #[arg(short, long)]
    partition: Option<i32>,
    /// Let keys decide even if JSON lines name partitions.
    #[arg(long, conflicts_with = "partition")]
    ignore_partitions: bool,
    /// Encode each value, which is JSON, with the latest schema of TOPIC-value or the one with this id.
    #[arg(long, value_name = "latest|ID", num_args = 0..=1, default_missing_value = "latest")]
    schema: Option<Choice>,
    /// Encode each key, which is JSON, with the latest schema of TOPIC-key or the one with this id.
    #[arg(long, value_name = "latest|ID", num_args = 0..=1, default_missing_value = "latest")]
    key_schema: Option<Choice>,
    /// Full name of the values' Protobuf message, unless it is the first of its file.
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// Codec of the batches.
    #[arg(short = 'z', long, value_enum, default_value_t)]
    compression: Codec,
    /// The acknowledgement to wait for.
    #[arg(long, value_enum, default_value_t)]
    acks: AcksArg,
    /// The longest time that a record waits for others to share its batch.
    #[arg(long, value_name = "SPAN", default_value = "5ms", value_parser = time::parse_span)]
    linger: Duration,
    /// An empty line is a record without a value, which deletes its key from a compacted topic.
    #[arg(long)]
    tombstones: bool,
    /// Do not say how many records were written.
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// What a line is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum LineFormat {
    /// A value.
    #[default]
    Text,
    /// A record as one JSON object.
    Json,
}

/// `--compression`
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Codec {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// `--acks`
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum AcksArg {
    /// No acknowledgement.
    #[value(name = "0")]
    None,
    /// The leader's.
    #[value(name = "1")]
    Leader,
    /// The acknowledgement of all in-sync replicas.
    #[default]
    #[value(alias = "-1")]
    All,
}

impl ProduceArgs {
    fn options(&self) -> ProducerOptions {
        let acks = match self.acks {
            AcksArg::None => Acks::None,
            AcksArg::Leader => Acks::Leader,
            AcksArg::All => Acks::All,
        };
        let compression = match self.compression {
            Codec::None => Compression::None,
            Codec::Gzip => Compression::Gzip,
            Codec::Snappy => Compression::Snappy,
            Codec::Lz4 => Compression::Lz4,
            Codec::Zstd => Compression::Zstd,
        };
        ProducerOptions {
            acks,
            idempotent: acks == Acks::All,
            compression,
            linger: self.linger,
            batch_size: 256 * 1024,
            // The broker decides whether a record is too large.
            max_request_size: 64 << 20,
            buffer_memory: 128 << 20,
            delivery_timeout: self.connection.timeout,
            ..ProducerOptions::default()
        }
    }

    pub async fn run(self) -> Outcome {
        if self.topic.is_none() && self.format == LineFormat::Text {
            return Err(Failure::new("which topic?").hint("milena produce TOPIC"));
        }
        let client = self.connection.open().await?;
        let is_new = async |topic| {
            client
                .refresh(&[topic])
                .await
                .is_err_and(|it| it.code() == Some(ErrorCode::UnknownTopicOrPartition))
        };
        let new_topic = match &self.topic {
            Some(topic) if !self.quiet && is_new(topic.as_str()).await => Some(topic),
            _ => None,
        };
        let mut work = Work {
            sending: Sending::start(&client, self.options()).await?,
            codec: milena_registry_client::Codec::new(&client),
            each: Each::new(),
            sent: 0,
            failed: 0,
            progress: Progress::start("records written", !io::stdin().is_terminal() && !self.quiet),
        };
        let read = match self.values.is_empty() {
            true => self.send_stdin(&mut work).await,
            false => self.send_values(&mut work).await,
        };
        let flushed = work.sending.flush().await;
        work.settle();
        let Work { each, sent, failed, progress, .. } = work;
        drop(progress);
        if failed > MAX_PRINTED_FAILURES {
            each_more(failed - MAX_PRINTED_FAILURES);
        }
        if let Some(topic) = new_topic.filter(|_| sent > 0) {
            complain!("hint: the topic {topic} did not exist, and was created");
        }
        if !self.quiet {
            complain!("{} written", counted(sent, "record"));
        }
        read?;
        flushed?;
        each.outcome()
    }

    async fn send_values(&self, work: &mut Work) -> Outcome {
        for (at, value) in self.values.iter().enumerate() {
            self.send_line(work, value.clone().into_bytes(), at + 1).await?;
        }
        Ok(())
    }

    async fn send_stdin(&self, work: &mut Work) -> Outcome {
        let mut lines = Lines::of_stdin(None);
        let mut number = 0;
        loop {
            let line = tokio::select! {
                line = lines.next() => line,
                // What was read until now is written before the command ends.
                _ = tokio::signal::ctrl_c() => None,
            };
            let Some(line) = line else { return Ok(()) };
            number += 1;
            let line = line?;
            if number == 1 && line.trim_ascii().contains(&b'\r') {
                complain!(
                    "hint: line 1 has carriage returns, which end no line; if they should, pipe it through tr '\\r' '\\n'"
                );
            }
            self.send_line(work, line, number).await?;
        }
    }

    async fn send_line(&self, work: &mut Work, line: Vec<u8>, number: usize) -> Outcome {
        let Some((mut record, encodings)) = self.record(line, number)? else { return Ok(()) };
        let named = record.topic.take();
        let topic = self.topic.as_deref().or(named.as_deref()).ok_or_else(|| {
            Failure::new(format!("line {number} names no topic"))
                .hint("name it: milena produce TOPIC -f json")
        })?;
        work.codec
            .encode_with(topic, &mut record, &encodings)
            .await
            .map_err(|it| Failure::from(it).at(&format!("line {number}")))?;
        work.sending.send(topic, &record, number).await.map_err(|error| match error {
milena_client::Error::NoSuchPartition { .. } if self.partition.is_none() => Failure::from(error).hint("--ignore-partitions places records by their keys, and `milena topic copy` copies a topic"),
error => error.into(), })?;
        work.settle();
        Ok(())
    }

    fn record(&self, line: Vec<u8>, number: usize) -> Outcome<Option<(NewRecord, Encodings)>> {
        let is_parsed = self.format == LineFormat::Json
            || self.key_separator.is_some()
            || (self.schema.is_some() && !self.tombstones);
        // A tab may be the separator between an empty key and an empty value.
        let is_blank = line.iter().all(|it| {
            it.is_ascii_whitespace()
                && !self.key_separator.as_ref().is_some_and(|text| text.as_bytes().contains(it))
        });
        if is_parsed && is_blank && self.values.is_empty() {
            return Ok(None);
        }
        let encodings = [(self.key_schema, None), (self.schema, self.message.clone())]
            .map(|(choice, message)| Encoding { choice: choice.unwrap_or(Choice::None), message });
        let read = match self.format {
            LineFormat::Text => Some((self.text_record(line, number)?, encodings.into())),
            LineFormat::Json => {
                let line = String::from_utf8(line)
                    .map_err(|_| Failure::new(format!("line {number} is not UTF-8, so it is not JSON")))?;
                lines::parse(&line, encodings).map_err(|error| {
                    Failure::new(format!("line {number}: {error}"))
                        .hint("a line looks like {\"key\":\"k\",\"value\":\"v\",\"headers\":[{\"key\":\"h\",\"value\":\"x\"}]}")
                })?
            }
        };
        let Some((mut record, encodings)) = read else { return Ok(None) };
        if record.key.is_none() {
            record.key = self.key.clone().map(String::into_bytes);
        }
        let header = |(name, value): &(String, String)| (name.clone(), Some(value.clone().into_bytes()));
        record.headers.extend(self.headers.iter().map(header));
        if self.ignore_partitions {
            record.partition = None;
        }
        record.partition = self.partition.or(record.partition);
        Ok(Some((record, encodings)))
    }

    fn text_record(&self, line: Vec<u8>, number: usize) -> Outcome<NewRecord> {
        let (key, value) = match &self.key_separator {
            None => (None, line),
            Some(separator) => {
                let separator = separator.as_bytes();
                let at =
                    line.windows(separator.len().max(1)).position(|it| it == separator).ok_or_else(|| {
                        let separator = String::from_utf8_lossy(separator).into_owned();
                        Failure::new(format!("line {number} has no key separator {separator:?}"))
                    })?;
                (Some(line[..at].to_vec()), line[at + separator.len()..].to_vec())
            }
        };
        let tombstone = self.tombstones && value.is_empty();
        Ok(NewRecord { key, value: (!tombstone).then_some(value), ..NewRecord::default() })
    }
}

/// The unacknowledged records, and the results of the earlier ones.
struct Work {
    sending: Sending,
    codec: milena_registry_client::Codec,
    each: Each,
    sent: usize,
    failed: usize,
    progress: Progress,
}

impl Work {
    fn settle(&mut self) {
        while let Some(settled) = self.sending.settled() {
            self.take(settled);
        }
    }

    fn take(&mut self, (sent, result): Settled) {
        match result {
            Ok(_) => {
                self.sent += 1;
                self.progress.count();
            }
            Err(error) => {
                self.failed += 1;
                if self.failed <= MAX_PRINTED_FAILURES {
                    let failure: Failure = error.into();
                    self.each.failed(failure.at(&format!("line {}", sent.line)));
                }
            }
        }
    }
}

fn each_more(count: usize) {
    complain!("error: {count} more records could not be written");
}
