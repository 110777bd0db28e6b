//! `kafka-producer-perf-test`: how fast records can be sent, and how long they take.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use milena_client::{Delivery, Producer, ProducerRecord};
use milena_config::text;
use milena_tool_common::output::{self, complain};
use milena_tool_common::outside::read_text;
use milena_tool_common::runtime::block_on;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::figures::Stats;
use super::print_metrics;
use crate::common::exception::Exception;
use crate::common::options::{Refusal, refuse};
use crate::common::producer_properties::producer_options;
use crate::common::{java, tool};

const CLIENT_ID: &str = "perf-producer-client";

/// How long a transaction takes unless `--transaction-duration-ms` says otherwise.
const TRANSACTION_DURATION_MS: u64 = 3_000;

/// This tool is used to verify the producer performance.
#[derive(Debug, Parser)]
#[command(name = "producer-performance", disable_help_subcommand = true)]
struct Arguments {
    /// The server(s) to connect to.
    #[arg(long)]
    bootstrap_server: Option<String>,
    /// Produce messages to this topic.
    #[arg(long)]
    topic: String,
    /// Number of messages to produce.
    #[arg(long)]
    num_records: u64,
    /// Number of messages at the beginning that are left out of a second line of figures, those of the steady state.
    #[arg(long, default_value_t = 0)]
    warmup_records: u64,
    /// Message size in bytes.
    #[arg(long, conflicts_with_all = ["payload_file", "payload_monotonic"])]
    record_size: Option<usize>,
    /// The payloads are the numbers of the records, from 0.
    #[arg(long, conflicts_with = "payload_file")]
    payload_monotonic: bool,
    /// File to read the message payloads from; payloads are taken from it at random.
    #[arg(long)]
    payload_file: Option<String>,
    /// What separates payloads in that file.
    #[arg(long, default_value = "\\n")]
    payload_delimiter: String,
    /// Messages per second, at most; -1 for as fast as it goes.
    #[arg(long, allow_negative_numbers = true)]
    throughput: f64,
    /// Deprecated: --command-property.
    #[arg(long, num_args = 1.., value_name = "PROP=VALUE")]
    producer_props: Vec<String>,
    /// Properties of the producer, which win over those of the file.
    #[arg(long, num_args = 1.., value_name = "PROP=VALUE")]
    command_property: Vec<String>,
    /// A properties file for the producer.
    #[arg(long, alias = "producer.config", value_name = "FILE")]
    command_config: Option<String>,
    /// Print out metrics at the end of the test.
    #[arg(long)]
    print_metrics: bool,
    /// Interval in milliseconds at which to print how it goes.
    #[arg(long, value_name = "MS", default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..))]
    reporting_interval: u64,
    /// The transactional id, which wins over that of the properties; a random one if only a duration is given.
    #[arg(long)]
    transactional_id: Option<String>,
    /// Send in transactions that are committed after this time; 3000 if only an id is given.
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..))]
    transaction_duration_ms: Option<u64>,
    /// How the keys of the records are chosen.
    #[arg(long, value_enum, default_value = "none")]
    key_distribution: KeyDistribution,
    /// The number of keys; they are the numbers from 0.
    #[arg(long, value_name = "KEY-RANGE", value_parser = clap::value_parser!(u64).range(1..))]
    record_key_range: Option<u64>,
    /// Seed for the random choice of keys and payloads.
    #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
    random_seed: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum KeyDistribution {
    /// Records have no key.
    None,
    /// Each key in turn.
    Range,
    /// Any key, at random.
    Random,
}

/// What the records hold.
enum Payloads {
    /// One of these, at random.
    Any(Vec<Vec<u8>>),
    /// The record's number.
    Number,
}

pub fn main(arguments: &[String]) -> ExitCode {
    let arguments: Arguments = match tool::parse("producer-performance", arguments) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    tool::end(block_on(arguments.run()), |exception| complain!("{exception}"))
}

