//! The tables of all groups, and their copy in sled: one database per node, which is read once, at the start.
//!
//! sled survives `kill -9` but not every power loss, and it skips what it cannot read. So a table counts only if it fits
//! its checksum, and it is never the only copy: the Raft log is purged only below a snapshot that this crate has flushed
//! itself. A database that is not sound is moved aside. One that fails or has grown too large is written anew from memory.
#![allow(clippy::disallowed_methods, reason = "sled keeps real files")]

use super::database::{self, Contents};
use super::snapshot::SnapshotFile;
use super::table::Table;
use crate::convert::{log_id_from, stored_membership_from};
use crate::disk::Disk;
use crate::error::OpenError;
use crate::message::Applied;
use crate::types::SnapshotMeta;
use bytes::Bytes;
use milena_host::Instant;
use milena_state_machine::{Change, GroupId};
use rustix::io::Errno;
use std::collections::{BTreeMap, VecDeque};
use std::fs::TryLockError;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Sums that are remembered for each group. Busy nodes note them at different positions, and need one in common to compare.
const RECENT_SUMS: usize = 64;
/// How long a database that was just closed may stay locked: sled's threads end with a delay.
const LONGEST_HELD: Duration = Duration::from_secs(10);
/// sled's file hardly ever shrinks. It is written anew when it is this many times as long as the tables ..
const MOST_GROWTH: u64 = 6;
/// .. and longer than this.
const SMALL_FILE_BYTES: u64 = 8 << 20;
/// Pauses between attempts to write the database on a full disk.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The tables and the database of all groups.
pub(crate) struct StateStore {
    disk: Arc<Disk>,
    dir: PathBuf,
    identity: [u8; 16],
    cache_bytes: u64,
    /// Is locked before a table.
    database: Mutex<Database>,
    tables: Mutex<BTreeMap<GroupId, Arc<Mutex<Table>>>>,
    /// Applied indexes with their sums, the newest first.
    sums: Mutex<BTreeMap<GroupId, VecDeque<(u64, u64)>>>,
}

enum Database {
    Open(sled::Db),
    /// It must be written anew. After a failed write, sled returns the same error to every call.
    Useless,
    /// For good: another node of this process may have opened it.
    Closed,
    /// sled needs real files and threads, so a simulated node keeps each table in the format of a snapshot.
    Simulated,
}

impl Database {
    fn open(
        disk: &Disk,
        dir: &Path,
        identity: [u8; 16],
        cache_bytes: u64,
    ) -> Result<(Self, BTreeMap<GroupId, Table>), OpenError> {
        wait_until_free(dir).map_err(OpenError::io("open", dir))?;
        let open = || read_when_there_is_space(disk, dir, cache_bytes, identity);
        let (db, Contents { tables, has_leftovers }) = match open() {
            Ok(opened) => opened,
            Err(reason) if is_full(&reason) => return Err(OpenError::io("open", dir)(reason)),
            Err(reason) => {
                set_aside(dir, &reason)?;
                open().map_err(OpenError::io("create", dir))?
            }
        };
        Ok((if has_leftovers { Self::Useless } else { Self::Open(db) }, tables))
    }
}

impl StateStore {
    /// Reads the database in `dir`, or creates one. A database that is damaged, or belongs to another log than
    /// `identity`, is renamed to `<dir>.broken-<n>`.
    pub(crate) fn open(
        disk: Arc<Disk>,
        dir: &Path,
        identity: [u8; 16],
        cache_bytes: u64,
    ) -> Result<Arc<StateStore>, OpenError> {
        let (database, tables) = match milena_host::is_simulated() {
            true => (Database::Simulated, BTreeMap::new()),
            false => Database::open(&disk, dir, identity, cache_bytes)?,
        };
        let tables = tables.into_iter().map(|(group, table)| (group, Arc::new(Mutex::new(table))));
        Ok(Arc::new(StateStore {
            disk,
            dir: dir.to_owned(),
            identity,
            cache_bytes,
            database: Mutex::new(database),
            tables: Mutex::new(tables.collect()),
            sums: Mutex::default(),
        }))
    }

