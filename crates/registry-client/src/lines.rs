//! Records as lines of JSON, with schemas. A decoded `value` is JSON itself, beside `value_schema_id`; keys likewise.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use milena_admin::record::{Consumed, NewRecord, json};
use milena_registry::entry::to_json;
use milena_schema_formats::{RecordPart, Unions};
use serde_json::value::RawValue;

use crate::{Choice, Codec, Decoded, RegistryError};

const PARTS: [RecordPart; 2] = [RecordPart::Key, RecordPart::Value];

/// How a key or value is encoded.
#[derive(Debug, Clone)]
pub struct Encoding {
    /// With which schema.
    pub choice: Choice,
    /// The name of a Protobuf message other than the first.
    pub message: Option<String>,
}

/// How the key and the value of a record are encoded.
#[derive(Debug, Clone)]
pub struct Encodings {
    parts: [Encoding; 2],
    /// Whether the bytes are the content of a JSON string, and no JSON themselves.
    are_strings: [bool; 2],
}

impl From<[Encoding; 2]> for Encodings {
    fn from(parts: [Encoding; 2]) -> Self {
        Self { parts, are_strings: [false; 2] }
    }
}

/// Reads a line, with the encodings of its key and value. `None` for a line that has only the cursor of a stream.
pub fn parse(line: &str, mut encodings: [Encoding; 2]) -> Result<Option<(NewRecord, Encodings)>, String> {
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(line).map_err(|it| it.to_string())?;
    if fields.remove("cursor").is_some() && fields.is_empty() {
        return Ok(None);
    }
    let mut values = [None, None];
    for ((part, encoding), value) in
        PARTS.map(RecordPart::name).into_iter().zip(&mut encodings).zip(&mut values)
    {
        let mut take =
            |suffix| fields.remove(&format!("{part}{suffix}")).map(RawValue::get).filter(|it| *it != "null");
        let (id, message, _) = (take("_schema_id"), take("_message"), take("_schema_error"));
        encoding.message = message.map(|it| it.trim_matches('"').to_owned()).or(encoding.message.take());
        if fields.get(&format!("{part}_base64")).is_some_and(|it| it.get() != "null") {
            encoding.choice = Choice::None;
        } else if fields.get(part).is_some_and(|it| id.is_some() || !it.get().starts_with(['"', 'n'])) {
            *value = fields.remove(part).map(|it| it.get().as_bytes().to_vec());
            if let (Some(id), Choice::None | Choice::IfAny) = (id, encoding.choice) {
                encoding.choice = id.parse()?;
            }
        }
    }
    let (record, [key, value]) = (json::from_line(&to_json(&fields))?, values);
    let encodings =
        Encodings { parts: encodings, are_strings: [record.key.is_some(), record.value.is_some()] };
    Ok(Some((NewRecord { key: key.or(record.key), value: value.or(record.value), ..record }, encodings)))
}

impl Codec {
    /// Encodes the key and the value of a record.
    pub fn encode<'a>(
        &'a mut self,
        topic: &'a str,
        record: &'a mut NewRecord,
        encodings: &'a [Encoding; 2],
    ) -> LocalBoxFuture<'a, Result<(), RegistryError>> {
        Box::pin(async move { self.encode_with(topic, record, &encodings.clone().into()).await })
    }

    /// As [`Self::encode`], for what [`parse`] has read.
    pub fn encode_with<'a>(
        &'a mut self,
        topic: &'a str,
        record: &'a mut NewRecord,
        encodings: &'a Encodings,
    ) -> LocalBoxFuture<'a, Result<(), RegistryError>> {
        Box::pin(async move {
            for (at, bytes) in [&mut record.key, &mut record.value].into_iter().enumerate() {
                let (part, how) = (PARTS[at], &encodings.parts[at]);
                if let Some(bytes) = bytes.as_mut().filter(|_| how.choice != Choice::None)
                    && let Some(encoder) = self.encoder(part.subject(topic), how.choice).await?
                {
                    *bytes = match encodings.are_strings[at] {
                        true => encoder.encode_string(bytes, how.message.as_deref(), part)?,
                        false => encoder.encode(bytes, how.message.as_deref(), part, Unions::Plain)?,
                    };
                    // Deserializers would take the header's word that the bytes have no id.
                    record.headers.retain(|it| it.0 != part.header());
                }
            }
            Ok(())
        })
    }

    /// A record as a line. What cannot be decoded keeps its bytes, with the reason in `value_schema_error`.
    pub fn line<'a>(
        &'a mut self,
        consumed: &'a Consumed<'a>,
    ) -> LocalBoxFuture<'a, Result<String, RegistryError>> {
        Box::pin(async move {
            let (mut plain, mut more) = (*consumed, String::new());
            for (part, bytes) in PARTS.into_iter().zip([&mut plain.record.key, &mut plain.record.value]) {
                let name = part.name();
                match self.decode((consumed.topic, &consumed.record), part, Unions::Plain).await? {
                    Some(Ok(Decoded { id, message, json })) => {
                        more += &format!(r#","{name}":{json},"{name}_schema_id":{id}"#);
                        more.extend(message.map(|it| format!(r#","{name}_message":{}"#, to_json(&it))));
                        *bytes = None;
                    }
                    Some(Err(why)) => more += &format!(r#","{name}_schema_error":{}"#, to_json(&why)),
                    None => {}
                }
            }
            let mut line = json::to_line(&plain);
            line.insert_str(line.len() - 1, &more);
            Ok(line)
        })
    }
}
