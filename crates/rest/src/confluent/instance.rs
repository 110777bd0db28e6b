//! One consumer of version 2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::body::Bytes;
use milena_admin::group_offsets::{self, Committed};
use milena_client::{Consumer, Error, Fetched, GroupOptions, OffsetReset, OffsetSpec, TopicPartition};
use milena_http::api::response;
use milena_records::Record;
use milena_registry_client::RecordPart;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use super::embedded::Embedded;
use crate::Dialect;
use crate::problem::{Answer, Problem};
use crate::reading::consumer_options;
use crate::reading::memory::{ReaderMemory, SMALL_BYTES};
use crate::request::{BODY_BYTES, Request};
use crate::sessions::Session;

/// Longest wait for records.
const LONGEST_WAIT_MS: u64 = 60_000;
/// How long an answer that has records waits for those of other brokers.
const GATHERING: Duration = Duration::from_millis(20);
/// How often a member looks for new topics and partitions.
const MATCHING: Duration = Duration::from_secs(3);

type Offsets = BTreeMap<TopicPartition, i64>;

pub(super) struct Instance {
    pub used_at: Instant,
    session: Session,
    group: String,
    format: Embedded,
    dialect: Dialect,
    reset: OffsetReset,
    commits_by_itself: bool,
    wait_ms: u64,
    subscribed: Vec<String>,
    consumer: Option<Consumer>,
    /// The first records that the consumer has passed and no answer has had. A caller may leave at any moment.
    unsent: Offsets,
    /// Whether a rebalance would forget positions that the caller is yet to read from or to commit.
    is_busy: bool,
}

