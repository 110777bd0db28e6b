//! Restores a deleted topic whose name another topic has taken, its *namesake*, while the clients run.
//!
//! 1. The namesake gets the deleted topic's number of partitions, and its producers learn that.
//! 2. Its records are copied to the deleted topic, until few are left.
//! 3. It refuses writes while the rest is copied. Producers retry.
//! 4. One change of the metadata deletes it and restores the other topic. The brokers then look after the groups.
//!
//! Until the last step the clients work with the namesake, so an interruption costs them at most the lease of step 3.

mod clients;
mod order;
mod pair;
mod placement;

use std::collections::BTreeSet;
use std::ops::ControlFlow::Continue;
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::{counted, groups, topics};
use milena_client::{Client, Target};
use milena_records::{BatchHeader, Record};
use milena_reports::merge::{HeldPartition, MergeRequest};
use milena_reports::undo::KeptTopic;
use milena_tool_common::output::complain;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::copy::copier::{Copier, Span, State};
use crate::copy::journal::Journal;
use crate::copy::log::Log;
use clients::Clients;
use order::{Evidence, Order, batch_id};
pub(crate) use pair::Pair;
use placement::Placement;

/// Time for producers to connect, refresh their metadata and send what they have queued. They back off for up to a second.
const SETTLING: Duration = Duration::from_millis(2_500);
/// Writes are refused once a copy of the new records takes less than this.
const SHORT_COPY: Duration = Duration::from_secs(1);
/// For how long writes stay refused after the command has died.
const LEASE_MS: u64 = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Of the last two steps, which an election voids; and of making producers refresh their metadata.
const ATTEMPTS: usize = 5;
/// The last records of the deleted topic that show how producers place keys.
const SAMPLE_RECORDS: i64 = 200_000;
/// Makes them fewer if they are large.
const SAMPLE_BYTES: u64 = 500 << 20;
/// Fits into the smallest segment.
const BATCH_BYTES: usize = 900_000;

/// What all runs must agree on.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Plan {
    /// The namesake's partitions before the first run.
    before: i32,
    /// The last of the deleted topic's own records.
    own: Vec<Span>,
    /// The first records of the partitions that were added to the namesake.
    added: Vec<Span>,
    /// [`Order::checksum`] of the spans that are being copied.
    checksum: u32,
    /// Records whose partition is a guess.
    guessed: u64,
}

struct Merge {
    pair: Pair,
    copier: Copier<Plan>,
    clients: Clients,
    /// Whether the latest records were all in their keys' partitions.
    is_aligned: bool,
}

/// Restores `topic` with the records of `namesake`.
pub(crate) async fn restore(topic: &KeptTopic, namesake: Log) -> Outcome {
    let (client, name) = (namesake.client.clone(), topic.name.clone());
    let pair = Pair { client, name, deleted: topic.topic_id.clone(), namesake: namesake.id() };
    let leaders = pair.ask_all::<IgnoredAny>(MergeRequest::Leaders).await;
    leaders.map_err(|error| {
        Failure::from(error).hint("a topic of that name exists; --as OTHER leaves it alone")
    })?;
    let stopped = |failure: Failure| failure.at("the restore has stopped, and the same command goes on");
    let mut merge = Merge::start(pair, topic, namesake).await.map_err(stopped)?;
    merge.run(topic).await.map_err(stopped)?;
    merge.tell();
    conclude(&merge.pair, &merge.clients).await.map_err(stopped)
}

/// Whether the present topic has the records of `replaced`. Completes a restore that was interrupted at its very end.
pub(crate) async fn is_merged(replaced: &KeptTopic, present: &Log) -> Outcome<bool> {
    let (client, name) = (present.client.clone(), present.name.clone());
    let pair = Pair { client, name, deleted: present.id(), namesake: replaced.topic_id.clone() };
    if groups::find(&pair.client, &pair.group()).await?.is_none() {
        return Ok(false);
    }
    if Journal::new(present, pair.group())?.load::<IgnoredAny>().await?.is_none() {
        let mut clients = Clients::default();
        clients.find_groups(&pair).await?;
        conclude(&pair, &clients).await?;
        complain!(
            "restart: any consumers without a group, clients of franz-go, and idempotent producers other than Java's"
        );
    }
    Ok(true)
}

