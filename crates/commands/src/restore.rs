//! `milena cluster restore` and `milena topic restore`

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{TopicPartition, counted, live_brokers, offsets, tiers, time, undo};
use milena_client::{Client, ClientOptions};
use milena_reports::merge::CLIENT_ID;
use milena_reports::tiers::{RestoreOptions, Restored, TierRequest};
use milena_reports::transfer::TransferOutcome;
use milena_reports::undo::{KeptTopic, KeptTopics};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, complain, printable};

use crate::copy::log::Log;
use crate::each::Each;
use crate::{deleted, merge, skips};

const NOT_UPLOADED: &str = "any records from END on, which were not uploaded";

/// Arguments of `milena cluster restore`.
#[derive(Debug, Args)]
pub struct RestoreClusterArgs {
    #[command(flatten)]
    backup: BackupArgs,
    /// Accept that topics which the old cluster protected by ACLs are open to every client here.
    #[arg(long)]
    open_to_everybody: bool,
    /// Only show what would be restored.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// The choice of a backup.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The value of milena.tier.store; with `/STORE-ID` if several clusters have written there.
    #[arg(long, value_name = "URL")]
    from: String,
    /// Take the last backup up to this time, such as 2026-01-31T12:00:00Z, or 20m for so long ago.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    at: Option<String>,
    /// Give groups their latest offsets. Jobs then skip work whose output was not uploaded.
    #[arg(long)]
    latest_offsets: bool,
}

impl BackupArgs {
    /// The options of a restore from that backup.
    pub fn options(self) -> Outcome<RestoreOptions> {
        let at_ms = self.at.map(|it| time::parse_past(&it, &jiff::ZonedDateTime::now())).transpose()?;
        Ok(RestoreOptions {
            from: self.from,
            at_ms,
            latest_offsets: self.latest_offsets,
            ..RestoreOptions::default()
        })
    }
}

/// Arguments of `milena topic restore`.
#[derive(Debug, Args)]
pub struct RestoreTopicArgs {
    /// The names that the topics had.
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    /// Another name for it.
    #[arg(long = "as", value_name = "TOPIC")]
    new_name: Option<String>,
    /// Which of several deleted topics of this name; by default the latest that has records.
    #[arg(long, allow_hyphen_values = true)]
    id: Option<String>,
    /// Delete a topic that has the name now, and leave its records out. Stop its clients first.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
struct CommonArgs {
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl RestoreClusterArgs {
    pub(crate) async fn run(self) -> Outcome {
        let options = RestoreOptions {
            dry_run: self.dry_run,
            open_to_everybody: self.open_to_everybody,
            ..self.backup.options()?
        };
        let client = self.common.connection.open().await?;
        let restored = tiers::restore(&client, TierRequest::RestoreWith(options)).await?;
        output::print(self.common.format, &restored, tables)?;
        if !self.dry_run {
            skips::warn(&client, restored.partitions.iter().map(|it| &*it.topic).collect()).await;
        }
        Ok(())
    }
}

impl RestoreTopicArgs {
    pub(crate) async fn run(mut self) -> Outcome {
        self.names.sort();
        self.names.dedup();
        if self.names.len() > 1 && (self.new_name.is_some() || self.id.is_some()) {
            return Err(Failure::new("--as and --id are for one topic"));
        }
        let connection = &self.common.connection;
        let options =
            ClientOptions { client_id: CLIENT_ID.to_owned(), ..connection.open().await?.options().clone() };
        let client = Client::connect(std::slice::from_ref(&connection.bootstrap_server), options).await?;
        let kept = undo::topics(&client, &live_brokers(&client)).await.unwrap_or_default();
        let (mut each, mut all, mut also_missing) = (Each::new(), Restored::default(), None);
        for name in &self.names {
            match self.restore(&client, &kept, name).await {
                Ok((restored, is_from_store)) => {
                    also_missing = also_missing.or(is_from_store.then_some(NOT_UPLOADED));
                    all.partitions.extend(restored.partitions);
                    all.missing.extend(restored.missing);
                }
                Err(failure) => each.failed(failure),
            }
        }
        if all != Restored::default() {
            output::print(self.common.format, &all, |it| tables_with(it, also_missing))?;
        }
        each.outcome()
    }

