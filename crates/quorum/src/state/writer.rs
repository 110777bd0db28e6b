//! The thread that stores a group's applied state: its table in sled, snapshots in files.

use super::packed::PackedChanges;
use super::snapshot::SnapshotFile;
use super::store::GroupState;
use super::sum;
use crate::convert::{log_id_to, meta_to};
use crate::disk::Disk;
use crate::history::copies::Before;
use crate::types::{LogId, SnapshotMeta};
use milena_host::thread::spawn_blocking;
use milena_host::waiting::{Bell, Receiver, Sender, channel};
use milena_host::{Instant, clock, thread};
use milena_state_machine::GroupId;
use rustix::process::{getpid, getpriority_process, setpriority_process};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, TryRecvError};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

/// Limit of the changes that wait to be stored, in KiB. Applying waits beyond it.
const QUEUED_KIB: usize = 32 << 10;
/// Applied batches are collected for this time before they are merged into the table: a busy group changes the same keys
/// again and again. No caller waits for it.
const MERGE_AFTER: Duration = Duration::from_millis(200);
/// Changes that are collected before they are merged.
const BATCH_BYTES: usize = 4 << 20;
/// A change of the table is stored in sled after this time at the earliest. If the process crashes before, its entry is
/// applied again.
const STORE_AFTER: Duration = Duration::from_millis(500);
/// Rate at which changed blocks are stored in sled, in bytes a second. So a small state follows the log closely, and a
/// large one that changes everywhere is stored every few minutes. A start, a snapshot and a stop do not wait for it.
const STORE_RATE: f64 = 16_384.0;
/// A snapshot is due only when commands and their changes have reached this many times its length. So it adds a fixed
/// share to their cost, and none is written while the log holds little more than the state.
const APPLIED_PER_SNAPSHOT: u64 = 3;

/// An amount of applied entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Amount {
    pub bytes: u64,
    pub entries: u64,
}

/// Applied entries: their changes, and the position that they lead to.
pub(crate) struct AppliedBatch {
    pub changes: PackedChanges,
    pub last: LogId,
    /// The membership as of `last`, if these entries changed it.
    pub membership: Option<SnapshotMeta>,
    pub entries: u64,
    /// Length of the commands and of their changes.
    pub bytes: u64,
}

enum Job {
    Started,
    Store(AppliedBatch, OwnedSemaphorePermit),
    Snapshot(oneshot::Sender<io::Result<SnapshotFile>>),
    Install(SnapshotFile, oneshot::Sender<io::Result<SnapshotFile>>),
    Stop(oneshot::Sender<io::Result<()>>),
}

/// The handle of the thread. Jobs are done in the order in which they were given.
pub(crate) struct StateWriter {
    jobs: Mutex<Sender<Job>>,
    /// The first job starts the thread, so a group that is never formed has none.
    unstarted: Mutex<Option<Worker>>,
    /// The thread sleeps while it collects batches.
    is_urgent: Arc<Bell>,
    queue: Arc<Semaphore>,
    current: Arc<Mutex<Option<SnapshotFile>>>,
    snapshot_due: watch::Receiver<bool>,
    failure: Arc<Mutex<Option<String>>>,
    scale: Arc<AtomicU64>,
    has_started: AtomicBool,
    disk: Arc<Disk>,
}

/// The configuration of a [`StateWriter`].
pub(crate) struct StateWriterSetup {
    pub group: GroupId,
    pub disk: Arc<Disk>,
    /// Directory of the snapshot files.
    pub dir: PathBuf,
    /// Directory for copies of a replaced state.
    pub copies_dir: PathBuf,
    pub state: GroupState,
    pub snapshot: Option<SnapshotFile>,
    /// A snapshot is due when either amount is reached since the last one.
    pub snapshot_after: Amount,
}

impl StateWriter {
    pub(crate) fn new(setup: StateWriterSetup) -> StateWriter {
        let (jobs, received) = channel();
        let current = Arc::new(Mutex::new(setup.snapshot.clone()));
        let (sender, snapshot_due) = watch::channel(false);
        let failure = Arc::new(Mutex::new(None));
        let scale = Arc::new(AtomicU64::new(scale_of(&setup)));
        let worker = Worker {
            setup,
            received,
            current: current.clone(),
            snapshot_due: sender,
            failure: failure.clone(),
            scale: scale.clone(),
            since: Amount { bytes: 0, entries: 0 },
            changed_at: None,
            stored_at: Instant::now(),
            is_urgent: Arc::default(),
        };
        StateWriter {
            jobs: Mutex::new(jobs),
            is_urgent: Arc::clone(&worker.is_urgent),
            queue: Arc::new(Semaphore::new(QUEUED_KIB)),
            current,
            snapshot_due,
            failure,
            scale,
            has_started: AtomicBool::new(false),
            disk: Arc::clone(&worker.setup.disk),
            unstarted: Mutex::new(Some(worker)),
        }
    }

