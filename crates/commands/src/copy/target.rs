//! The cluster and the topic that `milena topic copy` writes to.

use std::path::PathBuf;

use clap::Args;
use milena_admin::configs::{self, Entry, Kind, Source};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics::{self, NewTopic};
use milena_client::{Client, ClientOptions, Security};
use milena_tool_common::output::complain;
use milena_tool_common::profiles::Profiles;
use milena_tool_common::security::{addresses, from_properties, load};
use milena_wire::ErrorCode;
use tokio::time::{Instant, sleep};

use super::log::Log;

/// The settings that decide which records a topic takes and keeps. Every Kafka knows them.
const INHERITED: [&str; 8] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.message.bytes",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
];
const LARGEST_BATCH_BYTES: i64 = 1 << 20;

#[derive(Debug, Args)]
#[command(next_help_heading = "Another cluster as the target")]
pub(super) struct TargetArgs {
    /// Its brokers. The login of the source is not sent there.
    #[arg(long, value_name = "HOST:PORT")]
    to_bootstrap_server: Option<String>,
    /// Properties file of a Kafka client, with the encryption and the login. Its bootstrap.servers is the default for the brokers.
    #[arg(long, value_name = "FILE")]
    to_command_config: Option<PathBuf>,
    /// The cluster of this profile.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["to_bootstrap_server", "to_command_config"])]
    to_profile: Option<String>,
}

impl TargetArgs {
    pub async fn open(&self, source: &Client) -> Outcome<Client> {
        let (address, security) = match (&self.to_profile, &self.to_bootstrap_server, &self.to_command_config)
        {
            (Some(name), ..) => {
                let profile = Profiles::load()?.get(name)?.clone();
                (profile.bootstrap_server, profile.security.read()?)
            }
            (_, address, Some(file)) => {
                let properties = load(file)?;
                let address = address.clone().or_else(|| addresses(&properties)).ok_or_else(|| {
                    Failure::new(format!("{} has no bootstrap.servers", file.display()))
                        .hint("add --to-bootstrap-server HOST:PORT")
                })?;
                (address, from_properties(&properties).map_err(Failure::new)?)
            }
            (_, Some(address), None) => (address.clone(), Security::default()),
            (None, None, None) => return Ok(source.clone()),
        };
        let connected =
            Client::connect(&[address], ClientOptions { security, ..source.options().clone() }).await;
        connected.map_err(|error| {
            Failure::from(error)
                .at("the target")
                .hint("--to-command-config FILE gives its encryption and its login")
        })
    }
}

pub(super) async fn find(client: &Client, name: &str) -> Outcome<Option<Log>> {
    match Log::present(client, name, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// A topic like the source.
pub(super) async fn design(client: &Client, name: &str, source: &Log) -> Outcome<NewTopic> {
    let settings = settings(source).await.map_err(|it| it.hint(format!("create topic {name} first")))?;
    let own =
        settings.into_iter().filter(|it| it.source != Source::DEFAULT && INHERITED.contains(&&*it.name));
    let times = ("message.timestamp.type".to_owned(), "CreateTime".to_owned());
    Ok(NewTopic {
        name: name.to_owned(),
        partitions: source.partitions,
        replication_factor: replication_factor(client, source).await?,
        assignment: Vec::new(),
        configs: own.filter_map(|it| Some((it.name, it.value?))).chain([times]).collect(),
    })
}

/// That of the source, as far as the target has brokers. In place of one replica it is the target's default.
pub(crate) async fn replication_factor(client: &Client, source: &Log) -> Outcome<i16> {
    let described = source.client.refresh(&[&source.name]).await?;
    let replicas =
        described.topic(&source.name).and_then(|it| it.partitions.iter().map(|it| it.replicas.len()).min());
    let (wanted, running) = (replicas.unwrap_or(1), client.metadata().brokers.len());
    if running < wanted {
        complain!(
            "warning: topic {} has {wanted} replicas, but only {running} brokers of the target run",
            source.name
        );
    }
    let replicas = wanted.min(running);
    Ok(if replicas > 1 { replicas as i16 } else { -1 })
}

pub(super) async fn create(client: &Client, topic: &NewTopic) -> Outcome<Log> {
    match topics::create(client, topic, false).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
        created => created?,
    }
    // Apache Kafka answers before its brokers know the topic.
    let began = Instant::now();
    while find(client, &topic.name).await?.is_none() && began.elapsed() < client.options().deadline {
        sleep(client.options().retry_backoff).await;
    }
    Ok(Log::present(client, &topic.name, false).await?)
}

/// Warns of settings that change or remove the copies. Returns the size of a batch that the target takes.
pub(super) async fn examine(source: &Log, target: &Log) -> usize {
    let (name, from, to) = (
        &target.name,
        settings(source).await.unwrap_or_default(),
        settings(target).await.unwrap_or_default(),
    );
    let text = |all: &[Entry], key: &str| all.iter().find(|it| it.name == key)?.value.clone();
    let limit = |all: &[Entry], key: &str| text(all, key)?.parse::<i64>().ok().filter(|it| *it >= 0);
    let retention = |all: &[Entry]| {
        limit(all, "retention.ms")
            .filter(|_| text(all, "cleanup.policy").is_some_and(|it| it.contains("delete")))
    };
    if to.is_empty() {
        complain!("warning: the settings of topic {name} cannot be read, so its retention is not checked");
    }
    if text(&to, "message.timestamp.type").as_deref() == Some("LogAppendTime") {
        complain!(
            "warning: topic {name} has message.timestamp.type=LogAppendTime, so the copies get new times"
        );
    } else if let Some(ms) = retention(&to).filter(|ms| retention(&from).is_none_or(|it| it > *ms)) {
        complain!("warning: topic {name} has retention.ms={ms}, and soon removes copies of older records");
    }
    // Compression can make a batch slightly larger.
    (limit(&to, "max.message.bytes").unwrap_or(i64::MAX).min(LARGEST_BATCH_BYTES) * 9 / 10) as usize
}

async fn settings(topic: &Log) -> Outcome<Vec<Entry>> {
    let mut described =
        configs::describe(&topic.client, Kind::Topic, std::slice::from_ref(&topic.name), false).await?;
    Ok(described.pop().transpose()?.unwrap_or_default())
}
