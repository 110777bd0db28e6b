//! Sends an edited copy of a record. A field that comes back as it was shown keeps the stored bytes, which therefore never
//! pass through the browser.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use maud::{Markup, html};
use milena_admin::TopicPartition;
use milena_schema_formats::RecordPart;
use serde_json::json;

use super::notation::Editable;
use super::placement::place;
use super::returning::{LOST_HEADERS, Resolver, remedy};
use super::sending::send;
use super::{header_lines, produce};
use crate::actions::proposal::{ActionForm, ProposedAction};
use crate::html::{Tone, checkbox, hidden, input, notice, select};
use crate::http::{FORM_BYTES, PageError, PageResult, Params, url};
use crate::pages::record;
use crate::records::decode::RecordDecoder;
use crate::records::stored::Content;
use crate::records::view;
use crate::visit::{Visit, quoted};

/// The choices of the field `value_schema`.
const ENCODINGS: [(&str, &str); 3] =
    [("", "as it was written"), ("latest", "with the topic's latest schema"), ("none", "as typed")];
/// Bytes of a key or value in the preview, and of the largest record that gets a command line.
const SHOWN_BYTES: usize = 16 << 10;

/// The record that is edited.
pub(crate) struct Draft {
    to: TopicPartition,
    content: Content,
    key: Editable,
    value: Editable,
    headers: String,
    warning: Markup,
}

impl Draft {
    /// The record of the request, or with the field `return` the one for which that dead letter stands.
    pub async fn read(visit: &Visit<'_>) -> PageResult<Self> {
        visit.check_may_act()?;
        let _permit = visit.site.readers.acquire().await;
        let (at, stored) = record::stored(visit).await?;
        let (to, content, warning) = if visit.params.has("return") {
            let it = Resolver::new(visit).resolve(&at.topic, stored).await;
            let it = it.map_err(|why| PageError {
                remedy: remedy(visit, &why),
                ..PageError::invalid(format!("this record cannot be returned: {why}"))
            })?;
            (it.to, it.content, html! { @if it.has_lost_headers { (notice(Tone::Warning, LOST_HEADERS)) } })
        } else {
            (at, stored.content, produce::uncommitted(stored.outcome))
        };
        let decoder = RecordDecoder::automatic(visit, &to.topic)?;
        let (key, value) = content
            .as_record(async |record| {
                decoder.prepare(record).await;
                let part = |part| Editable::new(visit, &decoder, (&to.topic, record), part);
                (part(RecordPart::Key).await, part(RecordPart::Value).await)
            })
            .await;
        Ok(Self { headers: header_lines::print(&content.headers), to, content, key, value, warning })
    }

    pub(in crate::actions) fn form(&self, params: &Params) -> ActionForm {
        let fields = html! {
            @for name in ["topic", "partition", "offset", "return", "newer"] { (hidden(name, params.text(name))) }
            (hidden("shown", params.given("shown").unwrap_or(&self.fingerprint())))
            (area(params, &format!("Key ({})", self.key.label), "key", &self.key.text, FORM_BYTES / 16))
            (area(params, &format!("Value ({})", self.value.label), "value", &self.value.text, FORM_BYTES / 4 * 3))
            (area(params, "Headers, one a line", "headers", &self.headers, FORM_BYTES / 8))
            div.row {
                (select(params, "Write the value", "value_schema", &ENCODINGS))
                (input(params, "Partition", "to", "that of the key"))
            }
            (checkbox(params, "Tombstone: send it without the value", "tombstone"))
        };
        ActionForm { title: format!("Edit and send to {}", self.to.topic), fields, at_once: None }
    }

