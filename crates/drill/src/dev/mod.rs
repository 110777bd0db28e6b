//! `milena dev`: a cluster on this machine for a developer or a test, which obeys lines of standard input.

mod directory;
mod input;
mod layout;
mod local_cluster;
mod output;
mod proxy;

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics::NewTopic;
use milena_tool_common::platform;
use milena_tool_common::runtime::block_on;
use milena_tool_common::security::SecurityArgs;
use tokio::signal::unix::{SignalKind, signal};

use crate::system;
use input::Order;
use local_cluster::LocalCluster;

const READER_INTERVAL: Duration = Duration::from_millis(100);

/// Runs a cluster on this machine, for development and tests.
///
/// It listens on loopback, and ignores KAFKA_* variables and RUST_LOG. It prints its addresses when all nodes, ports and
/// topics are ready. Then it answers each line of standard input with one line: kill N, stop N, start N, pause N,
/// resume N, or leader TOPIC PARTITION. Nodes count from 1.
#[derive(Debug, clap::Args)]
pub struct DevArgs {
    /// How many brokers.
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    brokers: u16,
    /// Kafka's port of node 1; the other nodes take the next ones. 0 takes free ports. By default 9092, or 0 with --json.
    #[arg(long)]
    port: Option<u16>,
    /// A topic to create; may be repeated.
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS]", value_parser = topic)]
    topics: Vec<NewTopic>,
    /// A setting of every broker; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Keeps data and logs in this directory, and goes on with what it holds. Otherwise they are removed at the end.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// For programs: takes free ports, prints lines of JSON, and ends at the end of standard input.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    security: SecurityArgs,
}

impl DevArgs {
    /// Runs the cluster until a signal, or with `--json` until the end of input.
    pub fn run(self) -> Outcome {
        block_on(async {
            let mut interrupted = pin!(system::interrupted());
            let mut cluster = LocalCluster::start(&self)?;
            let outcome = tokio::select! {
                outcome = self.serve(&mut cluster) => outcome,
                () = &mut interrupted => Ok(()),
            };
            // A second signal does not wait for an orderly stop.
            tokio::select! {
                () = cluster.stop() => {}
                () = system::interrupted() => {}
            }
            outcome
        })
    }

    async fn serve(&self, cluster: &mut LocalCluster) -> Outcome {
        let mut children = signal(SignalKind::child())?;
        while_awaited(cluster.prepare(&self.topics)).await?;
        output::announce(cluster, self)?;
        let mut lines = input::lines();
        loop {
            tokio::select! {
                Some(line) = lines.recv() => match line.as_deref().map(str::trim) {
                    None if self.json => return Ok(()),
                    None => {}
                    Some("") if !self.json => {}
                    Some(line) => {
                        let answer = while_awaited(async { cluster.obey(Order::parse(line)?).await }).await;
                        output::answer(answer, self.json)?;
                    }
                },
                _ = children.recv() => cluster.report_deaths(),
            }
        }
    }
}

/// Gives `work` up when the program that waits for its answer has ended.
async fn while_awaited<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let mut work = pin!(work);
    while !platform::reader_is_gone() {
        if let Ok(done) = tokio::time::timeout(READER_INTERVAL, &mut work).await {
            return done;
        }
    }
    Err(Failure::BrokenPipe)
}

fn topic(text: &str) -> Result<NewTopic, String> {
    let (name, partitions) = match text.split_once(':') {
        Some((name, count)) => (name, count.parse().ok().filter(|count| *count > 0)),
        None => (text, Some(-1)),
    };
    let partitions = partitions.ok_or("write NAME or NAME:PARTITIONS, such as orders:3")?;
    Ok(NewTopic { name: name.to_owned(), partitions, replication_factor: -1, ..NewTopic::default() })
}