    /// Also returns whether the store has answered.
    async fn restore(&self, client: &Client, kept: &KeptTopics, name: &str) -> Outcome<(Restored, bool)> {
        let new_name = self.new_name.as_deref().unwrap_or(name);
        let Some(topic) = undo::choose(&kept.topics, name, self.id.as_deref())? else {
            // The store also has the records of topics whose tiering was switched off, and of earlier releases.
            let place =
                format!("no disk has a deleted topic {name} that you may describe, and tiered storage says");
            let hint = match &kept.why_final {
                Some(why) => format!("deletions are final: {why}"),
                None => "`milena topic list --deleted` lists what is kept, and `milena cluster events` what was erased".to_owned(),
            };
            let request = TierRequest::RestoreTopic { name: name.to_owned(), new_name: new_name.to_owned() };
            return Ok((tiers::restore(client, request).await.map_err(|it| it.at(&place).hint(hint))?, true));
        };
        // After another error than a missing topic, the broker refuses the restore and says why.
        let find = async || Log::present(client, new_name, true).await.ok();
        let (present, merges) = (find().await, new_name == name && !self.replace);
        if let Some(present) = present.as_ref().filter(|_| merges || self.replace)
            && self.is_done(kept, topic, present).await?
        {
            complain!("note: topic {name} is restored already; --id names another deleted one");
            let whole = KeptTopic { partitions: present.partitions as usize, ..topic.clone() };
            return Ok((deleted::restored(client, name, &whole).await, false));
        }
        let mut left_out = None;
        if self.replace {
            undo::check_replacement(client, kept, topic, new_name).await?;
            if let Some(present) = &present {
                if new_name == name {
                    merge::check_consumers(client, topic, present).await?;
                }
                left_out = offsets_in(present).await;
                merge::abandon(client, topic, present).await;
            }
        }
        deleted::tell_others(&kept.topics, topic);
        match undo::restore(client, topic, new_name, self.replace).await {
            Ok(Some(from_store)) => return Ok((from_store, true)),
            Ok(None) if merges && kept.topics.iter().filter(|it| it.name == name).count() > 1 => {
                // Without the right to that group there is no merge either.
                let _ =
                    async { merge::receipt(&Log::present(client, name, true).await?)?.save(&()).await }.await;
            }
            Ok(None) => {}
            // A client can create the topic at any moment, so the plain restore comes first.
            Err(failure) => match find().await.filter(|_| merges) {
                None => return Err(failure),
                Some(it) if it.id() == topic.topic_id => {}
                Some(_) if topic.brokers.is_empty() => {
                    return Err(failure.hint(format!(
                        "add --as OTHER; `milena topic copy {name} OTHER` then adds the newer records"
                    )));
                }
                Some(namesake) => {
                    merge::restore(topic, namesake).await?;
                    let earlier = kept.topics.iter().take_while(|it| *it != topic);
                    if let Some(it) = earlier
                        .filter(|it| it.name == name && it.may_have_records() && !it.is_replaced)
                        .last()
                    {
                        complain!(
                            "warning: the topic was deleted before, and lacks those records; `milena topic restore {name} --id {}` puts them in front",
                            it.topic_id
                        );
                    }
                }
            },
        }
        if let Some(warning) = topic.warning() {
            complain!("warning: {warning}");
        }
        if self.replace && present.is_some() {
            let records = left_out.map_or("records".to_owned(), |it| counted(it as usize, "record"));
            complain!(
                "note: the other topic is deleted with its {records}; `milena topic restore {new_name} --as OTHER` brings it back, and `milena topic copy OTHER {new_name}` appends them"
            );
        }
        Ok((deleted::restored(client, new_name, topic).await, false))
    }

    /// Whether the present topic is the result of this command. Fails if it is that of a replacement.
    async fn is_done(&self, kept: &KeptTopics, topic: &KeptTopic, present: &Log) -> Outcome<bool> {
        let name = &present.name;
        let latest =
            if self.id.is_some() { Some(topic) } else { kept.topics.iter().rfind(|it| it.name == *name) };
        match latest.filter(|it| it.is_replaced) {
            Some(replaced) if !self.replace && merge::is_merged(replaced, present).await? => Ok(true),
            _ if self.id.is_some() => Ok(false),
            Some(_) => Err(Failure::new(format!(
                "topic {name} is the result of an earlier --replace, restore or failback"
            ))
            .hint("--id names another one to take its place, and --as restores one beside it")),
            None => Ok(!self.replace && merge::receipt(present)?.load::<()>().await?.is_some()),
        }
    }
}

/// `None` if a leader does not tell.
async fn offsets_in(topic: &Log) -> Option<i64> {
    let all = Vec::from_iter((0..topic.partitions).map(|it| TopicPartition::new(&topic.name, it)));
    let sum = async |time| Some(offsets::all_at(&topic.client, &all, time).await.ok()?.values().sum::<i64>());
    Some(sum(offsets::at::LATEST).await? - sum(offsets::at::EARLIEST).await?)
}

/// What a restore from the store gives.
pub fn tables(restored: &Restored) -> Vec<Table> {
    tables_with(restored, Some(NOT_UPLOADED))
}

fn tables_with(restored: &Restored, also_missing: Option<&str>) -> Vec<Table> {
    let summary = restored.backup_ms.map(|backup_ms| {
        let mut table =
            Table::new([("BACKUP", Left), ("ACLS", Right), ("GROUPS", Right), ("OFFSETS-OF", Left)]);
        table.row([
            time::rfc3339(backup_ms),
            restored.acls.to_string(),
            restored.groups.to_string(),
            restored.offsets_ms.map(time::rfc3339).unwrap_or_default(),
        ]);
        table
    });
    let mut partitions = Table::new([
        ("TOPIC", Left),
        ("PARTITION", Right),
        ("START", Right),
        ("END", Right),
        ("LAST-RECORD", Left),
    ]);
    for it in &restored.partitions {
        let last = it.last_time_ms.map(time::rfc3339).unwrap_or_default();
        partitions.row([
            it.topic.clone(),
            it.index.to_string(),
            it.start.to_string(),
            it.end.to_string(),
            last,
        ]);
    }
    let mut missing = Table::new([("MISSING", Left)]);
    let phrases = Vec::from_iter(also_missing.into_iter().chain(restored.missing.iter().map(String::as_str)));
    phrases.iter().for_each(|it| missing.row([printable(it)]));
    let mut copied = Table::new([("COPIED", Left)]);
    restored
        .plan
        .iter()
        .filter(|it| it.verdict == TransferOutcome::Copied)
        .for_each(|it| copied.row([printable(&it.what)]));
    summary
        .into_iter()
        .chain([partitions])
        .chain((!restored.plan.is_empty()).then_some(copied))
        .chain((!phrases.is_empty()).then_some(missing))
        .collect()
}