    /// Notes that the group has started. What the start has taken from snapshot and log is stored in the background.
    pub(crate) fn started(&self) -> io::Result<()> {
        self.has_started.store(true, Ordering::Release);
        let is_stored = |worker: &Worker| worker.setup.state.unstored_bytes().is_none();
        if self.unstarted.lock().unwrap().as_ref().is_some_and(is_stored) {
            return Ok(());
        }
        self.give(Job::Started)
    }

    pub(crate) fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Acquire)
    }

    /// Stores the changes of a batch in the background. Waits while too much is queued.
    pub(crate) async fn store(&self, batch: AppliedBatch) -> io::Result<()> {
        let permits = (batch.bytes / 1024 + 1).min(QUEUED_KIB as u64) as u32;
        let permit = self.queue.clone().acquire_many_owned(permits).await.map_err(io::Error::other)?;
        self.give(Job::Store(batch, permit))
    }

    /// Requests a snapshot of everything passed to [`StateWriter::store`] so far.
    pub(crate) fn snapshot(&self) -> io::Result<oneshot::Receiver<io::Result<SnapshotFile>>> {
        let (done, answer) = oneshot::channel();
        self.give(Job::Snapshot(done))?;
        Ok(answer)
    }

    /// Replaces the state by that of a snapshot, durably.
    pub(crate) async fn install(&self, snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        let (done, answer) = oneshot::channel();
        self.give(Job::Install(snapshot, done))?;
        answer.await.map_err(|_| self.gone())?
    }

    /// Stores and flushes everything, and ends the thread.
    pub(crate) async fn stop(&self) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        self.give(Job::Stop(done))?;
        answer.await.map_err(|_| self.gone())?
    }

    /// The newest durable snapshot, verified. A damaged one is written again from the stored state.
    pub(crate) async fn sound_snapshot(&self) -> io::Result<Option<SnapshotFile>> {
        let Some(current) = self.current_snapshot() else { return Ok(None) };
        let (file, files) = (current.clone(), Arc::clone(&self.disk));
        let verify = move || match files.open(&file.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(error),
            _ => file.verify(),
        };
        let Err(error) = spawn_blocking(verify).await? else { return Ok(Some(current)) };
        tracing::warn!(path = %current.path.display(), %error, event = "disk", "a damaged snapshot is written again; check the disk");
        self.snapshot()?.await.map_err(|_| self.gone())?.map(Some)
    }

    /// The newest durable snapshot.
    pub(crate) fn current_snapshot(&self) -> Option<SnapshotFile> {
        self.current.lock().unwrap().clone()
    }

    /// The factor by which the log may exceed its usual length before a snapshot is written. A large state takes
    /// seconds to write and send: with a snapshot every few seconds, a returning node would never catch up, and all
    /// nodes would do little else.
    pub(crate) fn scale(&self) -> u64 {
        self.scale.load(Ordering::Relaxed)
    }

    /// Becomes true when enough was applied since the last snapshot.
    pub(crate) fn snapshot_due(&self) -> watch::Receiver<bool> {
        self.snapshot_due.clone()
    }

    /// Completes when the thread has ended, because it was stopped or could not store the state.
    pub(crate) async fn ended(&self) {
        // The thread owns the sender.
        let mut due = self.snapshot_due.clone();
        while due.changed().await.is_ok() {}
    }

    /// Why the thread stopped, if a disk failure was the reason.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().unwrap().clone()
    }

    fn give(&self, job: Job) -> io::Result<()> {
        if let Some(worker) = self.unstarted.lock().unwrap().take() {
            let name = format!("state-{}", worker.setup.group.0);
            thread::spawn_with_stack(&name, 1 << 20, Box::new(move || worker.run()))?;
        }
        let queued_bytes = (QUEUED_KIB - self.queue.available_permits()) << 10;
        let is_urgent = !matches!(job, Job::Store(..)) || queued_bytes >= BATCH_BYTES;
        self.jobs.lock().unwrap().send(job).map_err(|_| self.gone())?;
        if is_urgent {
            self.is_urgent.ring();
        }
        Ok(())
    }

    fn gone(&self) -> io::Error {
        io::Error::other(self.failure().unwrap_or_else(|| "the group has stopped".to_owned()))
    }
}

