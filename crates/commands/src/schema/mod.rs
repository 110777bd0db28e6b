//! `milena schema`

mod files;
mod moving;

use clap::{Args, Subcommand};
use milena_admin::failure::Outcome;
use milena_registry_client::{RegistryClient, subject_path};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, printable, say};
use serde_json::Value;

/// The schema registry: list, get, register, check, import, export.
#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects with their latest versions, or all versions of one.
    List(ListArgs),
    /// Print a schema.
    Get(GetArgs),
    /// Add a file as the next version of a subject.
    Register(files::FileArgs),
    /// Say whether a file could be the next version, and if not, what would pass.
    Check(files::FileArgs),
    /// Take over all schemas of another registry, with their ids and texts.
    Import(moving::ImportArgs),
    /// Write all schemas to a file, a topic or another registry.
    Export(moving::ExportArgs),
}

/// Arguments of `milena schema list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// The subject whose versions are listed.
    subject: Option<String>,
    /// Also list what is soft-deleted.
    #[arg(long)]
    deleted: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `milena schema get`.
#[derive(Debug, Args)]
#[command(disable_version_flag = true)]
pub struct GetArgs {
    /// Its subject.
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// Its version.
    #[arg(long, default_value = "latest", conflicts_with = "id")]
    version: String,
    /// Its id in the default context, or its GUID.
    #[arg(long, conflicts_with = "subject")]
    id: Option<String>,
    /// With json, id, references and metadata are printed too.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl SchemaCommand {
    pub async fn run(self) -> Outcome {
        match self {
            Self::List(args) => args.run().await,
            Self::Get(args) => args.run().await,
            Self::Register(args) => args.register().await,
            Self::Check(args) => args.check().await,
            Self::Import(args) => args.run().await,
            Self::Export(args) => args.run().await,
        }
    }
}

impl ListArgs {
    async fn run(self) -> Outcome {
        let registry = RegistryClient::of(&self.connection.open().await?);
        let path = subject_path("/milena/subjects", self.subject.as_deref().unwrap_or_default());
        let rows: Value = registry.call("GET", &format!("{path}?deleted={}", self.deleted), "").await?;
        output::print(self.format, &rows, |rows| {
            let columns = [
                ("SUBJECT", Left),
                ("VERSION", Right),
                ("ID", Right),
                ("TYPE", Left),
                ("COMPATIBILITY", Left),
                ("DELETED", Left),
            ];
            let shown = columns.len() - usize::from(!self.deleted);
            let mut table = Table::new(columns.into_iter().take(shown));
            for row in rows.as_array().into_iter().flatten() {
                let cells = columns.iter().take(shown).map(|(name, _)| &row[name.to_lowercase()]);
                table.row(cells.map(|it| it.as_str().map_or_else(|| it.to_string(), printable)));
            }
            vec![table]
        })
    }
}

impl GetArgs {
    async fn run(self) -> Outcome {
        let target = match &self.id {
            Some(id) => {
                subject_path(if id.parse::<i32>().is_ok() { "/schemas/ids" } else { "/schemas/guids" }, id)
            }
            None => {
                subject_path("/subjects", self.subject.as_deref().unwrap_or_default())
                    + &subject_path("/versions", &self.version)
            }
        };
        let entry: Value =
            RegistryClient::of(&self.connection.open().await?).call("GET", &target, "").await?;
        match self.format {
            Format::Table => say(format_args!("{}", entry["schema"].as_str().unwrap_or_default().trim_end())),
            format => output::print(format, &entry, |_| Vec::new()),
        }
    }
}
