//! A file system in memory that fails, tears or forgets on demand.
//!
//! Every file has what the kernel holds and what the disk holds; [`MemoryFs::lose_power`] keeps only the
//! latter. Operations that change something are counted, so that a test can stop the world at each of
//! them in turn.

mod faults;
mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard};

use super::{Entry, File, FileSystem, Open, Stat, Volume};
pub use faults::Fault;
use file::MemoryFile;

/// The file system; clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryFs {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    /// Names as the kernel knows them, and as the disk does.
    names: BTreeMap<PathBuf, u64>,
    durable_names: BTreeMap<PathBuf, u64>,
    locked: BTreeSet<PathBuf>,
    /// Bytes reserved, by file.
    reserved: BTreeMap<u64, u64>,
    now_ms: i64,
    boot: u64,
    mounts: u64,
    changes: u64,
    fault: Option<(u64, Fault)>,
    has_failed: bool,
    takes_direct_writes: bool,
    /// See [`MemoryFs::hold_sync`].
    held: Option<Receiver<()>>,
    dead: bool,
    bytes_read: u64,
    /// See [`MemoryFs::set_cold`].
    is_cold: bool,
    evicted: Vec<Range<u64>>,
    /// The positions of bytes that no sync writes, by file: see [`MemoryFs::fail_write_back`].
    lost: BTreeMap<u64, BTreeSet<usize>>,
    /// The files whose next sync reports that. The root directory stands for the volume.
    unreported: BTreeSet<u64>,
    /// The bytes of each file that may differ from the disk's, so that a sync copies only these.
    changed: BTreeMap<u64, Range<usize>>,
    /// See [`MemoryFs::before_sync`].
    before_sync: Option<fn()>,
}

#[derive(Clone, Debug)]
enum Inode {
    Dir,
    File { data: Vec<u8>, durable: Vec<u8>, modified_ms: i64 },
}

impl MemoryFs {
    /// An empty file system with a root directory `/`.
    pub fn new() -> Self {
        let fs = Self::default();
        let mut state = fs.lock();
        state.inodes.insert(0, Inode::Dir);
        state.next_inode = 1;
        state.names.insert("/".into(), 0);
        state.durable_names.insert("/".into(), 0);
        drop(state);
        fs
    }

