//! Tracks transactions for the cleaner: which records are aborted, and which markers are no longer needed.
//!
//! A marker may be dropped only when no batch of its transaction is left. Otherwise a consumer would treat aborted
//! records as committed, and a replay of producer state would wait for the marker forever (KAFKA-8351, KAFKA-14055).

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use milena_bug_switches::{Bug, is_on};
use milena_records::{BatchHeader, ControlRecord, Offset, TransactionResult};

use crate::aborted::AbortedTransaction;

/// The transactions around the current batch, in the order of offsets.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// Aborted ones that have not begun yet, the next one last.
    ahead: Vec<AbortedTransaction>,
    /// Aborted ones that have begun, by producer, and whether a batch of theirs was seen.
    aborted: HashMap<i64, (AbortedTransaction, bool)>,
    /// Producers of which a batch of a committed transaction was seen.
    committed: HashSet<i64>,
    /// The aborted one whose marker was passed last, if a batch of it was seen.
    ended: Option<AbortedTransaction>,
}

impl Transactions {
    /// The state before the first batch, which is at or after `from`. `aborted` may be in any order.
    ///
    /// Transactions with markers before `from` are ignored. The cleaner would never see them end, and would treat
    /// everything that their producers commit later as aborted.
    pub fn new(aborted: &[AbortedTransaction], from: Offset) -> Self {
        let mut ahead: Vec<_> = aborted.iter().filter(|it| it.last_offset >= from).copied().collect();
        ahead.sort_unstable_by_key(|it| std::cmp::Reverse(it.first_offset));
        Self { ahead, ..Self::default() }
    }

    /// Processes a batch and returns whether it can be discarded: aborted data, or a marker whose transaction has no
    /// batch left.
    pub fn discards(&mut self, header: &BatchHeader, body: &Bytes) -> bool {
        while let Some(next) = self.ahead.last().filter(|next| next.first_offset <= header.last_offset()) {
            self.aborted.insert(next.producer_id.0, (*next, false));
            self.ahead.pop();
        }
        let producer = header.producer_id.0;
        if header.is_control() {
            return self.passes_marker(producer, header, body);
        }
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&producer) {
            Some((_, seen)) => {
                *seen = true;
                true
            }
            None => {
                self.committed.insert(producer);
                false
            }
        }
    }

    /// The aborted transaction that the last marker ended, if a batch of it was seen. It belongs in the index of the
    /// marker's segment.
    pub fn take_ended(&mut self) -> Option<AbortedTransaction> {
        self.ended.take()
    }

    fn passes_marker(&mut self, producer: i64, header: &BatchHeader, body: &Bytes) -> bool {
        let seen = match ControlRecord::of(header, body) {
            Some(ControlRecord::EndTransaction { result: TransactionResult::Abort, .. }) => {
                self.ended = self.aborted.remove(&producer).filter(|(_, seen)| *seen).map(|(ended, _)| ended);
                self.ended.is_some()
            }
            Some(ControlRecord::EndTransaction { result: TransactionResult::Commit, .. }) => {
                self.committed.remove(&producer)
            }
            Some(ControlRecord::Other(_)) => true,
            // An earlier cleaning emptied this marker.
            None => false,
        };
        !seen || is_on(Bug::CompactMarkerEarly)
    }
}