    pub(in crate::actions) async fn propose<'a>(
        self,
        visit: &'a Visit<'_>,
    ) -> PageResult<ProposedAction<'a>> {
        let (content, old, topic) = (self.edited(visit).await?, self.content, self.to.topic);
        let given = visit.params.number("to")?.or((content.key == old.key).then_some(self.to.partition));
        let placement = place(visit, &topic, given, &content).await?;
        let parts = [
            ("key", content.key != old.key),
            ("value", content.value != old.value),
            ("headers", content.headers != old.headers),
        ];
        let changed = Vec::from_iter(parts.iter().filter(|it| it.1).map(|it| it.0)).join(", ");
        let effect = html! {
            (self.warning)
            p {
                "This record will be written to " b { (topic) @if let Some(it) = given { "-" (it) } } " with the present time." (placement.reason)
                @if changed.is_empty() { " Nothing is changed." } @else { " Changed: " b { (changed) } "." }
            }
            div { (view::unsent(visit, &topic, &content, SHOWN_BYTES).await?) }
        };
        Ok(ProposedAction {
            effect,
            command: command(visit, &topic, &placement.partitions, &content).unwrap_or_default(),
            next: url("topic", &[("topic", &topic)]),
            run: Box::pin(async move { send(visit, &topic, &placement.partitions, &content, None).await }),
        })
    }

    async fn edited(&self, visit: &Visit<'_>) -> PageResult<Content> {
        let (params, mut content) = (visit.params, self.content.clone());
        if params.text("shown") != self.fingerprint() {
            return Err(PageError::invalid(
                "the record, or the registry's answer, is not the one that the form has shown; open the record again",
            ));
        }
        let changed = |name, shown: &str| params.sent(name).filter(|it| *it != shown);
        if let Some(text) = changed("headers", &self.headers) {
            content.headers = header_lines::read(text, &content.headers).map_err(PageError::invalid)?;
        }
        for (part, editable, bytes) in [
            (RecordPart::Key, &self.key, &mut content.key),
            (RecordPart::Value, &self.value, &mut content.value),
        ] {
            let is_recoded = part == RecordPart::Value && params.has("value_schema");
            let text = changed(part.name(), &editable.text)
                .or((is_recoded && bytes.is_some()).then_some(&editable.text));
            *bytes = match (part, text) {
                (RecordPart::Value, _) if params.has("tombstone") => None,
                (RecordPart::Key, Some("")) => None,
                (_, None) => continue,
                _ if is_recoded || bytes.is_none() => {
                    content.headers.retain(|it| it.0 != part.header().as_bytes());
                    produce::encode(visit, &self.to.topic, part, text).await?.bytes
                }
                (_, Some(text)) => Some(
                    editable
                        .bytes_of(text)
                        .map_err(|why| PageError::invalid(format!("{}: {why}", part.name())))?,
                ),
            };
        }
        Ok(content)
    }

    /// An untouched field would look edited if the record were now shown in another way.
    fn fingerprint(&self) -> String {
        BuildHasherDefault::<DefaultHasher>::new()
            .hash_one([&self.key.text, &self.value.text, &self.headers])
            .to_string()
    }
}

/// A field for a text that takes at most `limit` bytes of the form.
fn area(params: &Params, label: &str, name: &str, shown: &str, limit: usize) -> Markup {
    let encoded = || {
        form_urlencoded::byte_serialize(shown.replace('\n', "\r\n").as_bytes()).map(str::len).sum::<usize>()
    };
    let text = params.sent(name).unwrap_or(shown);
    html! {
        @if shown.len() > limit || encoded() > limit {
            (notice(Tone::Plain, &format!("{name}: too large to edit here, and sent unchanged")))
        } @else {
            @let rows = (text.lines().count() + text.len() / 100 + 1).min(24);
            label { (label) textarea name=(name) rows=(rows) spellcheck="false" { "\n" (text) } }
        }
    }
}

fn command(visit: &Visit<'_>, topic: &str, partitions: &[i32], content: &Content) -> Option<String> {
    if content.bytes() > SHOWN_BYTES || partitions.len() > 1 {
        return None;
    }
    let with = |mut object: serde_json::Value, name: &str, bytes: &Option<Vec<u8>>| {
        match bytes.as_deref().map(|it| str::from_utf8(it).or(Err(it))) {
            Some(Ok(text)) => object[name] = text.into(),
            Some(Err(bytes)) => object[format!("{name}_base64")] = BASE64_STANDARD.encode(bytes).into(),
            None => {}
        }
        object
    };
    let headers = content
        .headers
        .iter()
        .map(|(name, value)| Some(with(json!({ "key": str::from_utf8(name).ok()? }), "value", value)));
    let line = json!({ "partition": partitions.first(), "headers": headers.collect::<Option<Vec<_>>>()? });
    let line = with(with(line, "key", &content.key), "value", &content.value).to_string();
    Some(format!("printf '%s\\n' {} | {}", quoted(&line), visit.command("produce -f json", &[topic])))
}
