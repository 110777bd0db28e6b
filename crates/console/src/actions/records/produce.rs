//! Produces a new record, or a copy of an existing one.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use maud::{Markup, html};
use milena_registry_client::{Choice, Codec, RecordPart, RegistryError, Unions};

use super::placement::place;
use super::sending::send;
use crate::actions::proposal::{ActionForm, ProposedAction, arguments, pairs, words};
use crate::html::{Tone, checkbox, hidden, input, notice, select, text_area};
use crate::http::{PageError, PageResult, url};
use crate::pages::record;
use crate::records::outcome::Outcome;
use crate::records::stored::Content;
use crate::visit::{Visit, quoted};

/// The choices of the fields `key_schema` and `value_schema`.
const ENCODINGS: [(&str, &str); 2] = [("", "with the topic's schema, if it has one"), ("none", "as typed")];

/// A key or value, as it will be stored.
#[derive(Default)]
pub(super) struct Encoded {
    pub bytes: Option<Vec<u8>>,
    schema: Option<u32>,
}

pub(in crate::actions) fn form(visit: &Visit<'_>) -> ActionForm {
    let (params, topic) = (visit.params, visit.params.text("topic"));
    let fields = html! {
        (hidden("topic", topic))
        div.row { (input(params, "Key", "key", "none")) (input(params, "Partition", "partition", "that of the key")) }
        (text_area(params, "Value", "value", ""))
        div.row {
            (select(params, "Write keys", "key_schema", &ENCODINGS))
            (select(params, "Write values", "value_schema", &ENCODINGS))
            (input(params, "Protobuf message", "message", "the first of its file"))
        }
        (checkbox(params, "Tombstone: deletes the key from a compacted topic", "tombstone"))
        (text_area(params, "Headers, one a line", "headers", "name=value"))
    };
    ActionForm { title: format!("Produce to {topic}"), fields, at_once: Some("Produce") }
}

pub(in crate::actions) async fn new<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let (params, topic) = (visit.params, visit.params.required("topic")?);
    let (partition, headers, is_tombstone) =
        (params.number("partition")?, pairs(params, "headers")?, params.has("tombstone"));
    if is_tombstone && params.has("value") {
        return Err(PageError::invalid("a tombstone has no value; empty the field"));
    }
    let key = encode(visit, topic, RecordPart::Key, params.given("key")).await?;
    let value =
        encode(visit, topic, RecordPart::Value, (!is_tombstone).then(|| params.text("value"))).await?;
    let mut notes = String::new();
    for (part, id) in [(RecordPart::Key, key.schema), (RecordPart::Value, value.schema)] {
        let Some(id) = id else { continue };
        if headers.iter().any(|it| it.0 == part.header()) {
            return Err(PageError::invalid(format!(
                "remove the header {}: the schema's id stands before the bytes",
                part.header()
            )));
        }
        notes += &format!(" Its {} is encoded with schema {id}.", part.name());
    }
    let content = Content {
        key: key.bytes.clone(),
        value: value.bytes.clone(),
        headers: headers.iter().map(|&(name, value)| (name.into(), Some(value.into()))).collect(),
    };
    let placement = place(visit, topic, partition, &content).await?;
    notes += &placement.reason;
    let command = command(visit, [&key, &value], &headers);
    let commands =
        Vec::from_iter(placement.partitions.iter().map(|it| format!("{command} --partition={it}")));
    Ok(ProposedAction {
        effect: html! { p { "One record will be written to " b { (topic) } "." (notes) } },
        command: if commands.is_empty() { command } else { commands.join("\n") },
        next: url("topic", &[("topic", topic)]),
        run: Box::pin(async move {
            Ok(send(visit, topic, &placement.partitions, &content, None).await? + &notes)
        }),
    })
}

pub(in crate::actions) async fn repeat<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let [topic, partition, offset] = ["topic", "partition", "offset"].map(|name| visit.params.text(name));
    let _permit = visit.site.readers.acquire().await;
    let (at, it) = record::stored(visit).await?;
    Ok(ProposedAction {
        effect: html! {
            (uncommitted(it.outcome))
            p { "The record at offset " (offset) " of " b { (topic) "-" (partition) } " will be appended to that partition, with its timestamp and headers." }
        },
        command: format!("{} | {}", record::command(visit, None), visit.command("produce", &["-f", "json"])),
        next: url("topic", &[("topic", topic), ("partition", partition)]),
        run: Box::pin(
            async move { send(visit, topic, &[at.partition], &it.content, Some(it.timestamp)).await },
        ),
    })
}

/// A warning before a copy is sent of a record that is not committed.
pub(super) fn uncommitted(outcome: Outcome) -> Markup {
    html! {
        @if let Some(why) = outcome.objection() {
            (notice(Tone::Warning, &format!("consumers with read_committed do not see this record: {why}. They will see the copy")))
        }
    }
}

/// Nothing is written as typed because the registry does not answer: the topic may have a schema.
pub(super) async fn encode(
    visit: &Visit<'_>,
    topic: &str,
    part: RecordPart,
    text: Option<&str>,
) -> PageResult<Encoded> {
    let (params, Some(text)) = (visit.params, text) else { return Ok(Encoded::default()) };
    let choice = match params.text(&format!("{}_schema", part.name())) {
        "none" => Choice::None,
        "latest" => Choice::Latest,
        _ => Choice::IfAny,
    };
    let refusal = |it: RegistryError| {
        PageError::invalid(format!(
            "{}; to write the {} without a schema, choose \"as typed\"",
            it.message,
            part.name()
        ))
    };
    let found = Codec::of(visit.registry()).encoder(part.subject(topic), choice).await;
    let Some(encoder) = found.map_err(refusal)? else {
        return Ok(Encoded { bytes: Some(text.into()), schema: None });
    };
    let message = params.given("message").filter(|_| part == RecordPart::Value);
    let bytes = encoder.encode(text.as_bytes(), message, part, Unions::Plain).map_err(refusal)?;
    Ok(Encoded { bytes: Some(bytes), schema: Some(encoder.id) })
}

fn command(visit: &Visit<'_>, [key, value]: [&Encoded; 2], headers: &[(&str, &str)]) -> String {
    let (params, topic) = (visit.params, visit.params.text("topic"));
    let headers = headers.iter().map(|(name, value)| format!("--header={name}={value}"));
    // The command line would ask the cluster's own registry, so it gets the bytes.
    if !visit.has_own_registry() && key.schema.or(value.schema).is_some() {
        let [key, value] = [key, value].map(|it| it.bytes.as_ref().map(|it| BASE64_STANDARD.encode(it)));
        let line = serde_json::json!({ "key_base64": key, "value_base64": value }).to_string();
        let arguments = Vec::from_iter([topic.to_owned()].into_iter().chain(headers));
        return format!("echo {} | {}", quoted(&line), visit.command("produce -f json", &words(&arguments)));
    }
    let mut arguments = arguments(topic, params, &["key"]);
    arguments.push(format!("--value={}", params.text("value")));
    arguments.extend(value.bytes.is_none().then(|| "--tombstones".to_owned()));
    arguments.extend(headers);
    arguments.extend(key.schema.map(|id| format!("--key-schema={id}")));
    arguments.extend(value.schema.map(|id| format!("--schema={id}")));
    arguments.extend(value.schema.and(params.given("message")).map(|it| format!("--message={it}")));
    visit.command("produce", &words(&arguments))
}
