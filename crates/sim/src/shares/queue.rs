//! Order by key, pauses and delays: the rules of a seed, and what must hold for them.

use milena_share::{Full, QueueRules};

use super::SharesWorld;
use super::leader::{Delivery, id};
use super::log::RecordId;
use crate::random::Random;

/// Odd seeds have a plain group.
pub(super) fn rules(seed: u64) -> QueueRules {
    let mut random = Random::new(seed, 1395);
    let rules = QueueRules {
        is_ordered: random.per_mille(700),
        reads_times: random.per_mille(700),
        max_delayed: [30, 10_000][random.below(2)],
        pause_ms: [0, 300][random.below(2)],
        max_pause_ms: 1_000,
    };
    if seed.is_multiple_of(2) { rules } else { QueueRules::default() }
}

impl SharesWorld {
    pub(super) fn check_queue(&self, delivery: &Delivery) {
        let (tenure, offset, now_ms) = (&self.tenures[delivery.tenure], delivery.offset, self.now.unix_ms);
        let (log, state_epoch) = (&self.logs[tenure.partition], tenure.start.state_epoch);
        let paused_until = self.ledger.pauses.get(&(state_epoch, delivery.record));
        assert!(
            paused_until.is_none_or(|it| *it <= now_ms),
            "a record is delivered in its pause: offset {offset}"
        );
        let Some(label) = log.labels.get(&offset) else { return };
        assert!(
            !self.rules.reads_times || label.deliver_at_ms <= Some(now_ms),
            "a record is delivered before its time: offset {offset}"
        );
        let same_key =
            log.labels.values().filter(|it| self.rules.is_ordered && it.key.is_some() && it.key == label.key);
        for other in same_key.filter(|it| it.offset != offset) {
            let record = log.records[other.offset as usize].expect("it has a label");
            let is_in_order = match other.offset < offset {
                true => self.is_done(tenure.partition, tenure.start, record),
                false => !self.ledger.deliveries.contains_key(&(state_epoch, record)),
            };
            assert!(
                is_in_order,
                "two records of one key are out of order: offsets {offset} and {}",
                other.offset
            );
        }
    }

    /// Once a second: retention may take only records with which the group is done.
    pub(super) fn check_retention(&self) {
        if !self.rules.reads_times || !self.is_rough || !self.now.monotonic_ms.is_multiple_of(1_000) {
            return;
        }
        for tenure in
            self.tenures.iter().filter(|it| it.leader_epoch == self.logs[it.partition].leader_epoch())
        {
            let kept_from = tenure.state.as_ref().map_or(0, |it| it.window.progress().kept_from());
            let mut expired = self.logs[tenure.partition].records.iter().take(kept_from as usize).flatten();
            assert!(
                expired.all(|it| self.is_done(tenure.partition, tenure.start, *it)),
                "retention may delete a record that waits"
            );
        }
    }

    /// A fetch has got nothing although nothing waits to be stored. So the window is full, or no record is due.
    pub(super) fn check_nothing_is_due(&self, at: usize) {
        let (tenure, log) = (&self.tenures[at], &self.logs[self.tenures[at].partition]);
        let Some(state) = tenure.state.as_ref().filter(|it| it.write(&id(tenure.partition)).is_none()) else {
            return;
        };
        let is_crowded = state.window.full(&self.limits) == Some(Full::Window)
            && state.window.progress().delayed == 0
            && state.window.blocking_keys().iter().any(|it| it.waiting > self.limits.window / 4);
        assert!(!is_crowded, "the records of one key fill the window");
        if state.window.capacity(&self.limits) <= 0
            || state.window.has_unknown_locks()
            || state.window.full(&self.limits).is_some()
        {
            return;
        }
        let is_new = |record: RecordId| {
            !self.ledger.deliveries.contains_key(&(tenure.start.state_epoch, record))
                && !self.is_done(tenure.partition, tenure.start, record)
        };
        let late = log.labels.range(state.window.start()..).find(|(offset, it)| {
            (it.key.is_none() || !self.rules.is_ordered)
                && it.deliver_at_ms <= Some(self.now.unix_ms)
                && log.records[**offset as usize].is_some_and(is_new)
        });
        assert!(late.is_none(), "a record is held up although it is due: {late:?}");
    }
}
