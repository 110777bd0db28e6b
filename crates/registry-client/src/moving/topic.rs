//! Reads and writes a topic in the format of `_schemas`.

use std::time::{Duration, Instant};

use milena_admin::counted;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics::{self, NewTopic};
use milena_client::{
    Client, Consumer, ConsumerOptions, OffsetReset, OffsetSpec, Producer, ProducerOptions, ProducerRecord,
};
use milena_registry::transfer::{Item, TopicReplay};
use milena_wire::ErrorCode;

/// Longest time without progress.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) async fn read(client: &Client, topic: &str, notes: &mut Vec<String>) -> Outcome<Vec<Item>> {
    let (partition, [start, end]) = ((topic.to_owned(), 0), bounds(client, topic).await?);
    let options = ConsumerOptions { reset: OffsetReset::None, ..ConsumerOptions::default() };
    let mut consumer = Consumer::assign(client, options, [(partition.clone(), OffsetSpec::At(start))]);
    let (mut replay, mut moved_at) = (TopicReplay::default(), Instant::now());
    while consumer.positions().get(&partition).unwrap_or(&start) < &end {
        for batch in consumer.poll(Duration::from_secs(1)).await? {
            for record in batch.iter() {
                let record = record?;
                let replayed = replay.record(record.offset.0, record.key.unwrap_or_default(), record.value);
                replayed.map_err(|why| {
                    Failure::new(format!("topic {topic}: {why}")).hint("import with --from-url instead")
                })?;
            }
            moved_at = Instant::now();
        }
        if moved_at.elapsed() > PATIENCE {
            return Err(Failure::new(format!("topic {topic} cannot be read to its end")));
        }
    }
    let records = |count: u64| counted(count as usize, "record");
    notes.extend((start > 0).then(|| {
        format!("{topic} begins at offset {start}; if retention has done that, schemas are missing")
    }));
    notes.extend((replay.misplaced > 0).then(|| {
        format!("{} ignored, as Redpanda does, for a seq that is not the offset; a copy of its topic cannot be used", records(replay.misplaced))
    }));
    notes.extend(
        replay.unknown.iter().map(|(kind, count)| format!("{} of the type {kind} left out", records(*count))),
    );
    Ok(replay.items())
}

pub(super) async fn write(client: &Client, topic: &str, items: &[Item]) -> Outcome {
    let configs = [("cleanup.policy", "compact"), ("max.message.bytes", "8388608")]
        .map(|(name, it)| (name.to_owned(), it.to_owned()));
    let replication_factor = client.metadata().brokers.len().min(3) as i16;
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: 1,
        replication_factor,
        assignment: Vec::new(),
        configs: configs.into(),
    };
    topics::create(client, &new, false)
        .await
        .or_else(|it| if it.code() == Some(ErrorCode::TopicAlreadyExists) { Ok(()) } else { Err(it) })?;
    if matches!(bounds(client, topic).await?, [start, end] if start < end) {
        return Err(
            Failure::new(format!("topic {topic} is not empty")).hint("name a new topic, or delete this one")
        );
    }
    let producer =
        Producer::start(client, ProducerOptions { max_request_size: 8 << 20, ..ProducerOptions::default() })
            .await?;
    let mut deliveries = Vec::new();
    for (key, value) in items.iter().filter_map(Item::to_record) {
        let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
        deliveries.push(
            producer
                .send(ProducerRecord { topic, partition: Some(0), key, value, ..ProducerRecord::default() })
                .await?,
        );
    }
    for delivery in deliveries {
        delivery.wait().await?;
    }
    Ok(())
}

/// Of partition 0. Registries use no other.
async fn bounds(client: &Client, topic: &str) -> Outcome<[i64; 2]> {
    if client.topic(topic, false).await?.partitions.len() != 1 {
        return Err(Failure::new(format!(
            "topic {topic} has several partitions, and that of a registry has one"
        )));
    }
    let at = async |spec| client.offsets(topic, &[0], spec, false).await.map(|it| it[&0]);
    Ok([at(OffsetSpec::Earliest).await?, at(OffsetSpec::Latest).await?])
}
