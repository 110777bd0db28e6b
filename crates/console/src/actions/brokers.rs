//! Drains a broker, and elects leaders.

use maud::html;
use milena_admin::elections::{self, Election};
use milena_admin::topics::{self, PartitionDescription};
use milena_admin::{TopicPartition, check, counted, drain};
use milena_wire::ErrorCode;

use super::proposal::{ActionForm, ProposedAction};
use crate::html::{Tone, checkbox, hidden, notice, partition_link, select, some_of};
use crate::http::{PageError, PageResult, url};
use crate::pages::brokers::moves;
use crate::visit::Visit;

pub(super) fn drain_form(visit: &Visit<'_>) -> ActionForm {
    let id = visit.params.text("broker");
    let fields = html! {
        (hidden("broker", id))
        p { "The balancer moves all replicas of this broker to the others." }
        (checkbox(visit.params, "As far as possible: begin although some replicas have no other place", "partly"))
    };
    ActionForm { title: format!("Drain broker {id}"), fields, at_once: None }
}

pub(super) async fn drain<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (id, is_partly) = (visit.params.required_number("broker")?, visit.params.has("partly"));
    let mut report = drain::plan(visit.client, id, is_partly).await?;
    report.moves.retain(|it| &*it.stage != "past");
    let mut arguments = vec![visit.params.text("broker"), "--no-wait"];
    arguments.extend(is_partly.then_some("--as-far-as-possible"));
    Ok(ProposedAction {
        effect: moves(&report),
        command: visit.command("cluster drain", &arguments),
        next: url("brokers", &[]),
        run: Box::pin(async move {
            drain::begin(visit.client, id, is_partly).await?;
            Ok(format!(
                "Broker {id} is being drained. Before you switch a voter off, run this command without --no-wait: it passes the vote on."
            ))
        }),
    })
}

pub(super) async fn undrain<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let id: i32 = visit.params.required_number("broker")?;
    Ok(ProposedAction {
        effect: html! { p { "Broker " (id) " will take its share of the replicas again." } },
        command: visit.command("cluster undrain", &[&id.to_string()]),
        next: url("brokers", &[]),
        run: Box::pin(async move {
            let was_drained = drain::end(visit.client, id).await?;
            Ok(format!(
                "Broker {id} {}.",
                if was_drained { "takes its share again" } else { "is not being drained" }
            ))
        }),
    })
}

pub(super) fn elect_form(visit: &Visit<'_>) -> ActionForm {
    let (Some(topic), partition) = (visit.params.given("topic"), visit.params.text("partition")) else {
        return ActionForm::empty("Elect preferred leaders");
    };
    let kinds = [
        ("", "preferred: the first replica, if it is in sync"),
        ("yes", "unclean: any live replica; may lose records"),
    ];
    let fields = html! { (hidden("topic", topic)) (hidden("partition", partition)) (select(visit.params, "Election", "unclean", &kinds)) };
    ActionForm { title: format!("Elect a leader of {topic}-{partition}"), fields, at_once: None }
}

pub(super) async fn elect<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let params = visit.params;
    // An unclean election is only offered for one partition at a time.
    let (election, word) = if params.has("unclean") && params.has("topic") {
        (Election::Unclean, "unclean")
    } else {
        (Election::Preferred, "preferred")
    };
    let due = due(visit, election).await?;
    let [topic, partition] = ["topic", "partition"].map(|name| (name, params.text(name)));
    let (scope, next) = match params.has("topic") {
        true => (
            vec!["--topic", topic.1, "--partition", partition.1],
            url("topic/partition", &[topic, partition]),
        ),
        false => (vec!["--all-topic-partitions"], url("brokers", &[])),
    };
    Ok(ProposedAction {
        effect: html! {
            @if due.is_empty() {
                p { "Nothing: this election would give no partition another leader." }
            } @else {
                p { (counted(due.len(), "partition")) " will get another leader: " (some_of(30, &mut due.iter().map(|it| partition_link(&it.topic, it.partition)))) }
            }
            @if election == Election::Unclean { (notice(Tone::Warning, "acknowledged records that the new leader lacks are lost for good")) }
        },
        command: visit.command(&format!("kafka-leader-election --election-type {word}"), &scope),
        next,
        run: Box::pin(async move {
            let results = elections::elect(visit.client, election, Some(&due)).await?;
            let elected = format!(
                "{} got another leader",
                counted(results.values().filter(|it| it.0 == 0).count(), "partition")
            );
            for (it, (code, message)) in
                results.iter().filter(|it| it.1.0 != ErrorCode::ElectionNotNeeded.code())
            {
                let checked = check(|| format!("elect a leader of {it}"), *code, message.as_deref());
                checked.map_err(|error| PageError::invalid(format!("{error}; {elected}")))?;
            }
            Ok(elected + ".")
        }),
    })
}

/// The partitions whose leader the election would change.
async fn due(visit: &Visit<'_>, election: Election) -> PageResult<Vec<TopicPartition>> {
    let (topics, only) = match visit.params.has("topic") {
        true => (vec![visit.topic().await?], Some(visit.params.required_number::<i32>("partition")?)),
        false => (topics::describe_all(visit.client).await?, None),
    };
    let is_due = |it: &&PartitionDescription| match election {
        _ if only.is_some_and(|only| only != it.index) => false,
        Election::Preferred => {
            it.replicas.first().is_some_and(|first| it.leader != Some(*first) && it.isr.contains(first))
        }
        Election::Unclean => it.leader.is_none(),
    };
    Ok(topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().filter(is_due).map(|it| TopicPartition::new(&*topic.name, it.index))
        })
        .collect())
}
