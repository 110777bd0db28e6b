//! Makes room in a full window: the records behind a key that fails, is slow or has many of them are *parked* in the
//! schedule. Later records of that key follow them there, and they return one by one.

use milena_bug_switches::{Bug, is_on};

use super::schedule::Delayed;
use crate::KeyHash;
use crate::window::{Limits, State, Window};

/// A key may keep this part of a full window.
const WINDOW_PARTS: i64 = 64;
/// A key is slow when a member has held its record for this time.
const SLOW_MS: u64 = 1_000;
/// The pause after a search that has found nothing. A backlog keeps the window full all the time.
const SEARCH_PAUSE_MS: u64 = 50;
/// So many records are parked between two looks at the size of the next write.
const AT_ONCE: usize = 64;

impl Window {
    /// Returns whether it has parked a record. The keys of the whole window must be known.
    pub(super) fn park(&mut self, limits: &Limits) -> bool {
        let queue = self.queue_mut();
        let must_pause = queue.searched_ms.is_some_and(|it| it.abs_diff(queue.now_ms) < SEARCH_PAUSE_MS);
        if must_pause || queue.room_to_park() == 0 || is_on(Bug::KeepBlockedRecordsInWindow) {
            return false;
        }
        let (records, before, now_ms) = (queue.keys.records(), queue.schedule.parked(), queue.locking.now_ms);
        // Under overload every key looks slow, and parking them would only add work.
        let most = (limits.window / WINDOW_PARTS).max(2);
        let lacks_work = self.count(|it| matches!(it, State::Available(_))) <= most;
        for of_key in records.chunk_by(|a, b| a.0 == b.0).filter(|it| it.len() > 1) {
            let is_stalled = lacks_work
                && match self.state_at(of_key[0].1) {
                    Some(State::Acquired(0, lock)) => lock.until_ms + SLOW_MS <= now_ms + limits.lock_ms,
                    None | Some(State::Available(0) | State::Finished) => false,
                    Some(_) => true,
                };
            if is_stalled || of_key.len() as i64 > most {
                self.park_last(&of_key[1..]);
            }
        }
        let queue = self.queue_mut();
        queue.searched_ms = (queue.schedule.parked() == before).then_some(queue.now_ms);
        queue.searched_ms.is_none()
    }

    /// From the end, so that no record in the window waits for one outside it. A page cannot count deliveries.
    fn park_last(&mut self, records: &[(KeyHash, i64)]) {
        let undelivered =
            records.iter().rev().take_while(|it| self.state_at(it.1) == Some(&State::Blocked(0)));
        let count = undelivered.count().min(self.queue_mut().room_to_park());
        for chunk in records[records.len() - count..].rchunks(AT_ONCE) {
            if !self.queue_mut().schedule.may_change() {
                break;
            }
            for &(key, offset) in chunk {
                let (version, queue) = (self.version + 1, self.queue_mut());
                let due_ms = queue.keys.remove(offset, key);
                let record = Delayed { offset, due_ms, key: Some(key), is_behind: true };
                queue.schedule.insert(record.parked(queue.now_ms), version);
                self.update(offset..offset + 1, |state| *state = State::Finished);
            }
            self.queue_mut().follow_key(chunk[0].0);
        }
    }

    pub(super) fn state_at(&self, offset: i64) -> Option<&State> {
        self.within(offset..offset + 1).next().map(|it| it.1)
    }
}