/// Has an entry if the topic was restored while others of its name stayed deleted. Without that, the same command again
/// would take it for a namesake of those.
pub(crate) fn receipt(topic: &Log) -> Outcome<Journal> {
    Journal::new(topic, format!("milena-restore-{}-{}", topic.name, topic.id()))
}

/// Fails while a consumer without a group is connected to the topic that `topic` would replace.
pub(crate) async fn check_consumers(client: &Client, topic: &KeptTopic, namesake: &Log) -> Outcome {
    let (client, name) = (client.clone(), topic.name.clone());
    Clients::default()
        .look(&Pair { client, name, deleted: topic.topic_id.clone(), namesake: namesake.id() })
        .await
}

/// Drops the progress of an unfinished restore, if there is one.
pub(crate) async fn abandon(client: &Client, topic: &KeptTopic, namesake: &Log) {
    let pair = Pair {
        client: client.clone(),
        name: topic.name.clone(),
        deleted: topic.topic_id.clone(),
        namesake: namesake.id(),
    };
    if groups::delete_one(client, &pair.group()).await.is_ok() {
        complain!("warning: an unfinished restore may have copied some records of the present topic already");
    }
}

/// The progress was deleted with the namesake. An entry in the restored topic says that nothing is left to do.
async fn conclude(pair: &Pair, clients: &Clients) -> Outcome {
    let restored = Log::present(&pair.client, &pair.name, false).await?;
    clients.tell_offsets();
    Journal::new(&restored, pair.group())?.save(&()).await
}

impl Merge {
    async fn start(pair: Pair, topic: &KeptTopic, namesake: Log) -> Outcome<Self> {
        // Only a client that may describe the cluster learns the level.
        let level = milena_admin::upgrade::status(&pair.client).await?.map(|it| it.1.level);
        if let Some(level) = level.filter(|it| *it < milena_levels::Level::FLOOR.0) {
            let why = format!(
                "the cluster writes at level {level}, where consumers of the topic could skip records"
            );
            return Err(Failure::new(why).hint("run `milena cluster upgrade finalize`"));
        }
        let (deleted, journal) =
            (Log::deleted(&pair, topic.partitions as i32), Journal::new(&namesake, pair.group())?);
        let mut state: State<Plan> = journal.load().await?.unwrap_or_default();
        if state.plan.before == 0 {
            state.plan.before = namesake.partitions;
        }
        let copier = Copier::start((namesake, deleted), journal, state, BATCH_BYTES).await?;
        Ok(Self { pair, copier, clients: Clients::default(), is_aligned: true })
    }

    async fn run(&mut self, topic: &KeptTopic) -> Outcome {
        self.clients.look(&self.pair).await?;
        self.align().await?;
        let evidence = self.evidence(topic).await?;
        if self.copier.state.is_unfinished() {
            self.resume(&evidence).await?;
        }
        for _ in 0..ATTEMPTS {
            self.catch_up(&evidence).await?;
            self.clients.look(&self.pair).await?;
            let exchanged = self.exchange(&evidence).await;
            // An exchange may have happened although its answer was lost.
            if matches!(exchanged, Ok(true)) || self.is_restored().await? {
                return Ok(());
            }
            let released = hold(&self.pair, Vec::new(), 0).await;
            sleep(SETTLING).await;
            if self.is_restored().await? {
                return Ok(());
            }
            exchanged.and(released)?;
        }
        Err(Failure::new("the leaders of the topic keep changing").hint("see `milena cluster health`"))
    }

    async fn is_restored(&self) -> Outcome<bool> {
        Ok(Log::present(&self.pair.client, &self.pair.name, false).await?.id() == self.pair.deleted)
    }

