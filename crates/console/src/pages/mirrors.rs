//! How far are the copies of other clusters, and does one need a decision?

use maud::{Markup, html};
use milena_admin::mirrors::{self, MirrorLag, state};
use milena_reports::mirrors::{MirrorStatus, TopicStatus};
use milena_security::Operation;

use crate::html::units::{count, span};
use crate::html::{Screen, Tone, badge, figures, paged, table, time, topic_link};
use crate::http::PageResult;
use crate::visit::Visit;

/// Most notes of one mirror that are shown.
const NOTES: usize = 100;
const UNKNOWN: &str = "unknown";

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    if !visit.may(Operation::Describe).await {
        let note = html! { p.card.empty { "Mirrors need Describe on the cluster." } };
        return Ok(Screen::new("Mirrors", note));
    }
    let all = mirrors::list(visit.client).await?;
    let topics: Vec<_> =
        all.iter().flat_map(|mirror| mirror.topics.iter().map(move |it| (mirror, it))).collect();
    let (shown, pages) = paged(visit.asked, &topics);
    let headings = ["Topic", "Mirror", "State", "Since", "#Partitions", "#Lag", "#Behind by"];
    let body = html! {
        @if all.is_empty() {
            p.card.empty { "No topic follows another cluster. " code { "milena mirror create" } " begins that." }
        } @else {
            @for mirror in &all { (summary(mirror)) }
            h2 { "Topics" }
            (table("Mirrored topics", &headings, "The sources have no topic to copy.", html! {
                @for (mirror, topic) in shown { (row(mirror, topic)) }
            }))
            (pages)
        }
    };
    Ok(Screen {
        command: visit.command("mirror status", &[]),
        refreshes: true,
        ..Screen::new("Mirrors", body)
    })
}

fn summary(mirror: &MirrorStatus) -> Markup {
    let age = mirrors::offsets_age(mirror, mirror.topics.iter()).map(span);
    let mut all = vec![("State", mirror.state.clone()), ("Topics", count(mirror.topics.len()))];
    if mirror.state != state::PROMOTED {
        all.push(("Age of offsets", age.unwrap_or_else(|| UNKNOWN.to_owned())));
    }
    let notes = mirrors::notes(mirror);
    html! {
        h2 { (mirror.name) }
        p.muted { "Follows cluster " (mirror.source_cluster_id) " at " (mirror.bootstrap) }
        (figures(&all))
        @if !notes.is_empty() {
            ul.card.findings {
                @for it in notes.iter().take(NOTES) { li { p { b { (it.about) } ": " (it.text) } } }
                @if notes.len() > NOTES { li.muted { "and " (notes.len() - NOTES) " more" } }
            }
        }
    }
}

fn row(mirror: &MirrorStatus, topic: &TopicStatus) -> Markup {
    let lag = MirrorLag::of(&topic.partitions);
    let tone = match topic.state.as_str() {
        state::FAILED => Tone::Bad,
        _ if topic.has_late_records => Tone::Bad,
        _ if !mirrors::is_mirrored(topic) => Tone::Plain,
        _ if lag.is_current && topic.remedy.is_empty() => Tone::Good,
        _ => Tone::Warning,
    };
    let bound = if lag.is_current { "" } else { "at least " };
    let cells = [lag.records.map(|it| format!("{bound}{}", count(it))), lag.seconds.map(span)];
    html! {
        tr {
            td.name { @if topic.state == state::DELETED { (topic.name) } @else { (topic_link(&topic.name)) } }
            td { (mirror.name) }
            td { (badge(tone, &topic.state)) }
            td { (time(topic.since_ms)) }
            td.n { (count(topic.partitions.len())) }
            @for cell in cells { td.n { @if mirrors::is_mirrored(topic) { (cell.as_deref().unwrap_or(UNKNOWN)) } } }
        }
    }
}