    /// Closes the database for good, even if this struct is still shared. Its groups have stopped before.
    pub(crate) fn close(&self) {
        *self.database.lock().unwrap() = Database::Closed;
    }

    /// The latest applied indexes of a group, each with the sum of its pairs then.
    pub(crate) fn recent_sums(&self, group: GroupId) -> Vec<(u64, u64)> {
        self.sums.lock().unwrap().get(&group).into_iter().flatten().copied().collect()
    }

    pub(crate) fn group(self: &Arc<Self>, group: GroupId) -> GroupState {
        let new = || Arc::new(Mutex::new(self.simulated_table(group).unwrap_or_default()));
        let table = Arc::clone(self.tables.lock().unwrap().entry(group).or_insert_with(new));
        self.remember(group, &table.lock().unwrap());
        GroupState { store: Arc::clone(self), group, table }
    }

    fn simulated_table(&self, group: GroupId) -> Option<Table> {
        let path = milena_host::is_simulated().then(|| SnapshotFile::path(&self.dir, group))?;
        let file = SnapshotFile::open_head(&self.disk, &path, group).ok()?;
        Table::of_pairs(file.pairs().ok()?, file.applied()).ok()
    }

    fn remember(&self, group: GroupId, table: &Table) {
        let Some(last) = table.applied().last else { return };
        let mut sums = self.sums.lock().unwrap();
        let recent = sums.entry(group).or_default();
        recent.truncate(RECENT_SUMS - 1);
        recent.push_front((last.index, table.sum()));
    }

    /// Writes what the database lacks of one group, or a new database with all groups.
    fn write(&self, state: &GroupState) -> io::Result<()> {
        let mut database = self.database.lock().unwrap();
        let mut tables = self.tables.lock().unwrap().clone();
        let db = match &*database {
            Database::Open(db) => Some(db.clone()),
            Database::Useless => None,
            Database::Simulated => {
                state.table.lock().unwrap().take_unstored();
                self.disk.create_dir(&self.dir)?;
                return state.write_to(&self.dir).map(drop);
            }
            Database::Closed => return Err(io::Error::other("applied state: the database is closed")),
        };
        *database = Database::Useless;
        let bytes: usize = tables.values().map(|table| table.lock().unwrap().bytes()).sum();
        let longest = SMALL_FILE_BYTES.max(MOST_GROWTH * bytes as u64);
        #[cfg(test)]
        tests::before_write(&self.disk)?;
        *database = Database::Open(without_panic(|| {
            let db = if let Some(db) = db.filter(|db| !db.size_on_disk().is_ok_and(|len| len > longest)) {
                tables.retain(|other, _| *other == state.group);
                db
            } else {
                tables.values().for_each(|table| table.lock().unwrap().lose_stored());
                self.create()?
            };
            for (group, table) in tables {
                let mut table = table.lock().unwrap();
                let (blocks, head) = (table.take_unstored(), table.head());
                drop(table);
                blocks.map_or(Ok(()), |blocks| database::write(&db, self.identity, group, blocks, head))?;
            }
            db.flush()?;
            Ok(db)
        })?);
        Ok(())
    }

    /// An empty database in the place of the former one.
    fn create(&self) -> io::Result<sled::Db> {
        wait_until_free(&self.dir)?;
        if self.dir.exists() {
            std::fs::remove_dir_all(&self.dir)?;
        }
        database::open(&self.dir, self.cache_bytes)
    }
}

/// One group's pairs and its applied position, always changed together. Only [`Self::store`] touches the disk.
#[derive(Clone)]
pub(crate) struct GroupState {
    store: Arc<StateStore>,
    group: GroupId,
    table: Arc<Mutex<Table>>,
}

impl GroupState {
    /// The position of the state.
    pub(crate) fn applied(&self) -> Applied {
        self.table.lock().unwrap().applied().clone()
    }

