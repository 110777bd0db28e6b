//! Moves replicas between the data directories of this broker (KIP-113), one at a time, on a thread that exists only
//! while there are moves.
//!
//! Each move has a folder `….-future` in its new directory. That folder is all that is stored of it: a start that finds
//! one begins the move again.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_log::Relocation;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use tracing::{info, warn};

use crate::data_dir::DataDir;
use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replica::Replica;

/// Most bytes that are left for the round in which the partition waits.
const LAST_ROUND_BYTES: u64 = 16 << 20;
/// Rounds that may copy nothing because the log's files keep changing.
const MAX_EMPTY_ROUNDS: u32 = 10;
/// A throttled move notices a new rate or its end after this time.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// A throttled move makes up for this much time that it has lost to syncs and late timers.
const LONGEST_DELAY: Duration = Duration::from_millis(500);

/// A replica on its way to another directory.
pub struct DirMove {
    pub replica: Arc<Replica>,
    /// Its new directory.
    pub to: Arc<DataDir>,
    /// The size of the copy.
    pub copied_bytes: AtomicU64,
}

/// The moves of a broker, in the order of their requests.
#[derive(Default)]
pub(crate) struct MoveQueue(Mutex<Queued>);

#[derive(Default)]
struct Queued {
    moves: Vec<Arc<DirMove>>,
    has_changed: bool,
    has_thread: bool,
}

/// Starts and ends moves.
#[derive(Clone)]
pub struct Mover {
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    pub settings: Arc<Settings>,
}

/// The folders of moves that exist.
type Folders = BTreeMap<PathBuf, Arc<DataDir>>;
type Failure = Box<dyn std::error::Error>;

impl DataDirs {
    /// The moves that are under way or wait.
    pub fn moves(&self) -> Vec<Arc<DirMove>> {
        self.move_queue.0.lock().unwrap().moves.clone()
    }
}

impl DirMove {
    fn new(replica: &Arc<Replica>, to: &Arc<DataDir>) -> Arc<Self> {
        Arc::new(Self { replica: Arc::clone(replica), to: Arc::clone(to), copied_bytes: AtomicU64::new(0) })
    }

    fn folder(&self) -> PathBuf {
        self.to.future_path(&self.replica)
    }
}

impl Mover {
    /// Replaces any other move of the replica. A move to its present directory only cancels.
    pub fn request(&self, replica: &Arc<Replica>, to: &Arc<DataDir>) {
        let mut queued = self.queued();
        let at = queued.moves.iter().position(|it| Arc::ptr_eq(&it.replica, replica));
        match at {
            Some(at) if Arc::ptr_eq(&queued.moves[at].to, to) => return,
            // The former move may be in its last round. This one then brings the replica back.
            Some(at) => queued.moves[at] = DirMove::new(replica, to),
            None if to.hosts(replica) => return,
            None => queued.moves.push(DirMove::new(replica, to)),
        }
        self.start(&mut queued, Folders::new());
    }

    /// Begins the moves again that the last run has left. Call it when the replicas are open.
    pub fn resume(&self) {
        let mut folders = Folders::new();
        for dir in self.data_dirs.of_partitions() {
            folders.extend(dir.take_futures().into_iter().map(|path| (path, Arc::clone(dir))));
        }
        if folders.is_empty() {
            return;
        }
        let mut queued = self.queued();
        for replica in self.partitions.all() {
            let mut dirs = self.data_dirs.of_partitions().iter();
            let to = dirs.find(|dir| folders.contains_key(&dir.future_path(&replica)));
            queued.moves.extend(to.map(|to| DirMove::new(&replica, to)));
        }
        // A folder without a replica may be all that is left of a lost one.
        if !self.partitions.lost().is_empty() {
            folders.clear();
        }
        self.start(&mut queued, folders);
    }

