//! Creates, deletes and restores a topic.

use maud::html;
use milena_admin::topics::{self, NewTopic};
use milena_admin::undo;

use super::proposal::{ActionForm, ProposedAction, arguments, check_typed, pairs, words};
use crate::html::{Tone, checkbox, hidden, input, notice, text_area, time};
use crate::http::{PageError, PageResult, url};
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
    let way_back = match undo::topics_in_brief(visit.client).await.map(|it| it.why_final) {
        Ok(None) => "unless a disk is nearly full, \"Deleted topics\" can restore it for a while",
        Ok(Some(_)) | Err(_) => "this cannot be undone",
    };
    Ok(ProposedAction {
        effect: notice(Tone::Warning, &format!("all records of {name} will be deleted; {way_back}")),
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

pub(super) fn restore_form(visit: &Visit<'_>) -> ActionForm {
    let (params, name) = (visit.params, visit.params.text("topic"));
    let fields = html! {
        (hidden("topic", name))
        (hidden("id", params.text("id")))
        (input(params, "Restore as", "as", name))
        (checkbox(params, "Delete a topic that has this name now", "replace"))
    };
    ActionForm { title: format!("Restore {name}"), fields, at_once: None }
}

pub(super) async fn restore<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (params, name) = (visit.params, visit.params.required("topic")?);
    let kept = undo::topics(visit.client, &visit.live).await?;
    let topic = undo::choose(&kept.topics, name, params.given("id"))?.cloned();
    let topic = topic.ok_or_else(|| PageError::missing(format!("there is no deleted topic {name}")))?;
    let (new_name, replaces) = (params.given("as").unwrap_or(name).trim(), params.has("replace"));
    if replaces {
        undo::check_replacement(visit.client, &kept, &topic, new_name).await?;
    } else if topics::list(visit.client).await?.iter().any(|it| it.name == new_name) {
        return Err(PageError::invalid(format!(
            "topic {new_name} exists; give another name, or have that topic deleted. `milena topic restore {name}` keeps the records of both"
        )));
    }
    let mut arguments = arguments(name, params, &["id", "as"]);
    arguments.extend(replaces.then(|| "--replace".to_owned()));
    let what = if topic.brokers.is_empty() {
        "its uploaded records and its settings"
    } else {
        "its records, its settings and the offsets of groups"
    };
    Ok(ProposedAction {
        effect: html! {
            p { "The topic that was deleted at " (time(topic.deleted_ms)) " returns as " b { (new_name) } ", with " (what) "." }
            @if let Some(warning) = topic.warning() { (notice(Tone::Warning, &warning)) }
            @if replaces { (notice(Tone::Warning, &format!("a present topic {new_name} will be deleted"))) }
        },
        command: visit.command("topic restore", &words(&arguments)),
        next: url("topics", &[("q", new_name)]),
        run: Box::pin(async move {
            undo::restore(visit.client, &topic, new_name, replaces).await?;
            Ok(format!("Topic {new_name} is restored."))
        }),
    })
}
