//! `milena debug bundle`

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use flate2::Compression;
use flate2::write::GzEncoder;
use milena_admin::cluster::QuorumMember;
use milena_admin::configs::{Entry, Source};
use milena_admin::diagnosis::{self, Examination};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::share_offsets::{self, ShareOffsets};
use milena_admin::topics::PartitionDescription;
use milena_admin::{groups, reports, time};
use milena_client::Client;
use milena_reports::{EventFilter, ReportQuery};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, complain};
use regex::Regex;
use serde_json::{Value, json};

const CONTENTS: &str = "\
doctor.json             findings of `milena doctor`; under `unchecked` what is missing in this archive
cluster.json            brokers and the metadata quorum
topics.json             partitions, and settings that are not the defaults
groups.json             consumer groups with their lag
mirrors.json            mirrors with their lag
events.json             the newest events and slow requests of all brokers
broker-N/settings.json  settings that are not the defaults
broker-N/host.json      process, machine and data directories
broker-N/metrics.txt    metrics

There are no records, passwords, keys or tokens in it. There are names of topics, groups, users and hosts.
";

/// Material for reports of problems: bundle.
#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Write state, settings, metrics and events of all brokers into one archive, without records and secrets.
    Bundle(BundleArgs),
}

/// Arguments of `milena debug bundle`.
#[derive(Debug, Args)]
pub struct BundleArgs {
    /// The archive, which must not exist yet; milena-bundle-TIME.tar.gz if none is given.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl DebugCommand {
    pub async fn run(self) -> Outcome {
        let Self::Bundle(args) = self;
        let files = collect(&args.connection.open().await?).await?;
        let name = || format!("milena-bundle-{}.tar.gz", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"));
        let path = args.output.unwrap_or_else(|| name().into());
        let created = File::options().write(true).create_new(true).mode(0o600).open(&path);
        let written =
            created.and_then(|file| pack(file, &files).inspect_err(|_| drop(std::fs::remove_file(&path))));
        written.map_err(|error| Failure::new(format!("write {}: {error}", path.display())))?;
        let mut out = output::stdout();
        writeln!(out, "{}", path.display())?;
        Ok(out.flush()?)
    }
}

/// Names and contents of the files.
async fn collect(client: &Client) -> Outcome<Vec<(String, String)>> {
    let mut found = Examination::of(client).await?;
    let (brokers, redaction) = (found.hosts.keys().copied().collect::<Vec<_>>(), Redaction::new());
    let mut files = vec![("README.txt".to_owned(), CONTENTS.to_owned())];
    for (id, page) in reports::ask(client, &brokers, &ReportQuery::Metrics).await {
        let page = found.known(&format!("metrics of broker {id}"), page);
        files.extend(page.map(|page| (format!("broker-{id}/metrics.txt"), page)));
    }
    let mut add = |name: &str, value: Value| files.push((format!("{name}.json"), format!("{value:#}\n")));
    let events =
        reports::events(client, &brokers, EventFilter { limit: EventFilter::MOST, ..Default::default() })
            .await;
    add("events", json!(found.known("events", events)));
    let groups = found.in_time("groups", groups::list(client, &[], &[])).await.unwrap_or_default();
    let lags = reports::lags(client, None).await.unwrap_or_default();
    let mut shown = Vec::new();
    for it in &groups {
        let mut group = json!({"group": it.id, "state": it.state, "lag": lags.get(&it.id)});
        if it.is_share() {
            let offsets =
                found.in_time("offsets of a share group", share_offsets::describe(client, &it.id)).await;
            group["share_offsets"] = offsets.map(share_partitions).into();
        }
        shown.push(group);
    }
    add("groups", shown.into());
    add("cluster", cluster(&found));
    add("topics", topics(&found, &redaction));
    for (id, host) in &found.hosts {
        add(&format!("broker-{id}/host"), json!(host.report));
    }
    for (id, settings) in &found.broker_settings {
        add(&format!("broker-{id}/settings"), redaction.settings(settings));
    }
    let mirrors = found.mirrors(client).await;
    add("mirrors", json!(mirrors));
    let mut diagnosis = diagnosis::of(&found);
    diagnosis.check_mirrors(&mirrors);
    diagnosis.check_tiers(&found.tiers(client).await);
    diagnosis.check_zones(&found, &found.zones(client).await);
    diagnosis.check_usage(&found, &found.usage(client).await);
    diagnosis.probe(client, &found).await;
    add("doctor", json!(diagnosis));
    found.unchecked.iter().for_each(|what| complain!("warning: not in the archive: {what}"));
    Ok(files)
}

fn share_partitions(offsets: ShareOffsets) -> Value {
    let partitions = offsets.into_iter().map(|(at, offset)| match offset {
        Ok(it) => json!({
            "topic": at.topic, "partition": at.partition, "start_offset": it.start, "lag": it.lag,
            "in_flight": it.in_flight,
        }),
        Err(error) => json!({"topic": at.topic, "partition": at.partition, "error": error.to_string()}),
    });
    partitions.collect()
}

fn cluster(found: &Examination) -> Value {
    let brokers = found.members.brokers.iter();
    let brokers: Value = brokers
        .map(
            |it| json!({"id": it.id, "host": it.host, "port": it.port, "rack": it.rack, "fenced": it.fenced}),
        )
        .collect();
    let members = |all: &[QuorumMember]| -> Value {
        all.iter()
            .map(|it| json!({"id": it.id, "log_end": it.log_end, "last_fetch_ms": it.last_fetch_ms}))
            .collect()
    };
    let quorum = found.quorum.as_ref().map(|it| {
        json!({
            "leader": it.leader, "epoch": it.epoch, "high_watermark": it.high_watermark,
            "voters": members(&it.voters), "observers": members(&it.observers),
        })
    });
    json!({"cluster_id": found.members.cluster_id, "brokers": brokers, "quorum": quorum})
}

fn topics(found: &Examination, redaction: &Redaction) -> Value {
    let partition = |it: &PartitionDescription| {
        json!({
            "partition": it.index, "leader": it.leader, "leader_epoch": it.leader_epoch,
            "replicas": it.replicas, "isr": it.isr,
        })
    };
    let topics = found.topics.iter().map(|it| {
        let settings = found.topic_settings.get(&it.name).map(|all| redaction.settings(all));
        let partitions: Value = it.partitions.iter().map(partition).collect();
        json!({"name": it.name, "settings": settings, "partitions": partitions})
    });
    topics.collect()
}

/// Brokers withhold passwords and settings that they do not know. This also hides addresses with a login or a query.
struct Redaction(Regex);

impl Redaction {
    fn new() -> Self {
        Self(Regex::new("://.*[@?]").expect("the expression is valid"))
    }

    fn settings(&self, entries: &[Entry]) -> Value {
        let set = entries.iter().filter(|it| it.source != Source::DEFAULT).map(|it| {
            let is_secret = it.sensitive || it.value.as_ref().is_some_and(|value| self.0.is_match(value));
            let value = if is_secret { Some("[hidden]") } else { it.value.as_deref() };
            (it.name.clone(), json!({"value": value, "source": it.source.name()}))
        });
        set.collect()
    }
}

fn pack(file: File, files: &[(String, String)]) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(time::now_ms() as u64 / 1000);
        archive.append_data(&mut header, format!("milena-bundle/{name}"), content.as_bytes())?;
    }
    archive.into_inner()?.finish().map(drop)
}