/// See [`StateWriter::scale`].
fn scale_of(setup: &StateWriterSetup) -> u64 {
    (setup.state.snapshot_bytes() * APPLIED_PER_SNAPSHOT).div_ceil(setup.snapshot_after.bytes.max(1)).max(1)
}

/// A thread inherits the priority of the one that starts it, here that of Raft's. A snapshot keeps a core busy, and would
/// delay heartbeats and clients. Where threads have no priorities of their own, this changes nothing.
fn give_up_priority() {
    if let Ok(usual) = getpriority_process(Some(getpid())) {
        let _ = setpriority_process(None, usual);
    }
}

struct Worker {
    setup: StateWriterSetup,
    received: Receiver<Job>,
    current: Arc<Mutex<Option<SnapshotFile>>>,
    snapshot_due: watch::Sender<bool>,
    failure: Arc<Mutex<Option<String>>>,
    scale: Arc<AtomicU64>,
    /// Applied since the last snapshot.
    since: Amount,
    /// Since when sled lacks something.
    changed_at: Option<Instant>,
    stored_at: Instant,
    is_urgent: Arc<Bell>,
}

impl Worker {
    fn run(mut self) {
        give_up_priority();
        let worked = catch_unwind(AssertUnwindSafe(|| self.work()));
        if let Err(error) = worked.unwrap_or_else(|_| Err(io::Error::other("its thread panicked"))) {
            self.failed("applied state", &error);
        }
    }

    /// Records why the group stops, before others can see that it does.
    fn failed(&self, what: &str, error: &io::Error) {
        let (group, dir) = (self.setup.group, self.setup.dir.display());
        tracing::error!(%group, %error, "{what} cannot be stored, stopping");
        let mut failure = self.failure.lock().unwrap();
        failure.get_or_insert_with(|| format!("{what} of {group} beside {dir}: {error}"));
    }

    fn work(&mut self) -> io::Result<()> {
        let mut next = None;
        while let Some(job) = match next.take() {
            None => self.wait()?,
            next => next,
        } {
            let is_last = matches!(job, Job::Stop(_));
            next = self.act(job)?;
            if is_last {
                return Ok(());
            }
        }
        self.store()
    }

    /// Does a job; returns another one that arrived in the meantime.
    fn act(&mut self, job: Job) -> io::Result<Option<Job>> {
        match job {
            Job::Started => self.store()?,
            Job::Store(batch, permit) => return self.merge(batch, permit),
            Job::Snapshot(done) => {
                let snapshot = self.write_snapshot().inspect_err(|error| self.failed("snapshot", error));
                // The caller may have given up; the snapshot is valid all the same.
                let _ = done.send(snapshot);
            }
            Job::Install(snapshot, done) => {
                let installed = self.install(snapshot).inspect_err(|error| self.failed("snapshot", error));
                let _ = done.send(installed);
            }
            Job::Stop(done) => {
                let _ = done.send(self.store());
            }
        }
        Ok(None)
    }

    /// The next job; `None` when all handles are dropped. Stores the table in sled if that is due before.
    fn wait(&mut self) -> io::Result<Option<Job>> {
        if let Some(bytes) = self.setup.state.unstored_bytes() {
            let earliest = *self.changed_at.get_or_insert_with(Instant::now) + STORE_AFTER;
            let pause = Duration::from_secs_f64(bytes as f64 / STORE_RATE);
            let due = earliest.max(self.stored_at + pause);
            match (due > Instant::now()).then(|| self.received.recv_until(due)) {
                Some(Ok(job)) => return Ok(Some(job)),
                Some(Err(RecvTimeoutError::Disconnected)) => return Ok(None),
                Some(Err(RecvTimeoutError::Timeout)) | None => self.store()?,
            }
        }
        Ok(self.received.recv())
    }

    fn store(&mut self) -> io::Result<()> {
        self.setup.state.store()?;
        (self.changed_at, self.stored_at) = (None, Instant::now());
        Ok(())
    }

