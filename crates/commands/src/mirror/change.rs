//! `milena mirror pause`, `resume`, `resync`, `update` and `delete`

use std::path::PathBuf;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::mirrors::{self, state};
use milena_admin::{counted, some_of, undo};
use milena_metadata::decide::tier_loss::GIVEN_UP;
use milena_reports::mirrors::MirrorChange;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::consent;
use milena_tool_common::output::{complain, printable, say};

use super::{Selection, parse_name, source};

/// Arguments of `milena mirror resume`.
#[derive(Debug, Args)]
pub struct ResumeArgs {
    /// Go on although records were lost, or deleted keys may have stayed.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    selection: Selection,
}

/// Arguments of `milena mirror resync`.
#[derive(Debug, Args)]
pub struct ResyncArgs {
    /// Only show the failed topics, and what would happen to them.
    #[arg(long)]
    dry_run: bool,
    /// Go on although there is no undo: for the records of a lost bucket, or in a cluster that keeps no deleted topics.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    selection: Selection,
}

/// Arguments of `milena mirror update`.
#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// The mirror.
    name: String,
    /// Other addresses of the same source. Give --source-config again if it needs one.
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(required_unless_present_any = ["source_config", "rate", "topics", "exclude_topics", "exclude_groups", "acls"])]
    source: Option<String>,
    /// Properties file of a Kafka client for the source; it replaces the earlier one.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Most bytes that each broker copies in a second, such as 20MB; 0 is no limit.
    #[arg(long, value_name = "BYTES", value_parser = source::parse_rate)]
    rate: Option<u64>,
    /// Copy these topics too, separated by commas; * stands for any text.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    topics: Vec<String>,
    /// No longer copy these topics. Their copies become ordinary topics.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    exclude_topics: Vec<String>,
    /// No longer copy the offsets of these groups.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    exclude_groups: Vec<String>,
    /// Copy the source's ACLs, also after a promotion has ended that.
    #[arg(long)]
    acls: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `milena mirror delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The mirror.
    name: String,
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(super) async fn pause(selection: Selection) -> Outcome {
    let Selection { name, topics, connection } = selection;
    let changed = mirrors::change(&connection.open().await?, &name, MirrorChange::Pause { topics }).await?;
    if !changed.is_empty() {
        complain!(
            "warning: the offsets of all groups wait while these topics are behind; they no longer wait for a topic \
             after `milena mirror update {name} --exclude-topics TOPIC`"
        );
    }
    report(&changed, "paused")
}

impl ResumeArgs {
    pub(super) async fn run(self) -> Outcome {
        let (selection, accept_loss) = (&self.selection, self.accept_loss);
        let client = selection.connection.open().await?;
        let change = MirrorChange::Resume { topics: selection.topics.clone(), accept_loss };
        report(&mirrors::change(&client, &selection.name, change).await?, "resumed")?;
        let mirror = mirrors::describe(&client, &selection.name).await?;
        for topic in selection.of(&mirror).filter(|it| it.state == state::FAILED) {
            complain!(
                "warning: topic {} stays failed: {}; {}",
                topic.name,
                printable(&topic.reason),
                topic.remedy
            );
        }
        Ok(())
    }
}

impl ResyncArgs {
    pub(super) async fn run(self) -> Outcome {
        let (selection, client) = (&self.selection, self.selection.connection.open().await?);
        let mirror = mirrors::describe(&client, &selection.name).await?;
        let failed: Vec<_> = selection.of(&mirror).filter(|it| it.state == state::FAILED).collect();
        for topic in &failed {
            say(format_args!("topic {} has failed: {}", topic.name, printable(&topic.reason)))?;
            if self.dry_run {
                say(format_args!("  {}", topic.remedy))?;
            }
        }
        if self.dry_run {
            return say(format_args!("{}; nothing was changed", counted(failed.len(), "failed topic")));
        }
        if !failed.is_empty()
            && !self.accept_loss
            && let Some(why) = undo::topics_in_brief(&client).await?.why_final
        {
            return Err(Failure::new(format!(
                "nothing was changed: a resync cannot be undone, because {why}"
            ))
            .hint("save what you need with `milena topic copy`, and give --accept-loss"));
        }
        let last_copies =
            Vec::from_iter(failed.iter().filter(|it| it.reason == GIVEN_UP).map(|it| &*it.name));
        if !last_copies.is_empty() && !self.accept_loss {
            complain!("the oldest records of {} will be dropped for good", last_copies.join(", "));
            consent::ask()?;
        }
        let change = MirrorChange::Resync { topics: selection.topics.clone() };
        report(&mirrors::change(&client, &selection.name, change).await?, "resynced")
    }
}

impl UpdateArgs {
    pub(super) async fn run(self) -> Outcome {
        let (client, name) = (self.connection.open().await?, &self.name);
        let bootstrap = match (self.source, &self.source_config) {
            (None, Some(_)) => Some(mirrors::describe(&client, name).await?.bootstrap),
            (given, _) => given,
        };
        let source = bootstrap.map(|it| source::read(it, self.source_config.as_deref())).transpose()?;
        mirrors::change(&client, name, MirrorChange::Update { source, bytes_per_second: self.rate }).await?;
        let Self { topics, exclude_topics, exclude_groups, acls, .. } = self;
        if acls || [&topics, &exclude_topics, &exclude_groups].iter().any(|it| !it.is_empty()) {
            let change = MirrorChange::Select { topics, exclude_topics, exclude_groups, acls };
            let kept = mirrors::change(&client, name, change).await?;
            if !kept.is_empty() {
                report(&kept, "kept with the records copied so far")?;
            }
        }
        say(format_args!("mirror {name} updated"))
    }
}

impl DeleteArgs {
    pub(super) async fn run(self) -> Outcome {
        mirrors::change(&self.connection.open().await?, &self.name, MirrorChange::Delete).await?;
        say(format_args!("mirror {} deleted", self.name))
    }
}

fn report(changed: &[String], how: &str) -> Outcome {
    match changed {
        [] => say(format_args!("no topic had to be {how}")),
        names => say(format_args!("{} {how}: {}", counted(names.len(), "topic"), some_of(names))),
    }
}
