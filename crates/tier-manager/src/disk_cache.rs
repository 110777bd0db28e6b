//! Downloaded chunks on the local disk, for consumers that read the same records at different times.
//!
//! It is one file that is written in a circle, so making room costs no search. The file has no name, and ends with the
//! process. The caller verifies what it reads.
#![allow(clippy::disallowed_methods, reason = "tiered storage is not simulated here")]

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Each chunk takes at least this much, which bounds their number.
const LEAST_BYTES: u64 = 256 << 10;

pub(crate) struct DiskCache<K> {
    folder: PathBuf,
    limit: u64,
    state: Mutex<Option<State<K>>>,
}

struct State<K> {
    file: Arc<File>,
    places: BTreeMap<K, Range<u64>>,
    /// The oldest first.
    order: VecDeque<K>,
    next: u64,
}

impl<K: Ord + Clone> DiskCache<K> {
    pub fn new(folder: PathBuf, limit: u64) -> Self {
        Self { folder, limit, state: Mutex::new(None) }
    }

    pub fn contains(&self, key: &K) -> bool {
        self.state.lock().unwrap().as_ref().is_some_and(|it| it.places.contains_key(key))
    }

    /// Blocks. The bytes may be those of a chunk that is being written there.
    pub fn read(&self, key: &K) -> Option<Vec<u8>> {
        let (file, place) = self
            .state
            .lock()
            .unwrap()
            .as_ref()
            .and_then(|it| Some((Arc::clone(&it.file), it.places.get(key)?.clone())))?;
        let mut bytes = vec![0; (place.end - place.start) as usize];
        file.read_exact_at(&mut bytes, place.start).ok().map(|()| bytes)
    }

    /// Blocks. One caller at a time.
    pub fn write(&self, key: K, bytes: &[u8]) -> io::Result<()> {
        let taken = LEAST_BYTES.max(bytes.len() as u64);
        if taken > self.limit || self.contains(&key) {
            return Ok(());
        }
        let known = self.state.lock().unwrap().as_ref().map(|it| Arc::clone(&it.file));
        let file = known.map_or_else(|| self.create(), Ok)?;
        let new =
            || State { file: Arc::clone(&file), places: BTreeMap::new(), order: VecDeque::new(), next: 0 };
        let mut guard = self.state.lock().unwrap();
        let state = guard.get_or_insert_with(new);
        if state.next + taken > self.limit {
            state.forget(state.next..self.limit);
            state.next = 0;
        }
        let start = state.next;
        state.forget(start..start + taken);
        state.next += taken;
        state.places.insert(key.clone(), start..start + bytes.len() as u64);
        state.order.push_back(key);
        drop(guard);
        file.write_all_at(bytes, start)
    }

    /// Gives the space back. Blocks.
    pub fn clear(&self) {
        let state = self.state.lock().unwrap().take();
        drop(state);
    }

    fn create(&self) -> io::Result<Arc<File>> {
        let path = self.folder.join(".tier-cache");
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        std::fs::remove_file(path).map(|()| Arc::new(file))
    }
}

impl<K: Ord> State<K> {
    fn forget(&mut self, bytes: Range<u64>) {
        while let Some(key) = self.order.pop_front_if(|key| bytes.contains(&self.places[key].start)) {
            self.places.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_chunks_are_kept_within_the_limit_and_none_is_mixed_up() {
        let folder = tempfile::tempdir().unwrap();
        let cache = DiskCache::new(folder.path().into(), 6 * LEAST_BYTES);
        let chunk = |key: u8| vec![key; 1 + usize::from(key % 7) * 70_000];
        for key in 0..40 {
            cache.write(key, &chunk(key)).unwrap();
            let kept = Vec::from_iter((0..=key).filter(|it| cache.contains(it)));
            assert!(
                kept.len() <= 6 && kept.contains(&key) && kept.contains(&key.saturating_sub(1)),
                "{kept:?}"
            );
            assert!(kept.iter().all(|it| cache.read(it) == Some(chunk(*it))));
        }
        cache.clear();
        assert_eq!((cache.read(&39), folder.path().read_dir().unwrap().count()), (None, 0));
    }
}
