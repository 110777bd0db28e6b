//! One record at each tick of a clock: latency until the acknowledgement, and until a consumer has the record.
//!
//! The load is open: a record's time begins when it was due, not when the client came to send it, so that a stall of the
//! broker counts for every record that it held up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message};
use serde_json::{json, Value};

use crate::consume::{assigned, From};
use crate::load::payloads;
use crate::{own_cpu_seconds, Fallible, Options, Outcome};

/// When a record was due and when it arrived, in nanoseconds after [`Paced::began`].
#[derive(Clone, Copy)]
pub struct Arrival {
    pub due: u64,
    pub at: u64,
}

/// The acknowledgements of all records so far.
#[derive(Clone)]
struct Timing {
    began: Instant,
    taken: Arc<Mutex<Vec<Arrival>>>,
}

impl ClientContext for Timing {}

impl ProducerContext for Timing {
    /// When the record was due, in nanoseconds after `began`; a box only because opaques are pointers.
    type DeliveryOpaque = Box<u64>;

    fn delivery(&self, result: &DeliveryResult<'_>, due: Box<u64>) {
        if result.is_ok() {
            let at = self.began.elapsed().as_nanos() as u64;
            self.taken
                .lock()
                .unwrap_or_else(|poisoned| poisoned.into_inner())
                .push(Arrival { due: *due, at });
        }
    }
}

pub struct Paced {
    producer: Arc<BaseProducer<Timing>>,
    taken: Arc<Mutex<Vec<Arrival>>>,
    pub began: Instant,
    pub count: u64,
    /// Nanoseconds between two records.
    pub interval: u64,
    size: usize,
    /// Ends the load before `count` records are sent.
    is_cut_short: Arc<AtomicBool>,
}

impl Paced {
    pub fn new(bootstrap: &str, options: &Options) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let (rate, began) = (options.number("rate", 2_000)?, Instant::now());
        let taken = Arc::new(Mutex::new(Vec::new()));
        let producer = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("acks", options.text("acks", "1"))
            .set("linger.ms", "0")
            .set("socket.nagle.disable", "true")
            .create_with_context(Timing { began, taken: taken.clone() })?;
        let count = rate * options.number("seconds", 10)?;
        Ok(Self {
            producer: Arc::new(producer),
            taken,
            began,
            count,
            interval: 1_000_000_000 / rate,
            size: options.number("size", 1024)?,
            is_cut_short: Arc::default(),
        })
    }

    /// Sends every record when it is due. The first eight bytes of its value tell when that was.
    /// Returns when the first record was due, and how many were sent.
    pub fn run(&self, topic: &str) -> Fallible<(u64, u64)> {
        self.producer.client().fetch_metadata(Some(topic), Duration::from_secs(20))?;
        let stopped = Arc::new(AtomicBool::new(false));
        let poller = std::thread::spawn({
            let (producer, stopped) = (self.producer.clone(), stopped.clone());
            move || {
                while !stopped.load(Ordering::Relaxed) {
                    producer.poll(Duration::from_millis(10));
                }
            }
        });
        let payloads = payloads(self.size);
        let first = self.began.elapsed().as_nanos() as u64 + 1_000_000;
        let mut sent = 0;
        while sent < self.count && !self.is_cut_short.load(Ordering::Relaxed) {
            let due = first + sent * self.interval;
            // Sleeping keeps the cores free for the broker; the clock's own lateness (some 60 us) counts on both sides.
            while let Some(left) =
                due.checked_sub(self.began.elapsed().as_nanos() as u64).filter(|left| *left > 0)
            {
                std::thread::sleep(Duration::from_nanos(left));
            }
            let mut payload = payloads[sent as usize % payloads.len()].clone();
            payload[..8].copy_from_slice(&due.to_be_bytes());
            let record =
                BaseRecord::<(), [u8], Box<u64>>::with_opaque_to(topic, Box::new(due)).payload(&payload);
            self.producer.send(record).map_err(|(error, _)| error)?;
            sent += 1;
        }
        self.producer.flush(Duration::from_secs(30))?;
        stopped.store(true, Ordering::Relaxed);
        poller.join().map_err(|_| "the polling thread panicked")?;
        Ok((first, sent))
    }

    fn acknowledgements(&self) -> Fallible<Vec<Arrival>> {
        Ok(std::mem::take(&mut *self.taken.lock().map_err(|_| "a callback panicked")?))
    }
}