    /// Merges a batch into the table, together with those that follow soon. Any other job ends the waiting, and is
    /// returned.
    fn merge(&mut self, batch: AppliedBatch, permit: OwnedSemaphorePermit) -> io::Result<Option<Job>> {
        let mut bytes = batch.bytes as usize;
        let mut batches = vec![batch];
        let mut permits = vec![permit];
        let mut other = None;
        let until = Instant::now() + MERGE_AFTER;
        while bytes < BATCH_BYTES && !batches.last().is_some_and(|it| sum::is_common(it.last.index())) {
            match self.received.try_recv() {
                Err(TryRecvError::Empty) if Instant::now() < until => {
                    self.is_urgent.wait(until.saturating_duration_since(Instant::now()));
                }
                Err(_) => break,
                Ok(Job::Store(batch, permit)) => {
                    bytes += batch.bytes as usize;
                    batches.push(batch);
                    permits.push(permit);
                }
                Ok(job) => {
                    other = Some(job);
                    break;
                }
            }
        }
        let mut applied = self.setup.state.applied();
        for batch in &batches {
            self.since.entries += batch.entries;
            self.since.bytes += batch.bytes;
            applied.last = Some(log_id_to(&batch.last));
            if let Some(meta) = &batch.membership {
                let meta = meta_to(meta);
                (applied.membership_at, applied.membership) = (meta.membership_at, meta.membership);
            }
        }
        self.setup.state.apply(batches.into_iter().flat_map(|batch| batch.changes), applied)?;
        let due_at = self.setup.snapshot_after;
        let scale = scale_of(&self.setup);
        self.scale.store(scale, Ordering::Relaxed);
        let due = self.since.entries >= due_at.entries.saturating_mul(scale)
            || self.since.bytes >= due_at.bytes.saturating_mul(scale);
        self.snapshot_due.send_if_modified(|current| due && !std::mem::replace(current, true));
        Ok(other)
    }

    fn write_snapshot(&mut self) -> io::Result<SnapshotFile> {
        let dir = self.setup.dir.clone();
        let snapshot = self.write_state_to(&dir)?;
        self.adopt(snapshot)
    }

    fn write_state_to(&self, dir: &Path) -> io::Result<SnapshotFile> {
        let StateWriterSetup { state, disk, group, .. } = &self.setup;
        let written = disk.again_with_room(|| state.write_to(dir))?;
        let at = written.meta.last_log_id.map(|id| id.index());
        tracing::info!(%group, ?at, bytes = written.len, "snapshot written");
        Ok(written)
    }

    /// Copies the state that a leader's snapshot will replace. That leader has purged the entries which could show
    /// whether this node is merely behind, or has another history.
    fn keep_aside(&self) -> io::Result<()> {
        let Some(last) = self.setup.state.applied().last else { return Ok(()) };
        let StateWriterSetup { disk, group, copies_dir: data_dir, .. } = &self.setup;
        let kept = Before::Snapshot.path(data_dir, *group, clock::wall());
        let dir = kept.join("raft");
        disk.create_dir(&dir)?;
        self.write_state_to(&dir).inspect_err(|_| drop(disk.fs.remove_dir_all(&kept)))?;
        disk.sync_dir(&kept)?;
        disk.sync_dir(data_dir)?;
        tracing::info!(%group, index = last.index, kept = %kept.display(), event = "quorum", "the leader's snapshot replaces the applied state; a copy is kept");
        if let Err(error) = Before::Snapshot.delete_surplus(data_dir, &kept) {
            tracing::warn!(%group, %error, "earlier copy of the applied state not deleted");
        }
        Ok(())
    }

    fn install(&mut self, snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        self.keep_aside()?;
        let setup = &self.setup;
        let snapshot = snapshot.rename(&setup.disk, &setup.dir, setup.group)?;
        setup.state.replace(snapshot.pairs()?, snapshot.applied())?;
        self.adopt(snapshot)
    }

    /// The log may be purged up to the snapshot afterwards, so sled must reach that far to be a second copy.
    fn adopt(&mut self, snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        self.store()?;
        self.since = Amount { bytes: 0, entries: 0 };
        *self.current.lock().unwrap() = Some(snapshot.clone());
        self.snapshot_due.send_replace(false);
        Ok(snapshot)
    }
}
