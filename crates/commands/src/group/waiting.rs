//! Records that wait for their keys, pauses or times, in `milena group describe`.

use std::collections::BTreeMap;

use milena_admin::share_offsets::Waiting;
use milena_admin::{TopicPartition, lag};
use milena_client::Client;
use milena_tool_common::output::{self, Table, complain};
use serde::Serialize;

use super::cells::number;
use super::share::table;

/// Most characters of a key in a table.
const KEY_WIDTH: usize = 80;

#[derive(Debug, Serialize)]
pub(super) struct ShownWaiting {
    topic: String,
    partition: i32,
    blocked: Option<i64>,
    paused: i64,
    delayed: i64,
    keys: Vec<ShownKey>,
}

#[derive(Debug, Serialize)]
struct ShownKey {
    /// `None` if its record could not be read.
    key: Option<String>,
    offset: i64,
    holds_back: i64,
}

/// The broker names offsets only. The keys are fetched, so they need the permission to read the topic.
pub(super) async fn with_keys(
    client: &Client,
    waiting: BTreeMap<TopicPartition, Waiting>,
) -> Vec<ShownWaiting> {
    let mut keys = BTreeMap::new();
    for rank in 0..waiting.values().map(|it| it.keys.len()).max().unwrap_or(0) {
        let offsets =
            waiting.iter().filter_map(|(at, it)| Some((at.clone(), it.keys.get(rank)?.offset))).collect();
        match lag::first_records(client, &offsets, |it| (it.offset.0, it.key.map(text))).await {
            Ok(found) => keys.extend(found.into_iter().map(|(at, (offset, key))| ((at, offset), key))),
            Err(error) => {
                complain!("warning: the keys cannot be read: {error}");
                break;
            }
        }
    }
    let shown = waiting.into_iter().map(|(at, Waiting { blocked, paused, delayed, keys: blocking })| {
        let keys = blocking.iter().map(|it| ShownKey {
            key: keys.remove(&(at.clone(), it.offset)).flatten(),
            offset: it.offset,
            holds_back: it.waiting,
        });
        ShownWaiting {
            keys: keys.collect(),
            topic: at.topic,
            partition: at.partition,
            blocked,
            paused,
            delayed,
        }
    });
    shown.collect()
}

/// None for a group without such settings.
pub(super) fn tables(waiting: &[ShownWaiting]) -> impl Iterator<Item = Table> {
    let mut numbers = table(&["TOPIC", "PARTITION", "BLOCKED", "PAUSED", "DELAYED"], &["TOPIC"]);
    let mut keys = table(&["TOPIC", "PARTITION", "OFFSET", "HOLDS-BACK", "KEY"], &["TOPIC", "KEY"]);
    for it in waiting {
        let (topic, partition) = (&it.topic, it.partition.to_string());
        numbers.row([
            topic.clone(),
            partition.clone(),
            number(it.blocked),
            it.paused.to_string(),
            it.delayed.to_string(),
        ]);
        for ShownKey { key, offset, holds_back } in &it.keys {
            let key = key
                .as_ref()
                .map_or("(not read)".to_owned(), |it| output::printable(&format!("{it:.KEY_WIDTH$}")));
            keys.row([topic.clone(), partition.clone(), offset.to_string(), holds_back.to_string(), key]);
        }
    }
    let has_keys = waiting.iter().any(|it| !it.keys.is_empty());
    (!waiting.is_empty()).then_some(numbers).into_iter().chain(has_keys.then_some(keys))
}

fn text(key: &[u8]) -> String {
    std::str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string(), str::to_owned)
}
