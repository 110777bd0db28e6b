//! How old the first record is that a group has not consumed.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::{Client, Consumer, ConsumerOptions, Error, OffsetReset, OffsetSpec};
use milena_records::Record;
use tokio::time::Instant;

use super::TopicPartition;

/// The time-out for reading all records together.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Timestamps, in milliseconds since 1970, of the first record at or after each offset. Partitions whose
/// record does not come in time are left out.
pub async fn timestamps(
    client: &Client,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    first_records(client, offsets, |record| record.timestamp).await
}

/// As [`timestamps`], for any part of the records.
pub async fn first_records<T>(
    client: &Client,
    offsets: &BTreeMap<TopicPartition, i64>,
    part: fn(&Record<'_>) -> T,
) -> Result<BTreeMap<TopicPartition, T>, Error> {
    let mut found = BTreeMap::new();
    if offsets.is_empty() {
        return Ok(found);
    }
    let options = ConsumerOptions { reset: OffsetReset::Earliest, ..ConsumerOptions::default() };
    let start =
        |(it, offset): (&TopicPartition, &i64)| ((it.topic.clone(), it.partition), OffsetSpec::At(*offset));
    let mut consumer = Consumer::assign(client, options, offsets.iter().map(start));
    let deadline = Instant::now() + TIMEOUT;
    while found.len() < offsets.len() && Instant::now() < deadline {
        for batch in consumer.poll(deadline - Instant::now()).await? {
            let partition = TopicPartition::new(&*batch.topic, batch.partition);
            if let Some(record) = batch.iter().next() {
                found.entry(partition).or_insert(part(&record?));
            }
        }
    }
    Ok(found)
}
