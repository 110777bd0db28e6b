//! `milena mirror`

mod change;
mod create;
mod divergence;
mod failback;
mod failover;
mod members;
mod promote;
mod saving;
mod source;
mod status;

use clap::{Args, Subcommand};
use milena_admin::failure::Outcome;
use milena_admin::mirrors;
use milena_metadata::mirror::NameFilter;
use milena_reports::mirrors::{MirrorStatus, TopicStatus};
use milena_tool_common::connection::ConnectionArgs;

use change::{DeleteArgs, ResumeArgs, ResyncArgs, UpdateArgs};
use create::NewMirrorArgs;
use failback::FailbackArgs;
use failover::FailoverArgs;
use promote::PromoteArgs;
use status::StatusArgs;

/// Follow another cluster with the same offsets: check, create, status, pause, promote, failover.
#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Say what a mirror would copy, and what not; exit code 1 if something prevents it. Changes nothing.
    Check {
        /// The name that the mirror would have.
        #[arg(default_value = "check")]
        name: String,
        #[command(flatten)]
        mirror: NewMirrorArgs,
    },
    /// Begin to copy topics, settings and the offsets of groups from a source. Nothing is written there.
    Create {
        /// A name for the mirror.
        name: String,
        #[command(flatten)]
        mirror: NewMirrorArgs,
    },
    /// Show the state and the lag of each mirrored topic, and what needs a decision.
    Status(StatusArgs),
    /// Stop copying; the topics stay readable and refuse producers.
    Pause(Selection),
    /// Go on after a pause, cancel a promotion, or take note of lost records.
    Resume(ResumeArgs),
    /// Wait until the source is at rest and all is copied, then accept producers here.
    Promote(PromoteArgs),
    /// Accept producers here at once, without the source. What is not copied yet stays missing.
    Failover(FailoverArgs),
    /// At the old site: replace its topics by a mirror of the site that has taken over.
    Failback(FailbackArgs),
    /// Make failed topics equal to the source again. This deletes records here.
    Resync(ResyncArgs),
    /// Change the addresses and credentials of the source, the rate limit, or what is copied.
    Update(UpdateArgs),
    /// Delete a mirror and its credentials. Its promoted topics stay.
    Delete(DeleteArgs),
}

/// A mirror, or some of its topics.
#[derive(Debug, Args)]
pub struct Selection {
    /// The mirror.
    name: String,
    /// Only these topics, separated by commas; * stands for any text.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    topics: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl MirrorCommand {
    pub async fn run(self) -> Outcome {
        match self {
            Self::Check { name, mirror } => mirror.check(name).await,
            Self::Create { name, mirror } => mirror.create(name).await,
            Self::Status(it) => it.run().await,
            Self::Pause(it) => change::pause(it).await,
            Self::Resume(it) => it.run().await,
            Self::Promote(it) => it.run().await,
            Self::Failover(it) => it.run().await,
            Self::Failback(it) => it.run().await,
            Self::Resync(it) => it.run().await,
            Self::Update(it) => it.run().await,
            Self::Delete(it) => it.run().await,
        }
    }
}

impl Selection {
    /// The selected topics that exist.
    fn of<'a>(&'a self, mirror: &'a MirrorStatus) -> impl Iterator<Item = &'a TopicStatus> {
        let is_named = |name: &str| self.topics.iter().any(|pattern| NameFilter::fits(pattern, name));
        let existing = mirror.topics.iter().filter(|it| it.state != mirrors::state::DELETED);
        existing.filter(move |it| self.topics.is_empty() || is_named(&it.name))
    }
}

/// One name of a list, without the blanks around its commas.
fn parse_name(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("a name is empty"),
        name => Ok(name.to_owned()),
    }
}
