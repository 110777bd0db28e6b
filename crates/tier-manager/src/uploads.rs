//! Runs the rounds of the partitions that this broker leads, within the memory for uploads.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use milena_metadata::Image;
use milena_metadata::decide::tiers::{self, TierCommit};
use milena_metadata::tier::TierPointer;
use milena_object_store::Pace;
use milena_replica::{FetchRead, FetchRefusal, Fetched};
use milena_replica_manager::replica::{RemoteReader, Replica};
use milena_server_common::clock;
use milena_server_common::task;
use milena_tier::{
    Answer, Content, Leader, Part, Reservation, Round, RoundResult, Schedule, Sizes, TierError, Timing, Work,
};
use milena_wire::Uuid;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::TierManager;
use crate::observed::Activity;

/// How often the leaders look for work.
const INTERVAL: Duration = Duration::from_millis(500);
/// Most rounds at once. Most of them wait for memory or for their commit.
const ROUNDS: usize = 128;
/// Most objects of the partitions whose regular searches run at once; each takes about a KiB. A larger one runs alone.
const SEARCHED_OBJECTS: u64 = 20_000;
/// Most uploads at once, whatever the setting says: a lower setting takes the permits back one by one.
const MOST_REQUESTS: usize = 4096;

/// Folder, partition and leader epoch.
type Tenure = (Uuid, i32, i32);

struct Uploads {
    manager: Arc<TierManager>,
    limits: Arc<Limits>,
    led: BTreeMap<Tenure, Led>,
    /// Other store ids that rounds have found, until the metadata has them.
    earlier: BTreeSet<Uuid>,
    rounds: JoinSet<(Tenure, Work, Result<RoundResult, TierError>)>,
}

struct Led {
    replica: Arc<Replica>,
    schedule: Schedule,
    is_running: bool,
    /// See [`Work::searched_objects`], of its last round.
    searched_objects: u64,
    /// Whether the schedule knows that this broker has missed objects of its own records.
    lacks_objects: bool,
    /// When its last round began.
    began_ms: i64,
    error: Option<String>,
}

struct Limits {
    sizes: Sizes,
    /// In KiB.
    memory: Arc<Semaphore>,
    requests: Arc<Semaphore>,
    /// The permits of `requests`, free or taken.
    permits: AtomicUsize,
    pace: Pace,
}

impl Limits {
    /// Waits until fewer than `most` uploads run. The number may differ from call to call.
    async fn request(&self, most: usize) -> Option<OwnedSemaphorePermit> {
        self.requests.add_permits(most.saturating_sub(self.permits.fetch_max(most, Ordering::Relaxed)));
        loop {
            let permit = Arc::clone(&self.requests).acquire_owned().await.ok()?;
            let fewer = |permits| (permits > most).then(|| permits - 1);
            match self.permits.try_update(Ordering::Relaxed, Ordering::Relaxed, fewer) {
                Ok(_) => permit.forget(),
                Err(_) => return Some(permit),
            }
        }
    }
}

/// What one round needs of the broker.
struct RunningRound {
    manager: Arc<TierManager>,
    limits: Arc<Limits>,
    replica: Arc<Replica>,
    began: Instant,
}

impl TierManager {
    pub(crate) async fn upload(self: Arc<Self>) {
        let (memory, usual) = (self.downloads.upload_bytes(), Sizes::default());
        let limits = Arc::new(Limits {
            sizes: Sizes { object_bytes: (memory / 2).clamp(usual.chunk_bytes, usual.object_bytes), ..usual },
            memory: Arc::new(Semaphore::new(memory >> 10)),
            requests: Arc::new(Semaphore::new(0)),
            permits: AtomicUsize::new(0),
            pace: Pace::default(),
        });
        let mut uploads = Uploads {
            manager: Arc::clone(&self),
            limits,
            led: BTreeMap::new(),
            earlier: BTreeSet::new(),
            rounds: JoinSet::new(),
        };
        loop {
            let _ = timeout(INTERVAL, self.has_work.notified()).await;
            // It takes the lock of each partition, which may wait for a disk.
            let looked = task::blocking(move || (uploads.look(), uploads)).await;
            let Some((lacking, returned)) = looked else { return };
            uploads = returned;
            if !uploads.earlier.is_empty()
                && self.inherit(&Vec::from_iter(uploads.earlier.clone())).await.is_ok()
            {
                uploads.earlier.clear();
            }
            let error = self
                .open_folders(&lacking)
                .await
                .err()
                .or_else(|| uploads.led.values().find_map(|it| it.error.clone()));
            self.downloads.observed().note(Activity::Uploads, error);
        }
    }