    /// Step 1. A batch that a producer has queued at the exchange goes to the same partition of the restored topic.
    async fn align(&mut self) -> Outcome {
        let (Pair { client, name, .. }, wanted) = (&self.pair, self.copier.target.partitions);
        let count = async || Log::present(client, name, true).await.map(|it| it.partitions);
        if count().await? < wanted
            && let Err(error) = topics::add_partitions(client, name, wanted, None).await
            && count().await? < wanted
        {
            return Err(error.into());
        }
        self.copier.source.partitions = count().await?;
        if self.pair.ask_all::<bool>(MergeRequest::Align).await?.contains(&true) {
            sleep(SETTLING).await;
        }
        Ok(())
    }

    async fn choose_samples(&mut self, topic: &KeptTopic) -> Outcome {
        let Copier { source, target, state: State { plan, .. }, .. } = &mut self.copier;
        for partition in 0..target.partitions {
            let bounds = target.bounds(partition).await?;
            plan.own.push(Span(partition, bounds.start, bounds.end));
        }
        let offsets: i64 = plan.own.iter().map(|it| it.2 - it.1).sum();
        let record_bytes = topic.bytes.max(topic.remote_bytes) / offsets.max(1) as u64;
        let each = SAMPLE_RECORDS.min((SAMPLE_BYTES / record_bytes.max(1)) as i64)
            / i64::from(target.partitions)
            + 1;
        plan.own.iter_mut().for_each(|it| it.1 = it.1.max(it.2 - each));
        for partition in plan.before..target.partitions {
            plan.added.push(Span(partition, 0, source.bounds(partition).await?.end.min(each)));
        }
        Ok(())
    }

