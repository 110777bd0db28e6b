//! What is in tiered storage, and what would be missing after a restore?

use maud::{Markup, html};
use milena_admin::tiers::{TierStatus, TopicStatus};
use milena_security::Operation;

use crate::html::units::{count, size, span};
use crate::html::{Screen, figures, paged, table, time, topic_link};
use crate::http::PageResult;
use crate::visit::Visit;

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    if !visit.may(Operation::Describe).await {
        let note = html! { p.card.empty { "Tiered storage needs Describe on the cluster." } };
        return Ok(Screen::new("Storage", note));
    }
    let status = TierStatus::of(visit.client, &visit.live).await;
    let topics = Vec::from_iter(&status.topics);
    let (shown, pages) = paged(visit.asked, &topics);
    let headings = ["Topic", "Mode", "#In the store", "#On the leaders", "#Not uploaded", "#Waiting for"];
    let age = status.backup_age_seconds.map_or("unknown".to_owned(), span);
    let body = html! {
        @if !status.problems.is_empty() || !status.unanswered.is_empty() {
            ul.card.findings {
                @for it in &status.problems { li { p { (it) } } }
                @for (id, why) in &status.unanswered { li { p { "Broker " (id) " gives no report: " (why) } } }
            }
        }
        @if let Some(store) = &status.store {
            p.muted { (store) }
            (figures(&[("Topics", count(topics.len())), ("Age of the backup", age)]))
            (table("Topics in the store", &headings, "No topic is tiered or backed up.", html! {
                @for (name, topic) in shown { (row(name, topic)) }
            }))
            (pages)
            h2 { "Deleted topics" }
            (table("Deleted topics", &["Topic", "#In the store", "Kept until"], "None can be restored.", html! {
                @for it in &status.deleted {
                    tr { td.name { (it.name) } td.n { (size(it.bytes as i64)) } td { (time(it.kept_until_ms)) } }
                }
            }))
        } @else if status.unanswered.is_empty() {
            p.card.empty { "There is no store. The setting " code { "milena.tier.store" } " names one." }
        }
    };
    Ok(Screen { command: visit.command("tier status", &[]), refreshes: true, ..Screen::new("Storage", body) })
}

fn row(name: &str, topic: &TopicStatus) -> Markup {
    let bound = if topic.unknown_partitions > 0 { "at least " } else { "" };
    html! {
        tr {
            td.name { (topic_link(name)) }
            td { (topic.mode) }
            @for bytes in [topic.remote_bytes, topic.local_bytes, topic.pending_bytes] { td.n { (bound) (size(bytes as i64)) } }
            td.n { (bound) (span(topic.pending_seconds)) }
        }
    }
}
