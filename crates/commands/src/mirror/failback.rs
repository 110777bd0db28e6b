//! `milena mirror failback`
//!
//! The command compares both sites as a client. The brokers then replace exactly the topics that it has compared.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::group_offsets::OffsetKind;
use milena_admin::offsets::{self, at};
use milena_admin::topics::{self, TopicDescription};
use milena_admin::{TopicPartition, counted, groups, mirrors, share_offsets, some_of, time};
use milena_client::{Client, ClientOptions};
use milena_metadata::decide::mirrors::{EPOCH_DISTANCE, LEAST_EPOCH_DISTANCE};
use milena_metadata::mirror::NameFilter;
use milena_reports::mirrors::{Failback, MirrorCheck, NewMirror, TopicStatus};
use milena_tool_common::output::{self, Format, Table, printable, say};
use milena_tool_common::security::from_properties;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::create::{self, NewMirrorArgs};
use super::divergence::Log;
use super::members;
use super::saving::{SAVED, has_records, save};
use crate::copy::copier::Span;

/// Arguments of `milena mirror failback`.
#[derive(Debug, Args)]
#[command(mut_arg("accept_loss", |it| it.help("Give up the records, offsets and schema versions that the source does not have")))]
pub struct FailbackArgs {
    /// A name for the mirror.
    name: String,
    /// Only compare the sites, and show what would be replaced and removed.
    #[arg(long)]
    dry_run: bool,
    /// First copy the committed records that never reached the source into its topics TOPIC.saved.
    #[arg(long)]
    save: bool,
    /// Leave the ACLs here as they are. Otherwise rights that the source does not give are removed.
    #[arg(long, conflicts_with = "acls")]
    keep_acls: bool,
    /// Go on although users can log in here that the source does not list.
    #[arg(long)]
    keep_users: bool,
    /// For how long the replaced topics must get no record.
    #[arg(long, value_name = "SPAN", default_value = "2s", value_parser = time::parse_span)]
    quiet_time: Duration,
    #[command(flatten)]
    mirror: NewMirrorArgs,
}

#[derive(Debug, Serialize)]
struct Report {
    #[serde(flatten)]
    check: MirrorCheck,
    replaced: Vec<String>,
    only_here: Vec<OnlyHere>,
}

/// Records that the source does not have.
#[derive(Debug, Serialize)]
struct OnlyHere {
    topic: String,
    partition: i32,
    first_offset: i64,
    last_offset: i64,
    /// Whether the source has had them.
    is_expired: bool,
}

type Bounds = BTreeMap<TopicPartition, Range<i64>>;

