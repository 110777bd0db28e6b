//! The changes that commands make to the stored key-value pairs of a state.

use bytes::Bytes;

/// One changed pair: a new value, or `None` where the pair was removed.
pub type Change = (Bytes, Option<Bytes>);

/// Collects the changed pairs. Later changes of a key win.
#[derive(Debug, Default)]
pub struct Changes {
    list: Vec<Change>,
    bytes: usize,
    are_ignored: bool,
}

impl Changes {
    /// Collects nothing. For a state that is being restored, or a copy that previews a command.
    pub fn ignored() -> Self {
        Self { are_ignored: true, ..Self::default() }
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.set(key, || Some(value.into()));
    }

    /// Removes `key`, if present.
    pub fn remove(&mut self, key: impl Into<Bytes>) {
        self.set(key, || None);
    }

    /// Sets `key` to the value that `value` returns, or removes it. `value` is not called if changes are ignored.
    pub fn set(&mut self, key: impl Into<Bytes>, value: impl FnOnce() -> Option<Bytes>) {
        if self.are_ignored {
            return;
        }
        let (key, value) = (key.into(), value());
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        self.list.push((key, value));
    }

    /// The changes so far, oldest first.
    pub fn as_slice(&self) -> &[Change] {
        &self.list
    }

    /// Bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the changes and clears the list.
    pub fn take(&mut self) -> Vec<Change> {
        self.bytes = 0;
        std::mem::take(&mut self.list)
    }
}
