//! Reads from the tier: batches for consumers, and records by their time. Manifests are the only index.

use std::sync::Arc;

use bytes::Bytes;
use milena_log::{AbortedTransaction, RecordTime};
use milena_metadata::tier::TierPointer;
use milena_records::{BatchRecords, Offset, ProducerId, Rules, batches};
use milena_replica::{FoundOffset, RemoteRange};

use crate::excerpt::ending_after;
use crate::part::Decoded;
use crate::stored::{Chunk, Entry, Footer};
use crate::{Manifest, Part, Parts, TierError};

/// What a consumer asks for.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger.
    pub at_least_one: bool,
    /// Whether it needs the aborted transactions.
    pub read_committed: bool,
}

/// Batches of one chunk.
#[derive(Debug)]
pub struct RemoteBatches {
    /// Whole batches; the first may begin before the offset that was asked for.
    pub records: Bytes,
    /// The aborted transactions that overlap them, by their first offset.
    pub aborted: Vec<AbortedTransaction>,
    pub chunk: Part,
    /// Whether they are its last ones.
    pub ends_chunk: bool,
}

/// A chunk, by its object and its number in that.
struct Located(Entry, usize);

impl Located {
    fn chunk(&self) -> &Chunk {
        &self.0.chunks[self.1]
    }

    fn part(&self, pointer: &TierPointer) -> Part {
        Part::chunk(pointer, &self.0, self.1)
    }
}

/// The first batches of `range`.
pub async fn fetch(
    parts: &dyn Parts,
    range: &RemoteRange,
    limits: FetchLimits,
) -> Result<RemoteBatches, TierError> {
    let (pointer, from) = (&*range.pointer, range.offsets.start);
    let found = locate(parts, pointer, from).await?.ok_or_else(|| Part::manifest(pointer).damaged())?;
    if found.0.start > from.0.max(pointer.start.0) {
        // A newer manifest has dropped these records.
        return Err(Part::manifest(pointer).missing());
    }
    // The footer comes first, so that the much larger chunk does not wait for it in memory.
    let footer = match limits.read_committed && found.chunk().has_aborted {
        true => Some(load_footer(parts, Part::footer(pointer, &found.0)).await?),
        false => None,
    };
    let chunk = found.part(pointer);
    let bytes = load_chunk(parts, &chunk).await?;
    let (mut taken, mut end) = (0..0, from);
    for batch in batches(&bytes) {
        let (header, batch) = batch.map_err(|_| chunk.damaged())?;
        let fits = taken.len() + batch.len() <= limits.max_bytes || (taken.is_empty() && limits.at_least_one);
        if header.last_offset() < from {
            taken.start += batch.len();
        } else if fits && header.last_offset() < range.offsets.end {
            end = header.next_offset();
        } else {
            break;
        }
        taken.end += batch.len();
    }
    let aborted = footer.map_or_else(Vec::new, |it| aborted(&it, from, end));
    Ok(RemoteBatches { ends_chunk: taken.end == bytes.len(), records: bytes.slice(taken), aborted, chunk })
}

/// The parts of up to `count` chunks that a consumer needs after the first one of `range`, as far as they are known.
pub async fn following(
    parts: &dyn Parts,
    range: &RemoteRange,
    count: usize,
    read_committed: bool,
) -> Vec<Part> {
    let (mut following, mut at) = (Vec::new(), range.offsets.start);
    for number in 0..=count {
        let Ok(Some(found)) = locate(parts, &range.pointer, at).await else { break };
        if number > 0 {
            following.push(found.part(&range.pointer));
            following.extend(
                (read_committed && found.chunk().has_aborted).then(|| Part::footer(&range.pointer, &found.0)),
            );
        }
        at = Offset(found.chunk().end);
        if at >= range.offsets.end {
            break;
        }
    }
    following
}

/// A timestamp of the first batch in the chunk where `range` begins.
pub async fn first_time(parts: &dyn Parts, range: &RemoteRange) -> Result<Option<i64>, TierError> {
    Ok(locate(parts, &range.pointer, range.offsets.start).await?.map(|it| it.chunk().first_timestamp))
}