    /// Another file system with the same contents, synced or not.
    pub fn duplicate(&self) -> Self {
        let it = self.lock();
        let state = State {
            inodes: it.inodes.clone(),
            names: it.names.clone(),
            durable_names: it.durable_names.clone(),
            lost: it.lost.clone(),
            changed: it.changed.clone(),
            next_inode: it.next_inode,
            boot: it.boot,
            mounts: it.mounts,
            ..State::default()
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Says whether [`FileSystem::open_direct`] succeeds.
    pub fn take_direct_writes(&self, takes_them: bool) {
        self.lock().takes_direct_writes = takes_them;
    }

    /// Operations so far that changed a file or a directory.
    pub fn changes(&self) -> u64 {
        self.lock().changes
    }

    /// Bytes that were read so far.
    pub fn bytes_read(&self) -> u64 {
        self.lock().bytes_read
    }

    /// While it is cold, no byte can be read with [`super::Wait::Never`].
    pub fn set_cold(&self, is_cold: bool) {
        self.lock().is_cold = is_cold;
    }

    /// What was taken out of the page cache so far, of any file.
    pub fn evicted(&self) -> Vec<Range<u64>> {
        self.lock().evicted.clone()
    }

    /// Blocks the next sync of a file until the channel's sender is dropped. Its result is fixed before it blocks, so
    /// another sync of that file does not see the same failure, as on Linux.
    pub fn hold_sync(&self, until: Receiver<()>) {
        self.lock().held = Some(until);
    }

    /// Calls `delay` at the start of each sync of a file.
    pub fn before_sync(&self, delay: fn()) {
        self.lock().before_sync = Some(delay);
    }

    /// Sets the time that changed files get.
    pub fn set_time(&self, unix_ms: i64) {
        self.lock().now_ms = unix_ms;
    }

    /// Changes a byte of a file in place, as a failing disk does.
    pub fn flip(&self, path: &Path, position: usize, mask: u8) {
        self.edit(path, |data| data[position] ^= mask);
    }

    /// Edits a file's content and what the disk holds of it.
    pub fn edit(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.lock();
        let inode = state.names[path];
        let Some(Inode::File { data, durable, .. }) = state.inodes.get_mut(&inode) else {
            panic!("{} is not a file", path.display());
        };
        change(data);
        durable.clone_from(data);
    }

    /// Bytes reserved for a file beyond what was cut off since.
    pub fn reserved(&self, path: &Path) -> u64 {
        let state = self.lock();
        state.names.get(path).and_then(|inode| state.reserved.get(inode)).copied().unwrap_or(0)
    }

    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.lock();
        match state.inodes.get(state.names.get(path)?) {
            Some(Inode::File { data, .. }) => Some(data.clone()),
            _ => None,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while the lock is held")
    }
}

impl State {
    /// What the disk has of a file after a sync.
    fn stored(&self, inode: u64) -> Vec<u8> {
        let Some(Inode::File { data, durable, .. }) = self.inodes.get(&inode) else { return Vec::new() };
        let mut stored = data.clone();
        for at in self.lost.get(&inode).into_iter().flat_map(|it| it.range(..data.len())) {
            stored[*at] = durable.get(*at).copied().unwrap_or(0);
        }
        stored
    }

    fn note_change(&mut self, inode: u64, bytes: Range<usize>) {
        let changed = self.changed.entry(inode).or_insert(bytes.clone());
        *changed = changed.start.min(bytes.start)..changed.end.max(bytes.end);
    }

    fn sync(&mut self, inode: u64) {
        let stored = self.lost.contains_key(&inode).then(|| self.stored(inode));
        let Some(Inode::File { data, durable, .. }) = self.inodes.get_mut(&inode) else { return };
        if let Some(stored) = stored {
            *durable = stored;
        } else if let Some(changed) = self.changed.remove(&inode) {
            let changed = changed.start.min(data.len())..changed.end.min(data.len());
            put(durable, changed.start, &data[changed]);
            durable.resize(data.len(), 0);
        }
    }

    fn report(&mut self, inode: u64) -> io::Result<()> {
        if self.unreported.remove(&inode) { Err(io::Error::other("a write-back has failed")) } else { Ok(()) }
    }

    fn find(&self, path: &Path) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn parent_exists(&self, path: &Path) -> io::Result<()> {
        match path.parent() {
            Some(parent) => self.find(parent).map(|_| ()),
            None => Ok(()),
        }
    }

    fn create(&mut self, path: &Path, inode: Inode) -> io::Result<u64> {
        self.parent_exists(path)?;
        self.change_whole()?;
        let id = self.next_inode;
        self.next_inode += 1;
        self.inodes.insert(id, inode);
        self.names.insert(path.into(), id);
        Ok(id)
    }

    fn stat(&self, inode: u64) -> Stat {
        match &self.inodes[&inode] {
            Inode::Dir => Stat { len: 0, modified_ms: 0, is_dir: true },
            Inode::File { data, modified_ms, .. } => {
                Stat { len: data.len() as u64, modified_ms: *modified_ms, is_dir: false }
            }
        }
    }
}

/// The name `top`, and all below it.
fn tree<'a>(
    names: &'a BTreeMap<PathBuf, u64>,
    top: &'a Path,
) -> impl Iterator<Item = (&'a PathBuf, &'a u64)> {
    names.range(top.to_owned()..).take_while(move |(path, _)| path.starts_with(top))
}

/// Writes at a position. A gap before it is filled with zeros.
fn put(file: &mut Vec<u8>, position: usize, bytes: &[u8]) {
    file.resize(file.len().max(position), 0);
    let (within, beyond) = bytes.split_at(bytes.len().min(file.len() - position));
    file[position..position + within.len()].copy_from_slice(within);
    file.extend_from_slice(beyond);
}

impl FileSystem for MemoryFs {
    fn read_uncached(&self, path: &Path, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        super::read_up_to(&*self.open(path, Open::Existing)?, &mut bytes, position, len)?;
        let state = self.lock();
        Ok(match state.find(path).ok().filter(|it| state.lost.contains_key(it)) {
            Some(inode) => state.stored(inode).into_iter().skip(position as usize).take(len).collect(),
            None => bytes,
        })
    }

    fn read_ahead(&self, _: &Path, bytes: Range<u64>) {
        self.lock().bytes_read += bytes.end - bytes.start;
    }

