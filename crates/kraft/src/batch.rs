//! From batches to their records, and back.

use bytes::Bytes;
use milena_records::{BatchBuilder, BatchHeader, BatchRecords, Compression, LeaderEpoch, Offset, Record};

use crate::{Error, Fault};

/// Bytes that the records of one batch may inflate to. Kafka's own limit for a batch of metadata is 8 MiB.
const LARGEST_BATCH: usize = 128 << 20;
/// Bytes from which a batch that is being written takes no further record.
const FULL_BATCH: usize = 256 << 10;

/// A record to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Records of the metadata log have none.
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
}

/// Appends `entries` to `out` as batches from offset `base` on, and returns the offset behind them.
pub fn write_batches(
    out: &mut Vec<u8>,
    entries: impl IntoIterator<Item = Entry>,
    base: i64,
    epoch: i32,
    now_ms: i64,
) -> i64 {
    let (mut entries, mut end) = (entries.into_iter().peekable(), base);
    while entries.peek().is_some() {
        let mut builder = BatchBuilder::new(Compression::None);
        while builder.estimated_size() < FULL_BATCH
            && let Some(entry) = entries.next()
        {
            builder.push(now_ms, entry.key.as_deref(), Some(&entry.value), &[]);
        }
        end = append(out, builder, end, epoch);
    }
    end
}

/// Appends one batch at offset `base`, and returns the offset behind it.
pub(crate) fn append(out: &mut Vec<u8>, builder: BatchBuilder, base: i64, epoch: i32) -> i64 {
    let mut batch = builder.build();
    batch.stamp(Offset(base), LeaderEpoch(epoch));
    out.extend(batch.header_bytes);
    out.extend(&batch.body);
    batch.header().next_offset().0
}

/// Verifies a whole batch, and gives each of its records to `each`.
pub(crate) fn for_each_record(
    header: &BatchHeader,
    batch: &Bytes,
    mut each: impl FnMut(Record<'_>) -> Result<(), Fault>,
) -> Result<(), Error> {
    let damaged = |what: String| Error { offset: header.base_offset.0, fault: Fault::Damaged(what) };
    header.verify_crc(batch).map_err(|error| damaged(error.to_string()))?;
    let records = BatchRecords::open(batch, LARGEST_BATCH).map_err(|error| damaged(error.to_string()))?;
    for record in records.iter() {
        let record = record.map_err(|error| damaged(error.to_string()))?;
        each(record).map_err(|fault| Error { offset: record.offset.0, fault })?;
    }
    Ok(())
}

/// Key or value of a record that must have it.
pub(crate) fn required<'a>(part: Option<&'a [u8]>, name: &str) -> Result<&'a [u8], Fault> {
    part.ok_or_else(|| Fault::Damaged(format!("the record has no {name}")))
}
