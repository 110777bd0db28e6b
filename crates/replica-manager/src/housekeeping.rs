//! Periodic work on partitions: flushes, retention, checkpoints, journals, idle files, files that are gone. One task serves all
//! partitions; the disk work runs on blocking threads.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::stream::{self, StreamExt};
use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_host::waiting::block_on;
use milena_server_common::clock;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replica::Replica;
use crate::replication::PartitionKey;

/// Longest time between two rounds.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Shortest time between two rounds, however small a topic's `flush.ms` is.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
/// Longest time between two rounds while the disk is nearly full or a tiered topic grows: retention frees space.
const LOW_SPACE_PAUSE: Duration = Duration::from_secs(1);
/// How often descriptors of idle files are closed.
const IDLE_FILES: Duration = Duration::from_secs(60);
/// Longest time between the producer snapshots of a busy log.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(60);
/// A start reads fewer bytes than these faster than a snapshot is written.
const SNAPSHOT_BYTES: u64 = 1 << 20;
/// Most flushes for `flush.ms` under way. The other threads of a flusher stay free for requests.
const TIMED_FLUSHES: usize = 8;
/// Idle logs whose files are looked for in [`LONGEST_PAUSE`], so that an idle broker's work does not grow with them.
const IDLE_LOGS_CHECKED: usize = 200;

/// Runs the periodic work on the partitions of this broker.
pub struct Housekeeping {
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    pub settings: Arc<Settings>,
}

/// When each kind of work is due.
struct NextRuns {
    retention: Instant,
    producers: Instant,
    checkpoint: Instant,
    /// Whether a replica has changed since the last checkpoint.
    has_changes: bool,
    /// The replicas that may need a producer snapshot, and when they first and last changed.
    snapshots: HashMap<PartitionKey, (Instant, Instant)>,
    idle_files: Instant,
    idle_logs: Instant,
    /// Position of the next idle log among all partitions.
    next_idle_log: usize,
}

