//! Produces by version 3: the body has one record after the other, and so has the answer.

use jiff::Timestamp;
use milena_admin::record::NewRecord;
use milena_http::api::response;
use milena_registry_client::{Choice, Codec, Format, RecordPart};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value, json};

use super::embedded::Embedded;
use super::v2::{Header, choice, headers};
use crate::problem::{Answer, JSON, Problem};
use crate::request::Request;
use crate::sessions::Session;
use crate::writing::{Records, status};

/// Most records of a request. Each has a long answer.
const MOST_RECORDS: usize = 10_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Produce<'a> {
    partition_id: Option<i32>,
    headers: Option<Vec<Header>>,
    timestamp: Option<String>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    value: Option<Data<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data<'a> {
    r#type: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<&'a RawValue>,
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

pub(crate) async fn produce_v3(
    session: &mut Session,
    request: &Request,
    cluster: &str,
    topic: &str,
) -> Answer {
    super::topics::check_cluster(&session.client, cluster)?;
    let texts = Deserializer::from_str(request.text()?).into_iter::<&RawValue>().take(MOST_RECORDS + 1);
    let texts: Vec<_> =
        texts.collect::<Result<_, _>>().map_err(|it| Problem::new(400, it).at("nothing is written"))?;
    if !(1..=MOST_RECORDS).contains(&texts.len()) {
        return Err(Problem::new(422, "the body must have from 1 to 10,000 records"));
    }
    let (mut records, mut answers) = (Records::default(), Vec::new());
    for text in texts {
        let mut answer = json!({ "error_code": 200, "cluster_id": cluster, "topic_name": topic });
        answers.push(match read(&mut session.codec, topic, text, &mut answer).await {
            Ok(record) => records.push(record).await.map(|()| Ok(answer))?,
            Err(problem) => {
                Err(if problem.status() == 422 { Problem { code: 400, ..problem } } else { problem })
            }
        });
    }
    for (answer, result) in
        answers.iter_mut().filter(|it| it.is_ok()).zip(session.write(topic, &records.all).await?)
    {
        match (result, &mut *answer) {
            (Ok(it), Ok(answer)) => {
                (answer["partition_id"], answer["offset"]) = (it.partition.into(), it.offset.into())
            }
            (result, _) => *answer = result.map(|_| Value::Null),
        }
    }
    let (status, lines) = (
        status(&answers),
        answers.into_iter().map(|it| format!("{}\r\n", it.unwrap_or_else(|it| it.to_json()))),
    );
    Ok(response(status, JSON, String::from_iter(lines)))
}

/// Reads a record, and describes it in `answer`.
async fn read(codec: &mut Codec, topic: &str, text: &RawValue, answer: &mut Value) -> Answer<NewRecord> {
    let produce: Produce<'_> = serde_json::from_str(text.get()).map_err(|it| Problem::new(400, it))?;
    let time = produce
        .timestamp
        .map_or(Ok(Timestamp::now()), |it| it.parse())
        .map_err(|it| Problem::new(400, it))?;
    if time < Timestamp::UNIX_EPOCH {
        return Err(Problem::new(400, "a timestamp cannot be before 1970"));
    }
    answer["timestamp"] = format!("{time:.3}").into();
    let (partition, timestamp) = (produce.partition_id, Some(time.as_millisecond()));
    let mut record =
        NewRecord { partition, timestamp, headers: headers(produce.headers)?, ..NewRecord::default() };
    for (part, data, bytes) in [
        (RecordPart::Key, produce.key, &mut record.key),
        (RecordPart::Value, produce.value, &mut record.value),
    ] {
        if let Some(data) = data.filter(|it| it.data.is_some() || it.r#type.is_some()) {
            (*bytes, answer[part.name()]) = data.encode(codec, topic, part).await?;
        }
    }
    Ok(record)
}

impl Data<'_> {
    /// The bytes, and what the answer says of them. Without a type the schema decides.
    async fn encode(
        self,
        codec: &mut Codec,
        topic: &str,
        part: RecordPart,
    ) -> Answer<(Option<Vec<u8>>, Value)> {
        let format = self.r#type.as_deref().map_or(Ok(Embedded::Schema(Format::Avro)), Embedded::named)?;
        if self.subject.is_none()
            && self.schema_id.is_none()
            && self.subject_name_strategy.is_some_and(|it| it != "TOPIC_NAME")
        {
            return Err(Problem::new(400, "with this subject_name_strategy, give subject or schema_id"));
        }
        if !matches!(format, Embedded::Schema(_))
            && (self.schema_id.is_some() || self.schema_version.is_some() || self.schema.is_some())
        {
            return Err(Problem::new(
                400,
                format!("the type {} has no schema; leave out the type, or use JSONSCHEMA", format.name()),
            ));
        }
        let choice = match choice(self.schema_id)? {
            Choice::None => self.schema_version.map_or(Choice::Latest, Choice::Version),
            choice => choice,
        };
        let subject = self.subject.unwrap_or_else(|| part.subject(topic));
        let encoder = format.encoder(codec, subject.clone(), choice, self.schema.as_deref()).await?;
        let bytes = format.bytes(self.data, encoder.as_deref(), part)?;
        let size = bytes.as_ref().map_or(0, Vec::len);
        Ok((
            bytes,
            match encoder {
                Some(it) => {
                    json!({ "type": Embedded::Schema(it.format).name(), "subject": subject, "schema_id": it.id, "schema_version": it.version, "size": size })
                }
                None => json!({ "type": format.name(), "size": size }),
            },
        ))
    }
}