    /// All pairs, ascending by key.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = io::Result<(Bytes, Bytes)>> + use<> {
        self.table.lock().unwrap().pairs()
    }

    /// Applies the changes that lead to a position. Later changes win.
    pub(crate) fn apply(&self, changes: impl Iterator<Item = Change>, applied: Applied) -> io::Result<()> {
        let mut table = self.table.lock().unwrap();
        table.apply(changes, applied)?;
        self.store.remember(self.group, &table);
        Ok(())
    }

    /// Replaces everything by `pairs`, which ascend by key. Changes nothing if they cannot be read.
    pub(crate) fn replace(
        &self,
        pairs: impl Iterator<Item = io::Result<(Bytes, Bytes)>>,
        applied: Applied,
    ) -> io::Result<()> {
        let other = Table::of_pairs(pairs, applied)?;
        let mut table = self.table.lock().unwrap();
        table.replace(other);
        self.store.remember(self.group, &table);
        Ok(())
    }

    /// Writes a snapshot of it into `dir`.
    pub(crate) fn write_to(&self, dir: &Path) -> io::Result<SnapshotFile> {
        let applied = self.applied();
        let meta = SnapshotMeta {
            last_log_id: applied.last.map(log_id_from),
            last_membership: stored_membership_from(applied.membership_at, applied.membership)?,
        };
        SnapshotFile::write(&self.store.disk, dir, self.group, meta, self.pairs())
    }

    /// About the length of a snapshot of the state.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.table.lock().unwrap().plain_bytes() as u64
    }

    /// How much [`Self::store`] would write; `None` if sled has the state.
    pub(crate) fn unstored_bytes(&self) -> Option<usize> {
        self.table.lock().unwrap().unstored_bytes()
    }

    /// Brings sled up to date, and flushes it. Waits while the disk is full. Without file descriptors it stays behind
    /// until the next call: the log and the snapshot have everything.
    pub(crate) fn store(&self) -> io::Result<()> {
        if self.unstored_bytes().is_none() {
            return Ok(());
        }
        let mut pause = Duration::ZERO;
        let stored = self.store.disk.again_with_room(|| {
            milena_host::waiting::sleep(pause);
            pause = (pause * 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            self.store.write(self)
        });
        let is_lack = |it: &io::Error| matches!(Errno::from_io_error(it), Some(Errno::MFILE | Errno::NFILE));
        // Some of sled's errors lose their numbers.
        if stored
            .as_ref()
            .is_err_and(|it| is_lack(it) || std::fs::File::open("/").is_err_and(|it| is_lack(&it)))
        {
            self.table.lock().unwrap().lose_stored();
            return Ok(());
        }
        stored
    }
}

/// Waits until the database is closed, also by sled's threads, so that an open one is not taken for a broken one.
fn wait_until_free(dir: &Path) -> io::Result<()> {
    let since = Instant::now();
    let is_held = |file: std::fs::File| matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    while std::fs::File::open(dir.join("db")).is_ok_and(is_held) {
        if since.elapsed() > LONGEST_HELD {
            let held = "the database is still open in this or another process";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, held));
        }
        milena_host::waiting::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn set_aside(dir: &Path, reason: &io::Error) -> Result<(), OpenError> {
    let aside = (1..).map(|n| dir.with_extension(format!("broken-{n}"))).find(|path| !path.exists());
    let aside = aside.expect("some number is free");
    tracing::warn!(
        dir = %dir.display(), aside = %aside.display(), %reason,
        "applied state set aside, building it again from snapshot and log"
    );
    std::fs::rename(dir, &aside).map_err(OpenError::io("set aside", dir))
}

fn read_when_there_is_space(
    disk: &Disk,
    dir: &Path,
    cache_bytes: u64,
    identity: [u8; 16],
) -> io::Result<(sled::Db, Contents)> {
    disk.again_with_room(|| {
        #[cfg(test)]
        tests::before_write(disk)?;
        let db = without_panic(|| database::open(dir, cache_bytes))?;
        without_panic(|| database::read(&db, identity)).map(|contents| (db, contents))
    })
}

/// sled panics on some damage instead of returning an error.
fn without_panic<T>(act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(act))
        .unwrap_or_else(|_| Err(database::unreadable("database, sled panicked on it")))
}

#[cfg(test)]
mod tests;