impl FailbackArgs {
    pub(super) async fn run(self) -> Outcome {
        let (name, format) = (&self.name, self.mirror.format);
        let (mirror, here) = (self.mirror.mirror(name.clone())?, self.mirror.connection.open().await?);
        // --accept-loss gives up what is here. It must not let the source's records be read with other schemas.
        let mirror = NewMirror { accept_schema_loss: false, ..mirror };
        let source = open_source(&here, &mirror).await.map_err(|failure| failure.at("the source"))?;
        let theirs: BTreeMap<_, _> =
            topics::describe_all(&source).await?.into_iter().map(|it| (it.name.clone(), it)).collect();
        let (ours, kept): (Vec<_>, Vec<_>) =
            own_topics(&here, &mirror).await?.into_iter().partition(|it| theirs.contains_key(&it.name));
        let copies: Vec<_> = mirrors::list(&source).await?.into_iter().flat_map(|it| it.topics).collect();
        check_taken_over((&here, &ours), (&source, &theirs), &copies)?;
        if self.save {
            check_direction(&here, &ours, &theirs).await?;
        }

        let (before, began) = (bounds(&here, ours.iter()).await?, Instant::now());
        let related = ours
            .iter()
            .map(|it| (it, &theirs[&it.name]))
            .filter(|(ours, theirs)| may_be_related(ours, theirs));
        let at_source = bounds(&source, related.map(|(_, theirs)| theirs)).await?;
        let only_here =
            only_here((&here, &before), (&source, &at_source), &copied_ends(&ours, &copies)).await?;
        let (mut problems, dead) = members::examine(&here, |it| before.contains_key(it)).await?;
        sleep_until(began + self.quiet_time).await;
        problems.extend(producers(&here, &ours, &before).await?);
        problems.extend(self.unaccepted(&only_here));
        if !self.mirror.accept_loss {
            problems.extend(own_groups((&here, &source), &before).await?);
        }

        let replaced = ours.iter().map(|it| (it.name.clone(), it.id.0)).collect();
        let dry_run = self.dry_run || !problems.is_empty();
        let (keep_acls, keep_users, accept_loss) = (self.keep_acls, self.keep_users, self.mirror.accept_loss);
        let request = Failback { mirror, replaced, keep_acls, keep_users, accept_loss, dry_run };
        let mut check = mirrors::fail_back(&here, Failback { dry_run: true, ..request.clone() }).await?;
        if !dry_run && check.problems.is_empty() {
            for of_topic in only_here.chunk_by(|a, b| a.topic == b.topic).filter(|_| self.save) {
                let late = of_topic.iter().filter(|it| !it.is_expired);
                let spans =
                    Vec::from_iter(late.map(|it| Span(it.partition, it.first_offset, it.last_offset + 1)));
                save(&here, &source, &of_topic[0].topic, &spans).await?;
            }
            for group in &dead {
                members::remove(&here, group).await?;
            }
            problems.extend(producers(&here, &ours, &before).await?);
            if problems.is_empty() {
                check = mirrors::fail_back(&here, request).await?;
            }
        }
        check.problems.extend(problems);
        check.left_out.extend(
            kept.iter().map(|it| format!("topic {}: only this cluster has it, and it stays", it.name)),
        );
        let report = Report { check, replaced: ours.into_iter().map(|it| it.name).collect(), only_here };
        output::print(format, &report, tables)?;
        match report.check.problems.first() {
            Some(problem) => Err(Failure::new(format!("nothing was changed: {}", printable(problem)))),
            None if format == Format::Json => Ok(()),
            None if dry_run => say(format_args!("\nnothing was changed")),
            None => say(format_args!(
                "\nmirror {name} created; to move here when its lag is small, stop the clients and run `milena mirror promote {name}`"
            )),
        }
    }

    /// The problem with records whose loss the operator has not accepted.
    fn unaccepted(&self, only_here: &[OnlyHere]) -> Option<String> {
        let unaccepted = only_here.iter().filter(|it| it.is_expired || !self.save);
        let first = unaccepted.min_by_key(|it| it.is_expired).filter(|_| !self.mirror.accept_loss)?;
        let topic = &first.topic;
        Some(match first.is_expired {
            true => format!(
                "the source has deleted records of {topic} that are still here; --accept-loss gives them up"
            ),
            false => format!(
                "some records are only here; --save copies them to topics such as {topic}{SAVED} at the source, as `milena \
                 topic copy` does, and --accept-loss alone gives them up"
            ),
        })
    }
}

async fn open_source(here: &Client, mirror: &NewMirror) -> Outcome<Client> {
    let security = from_properties(&mirror.source.client).map_err(Failure::new)?;
    let options = ClientOptions { security, ..here.options().clone() };
    Ok(Client::connect(std::slice::from_ref(&mirror.source.bootstrap), options).await?)
}

/// The selected topics that accept producers here.
async fn own_topics(here: &Client, mirror: &NewMirror) -> Outcome<Vec<TopicDescription>> {
    let included = if mirror.topics.is_empty() { vec!["*".to_owned()] } else { mirror.topics.clone() };
    let mut filter = NameFilter { included, excluded: mirror.exclude_topics.clone() };
    filter.excluded.extend(milena_mirror::provider_topics(&mirror.topics));
    let copies = mirrors::status(here, None).await?.into_iter().flat_map(|it| it.topics);
    filter.excluded.extend(copies.filter(mirrors::is_mirrored).map(|it| it.name));
    Ok(topics::describe_all(here)
        .await?
        .into_iter()
        .filter(|it| !it.internal && filter.matches(&it.name))
        .collect())
}

