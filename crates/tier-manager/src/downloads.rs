//! Reads from the store for clients. A fetch never waits here: it finds its records in memory, or is woken for them.

use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use milena_disk::{Health, SpaceLevel};
use milena_host::thread::spawn_blocking;
use milena_log::RecordTime;
use milena_metadata::tier::TierPointer;
use milena_object_store::{LimitedStore, Pace};
use milena_replica::{FetchRefusal, FoundOffset, RemoteRange};
use milena_replica_manager::data_dir::DataDir;
use milena_replica_manager::replica::{ReadPattern, RemoteReader, Replica};
use milena_server_common::settings::Settings;
use milena_tier::owner::SUSPECTS;
use milena_tier::{Answer, Content, FetchLimits, Part, PartKind, Parts, RemoteBatches, Sizes, TierError};
use milena_wire::ErrorCode;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout};
use tracing::warn;

use crate::cache::{Cache, Download};
use crate::disk_cache::DiskCache;
use crate::observed::{Activity, Observed};

/// Chunks that are downloaded ahead of a consumer which has read one to its end.
const READ_AHEAD: usize = 10;
/// Most searches by time at once; each holds a chunk.
const SEARCHES: usize = 4;
/// Most chunks on their way to the cache on the disk.
const DISK_WRITES: usize = 10;
/// The least memory that is reserved for the manifest and the page from which an excerpt is cut.
const LIST_BYTES: usize = 512 << 10;

/// The store of a broker, and what it has in memory of it.
pub struct Downloads {
    pub(crate) store: LimitedStore,
    pub(crate) settings: Arc<Settings>,
    pub(crate) is_verified: AtomicBool,
    pub(crate) may_remove_local: AtomicBool,
    observed: Mutex<Observed>,
    cache: Mutex<Cache<Weak<Replica>>>,
    /// Memory for manifests and pages while excerpts are cut from them, in KiB.
    cutting: Semaphore,
    /// The memory of the largest recent manifest or page. Their size is not known before the download.
    list_bytes: AtomicUsize,
    on_disk: DiskCache<Part>,
    disk: Arc<Health>,
    /// Chunks that may wait for the disk, and the turn of the one that is written. Further ones are not kept there.
    writes: (Semaphore, Mutex<()>),
    /// Something may have been queued, or memory freed.
    changed: Notify,
    searches: Semaphore,
    pub(crate) pace: Pace,
}

/// Gives the parts that are in memory, and queues the others.
struct AtHand<'a> {
    downloads: &'a Downloads,
    waiter: Option<Weak<Replica>>,
    given: Mutex<Vec<(Part, Content)>>,
}

/// Gives the parts that are in memory, and downloads nothing.
struct InMemory<'a>(&'a Downloads);

impl Downloads {
    pub(crate) fn new(store: LimitedStore, settings: Arc<Settings>, dir: &DataDir) -> Self {
        let on_disk =
            dir.volume_bytes().map_or(0, |(total, _)| settings.broker().tier_cache_bytes().min(total / 50));
        let eighth = settings.broker().tier_memory_bytes() as usize / 8;
        let limit = |kind| match kind {
            PartKind::List | PartKind::Excerpt => eighth,
            PartKind::Footer => eighth / 4,
            PartKind::Chunk => (eighth * 3 / 2).max(2 * Sizes::default().chunk_bytes),
        };
        let cutting = Semaphore::new(cutting_bytes(&settings) >> 10);
        Self {
            store,
            settings,
            is_verified: AtomicBool::new(false),
            may_remove_local: AtomicBool::new(false),
            observed: Mutex::default(),
            cache: Mutex::new(Cache::new(limit)),
            cutting,
            list_bytes: AtomicUsize::new(0),
            on_disk: DiskCache::new(dir.root().into(), on_disk as u64),
            disk: dir.health(),
            writes: (Semaphore::new(DISK_WRITES), Mutex::default()),
            changed: Notify::new(),
            searches: Semaphore::new(SEARCHES),
            pace: Pace::default(),
        }
    }

    /// The part of `milena.tier.memory.bytes` for uploads. The rest is for the cache, connections and the allocator.
    pub(crate) fn upload_bytes(&self) -> usize {
        self.settings.broker().tier_memory_bytes() as usize * 3 / 20
    }

