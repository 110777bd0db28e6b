//! Takes back records that are only in a backup, as after a restore. Each replica does so by itself.

use milena_log::{Error, FlushHandle, Prefix};

use crate::Replica;

impl Replica {
    /// Whether the store has records that belong on this replica's disk and are not there.
    pub fn needs_recall(&self) -> bool {
        self.config.keeps_all_on_disk() && (self.remote_range().is_some() || self.wanted_tier_end().is_some())
    }

    /// The owner runs the flush and writes the checkpoints before [`Replica::prepend`].
    pub fn prepare_prepend(&mut self) -> Option<Result<FlushHandle, Error>> {
        self.log.forget_cleaning();
        self.flush_up_to(self.local_start())
    }

    /// See [`milena_log::Log::prepend`].
    pub fn prepend(&mut self, prefix: &mut Prefix) -> Result<bool, Error> {
        if self.remote_range().is_none() {
            return Ok(false);
        }
        let prepended = self.log.prepend(prefix);
        // Records may have been deleted meanwhile.
        self.settle_log_start();
        prepended
    }
}
