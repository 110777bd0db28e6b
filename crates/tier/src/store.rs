//! What tiered storage needs of an object store. It needs no conditional writes and no complete listings.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;

/// The result of a request, when it has come.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, TierError>> + Send + 'a>>;

/// Objects by name, with their sizes if the store tells them.
pub type Listing = BTreeMap<String, Option<u64>>;

/// Objects by key. A key has parts that are separated by `/`.
pub trait Store: Send + Sync {
    /// Writes an object of these pieces, durably and as a whole.
    fn put(&self, key: String, pieces: Vec<Bytes>) -> Answer<'_, ()>;

    /// Reads an object, or some bytes of it.
    fn get(&self, key: String, bytes: Option<Range<u64>>) -> Answer<'_, Bytes>;

    /// The objects anywhere below a folder, by the rest of their keys.
    fn list(&self, folder: String) -> Answer<'_, Vec<String>>;

    /// As [`Self::list`], with their sizes.
    fn list_sizes(&self, folder: String) -> Answer<'_, Listing> {
        Box::pin(async move { Ok(self.list(folder).await?.into_iter().map(|name| (name, None)).collect()) })
    }
    /// The folders at the top.
    fn folders(&self) -> Answer<'_, Vec<String>>;

    /// Deletes objects. Those that do not exist are no error.
    fn delete(&self, keys: Vec<String>) -> Answer<'_, ()>;
}

/// Why something was not done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// The store has no object with this key.
    #[error("the store has no object {0}")]
    Missing(String),
    /// The object with this key has other bytes than were written, or a format of a later release.
    #[error("object {0} is damaged, or of a later release")]
    Damaged(String),
    /// The store refuses the request until a right or a setting is changed.
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The partition has another leader or manifest by now.
    #[error("the partition has changed")]
    Outdated,
    /// The caller does not wait, and the download has not ended.
    #[error("the download has not ended")]
    Pending,
}