    pub(crate) fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap()
    }

    /// Keeps a manifest or a page at hand.
    pub(crate) fn keep(&self, part: Part, content: Content) {
        if part.kind() == PartKind::List {
            self.list_bytes.fetch_max(content.bytes, Ordering::Relaxed);
        }
        self.cache().offer(part, content, Instant::now());
    }

    /// Downloads what is queued. A download that has begun is finished even if its fetch has ended: the next one finds it.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut running, mut ticks) = (JoinSet::new(), interval(Duration::from_secs(1)));
        loop {
            tokio::select! {
                () = self.changed.notified() => {}
                Some(_) = running.join_next() => {}
                _ = ticks.tick() => self.tidy(),
            }
            let most = self.settings.broker().remote_log_reader_threads() as usize;
            while let Some(download) = self.cache().next(most, Instant::now()) {
                running.spawn(Arc::clone(&self).download(download));
            }
        }
    }

    async fn download(self: Arc<Self>, Download { part, bytes, before }: Download) {
        let reading = async {
            match part.kind() {
                PartKind::Excerpt => self.cut(&part, before, bytes).await,
                _ => self.read(&part).await,
            }
        };
        let result = AssertUnwindSafe(reading).catch_unwind().await;
        let result = result.unwrap_or_else(|_| {
            Err(TierError::Unavailable("the download has panicked; see the log".to_owned()))
        });
        let batches = result
            .as_ref()
            .ok()
            .and_then(Content::batches)
            .filter(|_| self.disk.level() == SpaceLevel::Ample);
        let waiter = self.cache().finish(&part, result, Instant::now());
        waiter.and_then(|it| it.upgrade()).inspect(|replica| replica.waiters.wake());
        self.changed.notify_one();
        if let Some((batches, _place)) = batches.zip(self.writes.0.try_acquire().ok()) {
            let this = Arc::clone(&self);
            // After an error the chunk fails its checksum, and is downloaded again.
            let _ = spawn_blocking(move || {
                this.writes.1.lock().map(|_turn| this.on_disk.write(part, &batches)).is_ok()
            })
            .await;
        }
    }

    async fn cut(&self, part: &Part, before: Option<Content>, bytes: usize) -> Result<Content, TierError> {
        let expected =
            self.list_bytes.load(Ordering::Relaxed).max(LIST_BYTES).min(cutting_bytes(&self.settings));
        let _memory = self.cutting.acquire_many((expected >> 10) as u32).await;
        part.cut(self, before, bytes).await
    }

    /// Reads a part from the disk, or else from the store.
    async fn read(self: &Arc<Self>, part: &Part) -> Result<Content, TierError> {
        if self.on_disk.contains(part) {
            let (this, part) = (Arc::clone(self), part.clone());
            if let Ok(Some(content)) =
                spawn_blocking(move || part.verify(this.on_disk.read(&part)?.into()).ok()).await
            {
                self.observed().cache_hits += 1;
                return Ok(content);
            }
        }
        let per_second = self.settings.broker().remote_log_manager_fetch_max_bytes_per_second();
        self.pace.spend(part.batch_bytes().unwrap_or(0), per_second).await;
        self.read_store(part).await
    }

    async fn read_store(&self, part: &Part) -> Result<Content, TierError> {
        let result = part.download_or_newer(&self.store).await;
        if let Err(TierError::Damaged(key)) = &result
            && self.observed().damaged.len() < SUSPECTS
        {
            self.observed().damaged.insert(key.clone());
        }
        result
    }

    fn tidy(self: &Arc<Self>) {
        if self.disk.level() > SpaceLevel::Ample {
            let this = Arc::clone(self);
            spawn_blocking(move || this.on_disk.clear());
        }
        let _ = self.list_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(it - it / 8));
        let mut cache = self.cache();
        let (error, waiting) =
            (cache.tidy(Instant::now()), Vec::from_iter(cache.waiting().filter_map(Weak::upgrade)));
        drop(cache);
        waiting.iter().for_each(|replica| replica.waiters.wake());
        self.observed().note(Activity::Downloads, error);
    }

    fn at_hand(&self, waiter: Option<Weak<Replica>>) -> AtHand<'_> {
        AtHand { downloads: self, waiter, given: Mutex::default() }
    }

    fn cache(&self) -> MutexGuard<'_, Cache<Weak<Replica>>> {
        self.cache.lock().unwrap()
    }
}

fn cutting_bytes(settings: &Settings) -> usize {
    (settings.broker().tier_memory_bytes() as usize / 16).min(1 << 30)
}

