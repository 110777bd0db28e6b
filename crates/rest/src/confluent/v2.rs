//! Produces by version 2.

use milena_admin::record::{NewHeader, NewRecord};
use milena_http::api::response;
use milena_registry_client::Choice;
use milena_registry_client::RecordPart::{Key, Value};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::V2;
use super::embedded::{Embedded, from_base64};
use crate::Dialect;
use crate::problem::{Answer, JSON, Problem};
use crate::request::Request;
use crate::sessions::Session;
use crate::writing::{Records, status};

#[derive(Deserialize)]
struct Produce<'a> {
    #[serde(borrow)]
    records: Vec<&'a RawValue>,
    key_schema: Option<String>,
    key_schema_id: Option<&'a RawValue>,
    value_schema: Option<String>,
    value_schema_id: Option<&'a RawValue>,
}

/// A value that stands in the place of its record must not become a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    value: Option<&'a RawValue>,
    partition: Option<i32>,
    headers: Option<Vec<Header>>,
}

#[derive(Deserialize)]
pub(super) struct Header {
    #[serde(alias = "key")]
    name: String,
    /// In base64.
    value: Option<String>,
}

pub(crate) async fn produce_v2(
    session: &mut Session,
    request: &Request,
    topic: &str,
    partition: Option<&str>,
) -> Answer {
    let kind = request.media_type();
    let is_general = [V2, ""].contains(&&*kind) || (kind == JSON && request.dialect() == Dialect::Karapace);
    let format = Embedded::in_header(&kind).next().or(is_general.then_some(Embedded::Binary));
    let format = format.ok_or_else(|| {
        Problem::new(
            415,
            format!(
                "send a Content-Type such as {}, or use /topics/{topic}/records; clients of Karapace need milena.rest.dialect=karapace",
                Embedded::Json.media_type()
            ),
        )
    })?;
    let (produce, mut records) = (request.json::<Produce<'_>>()?, Records::default());
    let partition = partition.map(str::parse).transpose().map_err(|_| Problem::no_route())?;
    if produce.records.is_empty() {
        return Err(Problem::new(422, "the request has no records"));
    }
    let keys = format
        .encoder(
            &mut session.codec,
            Key.subject(topic),
            choice(produce.key_schema_id)?,
            produce.key_schema.as_deref(),
        )
        .await?;
    let values = format
        .encoder(
            &mut session.codec,
            Value.subject(topic),
            choice(produce.value_schema_id)?,
            produce.value_schema.as_deref(),
        )
        .await?;
    let read = |text: &RawValue| -> Answer<_> {
        let it: Record<'_> = serde_json::from_str(text.get()).map_err(|it| Problem::new(422, it))?;
        let (key, value) =
            (format.bytes(it.key, keys.as_deref(), Key)?, format.bytes(it.value, values.as_deref(), Value)?);
        Ok(NewRecord {
            key,
            value,
            partition: partition.or(it.partition),
            headers: headers(it.headers)?,
            ..NewRecord::default()
        })
    };
    for (index, text) in produce.records.into_iter().enumerate() {
        records.push(read(text).map_err(|it| it.at(format!("nothing is written; record {index}")))?).await?;
    }
    let results = session.write(topic, &records.all).await?;
    let mut answer = results.iter().find_map(|it| it.as_ref().err()).map_or(json!({}), Problem::to_json);
    answer["offsets"] = results
        .iter()
        .map(|result| match result {
            Ok(it) => {
                json!({ "partition": it.partition, "offset": it.offset, "error_code": null, "error": null })
            }
            Err(it) => {
                json!({ "partition": null, "offset": null, "error_code": it.code, "error": it.message })
            }
        })
        .collect();
    answer["key_schema_id"] = keys.map(|it| it.id).into();
    answer["value_schema_id"] = values.map(|it| it.id).into();
    Ok(response(status(&results), V2, answer.to_string()))
}

pub(super) fn headers(given: Option<Vec<Header>>) -> Answer<Vec<NewHeader>> {
    let header = |it: Header| {
        Ok((it.name, it.value.as_deref().map(from_base64).transpose().map_err(|it| it.at("a header"))?))
    };
    given.into_iter().flatten().map(header).collect()
}

/// Scripts put an id in quotes.
pub(super) fn choice(id: Option<&RawValue>) -> Answer<Choice> {
    id.map_or(Ok(Choice::None), |it| it.get().trim_matches('"').parse().map_err(|why| Problem::new(422, why)))
}
