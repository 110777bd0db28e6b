//! Open transactions of a partition, by producer and by first offset.
//!
//! The state depends only on the log: a transaction begins with its first batch and ends with its marker. The leader,
//! its followers and recovery process the same batches and get the same results, including the entries of `.txnindex`.

use std::collections::BTreeMap;

use milena_records::{Offset, ProducerId, TransactionResult};

/// A transaction whose marker is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletedTransaction {
    pub producer_id: ProducerId,
    /// Offset of its first record in this partition.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    /// Whether it was aborted, so that read_committed consumers skip its records.
    pub aborted: bool,
    /// First offset of the next transaction that was open at that time, or the offset after the marker if there was
    /// none. A search in the index can stop here if it needs nothing later (KIP-98).
    pub last_stable_offset: Offset,
}

/// The transactions of a partition without a marker: at most one per producer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenTransactions {
    by_producer: BTreeMap<i64, Offset>,
    by_offset: BTreeMap<Offset, i64>,
}

impl OpenTransactions {
    /// Records a transactional batch of `producer` at `offset`. Only the first batch of a transaction matters.
    pub fn begin(&mut self, producer: ProducerId, offset: Offset) {
        if let std::collections::btree_map::Entry::Vacant(vacant) = self.by_producer.entry(producer.0) {
            vacant.insert(offset);
            self.by_offset.insert(offset, producer.0);
        }
    }

    /// Records the marker of `producer` at `offset`. `None` if the producer has no open transaction.
    pub fn complete(
        &mut self,
        producer: ProducerId,
        offset: Offset,
        result: TransactionResult,
    ) -> Option<CompletedTransaction> {
        let first_offset = self.by_producer.remove(&producer.0)?;
        self.by_offset.remove(&first_offset);
        Some(CompletedTransaction {
            producer_id: producer,
            first_offset,
            last_offset: offset,
            aborted: result == TransactionResult::Abort,
            last_stable_offset: self.first_offset().unwrap_or(offset + 1),
        })
    }

    /// First offset of the open transaction of `producer`.
    pub fn first_offset_of(&self, producer: ProducerId) -> Option<Offset> {
        self.by_producer.get(&producer.0).copied()
    }

    /// First offset of the oldest open transaction.
    pub fn first_offset(&self) -> Option<Offset> {
        self.by_offset.first_key_value().map(|(offset, _)| *offset)
    }

    /// Number of open transactions.
    pub fn len(&self) -> usize {
        self.by_producer.len()
    }

    /// Whether there is no open transaction.
    pub fn is_empty(&self) -> bool {
        self.by_producer.is_empty()
    }
}
