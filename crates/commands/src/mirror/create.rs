//! `milena mirror check` and `create`

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{counted, mirrors, some_of};
use milena_reports::mirrors::{MirrorCheck, NewMirror};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::Left;
use milena_tool_common::output::{self, Format, Table, say};
use milena_transfer::{Kind, PlanRow, Transfer, TransferOutcome};

use super::{parse_name, source};

/// A source, and what is copied from it.
#[derive(Debug, Args)]
pub struct NewMirrorArgs {
    /// Brokers of the source, separated by commas. This cluster's brokers connect to them.
    #[arg(long, value_name = "HOST:PORT")]
    source: String,
    /// Properties file of a Kafka client for the source: security.protocol, sasl.*, ssl.*.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Only these topics, separated by commas; * stands for any text.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    topics: Vec<String>,
    /// Not these topics.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    exclude_topics: Vec<String>,
    /// Only the offsets of these groups.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    groups: Vec<String>,
    /// Not the offsets of these groups.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    exclude_groups: Vec<String>,
    /// Copy the source's ACLs too.
    #[arg(long)]
    acls: bool,
    /// Accept that topics which the source protects by ACLs are open to every client here.
    #[arg(long)]
    open_to_everybody: bool,
    /// Accept that schemas of the source cannot be copied, as when their ids mean other schemas here.
    #[arg(long)]
    pub(super) accept_loss: bool,
    /// What happens when the source has lost records that are copied already.
    #[arg(long, value_enum, value_name = "ACTION", default_value_t)]
    on_truncation: OnTruncation,
    /// Most bytes that each broker copies in a second, such as 20MB; 0 is no limit.
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = source::parse_rate)]
    rate: u64,
    /// Replicas of each copied partition; by default as many as at the source, and at least the cluster's default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum OnTruncation {
    /// The topic fails and keeps the records.
    #[default]
    Fail,
    /// The records are cut off here too.
    Follow,
}

impl NewMirrorArgs {
    pub(super) async fn check(self, name: String) -> Outcome {
        let mirror = self.mirror(name)?;
        let check = mirrors::check(&self.connection.open().await?, mirror).await?;
        output::print(self.format, &check, tables)?;
        if check.problems.is_empty() { Ok(()) } else { Err(Failure::Reported) }
    }

    pub(super) async fn create(self, name: String) -> Outcome {
        let mirror = self.mirror(name.clone())?;
        let check = mirrors::create(&self.connection.open().await?, mirror).await?;
        output::print(self.format, &check, tables)?;
        match check.problems.first() {
            Some(problem) => {
                Err(Failure::new(format!("mirror {name} is not created: {}", output::printable(problem))))
            }
            None if self.format == Format::Json => Ok(()),
            None => say(format_args!("\nmirror {name} created; `milena mirror status {name}` shows its lag")),
        }
    }

    pub(super) fn mirror(&self, name: String) -> Outcome<NewMirror> {
        Ok(NewMirror {
            name,
            source: source::read(self.source.clone(), self.source_config.as_deref())?,
            topics: self.topics.clone(),
            exclude_topics: self.exclude_topics.clone(),
            groups: self.groups.clone(),
            exclude_groups: self.exclude_groups.clone(),
            acls: self.acls,
            open_to_everybody: self.open_to_everybody,
            accept_schema_loss: self.accept_loss,
            follow_truncation: self.on_truncation == OnTruncation::Follow,
            bytes_per_second: self.rate,
            replication_factor: self.replication_factor,
        })
    }
}

pub(super) fn tables(check: &MirrorCheck) -> Vec<Table> {
    let mut table = Table::new([("RESULT", Left), ("WHAT", Left)]);
    let mut row = |result: &str, what: &str| table.row([result, what].map(output::printable));
    // Without a broker the source has not answered, and nothing is known about it.
    if check.brokers > 0 {
        row(
            "source",
            &format!("cluster {} with {}", check.source_cluster_id, counted(check.brokers, "broker")),
        );
        let named = |what: String, names: &[String]| match names {
            [] => what,
            names => format!("{what}: {}", some_of(names)),
        };
        let partitions = counted(check.topics.values().sum(), "partition");
        let topics: Vec<_> = check.topics.keys().cloned().collect();
        row("copied", &named(format!("{} with {partitions}", counted(topics.len(), "topic")), &topics));
        row(
            "copied",
            &named(format!("the offsets of {}", counted(check.groups.len(), "group")), &check.groups),
        );
    }
    if check.acls > 0 {
        row("copied", &counted(check.acls, "ACL"));
    }
    check.revoked_acls.iter().for_each(|acl| row("removed", &format!("ACL {acl}")));
    // The rows above have more to say about these.
    let is_shown =
        |it: &PlanRow| [Kind::Topics, Kind::Offsets, Kind::Acls].map(Kind::name).contains(&&*it.kind);
    check
        .plan
        .iter()
        .filter(|it| it.verdict == TransferOutcome::Copied && !is_shown(it))
        .for_each(|it| row(it.verdict.name(), &it.what));
    // The source does not tell whether it has any of these, so they share a row.
    let uncounted = |what: &str| {
        let never =
            Kind::ALL.iter().filter(|it| **it != Kind::Users && Transfer::Mirror.carries(**it).is_err());
        never.map(|it| it.name()).find(|name| what.starts_with(&format!("any {name}:")))
    };
    let never = Vec::from_iter(check.left_out.iter().filter_map(|it| uncounted(it)));
    if !never.is_empty() {
        row("note", &format!("no mirror copies {}", never.join(", ")));
    }
    check.left_out.iter().filter(|it| uncounted(it).is_none()).for_each(|what| row("left-out", what));
    check.problems.iter().for_each(|what| row("problem", what));
    vec![table]
}
