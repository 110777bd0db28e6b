//! The deleted topics that can be restored.

use maud::html;
use milena_admin::undo;
use milena_reports::undo::{KeptTopic, KeptTopics};

use crate::html::units::{count, size};
use crate::html::{Screen, Tone, action_link, figures, is_found, notice, paged, search, table, time};
use crate::http::PageResult;
use crate::visit::Visit;

const HEADINGS: [&str; 7] =
    ["Topic", "#Partitions", "#On disk", "#In the store", "Deleted", "Kept until", "Action"];

pub(crate) async fn page(visit: &Visit<'_>) -> PageResult<Screen> {
    let KeptTopics { mut topics, why_final, .. } = match undo::topics(visit.client, &visit.live).await {
        Ok(kept) => kept,
        // Another Kafka gives the reason this way.
        Err(_) => undo::topics_in_brief(visit.client).await?,
    };
    let sums = figures(&[("Deleted topics", count(topics.len())), ("On disk", on_disk(&topics))]);
    topics.retain(|it| is_found(visit.params, &it.name));
    topics.reverse();
    let (shown, pages) = paged(visit.asked, &topics);
    let body = html! {
        @if let Some(why) = why_final { (notice(Tone::Warning, &format!("deletions are final: {why}"))) }
        (sums)
        p { "The oldest are erased early when a disk needs their space." }
        (search(visit.params, "Filter deleted topics"))
        (table("Deleted topics", &HEADINGS, "No deleted topics.", html! {
            @for it in shown {
                tr {
                    td.name { (it.name) }
                    td.n { (count(it.partitions)) }
                    td.n { (on_disk(std::slice::from_ref(it))) }
                    td.n { (size(it.remote_bytes as i64)) }
                    td { (time(it.deleted_ms)) }
                    td { (time(it.kept_until_ms)) }
                    td { (action_link(visit, "Restore", "topic/restore", &[("topic", &it.name), ("id", &it.topic_id)])) }
                }
            }
        }))
        (pages)
    };
    Ok(Screen { command: visit.command("topic list --deleted", &[]), ..Screen::new("Deleted topics", body) })
}

fn on_disk(topics: &[KeptTopic]) -> String {
    let bytes = size(topics.iter().map(|it| it.bytes as i64).sum());
    if topics.iter().all(|it| it.unanswered.is_empty()) { bytes } else { format!("at least {bytes}") }
}
