//! `kafka-cluster`, whose flags are those of a parser with sub-commands.

use std::io::Write;
use std::process::ExitCode;

use clap::{Args, Parser};
use milena_admin::{cluster, voters};
use milena_client::{Client, Error};
use milena_tool_common::output::{self, complain};
use milena_tool_common::runtime::block_on;

use super::broker_api_versions;
use crate::common::exception::Exception;
use crate::common::options::Refusal;
use crate::common::{java, tool};

/// The Kafka cluster tool.
#[derive(Debug, Parser)]
#[command(name = "kafka-cluster", disable_help_subcommand = true)]
enum Command {
    /// Get information about the ID of a cluster.
    #[command(name = "cluster-id")]
    Id(Connection),
    /// Unregister a broker.
    Unregister {
        #[command(flatten)]
        connection: Connection,
        /// The ID of the broker to unregister.
        #[arg(long, short)]
        id: i32,
    },
    /// Unregister a controller.
    UnregisterController {
        #[command(flatten)]
        connection: Connection,
        /// The ID of the controller to unregister.
        #[arg(long, short)]
        id: i32,
    },
    /// Show the versions of the APIs that each broker serves.
    ApiVersions(Connection),
    /// List endpoints
    #[command(name = "list-endpoints")]
    Endpoints {
        #[command(flatten)]
        connection: Connection,
        /// Whether to include fenced brokers when listing broker endpoints
        #[arg(long)]
        include_fenced_brokers: bool,
    },
}

#[derive(Debug, Args)]
struct Connection {
    /// A list of host/port pairs to use for establishing the connection to the Kafka cluster.
    #[arg(long, short = 'b')]
    bootstrap_server: String,
    /// Config properties file for the Admin client.
    #[arg(long, short = 'c', visible_alias = "config")]
    command_config: Option<String>,
}

pub fn main(arguments: &[String]) -> ExitCode {
    let command: Command = match tool::parse("kafka-cluster", arguments) {
        Ok(command) => command,
        Err(code) => return code,
    };
    tool::end(block_on(command.run()), |exception| complain!("{}\n{exception}\n", exception.message()))
}

impl Connection {
    async fn open(&self, call: &str) -> Result<Client, Refusal> {
        let properties = match &self.command_config {
            Some(path) => java::load_properties(path)?,
            None => Default::default(),
        };
        tool::connect_to(&self.bootstrap_server, &properties, "adminclient-1", call).await
    }
}

impl Command {
    async fn run(self) -> Result<(), Refusal> {
        match self {
            Command::Id(connection) => print_id(&connection.open("describeCluster").await?).await,
            Command::Unregister { connection, id } => {
                let client = connection.open("unregisterBroker").await?;
                print_unregistered("Broker", id, voters::unregister(&client, id).await)
            }
            Command::UnregisterController { connection, id } => {
                let client = connection.open("unregisterController").await?;
                print_unregistered("Controller", id, voters::unregister_controller(&client, id).await)
            }
            Command::ApiVersions(connection) => {
                broker_api_versions::print(&connection.open("describeCluster").await?).await
            }
            Command::Endpoints { connection, include_fenced_brokers } => {
                print_endpoints(&connection.open("describeCluster").await?, include_fenced_brokers).await
            }
        }
    }
}

async fn print_id(client: &Client) -> Result<(), Refusal> {
    let mut out = output::stdout();
    match cluster::members(client).await?.cluster_id {
        Some(id) => writeln!(out, "Cluster ID: {id}")?,
        None => writeln!(out, "No cluster ID found. The Kafka version is probably too old.")?,
    }
    Ok(out.flush()?)
}

/// `role` is `Broker` or `Controller`.
fn print_unregistered(role: &str, id: i32, outcome: Result<(), Error>) -> Result<(), Refusal> {
    let mut out = output::stdout();
    match outcome {
        Ok(()) => writeln!(out, "{role} {id} is no longer registered.")?,
        Err(error @ Error::Refused { .. }) => return Err(Exception::from(error).in_future().into()),
        Err(Error::NoCommonVersion { .. }) => {
            writeln!(
                out,
                "The target cluster does not support the {} unregistration API.",
                role.to_lowercase()
            )?;
        }
        Err(error) => return Err(error.into()),
    }
    Ok(out.flush()?)
}

/// Columns as Apache's tool has them: hosts as wide as the widest, racks no less than ten.
async fn print_endpoints(client: &Client, fenced_too: bool) -> Result<(), Refusal> {
    let brokers = cluster::members(client).await?.brokers;
    let brokers: Vec<_> = brokers.into_iter().filter(|it| fenced_too || !it.fenced).collect();
    let racks: Vec<&str> = brokers.iter().map(|it| it.rack.as_deref().unwrap_or("null")).collect();
    let host_width = java::width(0, brokers.iter().map(|it| it.host.as_str()));
    let rack_width = java::width(10, racks.iter().copied());
    let mut out = output::stdout();
    let mut line = |[id, host, port, rack, state, kind]: [&str; 6]| {
        writeln!(out, "{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} {state:<10} {kind:<15}")
    };
    line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"])?;
    for (it, rack) in brokers.iter().zip(racks) {
        let state = if it.fenced { "fenced" } else { "unfenced" };
        line([&it.id.to_string(), &it.host, &it.port.to_string(), rack, state, "broker"])?;
    }
    Ok(out.flush()?)
}