/// Refuses a command that was sent to the site that is in service.
fn check_taken_over(
    (here, ours): (&Client, &[TopicDescription]),
    (source, theirs): (&Client, &BTreeMap<String, TopicDescription>),
    copies: &[TopicStatus],
) -> Outcome {
    let hint = "--bootstrap-server names the old site, and --source the site that has taken over";
    // Two sites may have been given the same cluster id, but a copy is far ahead in its leader epochs.
    let is_same = |it: &TopicDescription| {
        it.id == theirs[&it.name].id && (epoch(it) - epoch(&theirs[&it.name])).abs() < LEAST_EPOCH_DISTANCE
    };
    if here.metadata().cluster_id == source.metadata().cluster_id && ours.iter().any(is_same) {
        return Err(Failure::new("the source is this cluster").hint(hint));
    }
    let mirrored = copies.iter().filter(|it| mirrors::is_mirrored(it)).map(|it| &it.name);
    match some_of(mirrored.filter(|name| ours.iter().any(|it| it.name == **name))) {
        names if names.is_empty() => Ok(()),
        names => {
            Err(Failure::new(format!("the source has not taken over {names}: it still mirrors them"))
                .hint(hint))
        }
    }
}

/// Refuses to replace the site that has taken over last. Its own records would not stop a command that saves them.
async fn check_direction(
    here: &Client,
    ours: &[TopicDescription],
    theirs: &BTreeMap<String, TopicDescription>,
) -> Outcome {
    let ahead = ours.iter().filter(|it| epoch(it) - epoch(&theirs[&it.name]) >= LEAST_EPOCH_DISTANCE);
    let ahead = BTreeSet::from_iter(ahead.map(|it| theirs[&it.name].id.to_string()));
    for mirror in mirrors::list(here).await? {
        let taken =
            some_of(mirror.topics.iter().filter(|it| ahead.contains(&it.source_id)).map(|it| &it.name));
        if !taken.is_empty() {
            return Err(Failure::new(format!("this site has taken over {taken} from the source, and is the newer one")).hint(format!(
                "exchange --source and --bootstrap-server; if the source has stayed in service, run `milena mirror delete {}` here first",
                mirror.name
            )));
        }
    }
    Ok(())
}

fn epoch(topic: &TopicDescription) -> i32 {
    topic.partitions.first().and_then(|it| it.leader_epoch).unwrap_or(0)
}

/// Whether one topic may be a copy of the other. Otherwise equal leader epochs mean nothing.
fn may_be_related(ours: &TopicDescription, theirs: &TopicDescription) -> bool {
    ours.id == theirs.id
        || ours.partitions.iter().chain(&theirs.partitions).any(|it| it.leader_epoch >= Some(EPOCH_DISTANCE))
}

async fn bounds(client: &Client, topics: impl Iterator<Item = &TopicDescription>) -> Outcome<Bounds> {
    let partitions: Vec<_> = topics
        .flat_map(|topic| {
            topic.partitions.iter().map(|it| TopicPartition::new(topic.name.as_str(), it.index))
        })
        .collect();
    let starts = offsets::all_at(client, &partitions, at::EARLIEST).await?;
    let ends = offsets::all_at(client, &partitions, at::LATEST).await?;
    Ok(starts
        .into_iter()
        .zip(ends.into_values())
        .map(|((partition, start), end)| (partition, start..end))
        .collect())
}

