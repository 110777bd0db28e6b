//! A record as HTML.

use maud::{Markup, html};
use milena_admin::record::Consumed;
use milena_records::Record;
use milena_schema_formats::json::{self, JsonPiece};

use super::dead_letter::Origin;
use super::decode::{Decoded, RecordDecoder};
use super::outcome::Outcome;
use super::query::Place;
use super::stored::Content;
use crate::html::units::size;
use crate::html::{Tone, action_link, badge, link, notice, time};
use crate::http::{PageResult, url};
use crate::visit::Visit;

/// Bytes of a key or value in its line of the list.
const LINE_BYTES: usize = 160;
/// Bytes of it when that line is opened.
const OPENED_BYTES: usize = 1_024;
/// Longest JSON that gets colours.
const COLOURED_BYTES: usize = 64 << 10;

/// A line of the list, which opens.
pub(crate) fn row(
    visit: &Visit<'_>,
    consumed: &Consumed<'_>,
    outcome: Outcome,
    decoder: &RecordDecoder<'_>,
) -> Markup {
    let record = &consumed.record;
    let (key, value) = (decoder.key(record), decoder.value(record));
    let (partition, offset) = (consumed.partition.to_string(), record.offset.0.to_string());
    let place = [("topic", consumed.topic), ("partition", &partition), ("offset", &offset)];
    html! {
        details.record {
            summary {
                span.when { (time(record.timestamp)) }
                span.place { span.spoken { "partition and offset " } (partition) " · " (offset) }
                span.key { (line(&key)) }
                span.value { @if outcome.objection().is_some() { (mark(outcome)) " " } (line(&value)) }
            }
            div {
                (content(record, [&key, &value], OPENED_BYTES))
                div.buttons {
                    a.button href=(url("topic/record", &[&place[..], &decoder.fields()].concat())) { "Whole record" }
                    (actions(visit, place, record, outcome))
                }
            }
        }
    }
}

pub(crate) fn mark(outcome: Outcome) -> Markup {
    let badge = match outcome {
        Outcome::NoTransaction => return Markup::default(),
        Outcome::Committed => badge(Tone::Plain, "committed in a transaction"),
        Outcome::Aborted => badge(Tone::Bad, "aborted"),
        Outcome::Pending => badge(Tone::Warning, "pending"),
    };
    html! { span title=[outcome.objection()] { (badge) } }
}

/// The ways to send a record again. `place` has the fields for topic, partition and offset.
pub(crate) fn actions(
    visit: &Visit<'_>,
    place: [(&str, &str); 3],
    record: &Record<'_>,
    outcome: Outcome,
) -> Markup {
    let [topic, partition, offset] = place.map(|it| it.1);
    html! {
        (action_link(visit, "Edit and send", "topic/edit", &place))
        @if outcome.objection().is_none() && is_dead_letter(topic, record) {
            (action_link(visit, "Return to its topic", "topic/return", &[place[0], ("letters", &format!("{partition}.{offset}"))]))
            (action_link(visit, "Edit and return", "topic/edit", &[&place[..], &[("return", "yes")]].concat()))
        }
    }
}

pub(crate) fn is_dead_letter(topic: &str, record: &Record<'_>) -> bool {
    Origin::of(topic, &Vec::from_iter(record.headers)).is_some()
}

pub(crate) fn record_link(topic: &str, (partition, offset): Place) -> Markup {
    let fields = [("topic", topic), ("partition", &partition.to_string()), ("offset", &offset.to_string())];
    link(&format!("partition {partition}, offset {offset}"), "topic/record", &fields)
}

/// A record as it will look in a topic.
pub(crate) async fn unsent(
    visit: &Visit<'_>,
    topic: &str,
    record: &Content,
    limit: usize,
) -> PageResult<Markup> {
    let decoder = RecordDecoder::automatic(visit, topic)?;
    let shown = record.as_record(async |record| {
        decoder.prepare(record).await;
        content(record, [&decoder.key(record), &decoder.value(record)], limit)
    });
    Ok(shown.await)
}

