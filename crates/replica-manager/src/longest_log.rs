//! Compares this broker's logs with those of other replicas where no replica is known to be complete, and takes the
//! leadership where its own is the longest. It also replaces leaders that lack committed records.
//! [`longest_log`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::Controller;
use milena_cluster::liveness::{Liveness, node};
use milena_host::Instant;
use milena_metadata::decide::longest_log::{self, LogEnd};
use milena_metadata::decide::{Decision, lost_ends};
use milena_metadata::{BrokerEpoch, BrokerId, Image, Partition, Refusal};
use milena_peer::Peers;
use milena_peer::replica::CopyHolder;
use milena_peer::replica::message::EndsRequest;
use milena_records::{LeaderEpoch, Offset};
use milena_reports::LONGEST_LOG_EVENT;
use milena_server_common::settings::Settings;
use tracing::{debug, warn};

use crate::copies::{CopyService, ENDS_TIMEOUT};
use crate::replica::{REFUSED, Replica};
use crate::replication::PartitionKey;

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(250);
/// How long an eligible replica waits for another one whose broker does not run, unless a wait is configured.
const RESTART_WAIT: Duration = Duration::from_secs(5);
/// Most partitions in one command.
const BATCH: usize = 5_000;
/// Most partitions that an event names; the log names all.
const NAMED: usize = 10;

type Ends = BTreeMap<PartitionKey, BTreeMap<BrokerId, LogEnd>>;

/// The task of one broker.
pub struct LongestLog {
    pub broker: BrokerId,
    /// Tells the ends of its logs.
    pub own: CopyService,
    /// Asks the other brokers.
    pub peers: Peers,
    /// Tells whether they run.
    pub liveness: Liveness,
    /// Commits changes of the metadata.
    pub controller: Controller,
    pub settings: Arc<Settings>,
}

impl LongestLog {
    /// Runs until it is dropped.
    pub async fn run(self) {
        tokio::join!(self.compare_logs(), self.replace_leaders());
    }

