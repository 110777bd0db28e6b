//! Who uses what: the reports of the brokers about their users, added up.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::Client;
use milena_reports::usage::{Creations, TopicUser, TopicUsers, UsageQuery, UsageReport};
use serde::Serialize;

use crate::{live_brokers, reports};

/// The longest wait for the users of a topic. They are only an addition to its description.
const TOPIC_TIMEOUT: Duration = Duration::from_secs(2);

/// What some brokers have reported.
#[derive(Debug, Default)]
pub struct Usage {
    /// By broker.
    pub reports: BTreeMap<i32, UsageReport>,
    /// Why the other brokers have given none.
    pub missing: BTreeMap<i32, String>,
}

/// One user on all brokers.
#[derive(Debug, Default, Serialize)]
pub struct UserRow {
    /// Its name, or the address of clients without a login.
    pub user: String,
    pub connections: u64,
    /// Bytes of requests.
    pub bytes_in_per_second: f64,
    /// Bytes of the records that it reads.
    pub bytes_out_per_second: f64,
    pub requests_per_second: f64,
    pub metadata_requests_per_second: f64,
    /// Error codes in responses.
    pub errors_per_second: f64,
    /// The last error on the broker that has sent most, if there were any lately.
    pub last_error: Option<String>,
    pub producer_ids: Creations,
    pub groups: Creations,
    pub topics: Creations,
}

impl Usage {
    /// Asks these brokers.
    pub async fn of(client: &Client, brokers: &[i32]) -> Self {
        let mut usage = Self::default();
        for (id, report) in reports::ask_by(client, brokers, &UsageQuery::Usage, reports::TIMEOUT).await {
            match report {
                Ok(report) => _ = usage.reports.insert(id, report),
                Err(why) => _ = usage.missing.insert(id, why),
            }
        }
        usage
    }

    /// The users, those with the most bytes first.
    pub fn users(&self) -> Vec<UserRow> {
        let mut rows = BTreeMap::<&str, (UserRow, u64)>::new();
        for report in self.reports.values() {
            let rate = |count: u64| count as f64 / report.seconds.max(1.0);
            for it in &report.users {
                let (row, most_errors) = rows.entry(&it.user).or_default();
                row.connections += it.connections;
                row.bytes_in_per_second += rate(it.recent.bytes_in);
                row.bytes_out_per_second += rate(it.recent.bytes_out);
                row.requests_per_second += rate(it.recent.requests);
                row.metadata_requests_per_second += rate(it.recent.metadata_requests);
                row.errors_per_second += rate(it.recent.errors);
                if it.recent.errors > *most_errors {
                    (*most_errors, row.last_error) = (it.recent.errors, it.last_error.clone());
                }
                add(&mut row.producer_ids, &it.producer_ids);
                add(&mut row.groups, &it.groups);
                add(&mut row.topics, &it.topics);
            }
        }
        let mut rows =
            Vec::from_iter(rows.into_iter().map(|(user, (row, _))| UserRow { user: user.into(), ..row }));
        rows.sort_by(|one, other| other.bytes_per_second().total_cmp(&one.bytes_per_second()));
        rows
    }
}

impl UserRow {
    /// Bytes in both directions.
    pub fn bytes_per_second(&self) -> f64 {
        self.bytes_in_per_second + self.bytes_out_per_second
    }
}

/// The example is of a broker that has counted more than those before it.
fn add(sum: &mut Creations, part: &Creations) {
    if part.last_hour > sum.last_hour || sum.example.is_empty() {
        sum.example.clone_from(&part.example);
    }
    sum.total += part.total;
    sum.last_hour += part.last_hour;
}

/// The users of a topic on all brokers.
#[derive(Debug, Default, Serialize)]
pub struct TopicUsage {
    /// From when on all brokers that have answered know their users; `None` if none has answered.
    pub since_ms: Option<i64>,
    /// In the order of their names.
    pub users: Vec<TopicUser>,
    /// The brokers whose users are not known, with the reason.
    pub unknown: BTreeMap<i32, String>,
}

impl TopicUsage {
    /// Asks the live brokers, and those of `replicas`. `None` if no broker knows the query.
    pub async fn of(client: &Client, topic: &str, replicas: impl Iterator<Item = i32>) -> Option<Self> {
        let (live, query) = (live_brokers(client), UsageQuery::TopicUsers(topic.to_owned()));
        let reports = reports::ask_by::<TopicUsers>(client, &live, &query, TOPIC_TIMEOUT).await;
        if reports.values().all(|it| it.as_ref().is_err_and(|why| why == reports::UNKNOWN_QUERY)) {
            return None;
        }
        let down = replicas.filter(|id| !live.contains(id)).map(|id| (id, "it is down".to_owned()));
        let (mut usage, mut users) = (Self { unknown: down.collect(), ..Self::default() }, BTreeMap::new());
        for (id, report) in reports {
            let Ok(report) = report.map_err(|why| usage.unknown.insert(id, why)) else { continue };
            usage.since_ms = usage.since_ms.max(Some(report.since_ms));
            for it in report.users {
                let latest = users.entry(it.user.clone()).or_insert_with(|| it.clone());
                latest.last_write_ms = latest.last_write_ms.max(it.last_write_ms);
                latest.last_read_ms = latest.last_read_ms.max(it.last_read_ms);
            }
        }
        Some(Self { users: users.into_values().collect(), ..usage })
    }
}
