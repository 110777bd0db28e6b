//! What is in this topic right now? Where is the record with this key, from that hour?

use std::cell::Cell;
use std::time::Duration;

use hyper::StatusCode;
use maud::{Markup, PreEscaped, html};
use milena_admin::record::{Consumed, json};
use milena_admin::topics::TopicDescription;

use super::topic_frame::topic_screen;
use crate::html::units::count;
use crate::html::{Screen, Tone, bar, hidden, input, notice, refusal, select};
use crate::http::{self, HttpResponse, PageResult, Params};
use crate::records::decode::FORMATS;
use crate::records::query::{RecordQuery, parse_places, print_places};
use crate::records::scan::{LONGEST, Scanned, scan};
use crate::records::{export, view};
use crate::visit::Visit;

const PAGE: usize = 50;
/// Records of one poll of the live view. Older ones are counted.
const TAIL: usize = 200;
const DOWNLOAD: usize = 10_000;
/// Time after which a search shows what it has found so far.
const SEARCH: Duration = Duration::from_millis(600);
/// With one of these fields, the page's command would print other records.
const WITHOUT_COMMAND: [&str; 6] = ["text", "key", "since", "until", "key_as", "value_as"];

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    let topic = visit.topic().await?;
    let (status, (list, flag)) = match list(visit, &topic).await {
        Ok(list) => (StatusCode::OK, list),
        Err(error) => (error.status, (refusal(&error), None)),
    };
    let body = html! { @if status != StatusCode::FORBIDDEN { (form(visit.params)) } (list) };
    let command = command(visit, &topic.name, flag).unwrap_or_default();
    Ok(Screen { status, command, ..topic_screen(visit, "Messages", body) })
}

/// The command that prints the records which the form asks for, if there is one.
fn command(visit: &Visit<'_>, topic: &str, flag: Option<&str>) -> Option<String> {
    let [filter, partition, offset] = ["filter", "partition", "offset"].map(|it| visit.params.given(it));
    let are_numbers = [partition, offset].iter().flatten().all(|it| it.bytes().all(|it| it.is_ascii_digit()));
    if !are_numbers || WITHOUT_COMMAND.iter().any(|it| visit.params.has(it)) {
        return None;
    }
    let page = PAGE.to_string();
    let mut words = match (offset, filter) {
        (Some(offset), _) => vec![topic, "--offset", offset, "--exit-at-end"],
        (None, Some(_)) => vec![topic, "--from-beginning", "--exit-at-end"],
        (None, None) => vec![topic, "--tail", &page],
    };
    words.extend(partition.into_iter().flat_map(|it| ["--partition", it]));
    words.extend(filter.into_iter().flat_map(|it| ["--filter", it]));
    words.extend(flag.into_iter().chain(visit.params.has("committed").then_some("--read-committed")));
    Some(visit.command("consume", &words))
}

/// The newest records after the cursor. The browser keeps the cursor, so a failover loses nothing.
pub(crate) async fn tail(visit: &Visit<'_>) -> PageResult<HttpResponse> {
    let topic = visit.topic().await?;
    let mut query = RecordQuery::new(visit, &topic).await?;
    query.is_backwards = true;
    query.cut_at_cursor(false);
    let (mut found, _) = rows(visit, &query, TAIL).await?;
    let mut ends = query.ends();
    for (partition, _) in &found.failed {
        // A partition is tried again, unless that would repeat records.
        match found.positions[partition] {
            at if at == ends[partition] => _ = ends.remove(partition),
            at => found.left += at - query.ranges[partition].start,
        }
    }
    let (warnings, next) = conclude(visit, &query, &found, &query.cursor_at(ends))?;
    let body = html! {
        (warnings)
        div id="records" data-tail=(next) data-skipped=(found.left) {
            (PreEscaped(found.rows.concat()))
        }
    };
    Ok(http::response(StatusCode::OK, http::HTML, body.into_string()))
}

pub(crate) async fn download(visit: &Visit<'_>) -> PageResult<HttpResponse> {
    let (topic, is_csv) = (visit.topic().await?, visit.params.text("as") == "csv");
    let mut query = RecordQuery::new(visit, &topic).await?;
    query.cut_at_cursor(query.is_backwards);
    let line = |it: &Consumed<'_>, _| {
        if is_csv { export::csv_line(it, &query.decoder) } else { json::to_line(it) + "\n" }
    };
    let mut found = scan(visit, &query, DOWNLOAD, LONGEST, &line).await?;
    // Oldest first, so that producing the file again keeps the order.
    if query.is_backwards {
        found.rows.reverse();
    }
    let (head, ending, kind) = if is_csv {
        (export::CSV_HEAD, "csv", "text/csv; charset=utf-8")
    } else {
        ("", "jsonl", "application/jsonl")
    };
    found.rows.insert(0, head.to_owned());
    let is_whole =
        found.left == 0 && found.failed.is_empty() && found.unjudged.is_empty() && query.warnings.is_empty();
    let name = format!("{}{}.{ending}", topic.name, if is_whole { "" } else { "-partial" });
    Ok(http::download(&name, kind, found.rows.concat().into_bytes()))
}

