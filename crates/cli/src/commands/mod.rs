//! The top-level parser of `milena NOUN VERB`. The commands themselves are in the crates `commands` and `drill`.

mod backup;
mod help;
mod import;
mod security;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use milena_admin::failure::Outcome;
use milena_commands::{
    cluster, config, console, consume, copy, debug, doctor, explain, group, health, mirror, produce, profile,
    schema, tier, top, topic, txn,
};
use milena_drill::{DrillArgs, check, dev};
use milena_tool_common::output::complain;
use milena_tool_common::profiles::flags;
use milena_tool_common::runtime::block_on;

use crate::completion::CompletionsArgs;
use crate::serve;

/// Words of commands that destroy nothing. `consume` is none: in a group it takes records away from the other members.
const READING: [&str; 11] = [
    "list",
    "describe",
    "status",
    "health",
    "events",
    "get",
    "check",
    "explain",
    "doctor",
    "top",
    "export-offsets",
];

/// Kafka in one small binary: broker, metadata quorum and tools.
#[derive(Debug, Parser)]
#[command(name = "milena", version)]
pub enum Milena {
    Serve(serve::ServeArgs),
    Dev(dev::DevArgs),
    #[command(subcommand)]
    Profile(profile::ProfileCommand),
    #[command(subcommand)]
    Topic(TopicCommand),
    Apply(milena_apply::ApplyArgs),
    Produce(produce::ProduceArgs),
    Consume(consume::ConsumeArgs),
    #[command(subcommand)]
    Group(group::GroupCommand),
    #[command(subcommand)]
    Txn(txn::TxnCommand),
    #[command(subcommand)]
    Cluster(ClusterCommand),
    #[command(subcommand)]
    Config(config::ConfigCommand),
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    #[command(subcommand)]
    Tier(tier::TierCommand),
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    #[command(subcommand)]
    Security(security::SecurityCommand),
    #[command(subcommand)]
    Explain(explain::ExplainSubject),
    Console(console::ConsoleArgs),
    Health(health::HealthArgs),
    Doctor(doctor::DoctorArgs),
    Top(top::TopArgs),
    #[command(subcommand)]
    Debug(debug::DebugCommand),
    Import(import::ImportArgs),
    Export(milena_export::ExportArgs),
    Drill(DrillArgs),
    Check(check::CheckArgs),
    Completions(CompletionsArgs),
}

/// Topics: create, list, describe, alter, delete, restore, copy.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    #[command(flatten)]
    Manage(Box<topic::TopicCommand>),
    Copy(Box<copy::CopyArgs>),
}

/// The cluster: its health, nodes, balance and upgrade, and its way back from a backup or a lost majority.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    #[command(flatten)]
    Running(Box<cluster::ClusterCommand>),
    Recover(milena_export::RecoverArgs),
}

/// Runs `milena` with its arguments, the program's name first.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    let command = match parse(&arguments) {
        Ok(command) => command,
        Err(failure) => return failure.report(),
    };
    let outcome = match command {
        Milena::Serve(it) => return serve::run(it),
        Milena::Dev(it) => it.run(),
        Milena::Profile(it) => it.run(),
        Milena::Completions(it) => it.run(),
        Milena::Import(it) => it.run(),
        Milena::Export(it) => it.run(),
        Milena::Drill(it) => it.run(),
        Milena::Check(it) => it.run(),
        command => block_on(command.work()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Applies the profile, and names its cluster before a command that can change it.
fn parse(arguments: &[OsString]) -> Outcome<Milena> {
    help::answer(arguments)?;
    let parsed = flags::parse(Milena::command().override_help(help::SCREEN), arguments)?;
    if let Some(cluster) = parsed.cluster.filter(|_| parsed.is_redirected || !only_reads(&parsed.matches)) {
        complain!("cluster: {cluster}");
    }
    Ok(Milena::from_arg_matches(&parsed.matches).unwrap_or_else(|error| error.exit()))
}

fn only_reads(matches: &ArgMatches) -> bool {
    matches.subcommand().is_some_and(|(word, below)| READING.contains(&word) || only_reads(below))
}

impl Milena {
    async fn work(self) -> Outcome {
        match self {
            Milena::Topic(TopicCommand::Manage(it)) => it.run().await,
            Milena::Topic(TopicCommand::Copy(it)) => it.run().await,
            Milena::Apply(it) => it.run().await,
            Milena::Produce(it) => it.run().await,
            Milena::Consume(it) => it.run().await,
            Milena::Group(it) => it.run().await,
            Milena::Txn(it) => it.run().await,
            Milena::Cluster(ClusterCommand::Running(it)) => it.run().await,
            Milena::Cluster(ClusterCommand::Recover(it)) => it.run(),
            Milena::Config(it) => it.run().await,
            Milena::Mirror(it) => it.run().await,
            Milena::Schema(it) => it.run().await,
            Milena::Tier(it) => it.run().await,
            Milena::Backup(it) => it.run().await,
            Milena::Security(it) => it.run().await,
            Milena::Explain(it) => it.run().await,
            Milena::Console(it) => {
                serve::start_audit_log();
                it.run().await
            }
            Milena::Health(it) => it.run().await,
            Milena::Doctor(it) => it.run().await,
            Milena::Top(it) => it.run().await,
            Milena::Debug(it) => it.run().await,
            Milena::Serve(_)
            | Milena::Dev(_)
            | Milena::Profile(_)
            | Milena::Completions(_)
            | Milena::Import(_)
            | Milena::Export(_)
            | Milena::Drill(_)
            | Milena::Check(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_is_consistent() {
        flags::add_to(Milena::command()).debug_assert();
    }
}