impl Arguments {
    async fn run(self) -> Result<(), Refusal> {
        let (has_keys, has_range) =
            (self.key_distribution != KeyDistribution::None, self.record_key_range.is_some());
        refuse(
            has_keys && !has_range,
            "--record-key-range is required when --key-distribution is 'range' or 'random'.",
        )?;
        refuse(
            has_range && !has_keys,
            "--key-distribution must be 'range' or 'random' when --record-key-range is specified.",
        )?;
        let properties = self.properties()?;
        let Some(bootstrap) = properties.get("bootstrap.servers") else {
            return Err(Refusal::Usage(
                "The bootstrap servers are missing: give --bootstrap-server, or bootstrap.servers as a property."
                    .to_owned(),
            ));
        };
        let payloads = self.payloads()?;
        let client = tool::connect_to(bootstrap, &properties, CLIENT_ID, "metadata").await?;
        let producer = Producer::start(&client, producer_options(&properties)?).await?;
        let mut out = output::stdout();
        let steady = (self.warmup_records > 0).then(|| Stats::new(self.num_records));
        if steady.is_some() {
            writeln!(
                out,
                "Warmup first {} records. Steady state results will print after the complete test summary.",
                self.warmup_records
            )?;
            out.flush()?;
        }
        let stats = Stats::new(self.num_records);
        let mut watch = Watch {
            stats: stats.clone(),
            steady: steady.clone(),
            partitions: HashMap::new(),
            tasks: JoinSet::new(),
        };
        let reporter = tokio::spawn(report(stats.clone(), Duration::from_millis(self.reporting_interval)));
        let duration = properties
            .contains_key("transactional.id")
            .then(|| Duration::from_millis(self.transaction_duration_ms.unwrap_or(TRANSACTION_DURATION_MS)));
        self.send(&producer, &payloads, duration, &mut watch).await?;
        producer.flush().await?;
        watch.finish().await;
        reporter.abort();
        writeln!(out, "{}", stats.lock().total("records"))?;
        if let Some(steady) = steady {
            writeln!(out, "{}", steady.lock().total("steady state records"))?;
        }
        if self.print_metrics {
            let client_id = properties.get("client.id").map_or(CLIENT_ID, String::as_str);
            print_metrics(&mut out, client_id, "producer-metrics", &stats.lock().metrics())?;
        }
        Ok(out.flush()?)
    }

    async fn send(
        &self,
        producer: &Producer,
        payloads: &Payloads,
        transaction_duration: Option<Duration>,
        watch: &mut Watch,
    ) -> Result<(), Refusal> {
        let mut transaction_began = None;
        let mut began = Instant::now();
        let mut random = self.random_seed.cast_unsigned();
        for number in 0..self.num_records {
            if number == self.warmup_records {
                began = Instant::now();
                if let Some(steady) = &watch.steady {
                    steady.lock().restart(began);
                }
            }
            if self.throughput > 0.0 {
                let paced = number.saturating_sub(self.warmup_records) as f64 / self.throughput;
                sleep_until(began + Duration::from_secs_f64(paced)).await;
            }
            if transaction_duration.is_some() && transaction_began.is_none() {
                producer.begin_transaction(&self.topic).await?;
                transaction_began = Some(Instant::now());
            }
            let key = self.record_key_range.map(|range| {
                let drawn =
                    if self.key_distribution == KeyDistribution::Random { draw(&mut random) } else { number };
                (drawn % range).to_string()
            });
            let value = match payloads {
                Payloads::Any(payloads) => {
                    Cow::from(&payloads[(draw(&mut random) % payloads.len() as u64) as usize])
                }
                Payloads::Number => Cow::from(number.to_string().into_bytes()),
            };
            let sent = Instant::now();
            let record = ProducerRecord {
                topic: &self.topic,
                key: key.as_deref().map(str::as_bytes),
                value: Some(&value),
                ..ProducerRecord::default()
            };
            let delivery = producer.send(record).await?;
            watch.follow(Sent {
                at: sent,
                bytes: value.len(),
                is_steady: number >= self.warmup_records,
                delivery,
            });
            if transaction_began.is_some_and(|it| Some(it.elapsed()) >= transaction_duration) {
                producer.commit_transaction().await?;
                transaction_began = None;
            }
        }
        if transaction_began.is_some() {
            producer.commit_transaction().await?;
        }
        Ok(())
    }

