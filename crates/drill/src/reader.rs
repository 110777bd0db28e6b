//! The consumer that reads everything as it comes.

use std::sync::Arc;
use std::time::Duration;

use milena_client::{Client, Consumer, ConsumerOptions, Error, OffsetReset, OffsetSpec};
use milena_history_check::{Event, Isolation, Poll};
use tokio::time::sleep;

use crate::record::{name, value_of};
use crate::recorder::Recorder;
use crate::shape::LoadShape;

/// Consumer numbers in the history: the `read_uncommitted` reader and the `read_committed` reader.
const READERS: [u32; 2] = [1, 2];
/// The longest time that a poll waits.
pub const POLL: Duration = Duration::from_millis(100);

/// The options of the readers. They skip no record silently.
pub fn reading(isolation: Isolation) -> ConsumerOptions {
    let read_committed = isolation == Isolation::Committed;
    ConsumerOptions { reset: OffsetReset::None, max_wait: POLL, read_committed, ..ConsumerOptions::default() }
}

/// Reads every partition from its start, and resumes at its position after a failure.
pub async fn read(client: Client, shape: LoadShape, isolation: Isolation, recorder: Arc<Recorder>) {
    let number = READERS[usize::from(isolation == Isolation::Committed)];
    let mut positions: Vec<i64> = vec![0; shape.partitions as usize];
    loop {
        let start = positions
            .iter()
            .zip(0..)
            .map(|(at, partition)| ((shape.topic.clone(), partition), OffsetSpec::At(*at)));
        let mut consumer = Consumer::assign(&client, reading(isolation), start);
        let error = loop {
            match poll(&mut consumer, number, isolation, &recorder).await {
                Ok(read) => {
                    read.into_iter().for_each(|(partition, next)| positions[partition as usize] = next)
                }
                Err(error) => break error,
            }
        };
        recorder.errors("consumer", error.name(), 1);
        sleep(client.options().retry_backoff).await;
    }
}

/// Polls once and records the result. Returns the next positions.
pub async fn poll(
    consumer: &mut Consumer,
    number: u32,
    isolation: Isolation,
    recorder: &Recorder,
) -> Result<Vec<(i32, i64)>, Error> {
    let began = recorder.now();
    let fetched = consumer.poll(POLL).await?;
    let ended = recorder.now();
    let mut positions = Vec::new();
    for batch in fetched {
        let mut records = Vec::new();
        for record in batch.iter() {
            let record = record?;
            records.push((record.offset.0, value_of(record.value)));
        }
        if let Some((last, _)) = records.last() {
            positions.push((batch.partition, last + 1));
        }
        let partition = name(&batch.topic, batch.partition);
        recorder.record(Event::Poll(Poll { began, ended, consumer: number, partition, records, isolation }));
    }
    Ok(positions)
}
