//! Changes a setting of a topic, of a broker, or of all brokers.

use maud::html;
use milena_admin::configs::{self, Change, Entry, Kind, Source};

use super::proposal::{ActionForm, ProposedAction};
use crate::html::{Tone, checkbox, hidden, notice, table};
use crate::http::{PageError, PageResult, url};
use crate::pages::settings::{cells, entries, value};
use crate::visit::Visit;

/// The kind of the owner, and its word in addresses and on the command line.
fn owner(visit: &Visit<'_>) -> (Kind, &'static str) {
    if visit.params.has("topic") { (Kind::Topic, "topic") } else { (Kind::Broker, "broker") }
}

/// Secrets are left to the command line: the preview would show them.
async fn entry(visit: &Visit<'_>) -> PageResult<Entry> {
    let ((kind, word), name) = (owner(visit), visit.params.required("name")?);
    let found = entries(visit, kind, visit.params.required(word)?)
        .await?
        .into_iter()
        .find(|it| it.name == name && !it.sensitive);
    found.ok_or_else(|| PageError::missing(format!("there is no setting {name} that the console can change")))
}

pub(super) async fn form(visit: &Visit<'_>) -> PageResult<ActionForm> {
    let (params, (kind, word), entry) = (visit.params, owner(visit), entry(visit).await?);
    let (text, is_for_all) = match visit.asked.is_post {
        true => (params.text("value"), params.has("all")),
        false => (entry.value.as_deref().unwrap_or_default(), entry.source != Source::DYNAMIC_BROKER),
    };
    let fields = html! {
        (hidden(word, params.text(word))) (hidden("name", &entry.name))
        (table("Setting", &["Setting", "Value", "Default"], "", html! { tr { (cells(&entry)) } }))
        label { "New value" input name="value" value=(text); }
        (checkbox(params, "Remove the value instead, so that the default applies", "unset"))
        @if kind == Kind::Broker { label.check { input type="checkbox" name="all" checked[is_for_all]; "For all brokers" } }
    };
    Ok(ActionForm {
        title: format!("Change a setting of {word} {}", params.text(word)),
        fields,
        at_once: None,
    })
}

pub(super) async fn change<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (params, (kind, word), entry) = (visit.params, owner(visit), entry(visit).await?);
    let (name, new) = (entry.name, params.text("value").trim());
    let resource = params.given(word).filter(|_| kind == Kind::Topic || !params.has("all"));
    let (change, flag) = match params.has("unset") {
        true => (Change::Unset(name.clone()), format!("--unset={name}")),
        false => (Change::Set(name.clone(), new.to_owned()), format!("--set={name}={new}")),
    };
    let row = html! {
        tr {
            td { code { (name) } @if resource.is_none() { small { "of all brokers without a value of their own" } } }
            td.setting { (value(&name, entry.value.as_deref())) }
            td.setting { @if params.has("unset") { "the default" } @else { (value(&name, Some(new))) } }
        }
    };
    let loss = milena_admin::retention::warning(
        visit.client,
        kind,
        resource.unwrap_or_default(),
        std::slice::from_ref(&change),
    )
    .await;
    let may_delete = name.contains("retention") || name.ends_with("cleanup.policy");
    let warning = loss.or(may_delete.then(|| "this setting can delete records".to_owned()));
    Ok(ProposedAction {
        effect: html! {
            (table("Change", &["Setting", "Now", "Afterwards"], "", row))
            @if let Some(warning) = &warning { (notice(Tone::Warning, warning)) }
        },
        command: visit.command("config alter", &[word, resource.unwrap_or("default"), &flag]),
        next: url(&format!("{word}/settings"), &[(word, params.text(word))]),
        run: Box::pin(async move {
            configs::alter(visit.client, kind, resource.unwrap_or_default(), &[change]).await?;
            Ok(format!("The setting {name} is changed."))
        }),
    })
}
