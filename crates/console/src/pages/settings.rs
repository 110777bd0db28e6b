//! Settings with their defaults and meanings. Which differ from the default?

use std::collections::BTreeMap;

use maud::{Markup, html};
use milena_admin::configs::{self, Entry, Kind, Source, Synonym};
use milena_admin::{reports, topics};
use milena_reports::ReportQuery;
use milena_security::Operation;

use super::topic_frame::topic_screen;
use crate::html::units::{size, span};
use crate::html::{Screen, Tone, action_link, badge, is_found, link, notice, paged, search, table};
use crate::http::{PageError, PageResult};
use crate::visit::Visit;

/// Topics in one request for all their settings.
const TOPICS_AT_ONCE: usize = 200;

/// The settings of a topic or a broker, with their meanings.
pub(crate) async fn entries(visit: &Visit<'_>, kind: Kind, name: &str) -> PageResult<Vec<Entry>> {
    if kind == Kind::Broker && visit.check_trusted().is_err() {
        return Err(PageError::forbidden(
            "without logins, the settings of brokers are only for a browser on the console's own machine",
        ));
    }
    let mut entries = configs::describe(visit.client, kind, &[name.to_owned()], true).await?.remove(0)?;
    add_defaults(visit, entries.iter_mut().collect()).await;
    Ok(entries)
}

/// Brokers name no default for a topic's setting if they have it in another unit: `retention.ms` in hours.
async fn add_defaults(visit: &Visit<'_>, mut entries: Vec<&mut Entry>) {
    entries.retain(|it| it.source == Source::TOPIC && it.synonyms.len() == 1);
    let asks = !entries.is_empty() && visit.may(Operation::DescribeConfigs).await;
    let any: Vec<_> = visit.live.iter().take(asks.into()).map(i32::to_string).collect();
    let described = configs::describe(visit.client, Kind::Broker, &any, false).await.unwrap_or_default();
    let broker = described.into_iter().flatten().next().unwrap_or_default();
    for entry in entries {
        let value = milena_admin::retention::inherited(&entry.name, &broker, true);
        entry.synonyms.push(Synonym { name: entry.name.clone(), value, source: Source::DEFAULT });
    }
}

pub(crate) async fn of_topic(visit: &Visit<'_>) -> PageResult<Screen> {
    let name = visit.params.required("topic")?;
    let body = html! {
        (all(visit, ("topic", name), entries(visit, Kind::Topic, name).await?))
        p.buttons {
            (action_link(visit, "Add partitions", "topic/grow", &[("topic", name)]))
            (action_link(visit, "Empty this topic", "topic/empty", &[("topic", name)]))
            (action_link(visit, "Delete this topic", "topic/delete", &[("topic", name)]))
        }
    };
    Ok(Screen {
        command: visit.command("config describe topic", &[name, "--all"]),
        ..topic_screen(visit, "Settings", body)
    })
}

pub(crate) async fn of_broker(visit: &Visit<'_>) -> PageResult<Screen> {
    let id = visit.params.required("broker")?;
    let body = all(visit, ("broker", id), entries(visit, Kind::Broker, id).await?);
    Ok(Screen {
        command: visit.command("config describe broker", &[id, "--all"]),
        ..Screen::new(&format!("Settings of broker {id}"), body)
    })
}

fn all(visit: &Visit<'_>, owner: (&str, &str), mut entries: Vec<Entry>) -> Markup {
    entries.retain(|it| is_found(visit.params, &it.name));
    entries.sort_by_cached_key(|it| (it.source == Source::DEFAULT, it.name.clone()));
    let (shown, pages) = paged(visit.asked, &entries);
    let rows =
        html! { @for it in shown { tr { (cells(it)) td { (origin(it)) } (change(visit, owner, it)) } } };
    html! {
        (search(visit.params, "Filter settings"))
        (table("Settings", &["Setting", "Value", "Default", "Set for", "#Change"], "No settings.", rows))
        (pages)
    }
}

pub(crate) async fn changed(visit: &Visit<'_>) -> PageResult<Screen> {
    let mut names = configured_topics(visit).await?;
    names.retain(|it| is_found(visit.params, it));
    names.sort_by_cached_key(|it| (it.starts_with("__"), it.clone()));
    let (names, pages) = paged(visit.asked, &names);
    let mut described = configs::describe(visit.client, Kind::Topic, names, true).await?;
    add_defaults(visit, described.iter_mut().flatten().flatten().collect()).await;
    let rows = html! {
        @for (name, entries) in names.iter().zip(&described) {
            @for it in entries.iter().flatten().filter(|it| it.source == Source::TOPIC && differs(it)) {
                tr { td.name { (link(name, "topic/settings", &[("topic", name)])) } (cells(it)) (change(visit, ("topic", name), it)) }
            }
        }
    };
    let brokers = changed_of_brokers(visit).await.unwrap_or_else(|it| notice(Tone::Plain, &it.message));
    let body = html! {
        (search(visit.params, "Filter topics"))
        h2 { "Topics" }
        (table("Topics", &["Topic", "Setting", "Value", "Default", "#Change"], "No topic differs from the defaults.", rows))
        (pages)
        h2 { "Brokers" }
        (brokers)
    };
    Ok(Screen::new("Settings that differ from the default", body))
}

