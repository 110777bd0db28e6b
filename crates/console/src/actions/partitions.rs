//! Adds partitions to a topic, and deletes the records of its partitions.

use maud::html;
use milena_admin::topics::{self, TopicDescription};
use milena_admin::{TopicPartition, counted};
use serde_json::json;

use super::proposal::{ActionForm, ProposedAction, check_typed};
use crate::html::units::count;
use crate::html::{Tone, hidden, input, notice};
use crate::http::{PageError, PageResult, url};
use crate::visit::{Visit, partitions_of, quoted};

pub(super) fn add_form(visit: &Visit<'_>) -> ActionForm {
    let name = visit.params.text("topic");
    let fields =
        html! { (hidden("topic", name)) (input(visit.params, "Partitions afterwards", "partitions", "")) };
    ActionForm { title: format!("Add partitions to {name}"), fields, at_once: None }
}

pub(super) async fn add<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let TopicDescription { name, partitions, .. } = of_users(visit).await?;
    let (present, total): (_, i32) = (partitions.len(), visit.params.required_number("partitions")?);
    if total as usize <= present {
        return Err(PageError::invalid(format!(
            "the topic has {}; their number can only grow",
            counted(present, "partition")
        )));
    }
    let effect = format!(
        "{name} will have {total} partitions in place of {present}; new records of a key may go to another partition than \
         its earlier ones, and this cannot be undone"
    );
    Ok(ProposedAction {
        effect: notice(Tone::Warning, &effect),
        command: visit.command("topic alter", &[&name, &format!("--partitions={total}")]),
        next: url("topic/partitions", &[("topic", &name)]),
        run: Box::pin(async move {
            topics::add_partitions(visit.client, &name, total, None).await?;
            Ok(format!("Topic {name} has {total} partitions."))
        }),
    })
}

/// Deletes the records of the preview. Those that have arrived since stay.
pub(super) async fn empty<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let topic = of_users(visit).await?;
    check_typed(visit.params, &topic.name, "empty this topic")?;
    let (ends, offsets) = match visit.params.has("confirmed") {
        true => (previewed(visit, &topic)?, 0),
        false => ends(visit, &topic).await?,
    };
    let name = topic.name;
    let warning =
        format!("up to {} records of {name} will be deleted; this cannot be undone", count(offsets));
    let effect = html! {
        (hidden("id", &topic.id.to_string()))
        (hidden("ends", &json!(ends).to_string()))
        (notice(Tone::Warning, &warning))
        p { "Records that arrive after this preview stay, and so do the settings and the offsets of groups." }
    };
    let entry = |it: &(i32, i64)| json!({"topic": name, "partition": it.0, "offset": it.1});
    let file = json!({"version": 1, "partitions": ends.iter().map(entry).collect::<Vec<_>>()});
    let tool = visit.command("kafka-delete-records", &["--offset-json-file", "/dev/stdin"]);
    Ok(ProposedAction {
        effect,
        command: format!("echo {} | {tool}", quoted(&file.to_string())),
        next: url("topic/partitions", &[("topic", &name)]),
        run: Box::pin(async move {
            let failed = topics::delete_records(visit.client, &name, &ends).await?;
            let (done, all) = (ends.len() - failed.len(), counted(ends.len(), "partition"));
            match failed.into_iter().next().map(PageError::from) {
                None => Ok(format!("Topic {name} is emptied.")),
                Some(error) => Err(PageError {
                    message: format!("{}; {done} of {all} are emptied", error.message),
                    ..error
                }),
            }
        }),
    })
}

/// The topic of the request, unless the cluster keeps its own state in it.
async fn of_users(visit: &Visit<'_>) -> PageResult<TopicDescription> {
    let topic = visit.topic().await?;
    match topic.internal {
        true => Err(PageError::invalid(format!(
            "{} is an internal topic; the console does not change it",
            topic.name
        ))),
        false => Ok(topic),
    }
}

/// The high watermark of each partition, and the number of offsets below them.
async fn ends(visit: &Visit<'_>, topic: &TopicDescription) -> PageResult<(Vec<(i32, i64)>, i64)> {
    let partitions = partitions_of(topic);
    let bounds = visit.bounds(&partitions).await;
    let end = |it: &TopicPartition| match bounds.get(it) {
        Some((_, end)) => Ok((it.partition, *end)),
        None => {
            Err(PageError::invalid(format!("the leader of {it} does not answer; try again when it does")))
        }
    };
    Ok((
        partitions.iter().map(end).collect::<PageResult<_>>()?,
        bounds.values().map(|(start, end)| end - start).sum(),
    ))
}

fn previewed(visit: &Visit<'_>, topic: &TopicDescription) -> PageResult<Vec<(i32, i64)>> {
    // The id shows whether the topic was created anew under the same name.
    let ends = serde_json::from_str(visit.params.text("ends"))
        .ok()
        .filter(|_| visit.params.text("id") == topic.id.to_string());
    ends.ok_or_else(|| PageError::invalid("preview the action first"))
}
