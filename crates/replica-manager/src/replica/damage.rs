//! Damaged batches on disk. A leader that finds one hands over the partition, since another replica may have the batch
//! intact. A log whose files are gone fails as a whole.

use std::sync::atomic::Ordering;

use milena_log::Error;
use tracing::error;

use super::Replica;

impl Replica {
    /// Makes the log fail if its active segment is no longer on disk. Returns whether it did. May wait for the disk.
    pub(crate) fn fail_if_gone(&self) -> bool {
        if self.with(|state| state.log().presence()).flatten().and_then(|it| it.fault()).is_none() {
            return false;
        }
        let confirmed = self.with(|state| state.log().presence()?.fault().inspect(|_| state.take_offline()));
        let Some(cause) = confirmed.flatten() else { return false };
        error!(
            topic = %self.topic, partition = self.index, cause, event = "disk",
            "the files of a log are gone; restart the broker, which then copies the partition if another one has it"
        );
        true
    }

    /// Records damage, if that is the error.
    pub(crate) fn note_damage(&self, error: &Error) {
        if matches!(error, Error::Damaged { .. }) {
            self.damaged.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a damaged batch was found.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Records that the controller was asked to elect another leader because of the damage.
    pub(crate) fn set_handed_over(&self) {
        self.handed_over.store(true, Ordering::Relaxed);
    }

    /// Whether the controller was asked to elect another leader because of the damage.
    pub(crate) fn was_handed_over(&self) -> bool {
        self.handed_over.load(Ordering::Relaxed)
    }
}
