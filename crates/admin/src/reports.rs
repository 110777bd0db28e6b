//! Asks brokers for their reports, and merges the answers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use bytes::Bytes;
use milena_client::{Client, Target};
use milena_reports::{EventFilter, EventList, GroupLag, ReportQuery, TimelineEvent};
use milena_wire::describe_cluster::DescribeClusterRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use super::{check, live_brokers};

/// The longest wait for one broker. Reports are needed most while one hangs.
pub const TIMEOUT: Duration = Duration::from_secs(8);
/// The error for a broker that does not know a query.
pub const UNKNOWN_QUERY: &str = "it runs an earlier release of Milena, or another Kafka";

/// The report of each of `brokers`, or why there is none.
pub async fn ask<T: DeserializeOwned>(
    client: &Client,
    brokers: &[i32],
    query: &ReportQuery,
) -> BTreeMap<i32, Result<T, String>> {
    ask_by(client, brokers, query, TIMEOUT).await
}

/// As [`ask`], for any kind of query, within `timeout`.
pub(crate) async fn ask_by<T: DeserializeOwned>(
    client: &Client,
    brokers: &[i32],
    query: &impl Serialize,
    timeout: Duration,
) -> BTreeMap<i32, Result<T, String>> {
    let mut asked = JoinSet::new();
    for &id in brokers {
        let (client, query) = (client.clone(), encode(query));
        asked.spawn(async move { (id, send(&client, id, query, timeout).await) });
    }
    asked.join_all().await.into_iter().map(|(id, report)| (id, report.and_then(decode))).collect()
}

/// The report of one broker, or why there is none.
pub(crate) async fn ask_one<T: DeserializeOwned>(
    client: &Client,
    broker: i32,
    query: &ReportQuery,
) -> Result<T, String> {
    send(client, broker, encode(query), TIMEOUT).await.and_then(decode)
}

/// The lag of all groups, or of one with its partitions. `None` unless every live broker reports its part.
pub async fn lags(client: &Client, group: Option<&str>) -> Option<BTreeMap<String, GroupLag>> {
    let query = ReportQuery::Lag(group.map(str::to_owned));
    let mut lags = BTreeMap::<String, GroupLag>::new();
    for report in ask::<Vec<GroupLag>>(client, &live_brokers(client), &query).await.into_values() {
        for part in report.ok()? {
            match lags.entry(part.group.clone()) {
                Entry::Vacant(entry) => _ = entry.insert(part),
                Entry::Occupied(entry) => {
                    let sum = entry.into_mut();
                    sum.records += part.records;
                    sum.seconds = sum.seconds.max(part.seconds);
                    sum.catch_up_seconds =
                        sum.catch_up_seconds.zip(part.catch_up_seconds).map(|(a, b)| a.max(b));
                    sum.partitions.extend(part.partitions);
                    sum.history = sum.history.iter().zip(part.history).map(|(a, b)| a + b).collect();
                }
            }
        }
    }
    Some(lags)
}

/// The events of `brokers` in one list. An error only if no broker answers.
pub async fn events(client: &Client, brokers: &[i32], filter: EventFilter) -> Result<EventList, String> {
    let (limit, mut all, mut is_answered) = (filter.limit, EventList::default(), false);
    for (id, report) in ask::<EventList>(client, brokers, &ReportQuery::Events(filter)).await {
        is_answered |= report.is_ok();
        let list = report.unwrap_or_else(|why| EventList { warnings: vec![why], ..EventList::default() });
        all.events.extend(list.events);
        all.truncated |= list.truncated;
        all.warnings
            .extend(list.warnings.iter().map(|why| format!("events of broker {id} are missing: {why}")));
    }
    if !is_answered {
        return Err(all.warnings.pop().unwrap_or_else(|| "no broker is registered".to_owned()));
    }
    all.events = without_repetitions(all.events);
    all.keep_newest(limit);
    Ok(all)
}

/// Every broker notes a change of the metadata. The earliest note stays, with the details of all.
fn without_repetitions(mut events: Vec<TimelineEvent>) -> Vec<TimelineEvent> {
    events.sort_by_key(|it| (it.time_ms, it.metadata_index));
    let (mut kept, mut places) = (Vec::<TimelineEvent>::new(), BTreeMap::new());
    for event in events {
        let key = event.metadata_index.map(|index| (index, event.message.clone(), event.cause.clone()));
        let place = key.map_or(kept.len(), |key| *places.entry(key).or_insert(kept.len()));
        match kept.get_mut(place) {
            Some(earlier) => earlier.details.extend(event.details),
            None => kept.push(event),
        }
    }
    kept
}

fn encode(query: &impl Serialize) -> Bytes {
    serde_json::to_vec(query).expect("a query has no maps").into()
}

fn decode<T: DeserializeOwned>(report: Bytes) -> Result<T, String> {
    serde_json::from_slice(&report).map_err(|error| error.to_string())
}

async fn send(client: &Client, broker: i32, report_query: Bytes, timeout: Duration) -> Result<Bytes, String> {
    let request = DescribeClusterRequest { report_query, ..Default::default() };
    let answer =
        tokio::time::timeout(timeout, client.send_once(Target::Broker(broker), request, i16::MAX)).await;
    let answer = answer.map_err(|_| "no answer in time")?.map_err(|error| error.to_string())?;
    let checked =
        check(|| "ask for its report".to_owned(), answer.error_code, answer.error_message.as_deref());
    checked.map_err(|error| error.to_string())?;
    match answer.report.is_empty() {
        true => Err(UNKNOWN_QUERY.to_owned()),
        false => Ok(answer.report),
    }
}