/// Key, value and headers, each cut at `limit` bytes.
pub(crate) fn content(record: &Record<'_>, [key, value]: [&Decoded<'_>; 2], limit: usize) -> Markup {
    let (mut headers, mut is_cut) = (String::new(), false);
    for it in record.headers {
        // A stack trace leaves room for the headers after it.
        if headers.len() > 2 * limit {
            is_cut = true;
            break;
        }
        let value = Decoded::header(&it);
        let mark = if value.format == "text" { String::new() } else { format!("({}) ", value.format) };
        let line = format!("{}: {mark}{}", it.key_text(), value.whole());
        is_cut |= line.len() > limit;
        headers.extend([cut(&line, limit), if line.len() > limit { "…\n" } else { "\n" }]);
    }
    html! {
        (part("Key", key, record.key, limit))
        (part("Value", value, record.value, limit))
        @if !headers.is_empty() {
            p.part { b { "Headers" } @if is_cut { (cut_mark()) } }
            pre { (headers) }
        }
    }
}

fn line(decoded: &Decoded<'_>) -> Markup {
    let text = cut(&decoded.text, LINE_BYTES);
    let text = if text.contains('\\') && json::is_document(&decoded.text) {
        json::readable(text)
    } else {
        text.into()
    };
    html! { @if decoded.format != "text" { (badge(Tone::Plain, decoded.format)) " " } (text) }
}

fn part(name: &str, decoded: &Decoded<'_>, bytes: Option<&[u8]>, limit: usize) -> Markup {
    let (text, is_json) = (cut(&decoded.text, limit), json::is_document(&decoded.text));
    html! {
        p.part {
            b { (name) }
            @if is_json && decoded.schema.is_none() { "JSON" } @else { (decoded.format) }
            @if let Some(id) = decoded.schema { ", schema " (id.to_string()) }
            @if let Some(bytes) = bytes { ", " (size(bytes.len() as i64)) }
            @if let Some(page) = &decoded.schema_page { a href=(page) { "Show the schema" } }
            @if decoded.binary.map_or(text.len() < decoded.text.len(), |it| it.len() > limit / 4) { (cut_mark()) }
        }
        @if let Some(why) = &decoded.failure { (notice(Tone::Warning, why)) }
        @if let Some(bytes) = bytes.filter(|it| !it.is_empty()) {
            pre {
                @if decoded.binary.is_some() { (dump(&bytes[..bytes.len().min(limit / 4)])) }
                @else if is_json { (formatted(&json::readable(text))) } @else { "\n" (text) }
            }
        }
    }
}

fn cut(text: &str, limit: usize) -> &str {
    &text[..text.floor_char_boundary(limit)]
}

fn cut_mark() -> Markup {
    badge(Tone::Warning, "only the beginning")
}

fn formatted(text: &str) -> Markup {
    let mut out = Markup::default();
    json::format(text, &mut |piece, token| {
        let marked = match if text.len() > COLOURED_BYTES { JsonPiece::Layout } else { piece } {
            JsonPiece::Name => html! { b { (token) } },
            JsonPiece::Text => html! { i { (token) } },
            JsonPiece::Literal => html! { u { (token) } },
            JsonPiece::Layout => html! { (token) },
        };
        out.0.push_str(&marked.0);
    });
    out
}

/// Position, 16 bytes as hex, and the same as characters.
fn dump(bytes: &[u8]) -> String {
    let line = |(at, bytes): (usize, &[u8])| {
        let hex: Vec<_> = bytes.chunks(1).map(hex::encode).collect();
        let text: String =
            bytes.iter().map(|it| if it.is_ascii_graphic() { *it as char } else { '.' }).collect();
        format!("{:06x}  {:47}  {text}\n", at * 16, hex.join(" "))
    };
    bytes.chunks(16).enumerate().map(line).collect()
}
