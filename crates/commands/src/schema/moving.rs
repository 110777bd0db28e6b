//! `milena schema import` and `export`

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use milena_admin::counted;
use milena_admin::failure::{Failure, Outcome};
use milena_client::Client;
use milena_registry_client::RegistryClient;
use milena_registry_client::moving::{self, Moved, Place, TOPIC};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{complain, printable, say};

/// Arguments of `milena schema import`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true))]
pub struct ImportArgs {
    /// A file of `milena schema export`.
    #[arg(group = "source")]
    file: Option<PathBuf>,
    /// The topic of a registry of Confluent, Karapace or Redpanda, in this cluster.
    #[arg(long, group = "source", value_name = "TOPIC", num_args = 0..=1, default_missing_value = TOPIC)]
    from_topic: Option<String>,
    /// The address of a registry. Its login is the variable MILENA_REGISTRY_USER, as NAME:PASSWORD.
    #[arg(long, group = "source", value_name = "URL")]
    from_url: Option<String>,
    /// Put all into this context, which has ids of its own.
    #[arg(long)]
    context: Option<String>,
    /// Only look for conflicts.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `milena schema export`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub struct ExportArgs {
    /// The file, for `milena schema import`.
    #[arg(group = "target")]
    file: Option<PathBuf>,
    /// A new or empty topic of this cluster, on which another registry can start.
    #[arg(long, group = "target", value_name = "TOPIC", num_args = 0..=1, default_missing_value = TOPIC)]
    to_topic: Option<String>,
    /// The address of a registry that has the mode IMPORT. Its login is the variable MILENA_REGISTRY_USER.
    #[arg(long, group = "target", value_name = "URL")]
    to_url: Option<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ImportArgs {
    pub(super) async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let from = place(&client, self.file, self.from_topic, self.from_url)?;
        let moved = moving::import(&client, &from, self.context.as_deref(), self.dry_run).await?;
        let done = if self.dry_run { "would be imported" } else { "imported and compared" };
        report(&moved, &format!("{done}, {} of them new", moved.new))
    }
}

impl ExportArgs {
    pub(super) async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        report(
            &moving::export(&client, &place(&client, self.file, self.to_topic, self.to_url)?).await?,
            "exported",
        )
    }
}

fn place(
    client: &Client,
    file: Option<PathBuf>,
    topic: Option<String>,
    url: Option<String>,
) -> Outcome<Place> {
    Ok(match (topic, url) {
        (Some(topic), _) => Place::Topic(client.clone(), topic),
        (_, Some(url)) => {
            Place::Web(RegistryClient::at(&url, std::env::var("MILENA_REGISTRY_USER").ok().as_deref())?)
        }
        _ => Place::File(file.unwrap_or_default()),
    })
}

fn report(moved: &Moved, done: &str) -> Outcome {
    moved.notes.iter().for_each(|it| complain!("warning: {}", printable(it)));
    moved.conflicts.iter().for_each(|it| complain!("conflict: {}", printable(it)));
    match moved.conflicts.is_empty() {
        true => say(format_args!("{} {done}", counted(moved.versions, "version"))),
        false => Err(Failure::new("nothing is imported")
            .hint("--context NAME keeps the ids of the source apart from those here")),
    }
}
