//! The traffic of topics, partitions and clients. The counters are read at intervals, so that the first question for a rate
//! is answered over a window too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_host::Instant;
use milena_reports::{RecentTraffic, TrafficCounts, TrafficReport};
use milena_requests::api::services::Services;

use crate::monitor::BrokerMonitor;

/// Time between two readings. A window is one to two times as long.
const STEP: Duration = Duration::from_secs(RecentTraffic::STEP_SECONDS);
const STEPS: usize = 60;
/// Partitions in a report.
const BUSIEST: usize = 50;

/// The counters at one moment, without partitions that have had no traffic.
struct Reading {
    at: Instant,
    partitions: BTreeMap<(Arc<str>, i32), TrafficCounts>,
    clients: BTreeMap<[String; 3], TrafficCounts>,
}

/// The last two readings, and the sums of earlier steps.
pub(crate) struct TrafficHistory(Mutex<Readings>);

struct Readings {
    older: Reading,
    newer: Reading,
    steps: VecDeque<TrafficCounts>,
}

impl Default for TrafficHistory {
    fn default() -> Self {
        Self(Mutex::new(Readings::begin(Instant::now())))
    }
}

/// Takes the readings for as long as it is polled.
pub async fn record(monitor: Arc<BrokerMonitor>) {
    loop {
        tokio::time::sleep(STEP).await;
        let reading = Reading::of(&monitor.services);
        monitor.traffic_history.0.lock().unwrap().add(reading);
        monitor.usage_history.record(&monitor.services);
    }
}

/// The report, with the topics for which `shows` is true.
pub(crate) fn report(monitor: &BrokerMonitor, shows: &dyn Fn(&str) -> bool) -> TrafficReport {
    let mut now = Reading::of(&monitor.services);
    let mut topics = by_topic(now.partitions.iter().map(|(key, counts)| (key, *counts)));
    topics.retain(|name, _| shows(name));
    now.partitions.retain(|(name, _), _| topics.contains_key(&**name));
    let recent = Some(monitor.traffic_history.0.lock().unwrap().up_to(&now));
    TrafficReport { topics: topics.into_iter().collect(), clients: now.clients.into_iter().collect(), recent }
}

fn by_topic<'a>(
    partitions: impl Iterator<Item = (&'a (Arc<str>, i32), TrafficCounts)>,
) -> BTreeMap<String, TrafficCounts> {
    let mut topics = BTreeMap::<&str, TrafficCounts>::new();
    partitions.for_each(|((topic, _), counts)| *topics.entry(topic).or_default() += counts);
    topics.into_iter().map(|(name, sum)| (name.to_owned(), sum)).collect()
}

/// The counters that have grown since `earlier`, with their growth.
fn growth<'a, K: Ord>(
    now: &'a BTreeMap<K, TrafficCounts>,
    earlier: &BTreeMap<K, TrafficCounts>,
) -> Vec<(&'a K, TrafficCounts)> {
    let grown = now.iter().map(|(key, it)| (key, it.since(earlier.get(key).copied().unwrap_or_default())));
    grown.filter(|(_, it)| *it != TrafficCounts::default()).collect()
}

impl Reading {
    fn empty(at: Instant) -> Self {
        Self { at, partitions: BTreeMap::new(), clients: BTreeMap::new() }
    }

    fn of(services: &Services) -> Self {
        let partitions = services.partitions.visible().into_iter().filter_map(|replica| {
            let counts = TrafficCounts {
                count: replica.traffic.messages_in.get(),
                bytes_in: replica.traffic.bytes_in.get(),
                bytes_out: replica.traffic.bytes_out.get(),
            };
            (counts.bytes() > 0).then(|| ((Arc::clone(&replica.topic), replica.index), counts))
        });
        let clients = services.client_traffic.report().into_iter().collect();
        Self { at: Instant::now(), partitions: partitions.collect(), clients }
    }
}

impl Readings {
    fn begin(at: Instant) -> Self {
        Self { older: Reading::empty(at), newer: Reading::empty(at), steps: VecDeque::new() }
    }

    fn add(&mut self, reading: Reading) {
        let mut sum = TrafficCounts::default();
        growth(&reading.partitions, &self.newer.partitions).into_iter().for_each(|(_, it)| sum += it);
        self.steps.push_front(sum);
        self.steps.truncate(STEPS);
        self.older = std::mem::replace(&mut self.newer, reading);
    }

    fn up_to(&self, now: &Reading) -> RecentTraffic {
        let mut partitions = growth(&now.partitions, &self.older.partitions);
        let topics = by_topic(partitions.iter().copied()).into_iter().collect();
        partitions.sort_by_key(|(_, it)| Reverse(it.bytes()));
        let busiest = partitions.into_iter().take(BUSIEST);
        let clients = growth(&now.clients, &self.older.clients).into_iter();
        RecentTraffic {
            seconds: now.at.duration_since(self.older.at).as_secs_f64(),
            topics,
            partitions: busiest.map(|((topic, index), it)| (topic.to_string(), *index, it)).collect(),
            clients: clients.map(|(client, it)| (client.clone(), it)).collect(),
            history: self.steps.iter().copied().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_holds_bursts_between_readings_and_forgets_older_ones() {
        let start = Instant::now();
        let reading = |seconds, records: [u64; 2]| {
            let counts = records.map(|count| TrafficCounts { count, bytes_in: 10 * count, bytes_out: 0 });
            let partitions = (0..).map(|index| (Arc::from("t"), index)).zip(counts).collect();
            Reading { partitions, ..Reading::empty(start + Duration::from_secs(seconds)) }
        };
        let mut readings = Readings::begin(start);
        for (seconds, records) in [(15, [900, 10]), (30, [900, 20]), (45, [901, 50])] {
            readings.add(reading(seconds, records));
        }
        let recent = readings.up_to(&reading(50, [901, 120]));
        let partitions: Vec<_> = recent.partitions.iter().map(|(_, index, it)| (*index, it.count)).collect();
        assert_eq!(
            (recent.seconds, recent.topics[0].1.count, partitions),
            (20.0, 101, vec![(1, 100), (0, 1)])
        );
        assert_eq!(recent.history.iter().map(|it| it.count).collect::<Vec<_>>(), [31, 10, 910]);
        // The counters of a replica that was opened again begin at zero.
        assert_eq!(readings.up_to(&reading(50, [7, 20])).topics[0].1.count, 7);
    }
}