/// Searches `range` for a record by its time. The largest time is that of the whole tier; no record is found if it lies
/// outside the range.
pub async fn find(
    parts: &dyn Parts,
    range: &RemoteRange,
    wanted: RecordTime,
) -> Result<Option<FoundOffset>, TierError> {
    let (pointer, mut at) = (&*range.pointer, range.offsets.start);
    let time = match wanted {
        RecordTime::Since(time) => time,
        RecordTime::Largest => {
            let manifest = Manifest::load_or_newer(parts, pointer).await?;
            manifest.listed().filter(|it| it.end > at.0).map(|it| it.max_timestamp).fold(0, i64::max)
        }
    };
    while let Some(found) =
        locate_time(parts, pointer, at, time).await?.filter(|it| it.0.start < range.offsets.end.0)
    {
        let chunk = found.part(pointer);
        for batch in batches(&load_chunk(parts, &chunk).await?) {
            let (header, batch) = batch.map_err(|_| chunk.damaged())?;
            if header.max_timestamp < time || header.last_offset() < at {
                continue;
            }
            for record in
                &BatchRecords::open(&batch, Rules::default().inflated_limit).map_err(|_| chunk.damaged())?
            {
                let record = record.map_err(|_| chunk.damaged())?;
                if record.timestamp >= time && record.offset >= at {
                    let (timestamp, leader_epoch) = (record.timestamp, header.partition_leader_epoch.0);
                    let found = FoundOffset { timestamp, offset: record.offset.0, leader_epoch };
                    return Ok(range.offsets.contains(&record.offset).then_some(found));
                }
            }
        }
        at = Offset(found.chunk().end);
    }
    Ok(None)
}

/// The first chunk that ends after `offset`.
async fn locate(
    parts: &dyn Parts,
    pointer: &TierPointer,
    offset: Offset,
) -> Result<Option<Located>, TierError> {
    let part = Part::excerpt(pointer, offset);
    let content =
        if parts.keeps_excerpts() { parts.load(part).await? } else { part.cut(parts, None, 0).await? };
    let entry = content.excerpt().and_then(|it| ending_after(&it.objects, offset).first());
    Ok(entry.map(|it| Located(it.clone(), it.chunks.partition_point(|chunk| chunk.end <= offset.0))))
}

/// The first chunk that ends after `offset` and has a timestamp of at least `time`.
async fn locate_time(
    parts: &dyn Parts,
    pointer: &TierPointer,
    offset: Offset,
    time: i64,
) -> Result<Option<Located>, TierError> {
    let position =
        |entry: &Entry| entry.chunks.iter().position(|it| it.end > offset.0 && it.max_timestamp >= time);
    let is_wanted = |it: &Entry| {
        it.end > offset.0 && it.max_timestamp >= time && (it.chunks.is_empty() || position(it).is_some())
    };
    let entry = Manifest::load_or_newer(parts, pointer).await?.first(parts, &is_wanted).await?;
    Ok(entry.and_then(|entry| position(&entry).map(|at| Located(entry, at))))
}

async fn load_chunk(parts: &dyn Parts, chunk: &Part) -> Result<Bytes, TierError> {
    parts.load(chunk.clone()).await?.batches().ok_or_else(|| chunk.damaged())
}

async fn load_footer(parts: &dyn Parts, footer: Part) -> Result<Arc<Footer>, TierError> {
    match parts.load(footer.clone()).await?.decoded {
        Decoded::Footer(footer) => Ok(footer),
        _ => Err(footer.damaged()),
    }
}

fn aborted(footer: &Footer, from: Offset, end: Offset) -> Vec<AbortedTransaction> {
    let overlapping = footer.aborted.iter().filter(|it| it.last_offset >= from.0 && it.first_offset < end.0);
    let mut aborted = Vec::from_iter(overlapping.map(|it| AbortedTransaction {
        producer_id: ProducerId(it.producer_id),
        first_offset: Offset(it.first_offset),
        last_offset: Offset(it.last_offset),
        last_stable_offset: Offset::NONE,
    }));
    aborted.sort_by_key(|it| it.first_offset);
    aborted
}
