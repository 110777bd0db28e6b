//! A share partition on its leader: the window, and how much of it is stored.

use milena_bug_switches::{Bug, is_on};

use crate::message::{Page, PartitionState, Write};
use crate::{SharePartitionId, Window};

/// A window that a leader has taken over.
#[derive(Debug, Clone)]
pub struct LeaderState {
    /// Ahead of the stored state by the writes that are not confirmed.
    pub window: Window,
    owner: u64,
    stored_version: u64,
}

impl LeaderState {
    /// Creates the state from the response to a take-over. `end_of_epoch` returns the end offset of a leader epoch in
    /// the partition's log. After an unclean election it may be below offsets that the group has finished; the records
    /// after it are new. [`crate::ShareStates::pages`] has the `pages` of delayed records.
    pub fn new(
        state: &PartitionState,
        pages: impl IntoIterator<Item = Page>,
        end_of_epoch: impl FnOnce(i32) -> Option<i64>,
    ) -> Self {
        let mut window = state.window();
        window.load_schedule(pages);
        if let Some(end) =
            state.seen_in_epoch.and_then(end_of_epoch).filter(|_| !is_on(Bug::KeepProgressOverLostRecords))
        {
            window.truncate(end);
        }
        Self { window, owner: state.owner, stored_version: 0 }
    }

    /// The write that stores the window as it is; `None` if it is stored.
    pub fn write(&self, id: &SharePartitionId) -> Option<Write> {
        (self.stored_version < self.window.version()).then(|| Write {
            key: id.to_message(),
            owner: self.owner,
            version: self.window.version(),
            progress: Some(self.window.progress()),
            pages: self.window.changed_pages(),
        })
    }

    /// The write of this version of the window has taken effect.
    pub fn written(&mut self, version: u64) {
        self.stored_version = self.stored_version.max(version);
        self.window.stored(version);
    }

    /// Whether the changes up to this version of the window are stored, so that they may be confirmed.
    pub fn is_stored(&self, version: u64) -> bool {
        version <= self.stored_version || is_on(Bug::ConfirmShareAckBeforeStored)
    }
}