/// How far the source has copied these topics, if it still has its mirror.
fn copied_ends(ours: &[TopicDescription], copies: &[TopicStatus]) -> BTreeMap<TopicPartition, i64> {
    let ids: BTreeSet<String> = ours.iter().map(|it| it.id.to_string()).collect();
    let ends = copies.iter().filter(|it| ids.contains(&it.source_id)).flat_map(|topic| {
        let whole = topic.partitions.iter().filter(|it| it.lost.is_empty());
        whole.filter_map(|it| Some((TopicPartition::new(topic.name.as_str(), it.index), it.copied_end?)))
    });
    ends.collect()
}

async fn only_here(
    (here, ours): (&Client, &Bounds),
    (source, theirs): (&Client, &Bounds),
    copied: &BTreeMap<TopicPartition, i64>,
) -> Outcome<Vec<OnlyHere>> {
    let mut found = Vec::new();
    for (it, offsets) in ours.iter().filter(|(_, offsets)| !offsets.is_empty()) {
        let mut common = offsets.start..offsets.start;
        if let Some(theirs) = theirs.get(it) {
            let mut other = Log::new(source, it, theirs.clone())?;
            let end = Log::new(here, it, offsets.clone())?.common_end(&mut other).await?;
            let theirs = other.offsets;
            // The source may have deleted all that it had copied.
            let end =
                end.max(copied.get(it).map_or(end, |copied| theirs.start.min(*copied).min(offsets.end)));
            common = theirs.start.min(end)..end;
        }
        let ranges = [(offsets.start..common.start, true), (common.end..offsets.end, false)];
        found.extend(ranges.into_iter().filter(|(range, _)| !range.is_empty()).map(|(range, is_expired)| {
            OnlyHere {
                topic: it.topic.clone(),
                partition: it.partition,
                first_offset: range.start,
                last_offset: range.end - 1,
                is_expired,
            }
        }));
    }
    Ok(found)
}

/// The problem with producers of the replaced topics, which would lose records.
async fn producers(here: &Client, ours: &[TopicDescription], before: &Bounds) -> Outcome<Option<String>> {
    let mut grown = Vec::new();
    for (it, now) in bounds(here, ours.iter()).await? {
        // The markers of dead producers' transactions are no records.
        if has_records(here, &it.topic, Span(it.partition, before[&it].end, now.end), false).await? {
            grown.push(it);
        }
    }
    let grown = some_of(grown);
    Ok((!grown.is_empty()).then(|| format!("producers still write to {grown} here; stop them")))
}

/// Problems with groups that only this cluster has. Their offsets are deleted with the replaced topics.
async fn own_groups((here, source): (&Client, &Client), replaced: &Bounds) -> Outcome<Vec<String>> {
    let (theirs, mut problems) =
        (BTreeSet::from_iter(groups::list(source, &[], &[]).await?.into_iter().map(|it| it.id)), Vec::new());
    let shares = share_offsets::groups(here).await?;
    for group in
        groups::list(here, &[], &[]).await?.into_iter().map(|it| it.id).filter(|it| !theirs.contains(it))
    {
        let kind = if shares.contains(&group) { OffsetKind::ShareStart } else { OffsetKind::Committed };
        let lost = some_of(kind.read(here, &group).await?.keys().filter(|it| replaced.contains_key(it)));
        problems.extend((!lost.is_empty()).then(|| format!("only this cluster has the offsets of group {group} in {lost}; note them, and give --accept-loss")));
    }
    Ok(problems)
}

fn tables(report: &Report) -> Vec<Table> {
    let mut tables = create::tables(&report.check);
    let mut row = |result: &str, what: String| tables[0].row([result.to_owned(), what]);
    if !report.replaced.is_empty() {
        row(
            "replaced",
            format!("{}: {}", counted(report.replaced.len(), "topic"), some_of(&report.replaced)),
        );
    }
    for OnlyHere { topic, partition, first_offset, last_offset, is_expired } in &report.only_here {
        let why = if *is_expired { ", which the source has deleted" } else { "" };
        row("only-here", format!("offsets {first_offset} to {last_offset} of {topic}-{partition}{why}"));
    }
    report.check.given_up_schemas.iter().for_each(|it| row("only-here", printable(it)));
    tables
}