struct Body {
    text: String,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Body {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Instance {
    pub fn new(mut session: Session, group: &str, settings: &Value, dialect: Dialect) -> Answer<Self> {
        session.codec.keeps_field_names = dialect == Dialect::Karapace;
        let text = |name: &str, default: &str| match &settings[name] {
            Value::Null => default.to_owned(),
            given => given.to_string().trim_matches('"').to_lowercase(),
        };
        let invalid = |why: &str| Problem::new(42204, format!("Invalid consumer configuration: {why}"));
        let reset = match &*text("auto.offset.reset", "latest") {
            "earliest" | "smallest" => OffsetReset::Earliest,
            "latest" | "largest" => OffsetReset::Latest,
            "none" => OffsetReset::None,
            _ => return Err(invalid("auto.offset.reset must be earliest, latest or none")),
        };
        let commits = text("auto.commit.enable", &text("enable.auto.commit", "true"));
        Ok(Self {
            used_at: Instant::now(),
            session,
            group: group.to_owned(),
            dialect,
            format: Embedded::named(&text("format", "binary"))?,
            reset,
            commits_by_itself: commits
                .parse()
                .map_err(|_| invalid("auto.commit.enable must be true or false"))?,
            wait_ms: text("consumer.request.timeout.ms", "1000")
                .parse()
                .map_err(|_| invalid("consumer.request.timeout.ms must be a number"))?,
            subscribed: Vec::new(),
            consumer: None,
            unsent: Offsets::new(),
            is_busy: false,
        })
    }

    pub fn topics(&self) -> Vec<String> {
        let mut topics = Vec::from_iter(
            self.consumer
                .iter()
                .filter(|it| it.generation().is_some())
                .flat_map(Consumer::assignment)
                .map(|it| it.0),
        );
        topics.dedup();
        if self.subscribed.is_empty() { topics } else { self.subscribed.clone() }
    }

    pub fn assignments(&self) -> Value {
        self.consumer
            .iter()
            .flat_map(Consumer::assignment)
            .map(|it| json!({ "topic": it.0, "partition": it.1 }))
            .collect()
    }

    pub async fn subscribe(&mut self, body: &Value) -> Answer<()> {
        let (client, options, usual) =
            (&self.session.client, consumer_options(self.reset), GroupOptions::new(&self.group));
        let group =
            GroupOptions { auto_commit: usual.auto_commit.filter(|_| self.commits_by_itself), ..usual };
        let topics = Vec::from_iter(
            body["topics"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned),
        );
        let consumer = match (body["topic_pattern"].as_str(), topics.is_empty()) {
            (None, false) if topics == self.subscribed => return Ok(()),
            (None, false) => {
                Consumer::subscribe(client, options, group, topics.clone()).watching_topics(MATCHING)
            }
            (Some(pattern), true) => {
                let pattern =
                    regex::Regex::new(&format!("^(?:{pattern})$")).map_err(|it| Problem::new(422, it))?;
                Consumer::subscribe_matching(
                    client,
                    options,
                    group,
                    Box::new(move |it| !it.is_internal && pattern.is_match(&it.name)),
                    MATCHING,
                )
            }
            _ => return Err(Problem::new(40903, "give either topics or topic_pattern")),
        };
        self.replace(consumer).await.map(|()| self.subscribed = topics)
    }

    pub async fn assign(&mut self, body: &Value) -> Answer<()> {
        let (known, mut starts) = (self.stored().await?, Vec::new());
        self.commit_assigned().await;
        for ((topic, partition), _) in listed(body, "partitions")? {
            crate::reading::check_partitions(&self.session.client, &topic, [partition].into_iter()).await?;
            let start = known
                .get(&(topic.clone(), partition))
                .map(|it| OffsetSpec::At(it.offset))
                .or(self.reset.start());
            starts.push(((topic.clone(), partition), start.ok_or(Error::NoPosition { topic, partition })?));
        }
        if self.consumer.as_ref().is_none_or(|it| it.generation().is_some()) {
            self.replace(Consumer::assign(&self.session.client, consumer_options(self.reset), [])).await?;
        }
        let consumer = self.consumer()?;
        let before = consumer.assignment();
        let added = starts.iter().map(|it| &it.0).filter(|it| before.binary_search(it).is_err());
        consumer.notice_truncation(added.filter_map(|it| Some((it.clone(), known.get(it)?.leader_epoch?))));
        consumer.reassign(starts);
        Ok(())
    }

    /// Moves partitions to one place, or each to the offset that the body has for it.
    pub async fn seek(&mut self, body: &Value, place: Option<OffsetSpec>) -> Answer<()> {
        let consumer = self.consumer()?;
        consumer.join().await?;
        for (partition, offset) in listed(body, if place.is_some() { "partitions" } else { "offsets" })? {
            consumer.seek(&partition, place.unwrap_or(OffsetSpec::At(offset)))?;
        }
        self.is_busy = true;
        Ok(())
    }

    /// The body has the last records that are done. Without any, all are done that were returned.
    pub async fn commit(&mut self, body: &Value) -> Answer<()> {
        let offsets: Offsets = match body["offsets"] {
            Value::Null if body.as_object().is_none_or(|it| it.values().all(Value::is_null)) => {
                self.consumer()?.positions()
            }
            _ => listed(body, "offsets")?
                .into_iter()
                .map(|(it, offset)| (it, offset.saturating_add(1)))
                .collect(),
        };
        if let Some(member) = self.consumer().ok().filter(|it| it.generation().is_some()) {
            if !has_joined(member) {
                member.join().await?;
            }
            return Ok(member.commit_offsets(&offsets).await.map(|()| self.is_busy = false)?);
        }
        let offsets = offsets.into_iter().map(|(partition, offset)| {
            let leader_epoch = self.consumer.as_ref().and_then(|it| it.epoch_before(&partition, offset));
            (milena_admin::TopicPartition::new(partition.0, partition.1), Committed { offset, leader_epoch })
        });
        Ok(group_offsets::commit_with_epochs(&self.session.client, &self.group, offsets.collect()).await?)
    }

    pub async fn committed(&self, body: &Value) -> Answer<Value> {
        let stored = self.stored().await?;
        let found = |it| {
            Some(
                json!({ "offset": stored.get(&it)?.offset, "topic": it.0, "partition": it.1, "metadata": "" }),
            )
        };
        Ok(listed(body, "partitions")?.into_keys().filter_map(found).collect())
    }

    /// Joins a rebalance, once a request has made it a member.
    pub async fn stay(&mut self) -> Answer<()> {
        match (self.is_busy, self.consumer()?) {
            (false, member) if has_joined(member) => Ok(member.join().await?),
            _ => Ok(()),
        }
    }

    pub async fn leave(&mut self) -> Answer<()> {
        self.commit_assigned().await;
        self.subscribed.clear();
        if let Some(consumer) = self.consumer.take() { Ok(consumer.close().await?) } else { Ok(()) }
    }

    /// The first request waits for the assignment.
    pub async fn records(&mut self, request: &Request, memory: &ReaderMemory) -> Answer {
        let (accepted, own) =
            (Vec::from_iter(Embedded::in_header(request.header("accept"))), self.format.media_type());
        if !accepted.is_empty() && !accepted.contains(&self.format) {
            return Err(Problem::new(40601, format!("the consumer has another format; accept {own}")));
        }
        let number =
            |name| Ok::<_, Problem>(request.parameter::<i64>(name)?.filter(|it| *it > 0).map(|it| it as u64));
        let wait = Duration::from_millis(number("timeout")?.unwrap_or(self.wait_ms).min(LONGEST_WAIT_MS));
        let most = number("max_bytes")?.map_or(BODY_BYTES, |it| BODY_BYTES.min(it as usize));
        self.commit_assigned().await;
        let mut batches = self.consumer()?.poll(wait).await?;
        let permit = Arc::clone(&memory.answers).try_acquire_owned().ok();
        let most = if permit.is_some() { most } else { most.min(SMALL_BYTES) };
        let (mut text, mut next) = (String::new(), Offsets::new());
        while !batches.is_empty()
            && self.add(&batches, most, &mut text, &mut next).await?
            && let Some(consumer) = &mut self.consumer
        {
            batches = consumer.poll_more(GATHERING).await.unwrap_or_default();
        }
        self.is_busy = !self.commits_by_itself && (self.is_busy || !next.is_empty());
        self.unsent.extend(next);
        let body = Body { text: format!("[{}]", text.trim_start_matches(',')), _permit: permit };
        Ok(response(200, own, Bytes::from_owner(body)))
    }

    /// Adds records to an answer, and returns whether it can take more. A record that cannot be read fails the next one.
    async fn add(
        &mut self,
        batches: &[Fetched],
        most: usize,
        text: &mut String,
        next: &mut Offsets,
    ) -> Answer<bool> {
        let place = |batch: &Fetched| (batch.topic.to_string(), batch.partition);
        for batch in batches {
            let first = batch.iter().next().map(|it| it.map_or(batch.header().base_offset, |it| it.offset));
            first.map(|it| self.unsent.entry(place(batch)).or_insert(it.0));
        }
        for (batch, record) in batches.iter().flat_map(|batch| batch.iter().map(move |it| (batch, it))) {
            let record = record?;
            match self.json(batch, &record).await {
                Ok(json) if text.is_empty() || text.len() + json.len() < most => text.extend([",", &json]),
                Err(problem) if text.is_empty() => {
                    return Err(problem.at(format!("{}-{}", batch.topic, batch.partition)));
                }
                _ => return Ok(false),
            }
            next.insert(place(batch), record.offset.0 + 1);
        }
        Ok(self.used_at.elapsed() < Duration::from_millis(self.wait_ms) + 5 * GATHERING)
    }

    async fn json(&mut self, batch: &Fetched, record: &Record<'_>) -> Answer<String> {
        let (Fetched { topic, partition, .. }, codec) = (batch, &mut self.session.codec);
        let key = self.format.json(codec, (topic, record), RecordPart::Key).await?;
        let value = self.format.json(codec, (topic, record), RecordPart::Value).await?;
        let headers = record.headers.map(
            |it| json!({ "name": it.key_text(), "value": it.value.map(|it| BASE64_STANDARD.encode(it)) }),
        );
        let headers = if headers.len() > 0 {
            format!(r#","headers":{}"#, Value::from_iter(headers))
        } else {
            String::new()
        };
        let time = match self.dialect {
            Dialect::Confluent => String::new(),
            Dialect::Karapace => format!(r#","timestamp":{}"#, record.timestamp),
        };
        Ok(format!(
            r#"{{"topic":"{topic}","key":{key},"value":{value},"partition":{partition},"offset":{}{time}{headers}}}"#,
            record.offset
        ))
    }

    /// The consumer, at the first records that its caller has not got.
    fn consumer(&mut self) -> Answer<&mut Consumer> {
        let consumer = self
            .consumer
            .as_mut()
            .ok_or_else(|| Problem::new(40903, "the consumer has neither a subscription nor assignments"))?;
        for (partition, offset) in std::mem::take(&mut self.unsent) {
            consumer.seek(&partition, OffsetSpec::At(offset))?;
        }
        Ok(consumer)
    }

    async fn replace(&mut self, mut next: Consumer) -> Answer<()> {
        next.notice_truncation([]);
        if self.consumer.as_ref().is_some_and(|it| it.generation().is_some() != next.generation().is_some()) {
            return Err(Problem::new(40903, "a consumer cannot have both a subscription and assignments"));
        }
        self.leave().await.map(|()| self.consumer = Some(next))
    }

    /// A member commits by itself. Like Java's consumer, this one goes on if an automatic commit fails.
    async fn commit_assigned(&mut self) {
        if self.consumer().is_ok_and(|it| it.generation().is_none()) && self.commits_by_itself {
            let _ = self.commit(&Value::Null).await;
        }
    }

    async fn stored(&self) -> Answer<BTreeMap<TopicPartition, Committed>> {
        let all = group_offsets::committed(&self.session.client, &self.group).await?;
        Ok(all.into_iter().map(|(it, committed)| ((it.topic, it.partition), committed)).collect())
    }
}

fn has_joined(consumer: &Consumer) -> bool {
    consumer.generation().is_some_and(|(_, id)| !id.is_empty())
}

/// The partitions in a field of the body; in `offsets` each has one.
fn listed(body: &Value, field: &str) -> Answer<Offsets> {
    let entry = |it: &Value| {
        let number = |name: &str| it[name].as_i64().or_else(|| it[name].as_str()?.parse().ok());
        let offset = if field == "offsets" { number("offset").filter(|it| *it >= -1)? } else { 0 };
        Some(((it["topic"].as_str()?.to_owned(), number("partition")?.try_into().ok()?), offset))
    };
    let entries = body[field].as_array().and_then(|all| all.iter().map(entry).collect());
    entries.ok_or_else(|| {
        Problem::new(
            422,
            format!("the body needs the list {field}, with topic and partition (and offset) in each entry"),
        )
    })
}