    async fn open_folders(&self, topics: &[Uuid]) -> Result<(), String> {
        if topics.is_empty() {
            return Ok(());
        }
        self.store_id().await?;
        self.change(&mut |image| {
            Ok(tiers::open_folders(image, &self.cluster.settings(), topics, &mut milena_random::word))
        })
        .await
    }
}

impl Uploads {
    /// Ends and begins rounds. Returns the topics that need a folder.
    fn look(&mut self) -> Vec<Uuid> {
        // Before the image, which may otherwise have a store id that the cluster has just left.
        let may_write = self.manager.downloads.is_verified();
        let (image, config) = (self.manager.image(), self.manager.cluster.settings());
        let timing = Timing {
            now_ms: clock::unix_ms_for_ages(),
            delete_delay_ms: config.tier_delete_delay_ms(),
            interval_ms: config.remote_log_manager_task_interval_ms(),
            producer_expiration_ms: config.producer_id_expiration_ms().into(),
        };
        while let Some(ended) = self.rounds.try_join_next() {
            ended.into_iter().for_each(|(tenure, work, result)| self.finish(tenure, &work, &result, timing));
        }
        let lacking = self.find_led(&image, timing);
        self.note_losses();
        self.hand_out_suspects();
        if let Some(store_id) = image.tiers().store_id() {
            self.begin_rounds(store_id, may_write, timing);
        }
        let mut pending = BTreeMap::new();
        for (topic, since_ms) in
            self.led.values().filter_map(|it| Some((it.replica.topic_id, it.schedule.pending_since_ms()?)))
        {
            pending.entry(topic).and_modify(|it| *it = since_ms.min(*it)).or_insert(since_ms);
        }
        let mut observed = self.manager.downloads.observed();
        let is_searching = self
            .led
            .values()
            .any(|it| it.schedule.suspects_loss() && it.replica.config().remote_storage_enable());
        self.manager
            .downloads
            .may_remove_local
            .store(may_write && observed.is_probed && !is_searching, Ordering::Relaxed);
        // A topic gets no folder while the store has never answered.
        let since_ms = |topic| observed.pending_since_ms.get(topic).copied().unwrap_or(timing.now_ms);
        pending.extend(lacking.iter().map(|topic| (*topic, since_ms(topic))));
        observed.pending_since_ms = pending;
        let missing = self.led.values().find_map(|it| Some((&it.replica, it.schedule.missing()?)));
        observed.note(
            Activity::Objects,
            missing.map(|(it, key)| {
                format!(
                    "{}-{} needs {key}; put it back, or give its records up: with `milena tier take-over` if it is missing, with DeleteRecords if it is damaged",
                    it.topic, it.index
                )
            }),
        );
        observed.topics.retain(|id, _| image.topic_by_id(*id).is_some());
        lacking
    }

    /// Makes leaders search if the store may have lost objects.
    fn note_losses(&mut self) {
        let mut observed = self.manager.downloads.observed();
        let suspects_loss = std::mem::take(&mut observed.suspects_loss);
        for ((folder, index, _), led) in &mut self.led {
            let lacks = observed.failed_lookups.contains_key(&(*folder, *index));
            let knew = std::mem::replace(&mut led.lacks_objects, lacks);
            if suspects_loss || (lacks && !knew) {
                led.schedule.suspect_loss();
            }
        }
    }

