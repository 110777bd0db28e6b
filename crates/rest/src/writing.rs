//! `POST /topics/TOPIC/records`: the body is a value, or has a record on each line.

use milena_admin::record::NewRecord;
use milena_client::Delivered;
use milena_http::api::response;
use milena_registry_client::Choice;
use milena_registry_client::lines::{self, Encoding};

use crate::problem::{Answer, JSON, LINES, Problem};
use crate::request::{BODY_BYTES, Request};
use crate::sessions::Session;

/// Most records of a request.
pub(crate) const MOST_RECORDS: usize = 100_000;

/// The records of a request. Defaults of schemas and the parameters can make them far larger than its body.
#[derive(Default)]
pub(crate) struct Records {
    pub all: Vec<NewRecord>,
    bytes: usize,
}

impl Records {
    pub async fn push(&mut self, record: NewRecord) -> Answer<()> {
        let values = [&record.key, &record.value].into_iter().chain(record.headers.iter().map(|it| &it.1));
        self.bytes += values
            .flatten()
            .map(Vec::len)
            .chain(record.headers.iter().map(|it| it.0.len() + size_of_val(it)))
            .sum::<usize>();
        self.all.push(record);
        tokio::task::consume_budget().await;
        match self.bytes <= 4 * BODY_BYTES && self.all.len() <= MOST_RECORDS {
            true => Ok(()),
            false => Err(Problem::new(413, "a request may have 100,000 records, of 32 MiB together")),
        }
    }
}

pub(crate) async fn post(session: &mut Session, request: &Request, topic: &str) -> Answer {
    request.allow_only(&["key", "partition", "header", "schema", "key_schema", "message"])?;
    let (kind, common, mut records) = (request.media_type(), common(request)?, Records::default());
    let usual = if kind == "application/octet-stream" { Choice::None } else { Choice::IfAny };
    let encodings = [
        Encoding { choice: request.parameter("key_schema")?.unwrap_or(usual), message: None },
        Encoding {
            choice: request.parameter("schema")?.unwrap_or(usual),
            message: request.parameter("message")?,
        },
    ];
    if ![LINES, "application/ndjson", "application/jsonl"].contains(&&*kind) {
        let mut record = NewRecord { value: Some(request.body.to_vec()), ..common };
        session.codec.encode(topic, &mut record, &encodings).await?;
        return Ok(answer(JSON, &session.write(topic, &[record]).await?));
    }
    for (number, line) in (1..).zip(request.text()?.lines()).filter(|(_, it)| !it.trim().is_empty()) {
        let refused = |it: Problem| it.at(format!("nothing is written; line {number}"));
        let read = lines::parse(line, encodings.clone()).map_err(|it| refused(Problem::new(400, it)))?;
        let Some((mut record, encodings)) = read else { continue };
        (record.key, record.partition) =
            (record.key.or_else(|| common.key.clone()), common.partition.or(record.partition));
        record.headers.extend_from_slice(&common.headers);
        session.codec.encode_with(topic, &mut record, &encodings).await.map_err(|it| refused(it.into()))?;
        records.push(record).await?;
    }
    Ok(answer(LINES, &session.write(topic, &records.all).await?))
}

/// 200 only if all records are written.
pub(crate) fn status<T>(results: &[Answer<T>]) -> u16 {
    results.iter().filter_map(|it| it.as_ref().err()).map(Problem::status).fold(200, u16::max)
}

/// What the parameters say of every record.
fn common(request: &Request) -> Answer<NewRecord> {
    let header = |text: &[u8]| {
        let at = text
            .iter()
            .position(|it| *it == b':')
            .ok_or_else(|| Problem::new(400, "write header=NAME:VALUE"))?;
        Ok((String::from_utf8_lossy(&text[..at]).into_owned(), Some(text[at + 1..].to_vec())))
    };
    let (key, headers) = (
        request.all("key").next().map(<[u8]>::to_vec),
        request.all("header").map(header).collect::<Answer<_>>()?,
    );
    Ok(NewRecord { key, partition: request.parameter("partition")?, headers, ..NewRecord::default() })
}

fn answer(kind: &'static str, results: &[Answer<Delivered>]) -> milena_http::HttpResponse {
    let lines = results.iter().map(|result| match result {
        Ok(Delivered { partition, offset, .. }) => {
            format!("{{\"partition\":{partition},\"offset\":{offset}}}\n")
        }
        Err(problem) => format!("{}\n", problem.to_json()),
    });
    response(status(results), kind, String::from_iter(lines))
}
