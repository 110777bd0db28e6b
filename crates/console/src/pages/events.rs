//! What happened last night?

use std::collections::BTreeMap;

use maud::{Markup, html};
use milena_admin::incidents::{self, Incident};
use milena_admin::reports;
use milena_admin::time::{now_ms, rfc3339};
use milena_reports::{EventFilter, EventList, TimelineEvent};
use milena_security::Operation;

use crate::html::{Screen, Tone, badge, hidden, input, is_found, notice, paged, table, tabs, time};
use crate::http::PageResult;
use crate::visit::Visit;

const DAY_MS: i64 = 86_400_000;
/// Events that the page asks for.
const ASKED: usize = 5_000;
/// Events on the page of a broker or a partition.
const HISTORY: usize = 15;
const BARS: usize = 96;

/// The events of the brokers that answer, newest first, or why there are none.
pub(super) async fn ask(visit: &Visit<'_>, filter: EventFilter) -> Result<EventList, String> {
    if !visit.may(Operation::Describe).await {
        return Err("events need the operation Describe on the cluster".to_owned());
    }
    let fenced = visit.fenced().await;
    let asked = [&visit.live[..], &fenced.answering()].concat();
    let mut list = reports::events(visit.client, &asked, filter).await?;
    for id in fenced.0.keys().filter(|id| !asked.contains(id)) {
        list.warnings.push(format!("broker {id} is fenced; the events that only it has noted are missing"));
    }
    list.events.reverse();
    Ok(list)
}

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    let (params, until) = (visit.params, visit.params.time("until")?);
    let until_ms = until.unwrap_or_else(now_ms);
    let since_ms = params.time("since")?.unwrap_or(until_ms - DAY_MS).max(0);
    let kinds = params.given("kind").into_iter().map(str::to_owned).collect();
    let found =
        ask(visit, EventFilter { since_ms, until_ms: until.unwrap_or(i64::MAX), kinds, limit: ASKED }).await;
    let body = html! {
        form.card.row role="search" {
            (hidden("kind", params.text("kind")))
            (input(params, "Contains", "q", "topic, broker, user"))
            (input(params, "From time", "since", "24h, 22:00, 2026-01-31 22:00"))
            (input(params, "Until", "until", "now"))
            button.primary { "Show" }
        }
        @match found {
            Ok(found) => (timeline(visit, found, since_ms, until_ms)),
            Err(why) => (notice(Tone::Plain, &why)),
        }
    };
    Ok(Screen {
        command: visit.command("cluster events", &["--since", &rfc3339(since_ms)]),
        ..Screen::new("Events", body)
    })
}

fn timeline(visit: &Visit<'_>, mut found: EventList, since_ms: i64, until_ms: i64) -> Markup {
    let partition = visit.params.text("q").trim().rsplit_once('-');
    let partition = partition.and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    found.events.retain(|it| {
        let mut texts =
            it.details.values().chain(&it.cause).chain([&it.message]).chain(it.partition_ranges.keys());
        texts.any(|it| is_found(visit.params, it))
            || partition.is_some_and(|(topic, index)| it.concerns(topic, index))
    });
    let mut counts = BTreeMap::<&str, usize>::new();
    found.events.iter().for_each(|it| *counts.entry(&it.kind).or_default() += 1);
    let mut labels = vec![("", "All kinds".to_owned())];
    labels.extend(counts.into_iter().map(|(kind, count)| (kind, format!("{kind} ({count})"))));
    let kinds: Vec<_> = labels
        .iter()
        .map(|(kind, label)| {
            (&**label, visit.asked.with(&[("kind", kind), ("page", "")]), *kind == visit.params.text("kind"))
        })
        .collect();
    // A search shows each matching event by itself.
    let is_search = ["q", "kind"].iter().any(|name| visit.params.given(name).is_some());
    let entries = if is_search { singly(found.events.iter().cloned()) } else { joined(found.events.clone()) };
    let (shown, pages) = paged(visit.asked, &entries);
    html! {
        @for it in &found.warnings { (notice(Tone::Warning, it)) }
        @if found.truncated { (notice(Tone::Warning, "older events are left out; choose a kind or a shorter time")) }
        (chart(visit, &found.events, since_ms, until_ms))
        (tabs("Kinds", &kinds))
        (list(shown)) (pages)
    }
}

