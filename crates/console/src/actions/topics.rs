//! Creates and deletes a topic.

use maud::html;
use milena_admin::topics::{self, NewTopic};

use super::proposal::{ActionForm, ProposedAction, arguments, check_typed, pairs, words};
use crate::html::{Tone, input, notice, text_area};
use crate::http::{PageResult, url};
use crate::visit::Visit;

pub(super) fn create_form(visit: &Visit<'_>) -> ActionForm {
    let fields = html! {
        (input(visit.params, "Name", "topic", ""))
        div.row {
            (input(visit.params, "Partitions", "partitions", "default"))
            (input(visit.params, "Replicas", "replicas", "default"))
        }
        (text_area(visit.params, "Settings, one a line", "settings", "retention.ms=86400000"))
    };
    ActionForm { title: "Create a topic".to_owned(), fields, at_once: Some("Create") }
}

pub(super) async fn create<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (params, name) = (visit.params, visit.params.required("topic")?.trim());
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: params.number("partitions")?.unwrap_or(-1),
        replication_factor: params.number("replicas")?.unwrap_or(-1),
        assignment: Vec::new(),
        configs: pairs(params, "settings")?
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.trim().to_owned()))
            .collect(),
    };
    topics::create(visit.client, &topic, true).await?;
    let mut arguments = arguments(name, params, &["partitions", "replicas"]);
    arguments.extend(topic.configs.iter().map(|(name, value)| format!("--config={name}={value}")));
    Ok(ProposedAction {
        effect: html! { p { "The cluster accepts the topic " b { (name) } " and will create it." } },
        command: visit.command("topic create", &words(&arguments)),
        next: url("topics", &[("q", name)]),
        run: Box::pin(async move {
            topics::create(visit.client, &topic, false).await?;
            Ok(format!("Topic {name} is created."))
        }),
    })
}

pub(super) async fn delete<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let name = visit.topic().await?.name;
    check_typed(visit.params, &name, "delete this topic")?;
    Ok(ProposedAction {
        effect: notice(
            Tone::Warning,
            &format!("all records of {name} will be deleted; this cannot be undone"),
        ),
        command: visit.command("topic delete", &[&name]),
        next: url("topics", &[]),
        run: Box::pin(async move {
            topics::delete(visit.client, std::slice::from_ref(&name))
                .await?
                .into_iter()
                .try_for_each(|it| it.1)?;
            Ok(format!("Topic {name} is deleted."))
        }),
    })
}
