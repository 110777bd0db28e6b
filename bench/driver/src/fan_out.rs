//! Many consumers that wait at the end of one partition, to which a paced producer writes.
//!
//! The consumers read only batch headers: with one producer, a record's offset tells when it was due.

use std::time::Instant;

use crate::connection::{leaders, Connection};
use crate::coordinator::PATIENCE;
use crate::paced::{report, Arrival, Paced};
use crate::ready_made_fetch::Fetcher;
use crate::{on_threads, own_cpu_seconds, Fallible, Options, Outcome};

pub fn fan_out(bootstrap: &str, topic: &str, options: &Options) -> Outcome {
    let consumers: usize = options.number("consumers", 50)?;
    let leader = &leaders(bootstrap, topic)?[0];
    let start = Connection::open(leader)?.end_offsets(topic, 1)?;
    let cpu = own_cpu_seconds();
    let paced = Paced::new(bootstrap, options)?;
    let (began, count) = (paced.began, paced.count);
    let read = |_| arrival_times(Fetcher::new(leader, topic, 0, start)?, began, count as usize);
    let (sent, times) = std::thread::scope(|scope| {
        let readers = scope.spawn(|| on_threads(consumers, read));
        (paced.run(topic), readers.join())
    });
    let ((first, _), times) = (sent?, times.map_err(|_| "a consumer panicked")??);
    // The records of one answer have one time.
    let fetches: usize = times.iter().map(|it| it.chunk_by(u64::eq).count()).sum();
    let arrival = |(number, at)| Arrival { due: first + number * paced.interval, at };
    let arrivals = times.into_iter().flat_map(|it| (0..).zip(it).map(arrival)).collect();
    let mut report = report(arrivals, count * consumers as u64, cpu)?;
    report["fetches"] = fetches.into();
    Ok(report)
}

/// When each of the next `count` records arrives, in nanoseconds after `began`.
fn arrival_times(mut fetcher: Fetcher, began: Instant, count: usize) -> Fallible<Vec<u64>> {
    let (start, mut times) = (fetcher.offset, Vec::with_capacity(count));
    while times.len() < count {
        fetcher.fetch()?;
        let now = began.elapsed().as_nanos() as u64;
        times.resize((fetcher.offset - start) as usize, now);
        if u128::from(now - times.last().unwrap_or(&0)) > PATIENCE.as_nanos() {
            return Err(format!("a consumer got {} of {count} records", times.len()).into());
        }
    }
    Ok(times)
}
