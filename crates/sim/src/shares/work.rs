//! Members of an ordered group take time for a record. Its effect comes at the end, and counts if the lock still holds.

use milena_share::Acquisition;

use super::SharesWorld;
use super::leader::{Delivery, id};

/// A stored lock may be too long by the interval of its writes, and a step.
const MAX_EXCESS_MS: u64 = 600;

/// What a member knows of a record.
#[derive(Clone, Copy)]
pub(super) struct Work {
    /// The version of the window for which a response waits, and the end of the lock that it promises.
    pub promised: Option<(u64, u64)>,
    /// The end of the lock; 0 until the member has the record.
    pub until_ms: u64,
    pub done_at_ms: u64,
}

impl SharesWorld {
    /// Whether the member has the record, and no answer is on its way. `None` if it will never have it.
    pub(super) fn receive(&mut self, delivery: &mut Delivery) -> Option<bool> {
        let (tenure, now) = (&self.tenures[delivery.tenure], self.now.monotonic_ms);
        let Some((version, until_ms)) = delivery.work.promised else { return Some(true) };
        if version == 0 || tenure.state.as_ref()?.is_stored(version) {
            if delivery.work.until_ms == 0 && now < until_ms {
                self.ledger.workers.insert(self.owed(delivery), delivery.tenure);
            }
            delivery.work.until_ms = until_ms;
            if self.rules.is_ordered && self.is_rough && self.random.per_mille(150) {
                delivery.work.done_at_ms = until_ms - self.random.range(100, self.limits.lock_ms / 2);
            }
        } else if !tenure.has_ended {
            return Some(false);
        }
        delivery.work.promised = None;
        (delivery.work.until_ms > 0).then_some(true)
    }

    /// The member ends its work on the record, or a part of it.
    pub(super) fn check_effect(&mut self, delivery: &Delivery) {
        if !self.is_locked(delivery) {
            return;
        }
        let partition = self.tenures[delivery.tenure].partition;
        let (owed, offset) = (self.owed(delivery), delivery.offset);
        let place = self.logs[partition].labels[&offset].key.map(|key| (owed.0, partition, key));
        let last = place.and_then(|it| self.ledger.effects.insert(it, delivery.record));
        assert!(last <= Some(delivery.record), "the effects of one key are out of order: offset {offset}");
        assert!(
            self.ledger.workers.get(&owed) <= Some(&delivery.tenure),
            "a new leader delivers a record within its lock: offset {offset}"
        );
    }

    /// Some acknowledgements for a former leader reach the present one, which must know their locks.
    pub(super) fn forward(&mut self, member: &str, delivery: &mut Delivery) {
        let (partition, start) =
            (self.tenures[delivery.tenure].partition, self.tenures[delivery.tenure].start);
        if self.may_store_locks
            && self.is_locked(delivery)
            && let Some(at) = self.current_tenure(partition)
            && at != delivery.tenure
            && self.tenures[at].start == start
            && let Some(state) = &mut self.tenures[at].state
            && self.random.per_mille(500)
        {
            // The oracle of deliveries also sees those that are never sent, so the window must know the key.
            let mut fetch = Acquisition::new(member.into(), true);
            self.logs[partition].replicas.offer(
                &mut state.window,
                &mut fetch,
                0,
                &self.limits,
                self.now.monotonic_ms,
            );
            self.ledger.locks.insert((at, delivery.offset), (member.to_owned(), delivery.work.until_ms));
            delivery.tenure = at;
        }
    }

    /// A successor would wait little longer than the locks last.
    pub(super) fn check_stored_locks(&self, at: usize) {
        let tenure = &self.tenures[at];
        let Some(state) = tenure.state.as_ref().filter(|it| it.window.stores_locks()) else { return };
        assert!(
            state.window.next_expiry().is_none()
                || self.now.monotonic_ms <= tenure.proposed_at + MAX_EXCESS_MS
                || state.write(&id(tenure.partition)).is_some(),
            "a new leader would wait for longer than the locks last"
        );
    }

    fn is_locked(&self, delivery: &Delivery) -> bool {
        let log = &self.logs[self.tenures[delivery.tenure].partition];
        self.rules.is_ordered
            && self.now.monotonic_ms < delivery.work.until_ms
            && log.records.get(delivery.offset as usize) == Some(&Some(delivery.record))
    }
}
