//! Which subjects does the cluster's registry have, and what has changed from one version to the next?

use std::time::{Duration, Instant};

use hyper::StatusCode;
use maud::{Markup, html};
use milena_registry_client::{Entry, RecordPart, RegistryClient, RegistryError, subject_path};
use milena_schema_formats::json;
use serde_json::Value;
use similar::{Algorithm, ChangeTag, group_diff_ops};

use super::topic_frame::topic_screen;
use crate::html::{Screen, figures, is_found, link, paged, search, table, time, topic_link};
use crate::http::{PageError, PageResult};
use crate::visit::Visit;

/// After this time the comparison of two texts settles for larger changes.
const DIFF_TIME: Duration = Duration::from_millis(300);
/// Equal lines that are shown around a change.
const CONTEXT_LINES: usize = 3;

pub(crate) async fn subjects(visit: &Visit<'_>) -> PageResult<Screen> {
    let mut rows: Vec<Value> =
        RegistryClient::of(visit.client).find("/milena/subjects").await?.unwrap_or_default();
    rows.retain(|it| is_found(visit.params, text(it, "subject")));
    let body = html! { (search(visit.params, "Find subjects")) (versions(visit, "Subjects", &rows)) };
    Ok(Screen { command: visit.command("schema list", &[]), ..Screen::new("Schemas", body) })
}

pub(crate) async fn of_topic(visit: &Visit<'_>) -> PageResult<Screen> {
    let (registry, topic, mut rows) = (RegistryClient::of(visit.client), visit.topic().await?, Vec::new());
    for part in [RecordPart::Value, RecordPart::Key] {
        let found: Option<Vec<Value>> =
            registry.find(&subject_path("/milena/subjects", &part.subject(&topic.name))).await?;
        rows.extend(found.into_iter().flatten().rev());
    }
    Ok(Screen {
        command: visit.command("schema list", &[]),
        ..topic_screen(visit, "Schemas", versions(visit, "Versions", &rows))
    })
}

pub(crate) async fn subject(visit: &Visit<'_>) -> PageResult<Screen> {
    visit.check_trusted()?;
    let (registry, subject) = (RegistryClient::of(visit.client), visit.params.required("subject")?);
    let mut rows: Vec<Value> = registry.call("GET", &subject_path("/milena/subjects", subject), "").await?;
    rows.reverse();
    let read = async |number: &str| {
        registry.entry(&(subject_path("/subjects", subject) + &subject_path("/versions", number))).await
    };
    let shown = read(visit.params.given("version").unwrap_or("latest")).await?;
    let number = shown.version.unwrap_or_default();
    let before = rows.iter().filter_map(|it| it["version"].as_i64()).find(|it| *it < number.into());
    let earlier = match before {
        Some(before) => Some((before, read(&before.to_string()).await?)),
        None => None,
    };
    let topic = match subject.strip_suffix("-value").or(subject.strip_suffix("-key")) {
        Some(topic) if visit.client.refresh(&[topic]).await.is_ok() => Some(topic),
        _ => None,
    };
    let body = html! {
        (figures(&[("Version", number.to_string()), ("Id", shown.id.unwrap_or_default().to_string()), ("Type", shown.format().to_owned())]))
        @if let Some(topic) = topic { p { "Topic: " (topic_link(topic)) } }
        (references(&shown))
        @if let Some((before, earlier)) = &earlier {
            h2 { "Changes since version " (before) }
            (changes(&readable(earlier), &readable(&shown)))
        }
        h2 { "Schema" }
        pre { (readable(&shown)) }
        h2 { "Versions" }
        (versions(visit, "Versions", &rows))
    };
    Ok(Screen {
        command: visit.command(&format!("schema get --version {number}"), &[subject]),
        ..Screen::new(subject, body)
    })
}

/// A reference without a context is in that of its schema.
fn references(entry: &Entry) -> Markup {
    let own = entry.subject.as_deref().unwrap_or_default();
    let context = own.strip_prefix(":.").and_then(|it| it.find(':')).map_or("", |at| &own[..at + 3]);
    html! {
        @if !entry.references.is_empty() {
            p {
                "References: "
                @for (at, it) in entry.references.iter().enumerate() {
                    @let subject = [if it.subject.starts_with(":.") { "" } else { context }, &it.subject].concat();
                    @if at > 0 { ", " }
                    (link(&it.name, "subject", &[("subject", &subject), ("version", &it.version.unwrap_or(-1).to_string())]))
                }
            }
        }
    }
}

fn versions(visit: &Visit<'_>, label: &str, rows: &[Value]) -> Markup {
    let (shown, pages) = paged(visit.asked, rows);
    html! {
        (table(label, &["Subject", "#Version", "#Id", "Type", "Compatibility", "Registered"], "No subject is found in the cluster's own registry.", html! {
            @for it in shown {
                @let (subject, version) = (text(it, "subject"), it["version"].to_string());
                tr {
                    td.name { (link(subject, "subject", &[("subject", subject), ("version", &version)])) }
                    td.n { (version) } td.n { (it["id"]) } td { (text(it, "type")) } td { (text(it, "compatibility")) }
                    td { (time(it["time_ms"].as_i64().unwrap_or_default())) }
                }
            }
        }))
        (pages)
    }
}

fn text<'a>(row: &'a Value, field: &str) -> &'a str {
    row[field].as_str().unwrap_or_default()
}

/// All that makes a version, with a line for each value.
fn readable(entry: &Entry) -> String {
    let mut out = String::new();
    let mut add = |text: &str| {
        if json::is_document(text) {
            json::format(text, &mut |_, it| out.push_str(it))
        } else {
            out.push_str(text.trim_end())
        }
        out.push('\n');
    };
    add(&entry.schema);
    let fields = serde_json::json!(entry);
    for name in ["references", "metadata", "ruleSet"].into_iter().filter(|it| !fields[it].is_null()) {
        add(&format!("\n{name}:"));
        add(&fields[name].to_string());
    }
    out
}

fn changes(old: &str, new: &str) -> Markup {
    let [old, new] = [old, new].map(|it| Vec::from_iter(it.split_inclusive('\n')));
    let steps =
        similar::capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(Instant::now() + DIFF_TIME));
    html! {
        @for group in group_diff_ops(steps, CONTEXT_LINES) {
            p.part { "From line " (group[0].new_range().start + 1) }
            pre {
                @for line in group.iter().flat_map(|it| it.iter_changes(&old, &new)) {
                    @match line.tag() {
                        ChangeTag::Equal => { "  " (line.value()) }
                        ChangeTag::Insert => i { "+ " (line.value()) },
                        ChangeTag::Delete => u { "- " (line.value()) },
                    }
                }
            }
        }
    }
}

impl From<RegistryError> for PageError {
    fn from(error: RegistryError) -> Self {
        Self::new(StatusCode::from_u16(error.status).unwrap_or(StatusCode::BAD_GATEWAY), error.message)
    }
}