/// The number of events over time. Each bar leads to its time.
fn chart(visit: &Visit<'_>, events: &[TimelineEvent], since_ms: i64, until_ms: i64) -> Markup {
    let (width, mut counts) = ((until_ms - since_ms).max(0) / BARS as i64 + 1, [0_usize; BARS]);
    events.iter().for_each(|it| counts[(((it.time_ms - since_ms) / width) as usize).min(BARS - 1)] += 1);
    let highest = counts.into_iter().max().unwrap_or_default();
    html! {
        div.card.chart {
            svg viewBox={ "0 0 " (BARS) " 40" } preserveAspectRatio="none" role="group" aria-label="Events over time" {
                @for (at, count) in counts.into_iter().enumerate().filter(|it| it.1 > 0) {
                    @let [since, until] = [at, at + 1].map(|it| rfc3339(since_ms.saturating_add(width.saturating_mul(it as i64))));
                    @let height = 4 + 36 * count / highest;
                    a href=(visit.asked.with(&[("since", &since), ("until", &until), ("page", "")])) tabindex="-1" {
                        title { (count) " events from " (since) }
                        rect x=(at) y=(40 - height) width="0.8" height=(height) {}
                    }
                }
            }
            p.muted.rough { (time(since_ms)) (time(until_ms)) }
        }
    }
}

/// Joins the events that belong together. Both are newest first.
pub(super) fn joined(mut events: Vec<TimelineEvent>) -> Vec<Incident> {
    events.reverse();
    incidents::of(&events).into_iter().rev().collect()
}

fn singly(events: impl Iterator<Item = TimelineEvent>) -> Vec<Incident> {
    events.map(|summary| Incident { summary, parts: Vec::new() }).collect()
}

fn wording(event: &TimelineEvent) -> Markup {
    html! {
        (event.message) @if let Some(cause) = &event.cause { ": " (cause) }
        small { @for (name, value) in &event.details { (name) "=" (value) " " } }
    }
}

pub(super) fn list(entries: &[Incident]) -> Markup {
    let tone = |kind: &str| match kind {
        "fencing" | "disk" | "truncation" | "missed" | "denied" | "login" | "slow-request" => Tone::Warning,
        _ => Tone::Plain,
    };
    let rows = html! {
        @for Incident { summary: it, parts } in entries {
            tr {
                td { (time(it.time_ms)) }
                td { (badge(tone(&it.kind), &it.kind)) }
                td.wide {
                    (wording(it))
                    @if !parts.is_empty() {
                        details.muted { summary { (parts.len()) " events" } ul { @for part in parts { li { (wording(part)) } } } }
                    }
                }
                td { @if it.metadata_index.is_some() { "all" } @else { (it.node) } }
            }
        }
    };
    table("Events", &["Time", "Kind", "Event", "Node"], "No events.", rows)
}

/// The latest events about one thing; nothing where events are not available.
pub(super) async fn history(visit: &Visit<'_>, is_about: &dyn Fn(&TimelineEvent) -> bool) -> Markup {
    let Ok(found) = ask(visit, EventFilter::default()).await else { return Markup::default() };
    let events = singly(found.events.into_iter().filter(is_about).take(HISTORY));
    html! { h2 { "Latest events" } (list(&events)) }
}

/// Whether the message has these words.
pub(super) fn names(event: &TimelineEvent, words: &str) -> bool {
    event.message.split(words).skip(1).any(|rest| rest.is_empty() || rest.starts_with([' ', ':', ',']))
}

pub(super) fn is_about_broker(event: &TimelineEvent, id: i32) -> bool {
    match event.kind.as_str() {
        "node" | "disk" | "quorum" | "truncation" => event.node == id,
        "fencing" | "broker" | "setting" => {
            names(event, &format!("broker {id}"))
                || ["node", "broker"].iter().any(|it| event.details.get(*it) == Some(&id.to_string()))
        }
        _ => false,
    }
}