    /// A follower repeats its refusal until the leader epoch ends, so a failed change is tried again.
    async fn replace_leaders(&self) {
        let mut refused = REFUSED.subscribe();
        while refused.changed().await.is_ok() {
            let (all, broker_epoch) = (self.own.partitions.all(), self.own.epoch);
            let end = move |replica: &Arc<Replica>| {
                let (leader_epoch, last) = replica.end_if_refusing()?;
                let (end, high_watermark) = ((last.epoch, last.end_offset), replica.protected_end()?);
                let end = LogEnd { broker_epoch, leader_epoch, end, high_watermark };
                Some((PartitionKey::of(replica), end))
            };
            let ends = milena_host::thread::spawn_blocking_on(&self.own.runtime, move || {
                Vec::from_iter(all.iter().filter_map(end))
            });
            let (ends, config) = (ends.await.unwrap_or_default(), self.settings.broker().clone());
            let image = Arc::clone(&self.own.partitions.view().image());
            let replicas = |key: PartitionKey| {
                Some((key, image.stored_partition(key.topic, key.index)?.replicas.clone()))
            };
            let asked = ends.iter().filter_map(|(key, _)| replicas(*key)).collect();
            let (others, none) = (self.ask(&image, asked).await, BTreeMap::new());
            let decide = |image: &Image| {
                let replace = |(key, end): &(PartitionKey, LogEnd)| {
                    let partition = (image.stored_topic(key.topic)?, key.index);
                    let others = others.get(key).unwrap_or(&none);
                    longest_log::replace_leader(image, &config, partition, self.broker, end, others)
                };
                Ok::<_, Refusal>(Decision {
                    records: ends.iter().filter_map(replace).take(BATCH).collect(),
                    answer: (),
                })
            };
            if let Err(error) = self.controller.change(decide).await {
                debug!(%error, "leaders that lack committed records not replaced; trying again");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn compare_logs(&self) {
        let mut changes = self.own.partitions.view().indexes();
        // For each partition: the brokers that have answered, and since when.
        let mut waiting = BTreeMap::<PartitionKey, (Vec<BrokerId>, Instant)>::new();
        loop {
            tokio::time::sleep(PAUSE).await;
            changes.borrow_and_update();
            let ends = self.ask_candidates(&self.own.partitions.view().image()).await;
            waiting.retain(|key, (answered, _)| ends.get(key).is_some_and(|it| it.keys().eq(&*answered)));
            for (key, ends) in &ends {
                waiting.entry(*key).or_insert_with(|| (ends.keys().copied().collect(), Instant::now()));
            }
            if !ends.is_empty() {
                self.elect(&ends, |key| waiting[key].1.elapsed()).await;
            } else if changes.changed().await.is_err() {
                return;
            }
        }
    }

    async fn ask_candidates(&self, image: &Image) -> Ends {
        let mut asked = Vec::new();
        for (topic, (index, partition)) in
            image.stored_topics().flat_map(|topic| topic.iter().map(|it| (topic.id, it)))
        {
            let candidates = longest_log::candidates(image, partition);
            if candidates.contains(&self.broker) {
                let brokers = if partition.compares_logs() { partition.replicas.clone() } else { candidates };
                asked.push((PartitionKey { topic, index }, brokers));
            }
        }
        self.ask(image, asked).await
    }

    async fn ask(&self, image: &Image, asked: Vec<(PartitionKey, Vec<BrokerId>)>) -> Ends {
        let mut requests = BTreeMap::<BrokerId, EndsRequest>::new();
        for (key, brokers) in asked {
            for id in brokers.into_iter().filter(|id| image.is_active(*id)) {
                requests.entry(id).or_default().keys.push(key.to_message());
            }
        }
        let ask = |(id, request)| async move {
            match id == self.broker {
                true => (id, self.own.ends(request).await),
                false => {
                    (id, self.peers.ends_of_copies(node(id), request, ENDS_TIMEOUT).await.unwrap_or_default())
                }
            }
        };
        let mut ends = Ends::new();
        for (id, answer) in join_all(requests.into_iter().map(ask)).await {
            for it in answer.ends {
                let key = PartitionKey::from_message(&it.key.unwrap_or_default());
                let end = (LeaderEpoch(it.last_epoch), Offset(it.end_offset));
                let end = LogEnd {
                    broker_epoch: BrokerEpoch(answer.broker_epoch),
                    leader_epoch: LeaderEpoch(it.leader_epoch),
                    end,
                    high_watermark: Offset(it.high_watermark.unwrap_or(it.end_offset)),
                };
                ends.entry(key).or_default().insert(id, end);
            }
        }
        ends
    }

    /// How long a partition waits for the replicas that have not answered.
    fn wait_of(&self, partition: &Partition) -> Duration {
        let config = self.settings.broker();
        let is_alone = partition.elr.contains(&self.broker)
            && !partition.elr.iter().any(|id| *id != self.broker && self.liveness.lives(*id));
        match is_alone && !config.is_set("milena.recovery.wait.ms") {
            true => RESTART_WAIT,
            false => Duration::from_millis(config.recovery_wait_ms() as u64),
        }
    }

    async fn elect(&self, ends: &Ends, waited: impl Fn(&PartitionKey) -> Duration) {
        let config = self.settings.broker().clone();
        let decide = |image: &Image| {
            let elect = |(key, ends): (&PartitionKey, _)| {
                let topic = image.stored_topic(key.topic)?;
                let before = topic.partition(key.index)?;
                let has_waited = waited(key) >= self.wait_of(before);
                let record =
                    longest_log::elect(image, &config, (topic, key.index), self.broker, ends, has_waited)?;
                Some((record, (!before.elr.contains(&self.broker)).then_some((*key, before.flushed))))
            };
            let (mut records, answer): (Vec<_>, Vec<_>) = ends.iter().filter_map(elect).take(BATCH).unzip();
            if self.own.data_dirs.has_copy() {
                lost_ends::skip_epochs(image, &mut records);
            }
            // The longest log of a backup is eligible, and may still lack records that consumers have read. Snapshots of
            // running brokers look like a loss of power.
            if self.own.data_dirs.has_copy() || self.own.data_dirs.were_unclean() {
                let own_end = |topic, index| Some(ends[&PartitionKey { topic, index }][&self.broker].end.1);
                records.extend(lost_ends::note(image, &records, own_end));
            }
            Ok::<_, Refusal>(Decision { records, answer })
        };
        let unclean = match self.controller.change(decide).await {
            Ok(changed) => changed.answer,
            Err(error) => return debug!(%error, "longest logs not elected; trying again"),
        };
        let mut unflushed = Vec::new();
        for (key, was_flushed) in unclean.into_iter().flatten() {
            let Some(replica) = self.own.partitions.get(key.topic, key.index) else { continue };
            let (_, log_end) = ends[&key][&self.broker].end;
            warn!(topic = %replica.topic, partition = replica.index, %log_end, "this broker leads with the longest log");
            if !was_flushed {
                unflushed.push(format!("{}-{} from offset {log_end}", replica.topic, replica.index));
            }
        }
        if unflushed.len() > NAMED {
            let more = unflushed.drain(NAMED..).len();
            unflushed.push(format!("and {more} more"));
        }
        if !unflushed.is_empty() {
            warn!(cause = unflushed.join(", "), event = "disk", "{LONGEST_LOG_EVENT}");
        }
    }
}
