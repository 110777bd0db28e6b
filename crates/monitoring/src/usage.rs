//! The reports about users, and about the topics that fill the disks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_host::Instant;
use milena_reports::usage::{TopicSize, TopicUsers, UsageReport, UserCounts};
use milena_requests::api::services::Services;
use milena_server_common::excesses;

/// Shortest time between two readings of the logs' sizes. Retention deletes every five minutes by default.
const SIZES_INTERVAL: Duration = Duration::from_secs(900);
/// Writers of a topic in a report.
const WRITERS: usize = 5;

/// Earlier values of the counters.
pub(crate) struct UsageHistory {
    users: Mutex<LastTwo<BTreeMap<String, UserCounts>>>,
    /// `None` before the first reading.
    sizes: Mutex<Option<LastTwo<Sizes>>>,
}

type Sizes = BTreeMap<Arc<str>, u64>;

/// Two readings with their times. Growth is measured from the older one.
struct LastTwo<T> {
    older: (Instant, T),
    newer: (Instant, T),
}

impl<T: Clone> LastTwo<T> {
    fn new(first: T) -> Self {
        Self { older: (Instant::now(), first.clone()), newer: (Instant::now(), first) }
    }

    fn add(&mut self, reading: T) {
        self.older = std::mem::replace(&mut self.newer, (Instant::now(), reading));
    }
}

impl Default for UsageHistory {
    fn default() -> Self {
        Self { users: Mutex::new(LastTwo::new(BTreeMap::new())), sizes: Mutex::default() }
    }
}

impl UsageHistory {
    /// Takes the readings that are due.
    pub(crate) fn record(&self, services: &Services) {
        let users = services.quotas.users.report().into_iter().map(|it| (it.user, it.total)).collect();
        self.users.lock().unwrap().add(users);
        match &mut *self.sizes.lock().unwrap() {
            Some(readings) if readings.newer.0.elapsed() >= SIZES_INTERVAL => readings.add(sizes(services)),
            Some(_) => {}
            none => *none = Some(LastTwo::new(sizes(services))),
        }
    }

    /// The report, with the topics for which `shows` is true.
    pub(crate) fn report(&self, services: &Services, shows: &dyn Fn(&str) -> bool) -> UsageReport {
        let mut report = UsageReport {
            users: services.quotas.users.report(),
            groups: services.coordination.known().group_count() as u64,
            excesses: excesses::recent(services.cluster.settings().budgets()),
            ..UsageReport::default()
        };
        let (since, earlier) = &self.users.lock().unwrap().older;
        report.seconds = since.elapsed().as_secs_f64();
        for it in &mut report.users {
            it.recent = it.total.since(earlier.get(&it.user).copied().unwrap_or_default());
            if !shows(&it.topics.example) {
                it.topics.example.clear();
            }
        }
        self.add_growth(services, shows, &mut report);
        report
    }

    fn add_growth(&self, services: &Services, shows: &dyn Fn(&str) -> bool, report: &mut UsageReport) {
        let (now, readings) = (sizes(services), self.sizes.lock().unwrap());
        let earlier = readings.as_ref().map_or(&now, |it| &it.older.1);
        report.growth_seconds = readings.as_ref().map_or(0.0, |it| it.older.0.elapsed().as_secs_f64());
        report.grown_bytes = now.values().sum::<u64>() as i64 - earlier.values().sum::<u64>() as i64;
        let grown = |topic: &str| now[topic] as i64 - earlier.get(topic).copied().unwrap_or(0) as i64;
        let shown = || now.keys().filter(|it| shows(it));
        for topic in shown().max_by_key(|it| now[*it]).into_iter().chain(shown().max_by_key(|it| grown(it))) {
            let mut writers = topic_users(services, topic).users;
            writers.retain(|it| it.last_write_ms.is_some());
            writers.sort_by_key(|it| Reverse(it.last_write_ms));
            report.topics.push(TopicSize {
                topic: topic.to_string(),
                bytes: now[topic],
                grown_bytes: grown(topic),
                writers: writers.into_iter().take(WRITERS).map(|it| it.user).collect(),
            });
        }
    }
}

/// An unknown topic has no users.
pub(crate) fn topic_users(services: &Services, topic: &str) -> TopicUsers {
    services.quotas.topic_uses.of(services.cluster.view.topic(topic).map(|it| it.id).unwrap_or_default())
}

fn sizes(services: &Services) -> Sizes {
    let mut sizes = Sizes::new();
    for replica in services.partitions.visible() {
        *sizes.entry(Arc::clone(&replica.topic)).or_default() += replica.last_size_bytes();
    }
    sizes
}