/// Its rows are HTML. Also says whether it has found a dead letter.
async fn rows(visit: &Visit<'_>, query: &RecordQuery<'_>, limit: usize) -> PageResult<(Scanned, bool)> {
    let max_wait = if query.is_search() { SEARCH } else { LONGEST };
    let has_letters = Cell::new(false);
    let row = |it: &Consumed<'_>, outcome| {
        has_letters.set(has_letters.get() || view::is_dead_letter(it.topic, &it.record));
        view::row(visit, it, outcome, &query.decoder).into_string()
    };
    Ok((Box::pin(scan(visit, query, limit, max_wait, &row)).await?, has_letters.get()))
}

/// With the flag of the command that shows the same.
async fn list(visit: &Visit<'_>, topic: &TopicDescription) -> PageResult<(Markup, Option<&'static str>)> {
    let mut query = RecordQuery::new(visit, topic).await?;
    let total: i64 = query.ranges.values().map(|it| it.end - it.start).sum();
    let tail = visit.params.url("topic/tail", &[("cursor", &query.cursor_at(query.ends()))]);
    query.cut_at_cursor(query.is_backwards);
    let (found, has_letters) = rows(visit, &query, PAGE).await?;
    let (warnings, next) = conclude(visit, &query, &found, &query.cursor_at(found.positions.clone()))?;
    let searched = total - found.left - found.unreadable;
    let list = html! {
        (warnings)
        div.title {
            p.muted id="progress" role="status" {
                @if query.is_search() { "Searched " (count(searched)) " of " }
                (count(total)) " offsets, " @if query.is_backwards { "newest first" } @else { "oldest first" }
                @if query.is_search() && searched < total { (bar(searched as f64, total as f64)) }
            }
            div.buttons {
                button id="stop" hidden { "Stop" }
                @if visit.check_may_act().is_ok() {
                    a.button id="return" hidden[!has_letters] href=(visit.params.url("topic/return", &[("cursor", "")])) {
                        @if query.is_search() { "Return all that match" } @else { "Return all" }
                    }
                }
                @if query.is_backwards && query.cursor.is_none() { button.scripted id="live" aria-pressed="false" { "Live" } }
                @for (format, label) in [("jsonl", "JSON lines"), ("csv", "CSV")] {
                    a.button href=(visit.params.url("topic/download", &[("as", format)]))
                        title={ "Download up to " (count(DOWNLOAD)) " of these records" } { "↓ " (label) }
                }
            }
        }
        div.records {
            div.heading aria-hidden="true" { span { "Time" } span { "Partition · offset" } span { "Key" } span { "Value" } }
            div id="records" data-tail=(tail) { (PreEscaped(found.rows.concat())) }
            p.empty { "No records found" @if searched < total { " so far" } "." }
        }
        @if found.left > 0 {
            p.buttons.pages {
                a.button id="more" href=(next) data-page=(PAGE) { @if query.is_search() { "Search further" } @else { "More" } }
            }
        }
    };
    Ok((list, query.decoder.flag(visit)))
}

/// What was not searched, and the address that goes on at `cursor`. That address carries the count of the records that
/// could not be judged, so the last page of a search tells of them all.
fn conclude(
    visit: &Visit<'_>,
    query: &RecordQuery<'_>,
    found: &Scanned,
    cursor: &str,
) -> PageResult<(Markup, String)> {
    let unjudged = visit.params.number("unjudged")?.unwrap_or(0_usize).saturating_add(found.unjudged.len());
    let example = found.unjudged.first().copied().or(parse_places(visit.params.text("example"))?.pop());
    let number = example.map(|_| unjudged.to_string()).unwrap_or_default();
    let next = visit.asked.with(&[
        ("cursor", cursor),
        ("unjudged", &number),
        ("example", &print_places(example.as_slice())),
    ]);
    let warnings = html! {
        div id="warnings" {
            @if let Some(place) = example {
                p.notice.warning {
                    "Records that could not be searched, and may match: " (count(unjudged)) ", such as " (view::record_link(query.topic, place)) "."
                    @if let Some(why) = &found.unjudged_why { " One reason: " (why) }
                }
            }
            @for it in &query.warnings { (notice(Tone::Warning, it)) }
            @if let Some((first, why)) = found.failed.first() {
                (notice(Tone::Warning, &format!("partitions that cannot be read: {}; partition {first}: {why}", found.failed.len())))
            }
        }
    };
    Ok((warnings, next))
}

fn form(params: &Params) -> Markup {
    let has_options =
        ["partition", "offset", "order", "key_as", "value_as", "committed"].iter().any(|it| params.has(it));
    html! {
        form.card role="search" {
            (hidden("topic", params.text("topic")))
            div.row {
                (input(params, "Contains", "text", "in key, value or headers"))
                (input(params, "Key", "key", "exactly"))
                (input(params, "From time", "since", "2h, 14:00, 2026-01-31 14:00"))
                (input(params, "Until", "until", "now"))
            }
            div.row {
                (input(params, "Filter", "filter", "@.value.total > 100 && @.headers.source == 'web'"))
                button.primary { "Search" }
            }
            details open[has_options] {
                summary { "Partition, offset and formats" }
                div.row {
                    (input(params, "Partition", "partition", "all; 3 or 0-9"))
                    (input(params, "From offset", "offset", ""))
                    (select(params, "Order", "order", &[("", "automatic"), ("newest", "newest first"), ("oldest", "oldest first")]))
                    (select(params, "Keys as", "key_as", &FORMATS))
                    (select(params, "Values as", "value_as", &FORMATS))
                    (select(params, "Transactions", "committed", &[("", "all"), ("yes", "only committed")]))
                }
            }
        }
    }
}