    fn properties(&self) -> Result<BTreeMap<String, String>, Exception> {
        let mut properties = match &self.command_config {
            Some(path) => java::load_properties(path)?,
            None => BTreeMap::new(),
        };
        let given = self.producer_props.iter().chain(&self.command_property).map(String::as_str);
        properties.extend(java::key_values(given));
        if let Some(server) = &self.bootstrap_server {
            properties.insert("bootstrap.servers".to_owned(), server.clone());
        }
        if let Some(id) = &self.transactional_id {
            properties.insert("transactional.id".to_owned(), id.clone());
        } else if self.transaction_duration_ms.is_some() {
            let random = || format!("performance-producer-{}", milena_storage_format::random_id());
            properties.entry("transactional.id".to_owned()).or_insert_with(random);
        }
        Ok(properties)
    }

    fn payloads(&self) -> Result<Payloads, Refusal> {
        let payloads: Vec<Vec<u8>> = match (&self.payload_file, self.record_size) {
            _ if self.payload_monotonic => return Ok(Payloads::Number),
            (Some(path), _) => {
                let text = read_text(path).map_err(|error| {
                    Exception::illegal_argument(match error.kind() {
                        std::io::ErrorKind::InvalidData => format!("{path}: {error}"),
                        _ => format!("File does not exist or empty file provided: {path}"),
                    })
                })?;
                let delimiter = self.payload_delimiter.replace("\\n", "\n").replace("\\t", "\t");
                let payloads: Vec<&str> = match delimiter.as_str() {
                    "\n" => text::lines(&text).collect(),
                    delimiter => text.split(delimiter).collect(),
                };
                payloads.iter().filter(|it| !it.is_empty()).map(|it| it.as_bytes().to_vec()).collect()
            }
            (None, Some(size)) => vec![(0..size).map(|at| b'A' + (at * 31 % 26) as u8).collect()],
            (None, None) => Vec::new(),
        };
        if payloads.is_empty() {
            return Err(Refusal::Usage(
                "Give --record-size, --payload-monotonic, or a --payload-file that is not empty.".to_owned(),
            ));
        }
        Ok(Payloads::Any(payloads))
    }
}

/// The next number of SplitMix64, for which every seed is good.
fn draw(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// A record that awaits its acknowledgement.
struct Sent {
    at: Instant,
    bytes: usize,
    is_steady: bool,
    delivery: Delivery,
}

/// Waits for acknowledgements: they come in order within a partition, so each has a task of its own.
struct Watch {
    stats: Stats,
    /// Those after the warm-up, if there is one.
    steady: Option<Stats>,
    partitions: HashMap<i32, mpsc::UnboundedSender<Sent>>,
    tasks: JoinSet<()>,
}

impl Watch {
    /// The producer's memory bounds the number of waiting records.
    fn follow(&mut self, sent: Sent) {
        let (stats, steady, tasks) = (&self.stats, &self.steady, &mut self.tasks);
        let watcher = self.partitions.entry(sent.delivery.partition()).or_insert_with(|| {
            let (sender, mut receiver) = mpsc::unbounded_channel::<Sent>();
            let (stats, steady) = (stats.clone(), steady.clone());
            tasks.spawn(async move {
                while let Some(sent) = receiver.recv().await {
                    match sent.delivery.wait().await {
                        Ok(_) => {
                            let latency = sent.at.elapsed();
                            stats.lock().record(latency, sent.bytes);
                            if let Some(steady) = steady.as_ref().filter(|_| sent.is_steady) {
                                steady.lock().record(latency, sent.bytes);
                            }
                        }
                        Err(error) => {
                            stats.lock().fail();
                            complain!("{}", Exception::from(error));
                        }
                    }
                }
            });
            sender
        });
        // The task ends only after the channel.
        let _ = watcher.send(sent);
    }

    async fn finish(self) {
        drop(self.partitions);
        self.tasks.join_all().await;
    }
}

async fn report(stats: Stats, every: Duration) {
    let mut out = std::io::stdout();
    loop {
        tokio::time::sleep(every).await;
        let line = stats.lock().window();
        // A closed standard output is not an error here.
        let _ = writeln!(out, "{line}");
    }
}