    fn hand_out_suspects(&mut self) {
        let mut by_place = BTreeMap::<_, Vec<_>>::new();
        for key in self.manager.downloads.observed().owner.iter().flat_map(|it| &it.suspects) {
            by_place.entry(milena_tier::keys::place_of(key)).or_default().push(key.clone());
        }
        // The end of a running search would count as the check of a new suspect.
        for ((folder, index, _), led) in self.led.iter_mut().filter(|it| !it.1.is_running) {
            led.schedule.suspect_damage(by_place.remove(&Some((*folder, *index))).unwrap_or_default());
        }
    }

    fn find_led(&mut self, image: &Image, timing: Timing) -> Vec<Uuid> {
        let (mut before, mut lacking) = (std::mem::take(&mut self.led), Vec::new());
        for topic in image.topics().filter(|it| !it.is_internal()) {
            let replicas = self.manager.partitions.of_topic(topic.id);
            let Some(folder) = image.tiers().folder_of(topic.id) else {
                lacking.extend(replicas.first().filter(|it| it.config().uploads()).map(|_| topic.id));
                continue;
            };
            for replica in replicas {
                let Some(tenure) = replica.leading_epoch().map(|epoch| (folder, replica.index, epoch)) else {
                    continue;
                };
                let known = before.remove(&tenure).filter(|it| Arc::ptr_eq(&it.replica, &replica));
                let new = || {
                    let schedule = replica.look(|state| Schedule::new(state, timing))?;
                    Some(Led {
                        replica,
                        schedule,
                        is_running: false,
                        searched_objects: 0,
                        lacks_objects: false,
                        began_ms: 0,
                        error: None,
                    })
                };
                self.led.extend(known.or_else(new).map(|it| (tenure, it)));
            }
        }
        lacking
    }

    /// Partitions on the fullest disk come first, then those that have waited longest.
    fn begin_rounds(&mut self, store_id: Uuid, may_write: bool, timing: Timing) {
        let read = std::cell::LazyCell::new(|| self.manager.groups().read_topics());
        let mut searched: u64 =
            self.led.values().filter(|it| it.is_running).map(|it| it.searched_objects).sum();
        let idle = self.led.iter_mut().filter(|(_, led)| !led.is_running);
        let mut due = Vec::from_iter(idle.filter_map(|(tenure, led)| {
            let has_deleted =
                led.replica.look(|it| it.tier().is_some_and(|tier| tier.start < it.log_start()))?;
            let has_groups = !has_deleted || read.contains(&milena_group::TopicId(led.replica.topic_id.0));
            let work = led.replica.look(|state| {
                led.schedule.defer_deletion(state, timing, has_groups);
                let objects = state.tier().map_or(0, |it| it.objects);
                led.schedule.postpone_search(searched > 0 && searched + objects > SEARCHED_OBJECTS);
                led.schedule.next(state, store_id, timing)
            })??;
            led.searched_objects = work.searched_objects();
            searched += led.searched_objects;
            Some((*tenure, led, work))
        }));
        due.sort_by_cached_key(|(_, led, _)| (Reverse(led.replica.disk_space()), led.began_ms));
        let free = if may_write { ROUNDS.saturating_sub(self.rounds.len()) } else { 0 };
        for (tenure, led, mut work) in due.into_iter().take(free) {
            work.may_be_copy = self.manager.image().tiers().ownership().claim.is_none();
            (led.is_running, led.began_ms) = (true, timing.now_ms);
            let (manager, limits, replica) =
                (Arc::clone(&self.manager), Arc::clone(&self.limits), Arc::clone(&led.replica));
            let running = RunningRound { manager, limits, replica, began: Instant::now() };
            self.rounds.spawn(async move {
                let round = running.run(&work, TierPointer::empty(store_id, tenure.0, tenure.1));
                // Otherwise the partition would stop its uploads without a report.
                let panicked =
                    |_| Err(TierError::Unavailable("the upload has panicked; see the log".to_owned()));
                let result = AssertUnwindSafe(round).catch_unwind().await.unwrap_or_else(panicked);
                (tenure, work, result)
            });
        }
    }