/// The topics that have settings of their own.
async fn configured_topics(visit: &Visit<'_>) -> PageResult<Vec<String>> {
    let any: Vec<_> = visit.live.iter().copied().take(1).collect();
    if let Some((_, Ok(names))) =
        reports::ask(visit.client, &any, &ReportQuery::ConfiguredTopics).await.pop_first()
    {
        return Ok(names);
    }
    let all: Vec<_> = topics::describe_all(visit.client).await?.into_iter().map(|it| it.name).collect();
    let mut configured = Vec::new();
    for names in all.chunks(TOPICS_AT_ONCE) {
        let described = names.iter().zip(configs::describe(visit.client, Kind::Topic, names, false).await?);
        configured.extend(
            described
                .filter(|it| it.1.iter().flatten().any(|it| it.source == Source::TOPIC))
                .map(|it| it.0.clone()),
        );
    }
    Ok(configured)
}

/// Brokers with the same value share a row.
async fn changed_of_brokers(visit: &Visit<'_>) -> PageResult<Markup> {
    let mut values = BTreeMap::new();
    for id in visit.live.iter().map(i32::to_string) {
        for it in entries(visit, Kind::Broker, &id).await?.into_iter().filter(differs) {
            values
                .entry((it.name.clone(), it.value.clone(), it.source.0))
                .or_insert((it, Vec::new()))
                .1
                .push(id.clone());
        }
    }
    // Changes at run time come first, and last what every broker has to have: its id, addresses and directories.
    let is_identity = |name: &str| {
        name.ends_with(".id")
            || ["listener", "log.dir", "quorum.voters", "process.roles"].iter().any(|it| name.contains(it))
    };
    let mut values: Vec<_> = values.into_values().collect();
    values.sort_by_key(|(it, _)| (it.source.0, is_identity(&it.name)));
    let rows = html! {
        @for (it, brokers) in &values {
            tr {
                td { @for id in brokers { (link(id, "broker/settings", &[("broker", id)])) " " } }
                (cells(it)) td { (origin(it)) } (change(visit, ("broker", &brokers[0]), it))
            }
        }
    };
    Ok(table(
        "Brokers",
        &["Brokers", "Setting", "Value", "Default", "Set for", "#Change"],
        "No broker differs from the defaults.",
        rows,
    ))
}

/// Name and value of the default. That of a topic is what its brokers have.
fn default(entry: &Entry) -> (&str, Option<&str>) {
    let is_default = |source| {
        if entry.source == Source::TOPIC { source != Source::TOPIC } else { source == Source::DEFAULT }
    };
    match entry.synonyms.iter().find(|it| is_default(it.source)) {
        _ if entry.source == Source::DEFAULT => (&entry.name, entry.value.as_deref()),
        Some(it) => (&it.name, it.value.as_deref()),
        None => (&entry.name, None),
    }
}

fn differs(entry: &Entry) -> bool {
    entry.source != Source::DEFAULT && (entry.sensitive || entry.value.as_deref() != default(entry).1)
}

/// The cells for name with meaning, value and default.
pub(crate) fn cells(entry: &Entry) -> Markup {
    let (name, default) = default(entry);
    html! {
        td.wide { code { (entry.name) } small { (meaning(entry)) } }
        td.setting {
            @if entry.sensitive && entry.source != Source::DEFAULT { (badge(Tone::Plain, "hidden")) } @else { (value(&entry.name, entry.value.as_deref())) }
        }
        td.setting.muted { (value(name, default)) }
    }
}

/// Apache Kafka's texts contain HTML, which is dropped.
fn meaning(entry: &Entry) -> String {
    let mut parts = entry.documentation.as_deref().unwrap_or_default().split('<');
    let first = parts.next().unwrap_or_default().to_owned();
    let text = parts.fold(first, |text, part| match part.split_once('>') {
        Some((tag, rest)) if !tag.starts_with([' ', '=']) => {
            text + if tag.ends_with("code") { "" } else { " " } + rest
        }
        _ => text + "<" + part,
    });
    text.replace('`', "")
}

/// A value, and the same in a larger unit.
pub(crate) fn value(name: &str, text: Option<&str>) -> Markup {
    let number = text.and_then(|it| it.parse::<i64>().ok());
    let readable = match (name.rsplit('.').next(), number) {
        (_, Some(i64::MAX)) => Some("no limit".to_owned()),
        (Some("ms"), Some(ms @ 1_000..)) => Some(span(ms as f64 / 1000.0)),
        (Some("minutes"), Some(minutes @ 1..)) => Some(span(minutes as f64 * 60.0)),
        (Some("hours"), Some(hours @ 1..)) => Some(span(hours as f64 * 3600.0)),
        (Some("bytes"), Some(bytes @ 1_024..)) => Some(size(bytes)),
        _ => None,
    };
    html! {
        @if let Some(text) = text.filter(|it| !it.is_empty()) { code { (text) } } @else { "none" }
        @if let Some(readable) = readable { small { (readable) } }
    }
}

fn origin(entry: &Entry) -> Markup {
    match entry.source {
        Source::DEFAULT => Markup::default(),
        Source::TOPIC => badge(Tone::Warning, "this topic"),
        Source::DYNAMIC_BROKER => badge(Tone::Warning, "this broker"),
        Source::DYNAMIC_DEFAULT_BROKER => badge(Tone::Warning, "all brokers"),
        _ => badge(Tone::Plain, "broker's start"),
    }
}

fn change(visit: &Visit<'_>, owner: (&str, &str), entry: &Entry) -> Markup {
    html! {
        td.n { @if !entry.read_only && !entry.sensitive { (action_link(visit, "Change", "settings/change", &[owner, ("name", &entry.name)])) } }
    }
}
