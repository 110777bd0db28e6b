//! Where a stream begins and ends.

use milena_admin::group_offsets;
use milena_admin::offset_spec::OffsetSpec;
use milena_client::OffsetSpec::{Earliest, Latest, Timestamp};
use milena_client::{Client, Error, Target};
use milena_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_wire::{ErrorCode, Uuid};

use super::checked;
use crate::cursor::{Cursor, Offsets};
use crate::problem::{Answer, Problem};
use crate::request::Request;

/// The last version of Fetch that names topics by name.
const FETCH_BY_NAME: i16 = 12;

pub(super) struct Range {
    pub topic_id: Uuid,
    pub cursor: Cursor,
    /// `None` if the stream follows the topic.
    pub ends: Option<Offsets>,
    /// How many more records are wanted.
    pub left: u64,
    /// Whether partitions that are added later are read too.
    pub grows: bool,
}

/// What the chosen partitions have now.
struct Bounds<'a> {
    client: &'a Client,
    topic: &'a str,
    partitions: Vec<i32>,
    starts: Offsets,
    ends: Offsets,
}

impl Range {
    pub async fn of(client: &Client, request: &Request, topic: &str) -> Answer<Self> {
        let chosen = request
            .all("partition")
            .flat_map(|it| it.split(|byte| *byte == b','))
            .map(|it| str::from_utf8(it).ok()?.parse().ok());
        let chosen = chosen
            .collect::<Option<Vec<i32>>>()
            .ok_or_else(|| Problem::new(400, "write partition=0 or partition=0,2"))?;
        let count = check_partitions(client, topic, chosen.iter().copied()).await?;
        let topic_id = client.topic(topic, false).await?.id;
        let partitions = Vec::from_iter((0..count).filter(|it| chosen.is_empty() || chosen.contains(it)));
        let (starts, ends) = (
            client.offsets(topic, &partitions, Earliest, true).await?,
            client.offsets(topic, &partitions, Latest, true).await?,
        );
        let bounds = Bounds { client, topic, partitions, starts, ends };
        let follows = request.parameter("follow")?.unwrap_or(true);
        let ends = match request.parameter::<String>("until")? {
            Some(until) => Some(bounds.at(&until).await?),
            None => (!follows).then(|| bounds.ends.clone()),
        };
        let cursor = bounds.first(request, topic_id, ends.is_some()).await?;
        Ok(Self {
            topic_id,
            cursor,
            left: request.parameter("limit")?.unwrap_or(u64::MAX),
            grows: chosen.is_empty() && ends.is_none(),
            ends,
        })
    }

    pub fn is_done(&self) -> bool {
        self.left == 0 || self.cursor.next.iter().all(|(index, next)| *next >= self.end(*index))
    }

    pub fn end(&self, partition: i32) -> i64 {
        self.ends.as_ref().map_or(i64::MAX, |it| it[&partition])
    }

    /// Offsets need only Describe. Any broker checks the permission of a fetch before it looks for the partition.
    pub async fn check_readable(&self, client: &Client) -> Answer<()> {
        let (topic, partitions) =
            (&self.cursor.topic, vec![FetchPartition { partition: i32::MAX, ..Default::default() }]);
        let request = FetchRequest {
            topics: vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let (answer, denied) = (
            client.send_retrying(Target::Any, request, FETCH_BY_NAME, |_| 0).await?,
            ErrorCode::TopicAuthorizationFailed.code(),
        );
        match answer.responses.iter().flat_map(|it| &it.partitions).any(|it| it.error_code == denied) {
            true => Err(Error::refused(format!("read {topic}"), denied, None).into()),
            false => Ok(()),
        }
    }
}

impl Bounds<'_> {
    /// A cursor comes before the offsets of a group, and these before any other value of `from`.
    async fn first(&self, request: &Request, topic_id: Uuid, has_end: bool) -> Answer<Cursor> {
        let (group, last_event) = (request.parameter::<String>("group")?, request.header("last-event-id"));
        let from =
            if last_event.is_empty() { request.parameter("from")? } else { Some(last_event.to_owned()) };
        let from = from.as_deref().unwrap_or(if has_end || group.is_some() { "start" } else { "end" });
        let (topic, next) = (self.topic.to_owned(), self.at(from).await?);
        let mut cursor = Cursor { topic, next, ..from.parse().unwrap_or_default() };
        if request.parameter("checked")?.unwrap_or(false) {
            cursor.topic_id = Some(topic_id);
        }
        if let Some(group) = group.filter(|_| !from.contains('~')) {
            for (it, committed) in group_offsets::committed(self.client, &group)
                .await?
                .iter()
                .filter(|it| it.0.topic == self.topic)
            {
                cursor.next.entry(it.partition).and_modify(|next| *next = committed.offset);
                cursor.epochs.extend(committed.leader_epoch.map(|epoch| (it.partition, epoch)));
            }
        }
        cursor
            .epochs
            .retain(|index, _| cursor.topic_id.is_some() && cursor.next.get(index) > self.starts.get(index));
        checked::check_epochs(self.client, &mut cursor, !from.contains('~')).await?;
        let written = self.client.offsets(self.topic, &self.partitions, Latest, false).await?;
        match cursor
            .next
            .iter()
            .find(|(index, offset)| !(self.starts[index]..=written[index]).contains(offset))
        {
            Some((index, offset)) => Err(Problem::new(
                410,
                format!(
                    "partition {index} has the offsets from {} to {}, so the stream cannot go on at {offset}; the first records are at the cursor {}",
                    self.starts[index],
                    written[index],
                    Cursor {
                        topic: self.topic.to_owned(),
                        next: self.starts.clone(),
                        topic_id: cursor.topic_id,
                        ..Cursor::default()
                    }
                ),
            )),
            None if cursor.topic_id.is_none() => Ok(cursor),
            None => checked::add_epochs(self.client, &mut cursor, &self.starts).await.map(|()| cursor),
        }
    }

    async fn at(&self, text: &str) -> Answer<Offsets> {
        if text.contains('~') {
            let cursor = text.parse::<Cursor>().and_then(|it| {
                if it.topic == self.topic { Ok(it) } else { Err("the cursor is of another topic") }
            });
            let cursor = cursor.map_err(|it| Problem::new(400, it))?;
            checked::check_topic(self.client, &cursor).await?;
            // A partition that it lacks was added later.
            return Ok(self
                .partitions
                .iter()
                .map(|index| (*index, *cursor.next.get(index).unwrap_or(&0)))
                .collect());
        }
        Ok(match text.parse::<OffsetSpec>().map_err(|it| Problem::new(400, it))? {
            OffsetSpec::Timestamp(time) => {
                self.client.offsets(self.topic, &self.partitions, Timestamp(time.max(0)), true).await?
            }
            spec => self
                .starts
                .iter()
                .filter_map(|(index, start)| {
                    Some((*index, spec.resolve(*start, self.ends[index].max(*start))?))
                })
                .collect(),
        })
    }
}

/// Returns how many partitions the topic has.
pub(crate) async fn check_partitions(
    client: &Client,
    topic: &str,
    mut wanted: impl Iterator<Item = i32>,
) -> Answer<i32> {
    client.forget_topic(topic);
    let count = client.topic(topic, false).await?.partitions.len() as i32;
    let missing = wanted.find(|it| !(0..count).contains(it));
    missing.map_or(Ok(count), |partition| {
        Err(Error::NoSuchPartition { topic: topic.to_owned(), partition, count }.into())
    })
}