    fn finish(
        &mut self,
        tenure: Tenure,
        work: &Work,
        result: &Result<RoundResult, TierError>,
        timing: Timing,
    ) {
        let Some(led) = self.led.get_mut(&tenure) else { return };
        led.schedule.finish(work, result, timing.now_ms);
        let error = result
            .as_ref()
            .map_or_else(Some, |it| it.failure.as_ref())
            .filter(|it| **it != TierError::Outdated);
        (led.is_running, led.error) =
            (false, error.map(|error| format!("{}-{}: {error}", led.replica.topic, tenure.1)));
        let mut observed = self.manager.downloads.observed();
        let topic = observed.topics.entry(led.replica.topic_id).or_default();
        topic.copies.failures += u64::from(error.is_some());
        if let Ok(result) = result {
            topic.copies.successes += result.uploaded_objects;
            topic.copies.bytes += result.uploaded_bytes;
            topic.deletions += result.deleted;
            observed.orphans += result.orphans;
            self.earlier.extend(&result.earlier);
        }
    }
}

impl RunningRound {
    async fn run(&self, work: &Work, place: TierPointer) -> Result<RoundResult, TierError> {
        let (parts, topic) = (&*self.manager.downloads, (self.replica.topic_id, &*self.replica.topic));
        Round { work, topic, place, sizes: self.limits.sizes, store: &parts.store, parts, leader: self }
            .run()
            .await
    }
}

impl Leader for RunningRound {
    fn read(&self, read: FetchRead) -> Answer<'_, Fetched> {
        let replica = Arc::clone(&self.replica);
        Box::pin(async move {
            // Not on the threads that serve producers.
            match milena_host::thread::spawn_blocking(move || replica.read_local(read)).await {
                Ok(Ok(fetched)) => Ok(fetched),
                Ok(Err(FetchRefusal::Storage)) => {
                    Err(TierError::Unavailable("the local log cannot be read".to_owned()))
                }
                _ => Err(TierError::Outdated),
            }
        })
    }

    fn reserve(&self, bytes: usize) -> Answer<'_, Reservation> {
        let (limits, per_second) =
            (&self.limits, self.manager.cluster.settings().remote_log_manager_copy_max_bytes_per_second());
        let most = self.manager.cluster.settings().remote_log_manager_copier_thread_pool_size() as usize;
        Box::pin(async move {
            let request = limits.request(most.min(MOST_REQUESTS)).await;
            let memory = Arc::clone(&limits.memory).acquire_many_owned((bytes >> 10) as u32).await;
            limits.pace.spend(bytes, per_second).await;
            Ok(Box::new((request, memory)) as Reservation)
        })
    }

    fn commit(&self, commit: TierCommit, manifest: Content) -> Answer<'_, ()> {
        self.manager.downloads.keep(Part::manifest(&commit.pointer), manifest);
        Box::pin(self.manager.commits.commit(commit))
    }

    fn random(&self) -> u64 {
        milena_random::word()
    }

    fn elapsed_ms(&self) -> i64 {
        self.began.elapsed().as_millis() as i64
    }

    fn removals(&self) -> u64 {
        self.replica.look(|state| state.log().removals()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_follow_a_limit_that_changes() {
        let none = || Arc::new(Semaphore::new(0));
        let (sizes, permits, pace) = Default::default();
        let limits = Limits { sizes, memory: none(), requests: none(), permits, pace };
        let request = |most| limits.request(most).now_or_never().flatten();
        let first = request(1).unwrap();
        assert!(request(1).is_none());
        let second = request(2).unwrap();
        drop(first);
        assert!(request(1).is_none());
        drop(second);
        assert!(request(1).is_some());
    }
}
