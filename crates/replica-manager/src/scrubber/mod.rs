//! Finds damage in this broker's logs and repairs it: slowly in the background, at once where a read has failed, and at
//! full speed for `milena cluster verify`. Each of the three has a thread only while it works.

mod background;
mod compare;
mod repair;
mod schedule;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use milena_host::Instant;
use milena_log::{CleaningError, Pace};
use milena_metadata::BrokerId;
use milena_peer::Peers;
use milena_records::Offset;
use milena_reports::verification::{ScrubReport, Verification};
use milena_server_common::settings::Settings;
use milena_server_common::{clock, task};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replica::{Replica, SUSPECTED};
use crate::replication::PartitionKey;

/// Shortest pause before a failed repair is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// That pause is this many times as long as the attempt.
const RETRY_FACTOR: u32 = 10;

/// What the scrubber has found, and what it is asked for.
#[derive(Default)]
pub struct Findings {
    state: Mutex<State>,
    asked: Notify,
}

#[derive(Default)]
struct State {
    /// By partition and suspected offset.
    damage: BTreeMap<(PartitionKey, Offset), String>,
    /// What an operator can do about the damage of a partition.
    advice: BTreeMap<PartitionKey, String>,
    /// Led partitions whose replicas differed at their last comparison.
    differences: BTreeMap<PartitionKey, String>,
    repaired: u64,
    verified_ms: Option<i64>,
    latest: Verification,
}

impl Findings {
    /// Starts a verification unless one is running; returns the one that runs.
    pub fn start(&self, topic: Option<String>) -> Verification {
        let latest = &mut self.lock().latest;
        if latest.is_done || latest.began_ms == 0 {
            *latest = Verification { began_ms: clock::unix_ms(), topic, ..Verification::default() };
            self.asked.notify_one();
        }
        latest.clone()
    }

