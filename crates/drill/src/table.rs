//! A compacted topic whose keys are overwritten through all losses of power. Each must keep its last acknowledged value.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::{TopicPartition, topics};
use milena_client::{Client, Consumer, OffsetSpec, Producer, ProducerOptions, ProducerRecord};
use milena_history_check::Isolation;
use milena_host::Instant;
use serde::Serialize;
use tokio::sync::watch;

use crate::reader::{POLL, reading};
use crate::record::{payload, value_of};

/// A key is not written again after these values, so that no later one hides a loss.
const VALUES_OF_KEY: u64 = 8;
const VALUE_BYTES: usize = 1_000;
/// Between two writes of a drill.
pub const PAUSE: Duration = Duration::from_millis(10);
/// Short segments, so that each start finds some to compact.
const SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0.01")];

/// A broker may not live for the default pause of its cleaner. It changes nothing but when logs are compacted.
pub const BROKER_SETTING: &str = "log.cleaner.backoff.ms=200";

/// The last acknowledged value of each key.
pub type Acknowledged = BTreeMap<String, u64>;

/// What a read of the whole topic has found.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Compaction {
    /// Offsets that have no record any more.
    pub removed_records: i64,
    /// Keys that lack their last acknowledged value.
    pub outdated_keys: usize,
}

pub fn name() -> String {
    format!("drill-table-{}", std::process::id())
}

pub async fn create(client: &Client, name: String) -> Outcome {
    let configs = SETTINGS.map(|(name, value)| (name.into(), value.into())).into();
    let new = topics::NewTopic { name, partitions: 1, replication_factor: -1, assignment: vec![], configs };
    topics::create(client, &new, false).await?;
    Ok(())
}

/// Writes keys of this `round` while `is_writing`.
pub async fn write(
    client: Client,
    topic: String,
    round: usize,
    pause: Duration,
    mut is_writing: watch::Receiver<bool>,
) -> Outcome<Acknowledged> {
    let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
    let producer = Producer::start(&client, options).await?;
    let mut acknowledged = Acknowledged::new();
    for number in 0.. {
        let (key, value) = (format!("{round}-{}", number / VALUES_OF_KEY), payload(number, VALUE_BYTES));
        let record = ProducerRecord {
            topic: &topic,
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()),
            ..ProducerRecord::default()
        };
        let is_acknowledged = tokio::select! {
            _ = is_writing.wait_for(|it| !it) => break,
            sent = async { producer.send(record).await?.wait().await } => sent.is_ok(),
        };
        acknowledged.extend(is_acknowledged.then_some((key, number)));
        tokio::time::sleep(pause).await;
    }
    Ok(acknowledged)
}

/// Reads the whole topic, and compares it with what was `acknowledged` in all rounds.
pub async fn compare(
    client: &Client,
    topic: String,
    acknowledged: &Acknowledged,
    timeout: Duration,
) -> Outcome<Compaction> {
    let (partition, deadline) = ((topic, 0), Instant::now() + timeout);
    let asked = [TopicPartition::new(&*partition.0, 0)];
    let end = crate::last_read::ends(client, &asked, deadline).await?.into_values().sum();
    let start = [(partition.clone(), OffsetSpec::Earliest)];
    let mut consumer = Consumer::assign(client, reading(Isolation::Uncommitted), start);
    let (mut found, mut removed_records) = (Acknowledged::new(), end);
    while consumer.positions().get(&partition).copied().unwrap_or(0) < end {
        if Instant::now() > deadline {
            return Err(Failure::new(format!("the end of {} was not reached", partition.0)));
        }
        for batch in consumer.poll(POLL).await? {
            for record in batch.iter() {
                let record = record?;
                let key = String::from_utf8_lossy(record.key.unwrap_or_default());
                found.insert(key.into_owned(), value_of(record.value));
                removed_records -= i64::from(record.offset.0 < end);
            }
        }
    }
    let outdated_keys = acknowledged.iter().filter(|(key, value)| found.get(*key) < Some(value)).count();
    Ok(Compaction { removed_records, outdated_keys })
}
