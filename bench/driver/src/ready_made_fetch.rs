//! As much as a broker serves: fetch requests of 1 MiB, of whose answers only the batch headers are read.

use std::time::Instant;

use milena_records::BatchHeader;
use milena_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use serde_json::json;

use crate::connection::{leaders, Connection};
use crate::{on_threads, own_cpu_seconds, Fallible, Options, Outcome};

/// The last with topics by name.
const VERSION: i16 = 12;
/// What clients ask of a partition by default (`max.partition.fetch.bytes`).
pub const FETCH_BYTES: usize = 1 << 20;

/// A consumer of one partition, without a fetch session.
pub struct Fetcher {
    connection: Connection,
    request: FetchRequest,
    /// The next offset to read.
    pub offset: i64,
    /// As the last answer told it.
    high_watermark: i64,
    /// Of the whole batches so far.
    bytes: usize,
}

impl Fetcher {
    pub fn new(leader: &str, topic: &str, partition: i32, offset: i64) -> Fallible<Self> {
        let asked =
            FetchPartition { partition, partition_max_bytes: FETCH_BYTES as i32, ..Default::default() };
        let asked = FetchTopic { topic: topic.into(), partitions: vec![asked], ..Default::default() };
        let request =
            FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![asked], ..Default::default() };
        Ok(Self { connection: Connection::open(leader)?, request, offset, high_watermark: offset, bytes: 0 })
    }

    /// One request; moves `offset` past the whole batches of the answer.
    pub fn fetch(&mut self) -> Fallible<()> {
        self.request.topics[0].partitions[0].fetch_offset = self.offset;
        let mut answer = self.connection.ask(&self.request, VERSION)?;
        let topic = answer.responses.first_mut();
        let data = topic.and_then(|it| it.partitions.pop()).ok_or("the answer names no partition")?;
        if data.error_code != 0 {
            return Err(format!("partition {}: {:?}", data.partition_index, data.error_code).into());
        }
        self.high_watermark = data.high_watermark;
        let records = data.records.unwrap_or_default().into_bytes();
        let mut rest = &records[..];
        // Kafka cuts the last batch off at the limit.
        while rest.len() >= BatchHeader::SIZE {
            let header = BatchHeader::parse(rest)?;
            let Some(after) = rest.get(header.total_size()..) else { break };
            self.offset = header.next_offset().0;
            self.bytes += header.total_size();
            rest = after;
        }
        Ok(())
    }
}

/// Reads every partition from offset 0 to its end, `passes` times.
pub fn consume(bootstrap: &str, topic: &str, options: &Options) -> Outcome {
    let passes: i64 = options.number("passes", 1)?;
    let leaders = leaders(bootstrap, topic)?;
    let (began, cpu) = (Instant::now(), own_cpu_seconds());
    let read = on_threads(leaders.len(), |partition| {
        let mut fetcher = Fetcher::new(&leaders[partition], topic, partition as i32, 0)?;
        for _ in 0..passes {
            fetcher.offset = 0;
            fetcher.fetch()?;
            while fetcher.offset < fetcher.high_watermark {
                fetcher.fetch()?;
            }
        }
        Ok((fetcher.offset * passes, fetcher.bytes))
    })?;
    Ok(json!({
        "records": read.iter().map(|it| it.0).sum::<i64>(), "bytes": read.iter().map(|it| it.1).sum::<usize>(),
        "seconds": began.elapsed().as_secs_f64(), "client_cpu_seconds": own_cpu_seconds() - cpu,
    }))
}