    /// The latest verification that was asked for.
    pub fn progress(&self) -> Verification {
        self.lock().latest.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

impl Partitions {
    /// What the scrubber knows.
    pub fn scrub_report(&self) -> ScrubReport {
        let (damage, state) = (self.damage_of(None), self.findings.lock());
        ScrubReport { verified_ms: state.verified_ms, damage, repaired: state.repaired }
    }

    /// The damage in a topic or in all. It forgets that of logs which were deleted or copied anew.
    fn damage_of(&self, topic: Option<&str>) -> Vec<String> {
        let (mut state, replica) =
            (self.findings.lock(), |key: &PartitionKey| self.get(key.topic, key.index));
        state.damage.retain(|(key, _), _| replica(key).is_some_and(|it| it.is_damaged()));
        state.advice.retain(|key, _| replica(key).is_some_and(|it| it.is_damaged()));
        state.differences.retain(|key, _| replica(key).is_some());
        let all = state.damage.iter().map(|((key, _), text)| (key, text)).chain(&state.differences);
        let wanted = all
            .filter(|(key, _)| topic.is_none_or(|topic| replica(key).is_some_and(|it| *it.topic == *topic)));
        let (mut texts, mut advice) = (Vec::from_iter(wanted), state.advice.clone());
        texts.dedup();
        let advised =
            |(key, text): (_, &String)| advice.remove(key).map_or(text.clone(), |it| format!("{text}; {it}"));
        texts.into_iter().map(advised).collect()
    }

    /// The partitions that are assigned to `broker` and have no open log, as `topic-index`.
    pub fn unopened(&self, broker: BrokerId, topic: Option<&str>) -> Vec<String> {
        let image = self.view().image();
        let topics = image.topics().filter(|it| topic.is_none_or(|topic| *it.name == *topic));
        let all = topics.flat_map(|topic| topic.iter().map(move |(index, it)| (topic, index, it)));
        let unopened = all.filter(|(topic, index, it)| {
            it.replicas.contains(&broker) && self.get(topic.id, *index).is_none()
        });
        unopened.map(|(topic, index, _)| format!("{}-{index}", topic.name)).collect()
    }
}

/// Verifies and repairs the logs of this broker.
pub struct Scrubber {
    pub broker: BrokerId,
    /// Its replicas.
    pub partitions: Arc<Partitions>,
    pub data_dirs: Arc<DataDirs>,
    pub settings: Arc<Settings>,
    /// `None` on a single node.
    pub peers: Option<Peers>,
    /// Runs the calls to other brokers.
    pub runtime: Handle,
    /// Ends the work of its threads.
    pub shutdown: CancellationToken,
}

impl Scrubber {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let this = Arc::new(self);
        tokio::join!(this.repair_suspects(), this.verify_when_asked(), this.verify_in_background());
    }

    async fn repair_suspects(self: &Arc<Self>) {
        let mut suspected = SUSPECTED.subscribe();
        loop {
            let (this, began) = (Arc::clone(self), Instant::now());
            let damaged: Vec<_> = self.partitions.all().into_iter().filter(|it| it.is_damaged()).collect();
            let has_work = !damaged.is_empty();
            if has_work {
                task::blocking(move || damaged.iter().for_each(|it| this.repair(it))).await;
            }
            tokio::select! {
                _ = suspected.changed() => {}
                () = tokio::time::sleep(RETRY_PAUSE.max(began.elapsed() * RETRY_FACTOR)), if has_work => {}
            }
        }
    }

    async fn verify_when_asked(self: &Arc<Self>) {
        loop {
            self.partitions.findings.asked.notified().await;
            let this = Arc::clone(self);
            task::blocking(move || this.verify_now()).await;
        }
    }

    fn verify_now(&self) {
        let Verification { topic, began_ms, .. } = self.partitions.findings.progress();
        let mut replicas = self.partitions.all();
        replicas.retain(|it| topic.as_ref().is_none_or(|topic| **topic == *it.topic));
        let total_bytes = replicas.iter().map(|it| it.size_bytes()).sum();
        self.state().latest.total_bytes = total_bytes;
        let unopened = self.partitions.unopened(self.broker, topic.as_deref());
        let mut unchecked: Vec<_> = unopened
            .iter()
            .map(|name| format!("{name}: its log is not open; the broker's log says why"))
            .collect();
        let mut pace = |bytes| {
            self.state().latest.bytes += bytes;
            !self.shutdown.is_cancelled()
        };
        let mut note = |it: &Replica, why: Option<String>| {
            unchecked.extend(why.map(|why| format!("{}-{}: {why}", it.topic, it.index)))
        };
        for replica in &replicas {
            note(
                replica,
                verify(replica, Offset::ZERO, &mut pace, |_| ()).err().map(|error| error.to_string()),
            );
            self.repair(replica);
        }
        replicas.iter().for_each(|it| note(it, self.compare(it).err()));
        if topic.is_none() && unchecked.is_empty() {
            self.all_verified(began_ms);
        }
        let damage = self.partitions.damage_of(topic.as_deref());
        let latest = &mut self.state().latest;
        (latest.damage, latest.unchecked, latest.is_done) = (damage, unchecked, true);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.partitions.findings.lock()
    }
}

/// Verifies the segments from that of `from` to the present log end, and suspects the damaged ones. `reached` gets the
/// end of each.
fn verify(
    replica: &Replica,
    mut from: Offset,
    pace: &mut Pace<'_>,
    mut reached: impl FnMut(Offset),
) -> Result<(), CleaningError> {
    let end = replica.log_end();
    while from < end
        && let Some(check) = replica.check_segment(from)?
    {
        let found = check.verify(pace);
        if !replica.has_segment(&check) && !matches!(found, Ok(None) | Err(CleaningError::GivenUp)) {
            continue;
        }
        match found? {
            Some(_) => replica.suspect(check.offsets().start),
            None => replica.note_verified(&check),
        }
        from = check.offsets().end;
        reached(from);
    }
    Ok(())
}
