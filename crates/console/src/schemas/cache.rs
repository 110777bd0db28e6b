//! A small cache whose values grow old.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// Most values of one cache.
const KEPT: usize = 256;

/// Values with the time until which they are fresh.
pub(super) struct Cache<K, V>(RefCell<HashMap<K, (Instant, V)>>);

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<K: Clone + Eq + Hash, V: Clone> Cache<K, V> {
    pub fn fresh(&self, key: &K) -> Option<V> {
        self.0.borrow().get(key).filter(|(until, _)| Instant::now() < *until).map(|it| it.1.clone())
    }

    /// The value, fresh or not.
    pub fn last(&self, key: &K) -> Option<V> {
        self.0.borrow().get(key).map(|it| it.1.clone())
    }

    /// In a full cache it replaces the value that expires first.
    pub fn put(&self, key: K, value: V, lasts: Duration) {
        let mut all = self.0.borrow_mut();
        if all.len() >= KEPT
            && !all.contains_key(&key)
            && let Some(first) = all.iter().min_by_key(|(_, (until, _))| *until).map(|it| it.0.clone())
        {
            all.remove(&first);
        }
        all.insert(key, (Instant::now() + lasts, value));
    }
}