    async fn evidence(&mut self, topic: &KeptTopic) -> Outcome<Evidence> {
        if self.copier.state.plan.own.is_empty() {
            self.choose_samples(topic).await?;
        }
        let Copier { source, target, state: State { plan, .. }, .. } = &self.copier;
        let placement = Placement::new(target.partitions, plan.before);
        let mut evidence =
            Evidence { placement, last_batches: Default::default(), deleted_ms: topic.deleted_ms };
        for (is_own, span) in
            plan.own.iter().map(|it| (true, it)).chain(plan.added.iter().map(|it| (false, it)))
        {
            let learn = |batch: &BatchHeader, record: &Record<'_>| {
                // librdkafka places an empty key at random.
                if let Some(key) = record.key.filter(|it| !it.is_empty()) {
                    evidence.placement.learn(batch.producer_id.0, key, span.0, record.timestamp);
                }
                if is_own && batch.producer_id.0 >= 0 {
                    evidence.last_batches.insert(batch_id(span.0, batch));
                }
                Continue(())
            };
            let log = if is_own { target } else { source };
            log.scan(span.0, span.offsets(), learn).await?;
        }
        Ok(evidence)
    }

    async fn resume(&mut self, evidence: &Evidence) -> Outcome {
        let state = &mut self.copier.state;
        let order = Order::survey(evidence, &self.copier.source, &state.spans).await?;
        if order.checksum != state.plan.checksum {
            complain!(
                "warning: retention or compaction has changed the topics since the last run, so some records are copied again"
            );
            state.plan.checksum = order.checksum;
            state.begin(state.spans.clone());
        }
        self.copier.finish(&order).await
    }

    /// Step 2.
    async fn catch_up(&mut self, evidence: &Evidence) -> Outcome {
        let (mut last, mut misplaced) = (Duration::MAX, 0);
        loop {
            self.align().await?;
            let (began, mut ends) = (Instant::now(), Vec::new());
            for partition in 0..self.copier.source.partitions {
                ends.push(self.copier.source.bounds(partition).await?.end);
            }
            self.copy_until(evidence, &ends).await?;
            let took = began.elapsed();
            misplaced += usize::from(!self.is_aligned);
            if !self.is_aligned && misplaced < ATTEMPTS {
                // Some producers refresh their metadata only after a refusal.
                if misplaced > 1 {
                    hold(&self.pair, Vec::new(), SHORT_COPY.as_millis() as u64).await?;
                    sleep(SETTLING).await;
                }
                sleep(SHORT_COPY).await;
            } else if took < SHORT_COPY || took >= last {
                return Ok(());
            }
            last = took;
        }
    }

    async fn copy_until(&mut self, evidence: &Evidence, ends: &[i64]) -> Outcome {
        let state = &mut self.copier.state;
        let spans = state.rest_of(&Vec::from_iter(ends.iter().zip(0..).map(|(end, it)| Span(it, 0, *end))));
        let order = Order::survey(evidence, &self.copier.source, &spans).await?;
        state.begin(spans);
        state.plan.checksum = order.checksum;
        state.plan.guessed += order.guessed;
        self.is_aligned = !order.has_misplaced;
        self.copier.finish(&order).await
    }

    /// Steps 3 and 4. Returns whether the topics are known to have changed places.
    async fn exchange(&mut self, evidence: &Evidence) -> Outcome<bool> {
        let pair = self.pair.clone();
        let held = self.quiesce().await?;
        let (ends, was_aligned) = (Vec::from_iter(held.iter().filter_map(|it| it.end)), self.is_aligned);
        let mut starts = Vec::new();
        let copy = async {
            self.copy_until(evidence, &ends).await?;
            for partition in 0..self.copier.target.partitions {
                starts.push(self.copier.target.bounds(partition).await?.start);
            }
            Outcome::Ok(())
        };
        let renew = async || drop(hold(&pair, Vec::new(), LEASE_MS).await);
        meanwhile(copy, Duration::from_millis(LEASE_MS / 5), renew).await?;
        self.is_aligned &= was_aligned;
        match pair.ask(Target::Any, MergeRequest::ExchangeWithStarts(held, starts)).await {
            Err(error) if error.is_retriable() => Ok(false),
            answer => Ok(answer?),
        }
    }

    /// Refuses writes in all partitions, and waits until the open transactions have ended.
    async fn quiesce(&self) -> Outcome<Vec<HeldPartition>> {
        let (began, mut finishing) = (Instant::now(), Vec::new());
        loop {
            let held = hold(&self.pair, finishing.clone(), LEASE_MS).await?;
            let count = self.copier.source.partitions.max(held.len() as i32);
            if finishing.is_empty()
                && held.iter().filter(|it| it.end.is_some()).map(|it| it.index).eq(0..count)
            {
                return Ok(held);
            }
            finishing = Vec::from_iter(BTreeSet::from_iter(held.into_iter().flat_map(|it| it.open)));
            if began.elapsed() >= self.pair.client.options().deadline {
                return Err(match finishing.first() {
                    Some((id, _)) => Failure::new(format!("the transaction of producer {id} stays open"))
                        .hint("`milena txn list` shows it; --timeout waits longer"),
                    None => Failure::new("a partition lacks its leader or in-sync replicas")
                        .hint("see `milena cluster health`"),
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn tell(&self) {
        let (name, state) = (&self.pair.name, &self.copier.state);
        complain!(
            "note: topic {name} was created again after the deletion; the restored topic has its {} too",
            counted(state.records as usize, "record")
        );
        if self.copier.missed > 0 {
            complain!(
                "warning: the new topic had already removed {}",
                counted(self.copier.missed as usize, "offset")
            );
        }
        if state.plan.guessed > 0 {
            let records = counted(state.plan.guessed as usize, "record");
            complain!(
                "warning: the partition of {records} is a guess: the topic does not show how their producers place these keys"
            );
        }
        self.clients.tell_restarts(self.is_aligned);
    }
}

/// The held partitions, ascending.
async fn hold(pair: &Pair, finishing: Vec<(i64, i16)>, lease_ms: u64) -> Outcome<Vec<HeldPartition>> {
    let mut held =
        pair.ask_all::<Vec<HeldPartition>>(MergeRequest::Hold { finishing, lease_ms }).await?.concat();
    held.sort_by_key(|it| it.index);
    Ok(held)
}

/// Repeats `beside` until `work` is done.
async fn meanwhile<T>(work: impl Future<Output = T>, pause: Duration, beside: impl AsyncFn()) -> T {
    let repeat = async {
        loop {
            sleep(pause).await;
            beside().await;
        }
    };
    tokio::select! {
        done = work => done,
        never = repeat => never,
    }
}