    fn evict(&self, _: &Path, bytes: Range<u64>) {
        self.lock().evicted.push(bytes);
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let mut state = self.lock();
        state.alive()?;
        let inode = match state.find(path) {
            Ok(inode) => inode,
            Err(error) if how == Open::Existing => return Err(error),
            Err(_) => {
                let now = state.now_ms;
                let empty = Inode::File { data: Vec::new(), durable: Vec::new(), modified_ms: now };
                state.create(path, empty)?
            }
        };
        if state.stat(inode).is_dir {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if how == Open::Truncate
            && let Some(Inode::File { data, .. }) = state.inodes.get_mut(&inode)
        {
            data.clear();
            state.note_change(inode, 0..usize::MAX);
        }
        Ok(Arc::new(MemoryFile { fs: self.clone(), inode }))
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn File>> {
        self.open(path, Open::Existing).ok().filter(|_| self.lock().takes_direct_writes)
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let state = self.lock();
        state.alive()?;
        state.find(path).map(|inode| state.stat(inode))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        let state = self.lock();
        state.alive()?;
        state.find(dir)?;
        let in_dir = tree(&state.names, dir).filter(|(path, _)| path.parent() == Some(dir));
        Ok(in_dir
            .map(|(path, inode)| Entry {
                name: path.file_name().expect("the root is in no directory").to_string_lossy().into_owned(),
                stat: state.stat(*inode),
            })
            .collect())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.alive()?;
        if state.find(dir).is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.create(dir, Inode::Dir).map(|_| ())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.alive()?;
        state.find(from)?;
        state.parent_exists(to)?;
        state.change_whole()?;
        let moved: Vec<_> = tree(&state.names, from).map(|it| it.0.clone()).collect();
        for path in moved {
            let inode = state.names.remove(&path).expect("listed above");
            let rest = path.strip_prefix(from).expect("filtered above");
            let target = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };
            state.names.insert(target, inode);
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.alive()?;
        state.find(path)?;
        state.change_whole()?;
        state.names.remove(path);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.alive()?;
        state.find(dir)?;
        state.change_whole()?;
        state.names.retain(|path, _| !path.starts_with(dir));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.alive()?;
        state.find(dir)?;
        state.change_whole()?;
        let State { names, durable_names, .. } = &mut *state;
        let in_dir = |names: &BTreeMap<_, _>| {
            let here = tree(names, dir).filter(|(path, _)| path.parent() == Some(dir));
            BTreeMap::from_iter(here.map(|(path, inode)| (*inode, path.clone())))
        };
        let (mut now, before) = (in_dir(names), in_dir(durable_names));
        // A renamed or removed directory takes along what was durable below it.
        for (inode, old) in before {
            let new = now.get(&inode);
            if new == Some(&old) {
                now.remove(&inode);
                continue;
            }
            for path in Vec::from_iter(tree(durable_names, &old).map(|it| it.0.clone())) {
                let kept = durable_names.remove(&path).expect("listed above");
                let rest = path.strip_prefix(&old).expect("filtered above");
                if let Some(new) = new.filter(|_| !rest.as_os_str().is_empty()) {
                    durable_names.insert(new.join(rest), kept);
                }
            }
        }
        durable_names.extend(now.into_iter().map(|(inode, path)| (path, inode)));
        Ok(())
    }

    fn space(&self, _dir: &Path) -> Option<milena_disk::Volume> {
        Some(milena_disk::Volume { total: 1 << 40, free: 1 << 40 })
    }

    fn open_volume(&self, _dir: &Path) -> io::Result<Box<dyn Volume>> {
        Ok(Box::new(self.clone()))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        FileSystem::open(self, path, Open::Create)?;
        if !Self::lock(self).locked.insert(path.into()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(Unlock { fs: self.clone(), path: path.into() }))
    }

    fn boot_id(&self) -> io::Result<String> {
        Ok(format!("boot-{}", Self::lock(self).boot))
    }

    fn mount_id(&self, _dir: &Path) -> Option<String> {
        Some(format!("mount-{}", Self::lock(self).mounts))
    }
}

struct Unlock {
    fs: MemoryFs,
    path: PathBuf,
}

impl Drop for Unlock {
    fn drop(&mut self) {
        MemoryFs::lock(&self.fs).locked.remove(&self.path);
    }
}

impl Volume for MemoryFs {
    fn sync(&self) -> io::Result<()> {
        let mut state = self.lock();
        state.change_whole()?;
        state.durable_names = state.names.clone();
        Vec::from_iter(state.inodes.keys().copied()).into_iter().for_each(|it| state.sync(it));
        state.report(0)
    }
}