impl Parts for AtHand<'_> {
    fn load(&self, part: Part) -> Answer<'_, Content> {
        let mut cache = self.downloads.cache();
        let part = cache.resolve(part);
        let content = cache.ask(&part, self.waiter.clone(), Instant::now());
        match &content {
            Ok(content) => self.given.lock().unwrap().push((part, content.clone())),
            Err(_) => self.downloads.changed.notify_one(),
        }
        Box::pin(ready(content))
    }

    fn keeps_excerpts(&self) -> bool {
        true
    }
}

impl Parts for InMemory<'_> {
    fn load(&self, part: Part) -> Answer<'_, Content> {
        Box::pin(ready(self.0.cache().get(&part).ok_or(TierError::Pending)))
    }
}

/// For callers that wait. They do not queue behind consumers.
impl Parts for Downloads {
    fn load(&self, part: Part) -> Answer<'_, Content> {
        let known = self.cache().get(&part);
        Box::pin(async move {
            match known {
                Some(content) => Ok(content),
                None => self.read_store(&part).await.inspect(|it| self.keep(part, it.clone())),
            }
        })
    }
}

impl RemoteReader for Downloads {
    fn fetch(
        &self,
        replica: &Arc<Replica>,
        range: &RemoteRange,
        limits: FetchLimits,
        pattern: ReadPattern,
    ) -> Result<Option<RemoteBatches>, FetchRefusal> {
        let parts = self.at_hand(Some(Arc::downgrade(replica)));
        let mut found = match milena_tier::fetch(&parts, range, limits).now_or_never() {
            None | Some(Err(TierError::Pending)) => return Ok(None),
            Some(Ok(found)) => found,
            Some(Err(_)) => {
                self.observed().topics.entry(replica.topic_id).or_default().fetches.failures += 1;
                return Err(FetchRefusal::Storage);
            }
        };
        let (used, is_scattered) = (parts.given.into_inner().unwrap(), pattern == ReadPattern::Scattered);
        let reads_ahead = found.ends_chunk && !is_scattered && !self.cache().has_queue();
        let following = reads_ahead.then(|| {
            milena_tier::following(&self.at_hand(None), range, READ_AHEAD, limits.read_committed)
                .now_or_never()
        });
        let (mut cache, now) = (self.cache(), Instant::now());
        for (part, content) in used.iter().filter(|_| found.ends_chunk || !found.records.is_empty()) {
            cache.mark_used(part, content.ends_with(&found) || (is_scattered && *part == found.chunk), now);
        }
        cache.read_ahead(following.flatten().unwrap_or_default(), now);
        drop(cache);
        if found.ends_chunk || is_scattered {
            self.changed.notify_one();
        }
        if Some(found.records.len()) != found.chunk.batch_bytes() {
            // A response is counted with its own size, so it must not keep the rest of the chunk in memory.
            found.records = found.records.to_vec().into();
        }
        let mut observed = self.observed();
        let fetches = &mut observed.topics.entry(replica.topic_id).or_default().fetches;
        fetches.successes += 1;
        fetches.bytes += found.records.len() as u64;
        Ok(Some(found))
    }

    fn find(
        &self,
        range: RemoteRange,
        wanted: RecordTime,
    ) -> BoxFuture<'_, Result<Option<FoundOffset>, ErrorCode>> {
        let limit =
            Duration::from_millis(self.settings.broker().remote_list_offsets_request_timeout_ms() as u64);
        let search = async move {
            let _turn = self.searches.acquire().await;
            milena_tier::find(self, &range, wanted).await.map_err(|error| {
                warn!(%error, "search by time in tiered storage failed");
                ErrorCode::KafkaStorageError
            })
        };
        timeout(limit, search).map(|it| it.unwrap_or(Err(ErrorCode::RequestTimedOut))).boxed()
    }

    fn first_time(&self, range: &RemoteRange) -> Option<i64> {
        let time_by = |parts: &dyn Parts| milena_tier::first_time(parts, range).now_or_never()?.ok()?;
        time_by(&InMemory(self)).or_else(|| time_by(&self.at_hand(None)))
    }

    fn is_verified(&self) -> bool {
        self.is_verified.load(Ordering::Relaxed)
    }

    fn lacks_objects(&self, pointer: &TierPointer) -> bool {
        self.observed().failed_lookups.contains_key(&(pointer.folder, pointer.index))
    }

    fn may_remove_local(&self) -> bool {
        self.is_verified() && self.may_remove_local.load(Ordering::Relaxed)
    }
}
