//! Keeps the order of a key whose records lie in two partitions of the namesake.
//!
//! A producer first places the key among the deleted topic's partitions, then among the namesake's, and during the restore
//! among the former again. So the records are copied in three passes: the *early* ones, those that must *move*, and the
//! rest. An early record may even arrive last: Java holds it back while its partition does not exist.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow::Continue;

use milena_admin::failure::Outcome;
use milena_records::{BatchHeader, Record};

use super::placement::{Placed, Placement, digest};
use crate::copy::copier::{Route, Span};
use crate::copy::log::Log;

/// Keys whose early records are looked for.
const MAX_KEYS: usize = 1_000_000;
/// A record that is so much older than the deletion has its time from the application, which says nothing of its order.
const EARLY_WITHIN_MS: i64 = 300_000;

/// What the deleted topic tells about the namesake's records.
pub(super) struct Evidence {
    pub placement: Placement,
    /// Its last batches of idempotent producers. The deletion may have cut off their acknowledgements, and the producers
    /// have then sent them to the namesake too.
    pub last_batches: HashSet<BatchId>,
    pub deleted_ms: i64,
}

type BatchId = (i32, i64, i16, i32, i64);

pub(super) fn batch_id(partition: i32, batch: &BatchHeader) -> BatchId {
    (partition, batch.producer_id.0, batch.producer_epoch.0, batch.base_sequence, batch.base_timestamp)
}

/// The route for some spans of the namesake.
pub(super) struct Order<'a> {
    evidence: &'a Evidence,
    /// By key and target partition.
    moved: HashMap<u64, MovedKey>,
    /// Records whose partition is a guess.
    pub guessed: u64,
    /// Whether a producer has counted the namesake's partitions, and not those of the deleted topic.
    pub has_misplaced: bool,
    /// Of the partitions of all records.
    pub checksum: u32,
}

struct MovedKey {
    first_ms: i64,
    last_ms: i64,
    /// The offset of its first record in the target partition that is not early.
    early_end: Option<i64>,
}

impl<'a> Order<'a> {
    pub async fn survey(evidence: &'a Evidence, source: &Log, spans: &[Span]) -> Outcome<Self> {
        let (mut moved, mut guessed, mut crc) = (HashMap::<u64, MovedKey>::new(), 0, flate2::Crc::new());
        let mut has_misplaced = false;
        for span in spans {
            let note = |batch: &BatchHeader, record: &Record<'_>| {
                let Some(placed) = evidence.place(span.0, batch, record) else { return Continue(()) };
                guessed += u64::from(matches!(placed, Placed::Guessed(_)));
                has_misplaced |= matches!(placed, Placed::Known(it) if it != span.0);
                crc.update(&placed.partition().to_be_bytes());
                if placed.partition() != span.0 && moved.len() < MAX_KEYS {
                    let first = MovedKey { first_ms: record.timestamp, last_ms: 0, early_end: None };
                    moved.entry(digest((record.key, placed.partition()))).or_insert(first).last_ms =
                        record.timestamp;
                }
                Continue(())
            };
            source.scan(span.0, span.offsets(), note).await?;
        }
        for span in if moved.is_empty() { &[] } else { spans } {
            let note = |_: &BatchHeader, record: &Record<'_>| {
                if let Some(key) = moved.get_mut(&digest((record.key, span.0))) {
                    let times = evidence.deleted_ms - EARLY_WITHIN_MS..=key.first_ms;
                    if !times.contains(&record.timestamp) || record.timestamp >= key.last_ms {
                        key.early_end.get_or_insert(record.offset.0);
                    }
                }
                Continue(())
            };
            source.scan(span.0, span.offsets(), note).await?;
        }
        Ok(Self { evidence, moved, guessed, has_misplaced, checksum: crc.sum() })
    }
}

impl Route for Order<'_> {
    fn passes(&self) -> usize {
        if self.moved.is_empty() { 1 } else { 3 }
    }

    fn target(&self, pass: usize, partition: i32, batch: &BatchHeader, record: &Record<'_>) -> Option<i32> {
        let target = self.evidence.place(partition, batch, record)?.partition();
        let is_early = |key: &MovedKey| key.early_end.is_none_or(|end| record.offset.0 < end);
        let due = match self.moved.get(&digest((record.key, partition))) {
            _ if target != partition => 1,
            Some(key) if is_early(key) => 0,
            _ => self.passes() - 1,
        };
        (due == pass).then_some(target)
    }
}

impl Evidence {
    /// `None` if the deleted topic has the record.
    fn place(&self, partition: i32, batch: &BatchHeader, record: &Record<'_>) -> Option<Placed> {
        let is_new = !self.last_batches.contains(&batch_id(partition, batch));
        is_new.then(|| self.placement.place(batch.producer_id.0, record.key, partition))
    }
}