    fn queued(&self) -> std::sync::MutexGuard<'_, Queued> {
        self.data_dirs.move_queue.0.lock().unwrap()
    }

    fn start(&self, queued: &mut Queued, folders: Folders) {
        queued.has_changed = true;
        if !std::mem::replace(&mut queued.has_thread, true) {
            let mover = self.clone();
            let moving = task::critical_thread("moves between directories", move || mover.run(folders));
            milena_host::thread::spawn("dir-moves", moving).expect("a thread can be started");
        }
    }

    fn run(&self, mut folders: Folders) {
        while let Some(it) = self.next(&mut folders) {
            let (replica, dir) = (&it.replica, it.to.root().display());
            let (topic, partition) = (&*replica.topic, replica.index);
            replica.is_changing_disk.store(true, Ordering::Relaxed);
            let result = self.perform(&it, &mut folders);
            replica.is_changing_disk.store(false, Ordering::Relaxed);
            match result {
                Ok(true) => {
                    folders.remove(&it.folder());
                    info!(event = "disk", topic, partition, %dir, "replica moved to another data directory");
                }
                // The broker stops, and the folders stay for its next start.
                _ if replica.is_closed() && self.is_hosted(replica) => return,
                Err(error) if self.is_wanted(&it) => warn!(
                    event = "disk", topic, partition, %dir, %error,
                    "replica not moved to another data directory; it stays where it is"
                ),
                _ => {}
            }
            let mut queued = self.queued();
            queued.moves.retain(|other| !Arc::ptr_eq(other, &it));
            queued.has_changed = true;
        }
    }

    /// `None` ends the thread.
    fn next(&self, folders: &mut Folders) -> Option<Arc<DirMove>> {
        loop {
            self.update_folders(folders);
            let mut queued = self.queued();
            if !queued.has_changed {
                queued.has_thread = !queued.moves.is_empty();
                return queued.moves.first().cloned();
            }
        }
    }

    /// Gives each move its folder, and deletes the others.
    fn update_folders(&self, folders: &mut Folders) {
        if !std::mem::take(&mut self.queued().has_changed) {
            return;
        }
        let moves = self.data_dirs.moves().into_iter().filter(|it| !it.to.hosts(&it.replica));
        let mut wanted: Folders = moves.map(|it| (it.folder(), Arc::clone(&it.to))).collect();
        folders.iter().filter(|it| !wanted.contains_key(it.0)).for_each(|(path, dir)| dir.remove(path));
        // A move whose folder cannot be created fails in its turn.
        wanted.retain(|path, dir| folders.contains_key(path) || dir.begin_copy(path).is_ok());
        *folders = wanted;
    }

    fn is_hosted(&self, replica: &Arc<Replica>) -> bool {
        self.partitions.get(replica.topic_id, replica.index).is_some_and(|it| Arc::ptr_eq(&it, replica))
    }

    fn takes_replicas(&self, dir: &DataDir) -> bool {
        has_room(dir) && !dir.is_among(self.settings.broker().cordoned_log_dirs())
    }

    fn is_wanted(&self, it: &Arc<DirMove>) -> bool {
        !it.replica.is_closed() && self.queued().moves.first().is_some_and(|first| Arc::ptr_eq(first, it))
    }

    /// Returns whether the replica has moved.
    fn perform(&self, it: &Arc<DirMove>, folders: &mut Folders) -> Result<bool, Failure> {
        let DirMove { replica, to, .. } = &**it;
        if to.hosts(replica) {
            return Ok(false);
        }
        let mut copy = to.begin_copy(&it.folder())?;
        let needed = replica.size_bytes() + to.health().reserve_bytes();
        if let Some((_, free)) = to.volume_bytes().filter(|(_, free)| (*free as u64) < needed) {
            return Err(
                format!("the log and the disk's reserve need {needed} bytes, and {free} are free").into()
            );
        }
        let copied = self.catch_up(it, &mut copy, folders);
        if !self.takes_replicas(to) {
            return Err("the new directory is cordoned, is full or has failed".into());
        }
        copied?;
        Ok(self.is_wanted(it) && to.receive((replica, self.data_dirs.of(replica)), copy, &self.partitions)?)
    }

    fn catch_up(
        &self,
        it: &Arc<DirMove>,
        copy: &mut Relocation,
        folders: &mut Folders,
    ) -> Result<(), Failure> {
        let (mut is_first, mut empty_rounds, mut paid_at) = (true, 0, Instant::now());
        let look = || it.replica.look(|state| (state.log().segment_files(), state.log().size_bytes()));
        while let Some((files, size)) = look() {
            let missing = copy.missing_bytes(&files);
            it.copied_bytes.store(size - missing, Ordering::Relaxed);
            if !std::mem::take(&mut is_first) && missing <= LAST_ROUND_BYTES {
                break;
            }
            empty_rounds += 1;
            if empty_rounds > MAX_EMPTY_ROUNDS {
                return Err("files of the log are missing or too short".into());
            }
            copy.copy(&files, &mut |bytes| self.pace(it, (bytes, &mut paid_at), folders))?;
            if copy.missing_bytes(&files) < missing {
                empty_rounds = 0;
            }
        }
        Ok(())
    }

    /// Waits until the throttle allows so many bytes since `paid_at`. Returns false if the move must end.
    fn pace(&self, it: &Arc<DirMove>, (bytes, paid_at): (u64, &mut Instant), folders: &mut Folders) -> bool {
        while self.is_wanted(it) && self.takes_replicas(&it.to) {
            self.update_folders(folders);
            let rate = self.settings.broker().replica_alter_log_dirs_io_max_bytes_per_second().max(1);
            let cost = Duration::from_secs_f64(bytes as f64 / rate as f64);
            let Some(wait) = cost.checked_sub(paid_at.elapsed()) else {
                *paid_at += cost.max(paid_at.elapsed().saturating_sub(LONGEST_DELAY));
                it.copied_bytes.fetch_add(bytes, Ordering::Relaxed);
                return true;
            };
            milena_host::waiting::sleep(wait.min(LONGEST_PAUSE));
        }
        false
    }
}

/// Whether a directory can take a replica's bytes.
pub fn has_room(dir: &DataDir) -> bool {
    !dir.has_failed() && dir.health().level() != SpaceLevel::Full
}