impl Housekeeping {
    /// Runs until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let this = Arc::new(self);
        let journals = this.data_dirs.of_partitions().iter().map(|dir| dir.keep_journal(&this.partitions));
        shutdown.run_until_cancelled(join(this.run_rounds(), join_all(journals))).await;
    }

    async fn run_rounds(self: &Arc<Self>) {
        let now = Instant::now();
        let initial = Duration::from_millis(self.settings.broker().log_initial_task_delay_ms() as u64);
        let producers =
            Duration::from_millis(self.settings.broker().producer_id_expiration_check_interval_ms() as u64);
        let mut due = NextRuns {
            retention: now + initial,
            producers: now + producers,
            checkpoint: now,
            has_changes: false,
            snapshots: HashMap::new(),
            idle_files: now + IDLE_FILES,
            idle_logs: now,
            next_idle_log: 0,
        };
        let mut pause = initial.min(producers).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        loop {
            tokio::time::sleep(pause).await;
            let round = Arc::clone(self);
            let Some(done) = task::blocking(move || round.round(due)).await else { return };
            (due, pause) = done;
        }
    }

    fn round(&self, mut due: NextRuns) -> (NextRuns, Duration) {
        let now = Instant::now();
        let all = self.partitions.all();
        let touched: Vec<_> = all.iter().filter(|replica| replica.take_touched()).collect();
        let pause = pause(&all);
        check_files(&all, &touched, &mut due);
        let next_round_ms = clock::monotonic_ms() + pause.as_millis() as i64;
        let by_time = stream::iter(all.iter().filter(|it| it.owes_flush_by_time(next_round_ms)));
        block_on(&Handle::current(), by_time.map(Replica::flush).buffer_unordered(TIMED_FLUSHES).count());
        for replica in &touched {
            replica.forget_recent();
            replica.flush_by_roll();
        }
        self.take_snapshots(&touched, &mut due);
        let config = self.settings.broker();
        let millis = |value: i64| Duration::from_millis(value.max(1) as u64);
        let is_short = all.iter().any(|replica| replica.disk_space() >= SpaceLevel::Scarce);
        if now >= due.retention || is_short {
            self.retain(&all, config.producer_id_expiration_ms().into());
            due.retention = now + millis(config.log_retention_check_interval_ms());
        }
        if now >= due.producers {
            let (now_ms, after_ms) = (clock::unix_ms_for_ages(), config.producer_id_expiration_ms().into());
            all.iter().for_each(|it| it.expire_producers(now_ms, after_ms));
            due.producers = now + millis(config.producer_id_expiration_check_interval_ms().into());
        }
        self.partitions.late_transactions.watch(&all);
        // In every round: the disk of a tiered topic may hold only minutes of it.
        all.iter().filter(|it| it.is_tiered()).for_each(|it| it.retain_locally());
        let unix_ms = clock::unix_ms();
        self.data_dirs.removals.fetch_add(1, Ordering::Relaxed);
        for replica in &all {
            // From this level on, removed segments are deleted without waiting for `file.delete.delay.ms`.
            let urgent = if replica.is_tiered() { SpaceLevel::Low } else { SpaceLevel::Full };
            replica.purge(if replica.disk_space() >= urgent { i64::MAX } else { unix_ms });
        }
        self.data_dirs.removals.fetch_sub(1, Ordering::Relaxed);
        due.has_changes |= !touched.is_empty();
        if now >= due.checkpoint && std::mem::take(&mut due.has_changes) {
            self.data_dirs.checkpoint(&self.partitions);
            due.checkpoint = now + millis(config.replica_high_watermark_checkpoint_interval_ms());
        }
        if now >= due.idle_files {
            self.data_dirs.close_idle_files();
            self.partitions.listings.expire(clock::monotonic_ms());
            due.idle_files = now + IDLE_FILES;
        }
        let next = due.retention.min(due.producers).saturating_duration_since(Instant::now());
        let pause = pause.min(next.max(SHORTEST_PAUSE));
        let is_tiering = touched.iter().any(|it| it.is_tiered())
            || all.iter().any(|it| it.is_tiered() && it.is_short_of_space());
        (due, if is_short || is_tiering { pause.min(LOW_SPACE_PAUSE) } else { pause })
    }

    /// Takes producer snapshots of logs that have become idle, and of busy ones now and then.
    fn take_snapshots(&self, touched: &[&Arc<Replica>], due: &mut NextRuns) {
        let now = Instant::now();
        touched.iter().for_each(|it| due.snapshots.entry(PartitionKey::of(it)).or_insert((now, now)).1 = now);
        let is_due = |_: &_, (first, last): &mut (Instant, Instant)| {
            now - *last >= LONGEST_PAUSE || now - *first >= SNAPSHOT_INTERVAL
        };
        for (key, _) in due.snapshots.extract_if(is_due) {
            self.partitions.get(key.topic, key.index).inspect(|it| it.shorten_recovery(SNAPSHOT_BYTES));
        }
        due.snapshots.shrink_to_fit();
    }

    fn retain(&self, all: &[Arc<Replica>], producer_expiration_ms: i64) {
        let now = clock::for_ages();
        for replica in all {
            replica
                .retain(replica.time_for_limit(now, replica.config().retention_ms()), producer_expiration_ms);
            replica.retain_locally();
        }
    }
}

/// Makes logs fail whose files are gone. Looks at those that have changed and at some others; at all if one is gone.
fn check_files(all: &[Arc<Replica>], touched: &[&Arc<Replica>], due: &mut NextRuns) {
    let mut idle: &[Arc<Replica>] = &[];
    if Instant::now() >= due.idle_logs {
        let first = if due.next_idle_log < all.len() { due.next_idle_log } else { 0 };
        (due.idle_logs, due.next_idle_log) = (Instant::now() + LONGEST_PAUSE, first + IDLE_LOGS_CHECKED);
        idle = &all[first..due.next_idle_log.min(all.len())];
    }
    // The replicas of a failed directory go offline anyway.
    let is_gone = |replica: &Arc<Replica>| replica.disk.load().failure().is_none() && replica.fail_if_gone();
    if touched.iter().copied().chain(idle).any(is_gone) {
        all.iter().for_each(|replica| _ = is_gone(replica));
    }
}

/// Time until the next round: at most the shortest `flush.ms`.
fn pause(all: &[Arc<Replica>]) -> Duration {
    let shortest = all.iter().map(|replica| replica.flush_ms()).min().unwrap_or(i64::MAX);
    Duration::from_millis(shortest.max(0) as u64).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}
