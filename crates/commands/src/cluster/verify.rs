//! `milena cluster verify`

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{cluster, reports, topics};
use milena_client::Client;
use milena_reports::ReportQuery;
use milena_reports::verification::{Verification, VerifyRequest};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use serde::Serialize;

/// The pause between two questions for the progress.
const PAUSE: Duration = Duration::from_millis(200);
/// The time between two lines of progress, without a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Arguments of `milena cluster verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Only this topic. Without one: all topics, and the Raft groups.
    topic: Option<String>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Report {
    /// Whether everything was verified, and no damage remains.
    sound: bool,
    brokers: BTreeMap<i32, Verification>,
    quorum: Option<Verification>,
}

impl VerifyArgs {
    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let mut members = cluster::members(&client).await?.brokers;
        if let Some(topic) = &self.topic {
            for topic in topics::describe(&client, std::slice::from_ref(topic), crate::topic::PAGE).await? {
                let partitions = topic?.partitions;
                members.retain(|it| partitions.iter().any(|partition| partition.replicas.contains(&it.id)));
            }
        }
        let live: Vec<_> = members.iter().filter(|it| !it.fenced).map(|it| it.id).collect();
        let mut brokers = self.verify_logs(&client, &live).await;
        brokers.extend(
            members.iter().filter(|it| it.fenced).map(|it| (it.id, unchecked("it is fenced".to_owned()))),
        );
        let quorum = match live.first().filter(|_| self.topic.is_none()) {
            Some(id) => Some(ask(&client, *id, VerifyRequest::Quorum).await.unwrap_or_else(unchecked)),
            None => None,
        };
        let sound = !live.is_empty()
            && brokers.values().chain(&quorum).all(|it| it.damage.is_empty() && it.unchecked.is_empty());
        output::print(self.format, &Report { sound, brokers, quorum }, tables)?;
        if sound { Ok(()) } else { Err(Failure::Reported) }
    }

    async fn verify_logs(&self, client: &Client, live: &[i32]) -> BTreeMap<i32, Verification> {
        let style = ProgressStyle::with_template("{bar:40} {bytes} of {total_bytes} verified, {eta} left");
        let bar = ProgressBar::no_length().with_style(style.expect("the template is valid"));
        let (mut brokers, mut told) = (BTreeMap::<i32, Verification>::new(), Instant::now());
        loop {
            for id in live {
                let state = match brokers.get(id) {
                    Some(known) if known.is_done => continue,
                    Some(known) if known.topic == self.topic => ask(client, *id, VerifyRequest::Progress)
                        .await
                        .and_then(|it| match it.began_ms >= known.began_ms && it.topic == known.topic {
                            true => Ok(it),
                            false => Err("it has restarted, or begun another verification".to_owned()),
                        }),
                    // Also while the broker verifies another topic.
                    _ => ask(client, *id, VerifyRequest::Start(self.topic.clone())).await,
                };
                brokers.insert(*id, state.unwrap_or_else(unchecked));
            }
            if brokers.values().all(|it| it.is_done) {
                bar.finish_and_clear();
                return brokers;
            }
            let (bytes, total) = brokers
                .values()
                .fold((0, 0), |(bytes, total), it| (bytes + it.bytes, total + it.total_bytes.max(it.bytes)));
            bar.set_length(total);
            bar.set_position(bytes);
            if !io::stderr().is_terminal() && told.elapsed() > LINE_INTERVAL {
                output::complain!("{} of {} verified", HumanBytes(bytes), HumanBytes(total));
                told = Instant::now();
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn ask(client: &Client, id: i32, request: VerifyRequest) -> Result<Verification, String> {
    reports::ask(client, &[id], &ReportQuery::Verify(request))
        .await
        .remove(&id)
        .expect("each broker has an answer or an error")
}

fn unchecked(why: String) -> Verification {
    Verification { is_done: true, unchecked: vec![why], ..Verification::default() }
}

fn tables(report: &Report) -> Vec<Table> {
    let mut table = Table::new(["PART", "RESULT", "FINDING"].map(|name| (name, Align::Left)));
    let brokers = report
        .brokers
        .iter()
        .map(|(id, it)| (format!("broker {id}"), it, format!("{} verified", HumanBytes(it.bytes))));
    for (part, found, done) in
        brokers.chain(report.quorum.iter().map(|it| ("quorum".to_owned(), it, String::new())))
    {
        for (result, findings) in
            [("repaired", &found.repaired), ("damaged", &found.damage), ("unchecked", &found.unchecked)]
        {
            findings.iter().for_each(|it| table.row([&part, result, it].map(output::printable)));
        }
        if found.damage.is_empty() && found.unchecked.is_empty() {
            table.row([part, "ok".to_owned(), done]);
        }
    }
    vec![table]
}
