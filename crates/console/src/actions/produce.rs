//! Produces a new record, or a copy of an existing one.

use std::time::Duration;

use maud::html;
use milena_client::{Producer, ProducerOptions, ProducerRecord};
use milena_records::RecordHeader;

use super::proposal::{ActionForm, ProposedAction, arguments, pairs, words};
use crate::html::{checkbox, hidden, input, text_area};
use crate::http::{PageError, PageResult, url};
use crate::pages::record;
use crate::visit::Visit;

/// Longest wait for the acknowledgement.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn form(visit: &Visit<'_>) -> ActionForm {
    let (params, topic) = (visit.params, visit.params.text("topic"));
    let fields = html! {
        (hidden("topic", topic))
        div.row { (input(params, "Key", "key", "none")) (input(params, "Partition", "partition", "by the key")) }
        (text_area(params, "Value", "value", ""))
        (checkbox(params, "Tombstone: deletes the key from a compacted topic", "tombstone"))
        (text_area(params, "Headers, one a line", "headers", "name=value"))
    };
    ActionForm { title: format!("Produce to {topic}"), fields, at_once: Some("Produce") }
}

pub(super) async fn new<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (params, topic) = (visit.params, visit.params.required("topic")?);
    let (partition, headers, is_tombstone) =
        (params.number("partition")?, pairs(params, "headers")?, params.has("tombstone"));
    if is_tombstone && params.has("value") {
        return Err(PageError::invalid("a tombstone has no value; empty the field"));
    }
    let mut arguments = arguments(topic, params, &["key", "partition"]);
    arguments.push(format!("--value={}", params.text("value")));
    arguments.extend(is_tombstone.then(|| "--tombstones".to_owned()));
    arguments.extend(headers.iter().map(|(name, value)| format!("--header={name}={value}")));
    Ok(ProposedAction {
        effect: html! { p { "One record will be written to " b { (topic) } "." } },
        command: visit.command("produce", &words(&arguments)),
        next: url("topic", &[("topic", topic)]),
        run: Box::pin(async move {
            let headers: Vec<_> = headers
                .iter()
                .map(|(name, value)| RecordHeader { key: name.as_bytes(), value: Some(value.as_bytes()) })
                .collect();
            let (key, value) = (
                params.given("key").map(str::as_bytes),
                (!is_tombstone).then(|| params.text("value").as_bytes()),
            );
            send(visit, ProducerRecord { topic, partition, timestamp: None, key, value, headers: &headers })
                .await
        }),
    })
}

pub(super) async fn repeat<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let [topic, partition, offset] = ["topic", "partition", "offset"].map(|name| visit.params.text(name));
    Ok(ProposedAction {
        effect: html! { p { "The record at offset " (offset) " of " b { (topic) "-" (partition) } " will be appended to that partition, with its timestamp and headers." } },
        command: format!("{} | {}", record::command(visit), visit.command("produce", &["-f", "json"])),
        next: url("topic", &[("topic", topic), ("partition", partition)]),
        run: Box::pin(async move {
            let batch = record::batch(visit).await?;
            let it = record::find(visit, &batch)?;
            let (partition, headers) = (visit.params.number("partition")?, Vec::from_iter(it.headers));
            send(
                visit,
                ProducerRecord {
                    topic,
                    partition,
                    timestamp: Some(it.timestamp),
                    key: it.key,
                    value: it.value,
                    headers: &headers,
                },
            )
            .await
        }),
    })
}

async fn send(visit: &Visit<'_>, record: ProducerRecord<'_>) -> PageResult<String> {
    // The producer would create a topic that is missing.
    visit.client.refresh(&[record.topic]).await?;
    let options = ProducerOptions {
        delivery_timeout: TIMEOUT,
        replication_timeout: TIMEOUT,
        ..ProducerOptions::default()
    };
    let producer = Producer::start(visit.client, options).await?;
    let delivered = producer.send(record).await?.wait().await?;
    Ok(format!("The record is in partition {} at offset {}.", delivered.partition, delivered.offset))
}
