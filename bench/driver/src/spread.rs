//! A few records for each of very many partitions of one broker: `topics` topics PREFIX-0, PREFIX-1 ... of `partitions`.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use milena_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::BaseRecord;
use serde_json::json;

use crate::connection::{request, Connection};
use crate::frames::{batch, Guarantee};
use crate::load::{payloads, producer, Counting};
use crate::ready_made::VERSION;
use crate::{own_cpu_seconds, Fallible, Options, Outcome};

/// Each request has one record for every partition of a topic; each topic gets `count` requests, in turn.
pub fn ready_made(broker: &str, prefix: &str, options: &Options) -> Outcome {
    let plan = Plan::new(prefix, options)?;
    let records = batch(plan.size, plan.size, 1, Guarantee::None);
    let frame = |topic: &String| {
        let data = |index| PartitionProduceData { index, records: Some(records.clone().into()) };
        let partition_data = (0..plan.partitions).map(data).collect();
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        request(&ProduceRequest { acks: 1, timeout_ms: 30_000, topic_data, ..Default::default() }, VERSION)
    };
    let frames = plan.topics.iter().map(frame).collect::<Fallible<Vec<_>>>()?;
    let mut connection = Connection::open(broker)?;
    let (began, cpu, mut acknowledged) = (Instant::now(), own_cpu_seconds(), 0);
    let turns = frames.iter().cycle().take(frames.len() * plan.count);
    for frame in turns.take_while(|_| began.elapsed() < plan.longest) {
        connection.send(frame)?;
        for answer in &connection.receive::<ProduceRequest>(VERSION)?.responses[0].partition_responses {
            match answer.error_code {
                0 => acknowledged += 1,
                error => return Err(format!("partition {}: error {error}", answer.index).into()),
            }
        }
    }
    Ok(report(acknowledged, began, cpu))
}

/// The same records in the same order, which librdkafka gathers into requests as it likes.
pub fn librdkafka(broker: &str, prefix: &str, options: &Options) -> Outcome {
    let plan = Plan::new(prefix, options)?;
    let payload = &payloads(plan.size)[0];
    let tally = Counting::default();
    let (began, cpu) = (Instant::now(), own_cpu_seconds());
    let producer = producer(broker, options, &tally)?;
    let has_time = || began.elapsed() < plan.longest;
    let topics = plan.topics.iter().cycle().take(plan.topics.len() * plan.count);
    let mut places = topics.flat_map(|topic| (0..plan.partitions).map(move |it| (topic, it))).peekable();
    let mut sent = 0;
    while let Some(&(topic, partition)) = places.peek().filter(|_| has_time()) {
        match producer.send(BaseRecord::<(), [u8]>::to(topic).partition(partition).payload(payload)) {
            Ok(()) => {
                places.next();
                sent += 1;
            }
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                producer.poll(Duration::from_millis(1));
            }
            Err((error, _)) => return Err(error.into()),
        }
    }
    let acknowledged = || tally.0.acknowledged.load(Ordering::Relaxed);
    while acknowledged() < sent && has_time() {
        producer.poll(Duration::from_millis(10));
    }
    let report = report(acknowledged(), began, cpu);
    // An orderly end would go through all partitions again, and wait for the records that are left.
    std::mem::forget(producer);
    Ok(report)
}

/// The broker need not listen yet. Reports the sum of all end offsets as `records`.
pub fn offsets(broker: &str, prefix: &str, options: &Options) -> Outcome {
    let plan = Plan::new(prefix, options)?;
    let (began, cpu, mut records) = (Instant::now(), own_cpu_seconds(), 0);
    for topic in &plan.topics {
        records += loop {
            match Connection::open(broker).and_then(|mut it| it.end_offsets(topic, plan.partitions)) {
                Ok(sum) => break sum as u64,
                Err(error) if began.elapsed() > plan.longest => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(20)),
            }
        };
    }
    Ok(report(records, began, cpu))
}

struct Plan {
    topics: Vec<String>,
    partitions: i32,
    /// Records for each partition.
    count: usize,
    size: usize,
    longest: Duration,
}

impl Plan {
    fn new(prefix: &str, options: &Options) -> Fallible<Self> {
        Ok(Self {
            topics: (0..options.number("topics", 10)?).map(|it| format!("{prefix}-{it}")).collect(),
            partitions: options.number("partitions", 1_000)?,
            count: options.number("count", 10)?,
            size: options.number("size", 100)?,
            longest: Duration::from_secs(options.number("seconds", 60)?),
        })
    }
}

fn report(records: u64, began: Instant, cpu: f64) -> serde_json::Value {
    let seconds = began.elapsed().as_secs_f64();
    json!({ "records": records, "seconds": seconds, "client_cpu_seconds": own_cpu_seconds() - cpu })
}
