//! The partitions of a topic. Why is this one under-replicated?

use std::collections::HashMap;

use maud::{Markup, html};
use milena_admin::explained::Facts;
use milena_admin::topics::{self, Moves, PartitionDescription, TopicDescription};
use milena_admin::{TopicPartition, cluster};
use milena_security::Operation;

use super::events;
use super::topic_frame::topic_screen;
use crate::html::units::{UNKNOWN, count, known, size};
use crate::html::{
    Screen, Tone, action_link, badge, bar, broker_link, link, paged, partition_link, table, verdict,
};
use crate::http::{PageError, PageResult};
use crate::visit::Visit;

pub(super) fn state(
    topic: &TopicDescription,
    partition: &PartitionDescription,
    moves: &Moves,
) -> (Tone, &'static str) {
    match partition.leader {
        None => (Tone::Bad, "offline"),
        _ if partition.isr.len() == partition.replicas.len() => (Tone::Good, "in sync"),
        _ if topic.is_under_replicated(partition, moves) => (Tone::Warning, "under-replicated"),
        _ => (Tone::Good, "being moved"),
    }
}

/// Reassignments under way, if the viewer may know them.
pub(super) async fn moves(visit: &Visit<'_>) -> Moves {
    if visit.may(Operation::Describe).await {
        topics::reassignments(visit.client).await.unwrap_or_default()
    } else {
        Moves::new()
    }
}

/// The metadata quorum, if the viewer may know it.
pub(super) async fn quorum(visit: &Visit<'_>) -> Option<cluster::Quorum> {
    if visit.may(Operation::Describe).await { cluster::quorum(visit.client).await.ok()? } else { None }
}

pub(crate) async fn list(visit: &Visit<'_>) -> PageResult<Screen> {
    let (topic, moves) = (visit.topic().await?, moves(visit).await);
    let mut all: Vec<_> = topic.partitions.iter().map(|it| (state(&topic, it, &moves), it)).collect();
    all.sort_by_key(|it| it.0);
    let (shown, pages) = paged(visit.asked, &all);
    let places: Vec<_> = shown.iter().map(|it| TopicPartition::new(&*topic.name, it.1.index)).collect();
    let (bounds, sizes) = (visit.bounds(&places).await, visit.sizes(Some(&topic)).await);
    let sizes: HashMap<_, _> =
        sizes.into_iter().map(|(broker, it, bytes)| ((Some(broker), it.partition), bytes)).collect();
    let largest = sizes.values().copied().max().unwrap_or_default();
    let rows = html! {
        @for (((tone, state), it), place) in shown.iter().zip(&places) {
            tr {
                td.name { (partition_link(&topic.name, it.index)) }
                td { (badge(*tone, state)) }
                td { @if let Some(id) = it.leader { (broker_link(id)) } @else { (UNKNOWN) } }
                td {
                    @for id in &it.replicas {
                        @if it.isr.contains(id) { (badge(Tone::Plain, &id.to_string())) } @else { (badge(Tone::Bad, &format!("{id} out of sync"))) }
                        " "
                    }
                }
                td.n { (known(bounds.get(place).map(|it| count(it.0)))) }
                td.n { (known(bounds.get(place).map(|it| count(it.1)))) }
                td.n { @if let Some(&bytes) = sizes.get(&(it.leader, it.index)) { (size(bytes)) (bar(bytes as f64, largest as f64)) } }
            }
        }
    };
    let headings = ["Partition", "State", "Leader", "Replicas", "#Start offset", "#End offset", "#Size"];
    let body = html! { (table("Partitions", &headings, "", rows)) (pages) };
    Ok(Screen {
        command: visit.command("topic describe", &[&topic.name]),
        refreshes: true,
        ..topic_screen(visit, "Partitions", body)
    })
}

pub(crate) async fn one(visit: &Visit<'_>) -> PageResult<Screen> {
    let (mut topic, index) = (visit.topic().await?, visit.params.required_number("partition")?);
    topic.partitions.retain(|it| it.index == index);
    let at = TopicPartition::new(&*topic.name, index);
    let partition =
        topic.partitions.first().ok_or_else(|| PageError::missing(format!("there is no partition {at}")))?;
    let (moves, quorum) = (moves(visit).await, quorum(visit).await);
    let min_isr = cluster::min_isr(visit.client, std::slice::from_ref(&topic)).await?.remove(&topic.name);
    let facts = Facts::new(partition, &visit.members, quorum, min_isr.unwrap_or(1), moves.get(&at).cloned());
    let (mut explained, (tone, state)) = (facts.explain(), state(&topic, partition, &moves));
    if min_isr.is_none() {
        explained.now.push("you may not read min.insync.replicas; this page assumes 1".to_owned());
    }
    let is_missing = |id: &i32| !partition.isr.contains(id);
    let history = events::history(visit, &|it| {
        it.concerns(&topic.name, index)
            || (it.kind == "setting" && events::names(it, &format!("topic {}", topic.name)))
            || partition.replicas.iter().any(|id| is_missing(id) && events::is_about_broker(it, *id))
    })
    .await;
    let place = [("topic", &*topic.name), ("partition", &index.to_string())];
    let body = html! {
        (verdict(tone, &format!("Partition {index} is {state}"), &explained.now))
        div.title {
            h2 { "Replicas" (link("Messages of this partition", "topic", &place)) }
            (action_link(visit, "Elect a leader", "broker/elect", &place))
        }
        (replicas(&facts, &visit.sizes(Some(&topic)).await))
        @if !explained.what_if.is_empty() {
            h2 { "If a broker stops" }
            ul.card.findings { @for it in &explained.what_if { li.sentence { (it) } } }
        }
        (history)
    };
    Ok(Screen {
        command: visit.command("explain partition", &place.map(|it| it.1)),
        refreshes: true,
        ..topic_screen(visit, "Partitions", body)
    })
}

fn replicas(facts: &Facts, sizes: &[(i32, TopicPartition, i64)]) -> Markup {
    let largest = sizes.iter().map(|it| it.2).max().unwrap_or_default();
    let state = |id: &i32| match () {
        () if !facts.live.contains(id) => badge(Tone::Bad, "broker is down"),
        () if facts.isr.contains(id) => badge(Tone::Good, "in sync"),
        () => badge(Tone::Warning, "behind"),
    };
    let rows = html! {
        @for id in &facts.replicas {
            tr {
                td { (broker_link(*id)) }
                td { @if facts.leader == Some(*id) { "leader" } @else { "follower" } @if *id == facts.replicas[0] { ", preferred" } }
                td { (state(id)) }
                td.n { @if let Some(it) = sizes.iter().find(|it| it.0 == *id) { (size(it.2)) (bar(it.2 as f64, largest as f64)) } }
            }
        }
    };
    table("Replicas", &["Replica", "Role", "State", "#Size"], "", rows)
}