/// Latencies of `count` records, all of which must have arrived; `cpu` is this process's CPU time before them.
pub fn report(mut arrivals: Vec<Arrival>, count: u64, cpu: f64) -> Outcome {
    if arrivals.len() as u64 != count || count == 0 {
        return Err(format!("{} of {count} records were answered", arrivals.len()).into());
    }
    arrivals.sort_unstable_by_key(|it| it.at);
    let longest_gap = arrivals.windows(2).map(|pair| pair[1].at - pair[0].at).max().unwrap_or(0);
    let (first, last) = (arrivals[0], arrivals[arrivals.len() - 1]);
    let mut nanos: Vec<u64> = arrivals.iter().map(|it| it.at.saturating_sub(it.due)).collect();
    nanos.sort_unstable();
    let at = |share: f64| -> Value { json!(nanos[((nanos.len() - 1) as f64 * share) as usize] as f64 / 1e6) };
    Ok(json!({
        "p50_ms": at(0.5), "p99_ms": at(0.99), "p999_ms": at(0.999), "max_ms": at(1.0),
        "longest_gap_ms": longest_gap as f64 / 1e6,
        "share_of_rate": (last.due.saturating_sub(first.due) as f64) / (last.at - first.due) as f64,
        "records": count, "client_cpu_seconds": own_cpu_seconds() - cpu,
    }))
}

pub fn latency(bootstrap: &str, topic: &str, options: &Options) -> Outcome {
    let cpu = own_cpu_seconds();
    let paced = Paced::new(bootstrap, options)?;
    paced.run(topic)?;
    report(paced.acknowledgements()?, paced.count, cpu)
}

/// For a load that accompanies something of unknown length; `seconds` is its bound.
pub fn latency_until_closed(bootstrap: &str, topic: &str, options: &Options) -> Outcome {
    let cpu = own_cpu_seconds();
    let paced = Paced::new(bootstrap, options)?;
    let is_cut_short = paced.is_cut_short.clone();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).for_each(drop);
        is_cut_short.store(true, Ordering::Relaxed);
    });
    let (_, sent) = paced.run(topic)?;
    let arrivals = paced.acknowledgements()?;
    let acknowledged = arrivals.len() as u64;
    let mut report = report(arrivals, acknowledged, cpu)?;
    report["failed"] = (sent - acknowledged).into();
    Ok(report)
}

pub fn end_to_end(bootstrap: &str, topic: &str, options: &Options) -> Outcome {
    let cpu = own_cpu_seconds();
    let paced = Paced::new(bootstrap, options)?;
    let (began, count) = (paced.began, paced.count as usize);
    let consumer = assigned(bootstrap, topic, From::End, "read_committed")?;
    // Its connections are there only after a first fetch.
    consumer.poll(Duration::from_millis(1_500));
    let reader = std::thread::spawn(move || {
        let mut taken = Vec::with_capacity(count);
        let mut quiet = 0;
        while taken.len() < count && quiet < 20 {
            let Some(Ok(message)) = consumer.poll(Duration::from_millis(500)) else {
                quiet += 1;
                continue;
            };
            quiet = 0;
            if let Some(due) = message.payload().and_then(|value| value.first_chunk::<8>()) {
                taken.push(Arrival { due: u64::from_be_bytes(*due), at: began.elapsed().as_nanos() as u64 });
            }
        }
        taken
    });
    paced.run(topic)?;
    let taken = reader.join().map_err(|_| "the reading thread panicked")?;
    report(taken, paced.count, cpu)
}
