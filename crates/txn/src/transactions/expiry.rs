//! Expiry of unused transactional ids.

use milena_state_machine::Changes;

use super::{Transactions, records};
use crate::command::Idle;
use crate::state::State;
use crate::transaction::Transaction;

impl Transactions {
    /// Transactional ids after `after` that may be forgotten at `now_ms`: nothing is open, and they were not updated
    /// for `retention_ms` (`transactional.id.expiration.ms`). At most `limit`.
    pub fn idle(&self, after: Option<&str>, now_ms: i64, retention_ms: i64, limit: usize) -> Vec<Idle> {
        use std::ops::Bound;
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let entries = self.entries.range::<str, _>((from, Bound::Unbounded));
        let untouched_since = now_ms.saturating_sub(retention_ms);
        let idle = entries.filter(|(_, it)| it.is_at_rest() && it.update_time_ms <= untouched_since);
        let idle =
            idle.map(|(id, it)| Idle { transactional_id: id.clone(), update_time_ms: it.update_time_ms });
        idle.take(limit).collect()
    }

    pub(super) fn expire(&mut self, idle: &[Idle], changes: &mut Changes) -> usize {
        let mut removed = 0;
        for it in idle {
            let unchanged =
                |known: &&Transaction| known.is_at_rest() && known.update_time_ms == it.update_time_ms;
            if self.entries.get(&it.transactional_id).filter(unchanged).is_none() {
                continue;
            }
            // An idle id is in neither `prepared` nor `deadlines`.
            self.entries.remove(&it.transactional_id);
            changes.remove(records::key(&it.transactional_id));
            removed += 1;
        }
        removed
    }
}

impl Transaction {
    fn is_at_rest(&self) -> bool {
        matches!(self.state, State::Empty | State::CompleteCommit | State::CompleteAbort | State::Dead)
    }
}
