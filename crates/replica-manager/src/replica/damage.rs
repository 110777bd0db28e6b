//! What the scrubber needs of a replica: its suspected segments, and their checks. A log whose folder is gone fails as a
//! whole.

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_host::NodeLocal;
use milena_log::{EpochEnd, Error, SegmentCheck};
use milena_records::{LeaderEpoch, Offset};
use tokio::sync::watch;
use tracing::error;

use super::{Replica, State, now};

/// Changes when a replica of this process gets its first suspected segment.
pub(crate) static SUSPECTED: NodeLocal<watch::Sender<()>> = NodeLocal::new(watch::Sender::default);

impl Replica {
    /// Makes the log fail if its active segment is no longer on disk and cannot be repaired. Returns whether it did.
    /// May wait for the disk.
    pub(crate) fn fail_if_gone(&self) -> bool {
        if self.with(|state| state.log().presence()).flatten().and_then(|it| it.fault()).is_none() {
            return false;
        }
        let confirmed = self.with(|state| {
            let presence = state.log().presence()?;
            let cause = presence.fault()?;
            let has_others = state.state().leadership().isr.iter().any(|id| *id != self.broker);
            if has_others
                && presence.has_folder()
                && state.begin_repair(state.log_end(), now()).is_ok()
                && state.log().presence()?.fault().is_none()
            {
                state.log().outline_from(Offset::ZERO).iter().for_each(|it| state.suspect(it.start));
                return None;
            }
            let active = state.log().outline_from(state.log_end())[0];
            state.take_offline();
            Some((cause, active.start.0..active.end.0))
        });
        let Some((cause, offsets)) = confirmed.flatten() else { return false };
        error!(
            topic = %self.topic, partition = self.index, cause, ?offsets, event = "disk",
            "the files of a log are gone; restart the broker, which then copies the partition if another one has it"
        );
        true
    }

    /// Records damage, if that is the error.
    pub(crate) fn note_damage(&self, error: &Error) {
        if let Some(base) = error.damaged_segment() {
            self.suspect(base);
        }
    }

    /// Has the segment of `offset` verified and repaired.
    pub(crate) fn suspect(&self, offset: Offset) {
        self.with(|state| state.suspect(offset));
    }

    /// See [`State::suspects`].
    pub(crate) fn suspects(&self) -> Vec<Offset> {
        self.with(|state| state.suspects()).unwrap_or_default()
    }

    /// See [`State::clear_suspect`].
    pub(crate) fn clear_suspect(&self, offset: Offset) {
        self.with(|state| state.clear_suspect(offset));
    }

    /// Makes a change of [`State::is_damaged`] known to those that do not take the lock.
    pub(super) fn publish_damage(&self, state: &State) {
        if state.is_damaged() == self.is_damaged() {
            return;
        }
        self.damaged.store(state.is_damaged(), Ordering::Relaxed);
        match state.is_damaged() {
            true => SUSPECTED.send_replace(()),
            false => [&self.needs_copy, &self.handed_over, &self.uncleanable]
                .iter()
                .for_each(|it| it.store(false, Ordering::Relaxed)),
        }
    }

    /// See [`milena_log::Log::check_segment`].
    pub(crate) fn check_segment(&self, from: Offset) -> Result<Option<SegmentCheck>, Error> {
        self.with(|state| state.log().check_segment(from)).unwrap_or(Ok(None))
    }

    /// See [`State::begin_summary`].
    pub(crate) fn begin_summary(&self) {
        self.with(State::begin_summary);
    }

    /// See [`State::note_verified`].
    pub(crate) fn note_verified(&self, check: &SegmentCheck) {
        self.with(|state| state.note_verified(check));
    }

    /// See [`State::begin_repair`].
    pub(crate) fn begin_repair(&self, offset: Offset) -> Result<Option<SegmentCheck>, Error> {
        self.with(|state| state.begin_repair(offset, now())).unwrap_or(Ok(None))
    }

    /// See [`milena_log::Log::has_segment`].
    pub(crate) fn has_segment(&self, check: &SegmentCheck) -> bool {
        self.with(|state| state.log().has_segment(check)).unwrap_or(false)
    }

    /// The offsets on this disk, and up to where they were compacted.
    pub(crate) fn held(&self) -> Option<(Range<Offset>, Offset)> {
        self.with(|state| (state.local_start()..state.log_end(), state.log().cleaned_to()))
    }

    /// The leader epoch in this replica's metadata, and the epoch and end of its last record.
    pub(crate) fn end(&self) -> Option<(LeaderEpoch, EpochEnd)> {
        self.with(|state| (state.leader_epoch(), state.end()))
    }

    /// Whether the damage cannot be repaired in place, and another replica has a sound log to copy.
    pub(crate) fn needs_copy(&self) -> bool {
        self.needs_copy.load(Ordering::Relaxed)
    }

    /// Sets [`Replica::needs_copy`].
    pub(crate) fn set_needs_copy(&self, needs: bool) {
        self.needs_copy.store(needs, Ordering::Relaxed);
    }

    /// Whether a segment is suspected of damage.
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
