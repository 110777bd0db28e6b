//! Reads and writes whole batches of one topic, which may be a deleted one. Requests name the topic by its id where they
//! can, so a later topic of its name is never taken for it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use milena_admin::check;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::offsets::at;
use milena_client::{Client, Error, Target};
use milena_records::{BatchHeader, BatchRecords, Record, batches};
use milena_reports::merge::MergeRequest;
use milena_wire::fetch::{AbortedTransaction, FetchPartition, FetchRequest, FetchTopic};
use milena_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use milena_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use milena_wire::{ErrorCode, Uuid};
use tokio::time::{Instant, sleep};

use crate::merge::Pair;
use crate::search::Search;

/// The last version of Fetch and of Produce that names topics.
const BY_NAME: i16 = 12;
const FETCH_BYTES: i32 = 1 << 20;
const INFLATED_BYTES: usize = 256 << 20;
const REPLICATION_TIMEOUT_MS: i32 = 15_000;

/// One topic.
pub(crate) struct Log {
    pub client: Client,
    pub name: String,
    pub partitions: i32,
    /// Whether reads leave out aborted records, and end at an open transaction.
    only_committed: bool,
    place: Place,
}

enum Place {
    Present(Uuid),
    /// With the leaders, once they are known.
    Deleted(Pair, RefCell<Vec<i32>>),
}

impl Log {
    /// The topic that has this name now.
    pub async fn present(client: &Client, name: &str, only_committed: bool) -> Result<Self, Error> {
        client.forget_topic(name);
        let topic = describe(client, name).await?;
        let (client, name, partitions) = (client.clone(), name.to_owned(), topic.partitions.len() as i32);
        Ok(Self { client, name, partitions, only_committed, place: Place::Present(topic.id) })
    }

    /// The deleted topic of a pair.
    pub fn deleted(pair: &Pair, partitions: i32) -> Self {
        let place = Place::Deleted(pair.clone(), RefCell::default());
        Self {
            client: pair.client.clone(),
            name: pair.name.clone(),
            partitions,
            only_committed: false,
            place,
        }
    }

    pub fn id(&self) -> String {
        match &self.place {
            Place::Present(id) => id.to_string(),
            Place::Deleted(pair, _) => pair.deleted.clone(),
        }
    }

    /// The offsets that can be read.
    pub async fn bounds(&self, partition: i32) -> Result<Range<i64>, Error> {
        self.at_leader(partition, async |leader| match &self.place {
            Place::Present(_) => Ok(self.offset(leader, partition, at::EARLIEST).await?
                ..self.offset(leader, partition, at::LATEST).await?),
            Place::Deleted(pair, _) => {
                pair.ask::<(i64, i64)>(leader, MergeRequest::Bounds(partition)).await.map(|it| it.0..it.1)
            }
        })
        .await
    }

    /// Visits the records at `offsets`. Returns the offset of the record at which `visit` has stopped, or else the end, and
    /// the number of offsets that retention has taken first.
    pub async fn scan(
        &self,
        partition: i32,
        offsets: Range<i64>,
        visit: impl FnMut(&BatchHeader, &Record<'_>) -> ControlFlow<()>,
    ) -> Outcome<(i64, i64)> {
        self.scan_matches(partition, offsets, None, visit).await
    }

    /// As [`Self::scan`], for the records that a search admits.
    pub async fn scan_matches(
        &self,
        partition: i32,
        offsets: Range<i64>,
        mut search: Option<&mut Search>,
        mut visit: impl FnMut(&BatchHeader, &Record<'_>) -> ControlFlow<()>,
    ) -> Outcome<(i64, i64)> {
        let (mut next, mut removed) = (offsets.start, 0);
        while next < offsets.end {
            let (bytes, mut aborted) =
                match self.at_leader(partition, async |it| self.fetch(it, partition, next).await).await {
                    Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                        let start = self.bounds(partition).await?.start.min(offsets.end);
                        if start <= next {
                            return Err(error.into());
                        }
                        (next, removed) = (start, removed + start - next);
                        continue;
                    }
                    fetched => fetched?,
                };
            let place = format!("{}-{partition} after offset {next}", self.name);
            let unreadable = |error: &dyn ToString| Failure::new(error.to_string()).at(&place);
            aborted.sort_by_key(|it| -it.first_offset);
            let mut aborting = BTreeSet::new();
            for batch in batches(&bytes) {
                let (header, batch) = batch.map_err(|it| unreadable(&it))?;
                header.verify_crc(&batch).map_err(|it| unreadable(&it))?;
                while let Some(begun) = aborted.pop_if(|it| it.first_offset <= header.last_offset().0) {
                    aborting.insert(begun.producer_id);
                }
                if header.is_control() {
                    aborting.remove(&header.producer_id.0);
                } else if !(header.is_transactional() && aborting.contains(&header.producer_id.0)) {
                    for record in &BatchRecords::open(&batch, INFLATED_BYTES).map_err(|it| unreadable(&it))? {
                        let record = record.map_err(|it| unreadable(&it))?;
                        let mut is_wanted = (next..offsets.end).contains(&record.offset.0);
                        if is_wanted && let Some(search) = &mut search {
                            is_wanted = search.admits((&self.name, partition), &header, &record).await?;
                        }
                        if is_wanted && visit(&header, &record).is_break() {
                            return Ok((record.offset.0, removed));
                        }
                    }
                }
                next = next.max(header.next_offset().0);
                if next >= offsets.end {
                    break;
                }
            }
        }
        Ok((offsets.end, removed))
    }

    /// Appends a batch of an idempotent producer. Returns its base offset once all in-sync replicas have it.
    pub async fn append(&self, partition: i32, batch: &Bytes) -> Result<i64, Error> {
        self.at_leader(partition, async |leader| match &self.place {
            Place::Present(id) => self.produce(leader, (*id, partition), batch).await,
            Place::Deleted(pair, _) => pair.ask_with(leader, MergeRequest::Append(partition), batch).await,
        })
        .await
    }

    /// Tries until the client's deadline.
    async fn at_leader<T>(
        &self,
        partition: i32,
        ask: impl AsyncFn(Target<'static>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (options, began) = (self.client.options(), Instant::now());
        loop {
            match async { ask(self.leader(partition).await?).await }.await {
                Err(error) if error.is_retriable() && began.elapsed() < options.deadline => {}
                answer => return answer,
            }
            match &self.place {
                Place::Present(_) => self.client.forget_topic(&self.name),
                Place::Deleted(_, leaders) => leaders.borrow_mut().clear(),
            }
            sleep(options.retry_backoff).await;
        }
    }

    async fn leader(&self, partition: i32) -> Result<Target<'static>, Error> {
        let what = || format!("find the leader of {}-{partition}", self.name);
        let leader = match &self.place {
            Place::Present(id) => {
                let topic = describe(&self.client, &self.name).await?;
                if topic.id != *id {
                    let why = "another topic has taken its name".to_owned();
                    return Err(Error::refused(what(), ErrorCode::InvalidRequest.code(), Some(why)));
                }
                topic.partition(partition).and_then(|it| it.leader)
            }
            Place::Deleted(pair, leaders) => {
                if leaders.borrow().is_empty() {
                    leaders.replace(pair.ask(Target::Any, MergeRequest::Leaders).await?);
                }
                leaders.borrow().get(partition as usize).copied().filter(|id| *id >= 0)
            }
        };
        leader
            .map(Target::Broker)
            .ok_or_else(|| Error::refused(what(), ErrorCode::LeaderNotAvailable.code(), None))
    }

    async fn offset(&self, leader: Target<'_>, partition_index: i32, timestamp: i64) -> Result<i64, Error> {
        let partitions = vec![ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp }];
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: self.only_committed.into(),
            topics: vec![ListOffsetsTopic { name: self.name.as_str().into(), partitions }],
            timeout_ms: REPLICATION_TIMEOUT_MS,
        };
        let what = || format!("find an offset of {}-{partition_index}", self.name);
        let answer = self.client.send_once(leader, request, i16::MAX).await?;
        let found =
            answer.topics.into_iter().flat_map(|it| it.partitions).next().ok_or_else(|| no_answer(what()))?;
        check(what, found.error_code, None).map(|()| found.offset)
    }

    /// At least one batch.
    async fn fetch(
        &self,
        leader: Target<'_>,
        partition: i32,
        offset: i64,
    ) -> Result<(Bytes, Vec<AbortedTransaction>), Error> {
        let what = || format!("read {}-{partition} from offset {offset}", self.name);
        let (bytes, aborted) = match &self.place {
            Place::Deleted(pair, _) => {
                (pair.send(leader, MergeRequest::Read(partition, offset), &[]).await?, None)
            }
            Place::Present(id) => {
                let wanted = FetchPartition {
                    partition,
                    fetch_offset: offset,
                    partition_max_bytes: FETCH_BYTES,
                    ..Default::default()
                };
                let request = FetchRequest {
                    replica_id: -1,
                    max_wait_ms: 500,
                    min_bytes: 1,
                    max_bytes: FETCH_BYTES,
                    isolation_level: self.only_committed.into(),
                    topics: vec![FetchTopic {
                        topic: self.name.as_str().into(),
                        topic_id: *id,
                        partitions: vec![wanted],
                    }],
                    ..Default::default()
                };
                let answer = self.client.send_once(leader, request, newest_version(*id)).await?;
                check(what, answer.error_code, None)?;
                let data = answer
                    .responses
                    .into_iter()
                    .flat_map(|it| it.partitions)
                    .next()
                    .ok_or_else(|| no_answer(what()))?;
                check(what, data.error_code, None)?;
                (data.records.map(|it| it.into_bytes()).unwrap_or_default(), data.aborted_transactions)
            }
        };
        // After a throttle, a download or an election, the records come with a later answer.
        let has_batch =
            batches(&bytes).any(|it| it.map_or(true, |(header, _)| header.next_offset().0 > offset));
        has_batch.then(|| (bytes, aborted.unwrap_or_default())).ok_or_else(|| no_answer(what()))
    }

    async fn produce(
        &self,
        leader: Target<'_>,
        (topic_id, index): (Uuid, i32),
        batch: &Bytes,
    ) -> Result<i64, Error> {
        let partition_data = vec![PartitionProduceData { index, records: Some(vec![batch.clone()].into()) }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: REPLICATION_TIMEOUT_MS,
            topic_data: vec![TopicProduceData { name: self.name.as_str().into(), topic_id, partition_data }],
        };
        let what = || format!("write to {}-{index}", self.name);
        let answer = self.client.send_once(leader, request, newest_version(topic_id)).await?;
        let done = answer
            .responses
            .into_iter()
            .flat_map(|it| it.partition_responses)
            .next()
            .ok_or_else(|| no_answer(what()))?;
        check(what, done.error_code, done.error_message.as_deref()).map(|()| done.base_offset)
    }
}

/// Unlike [`Client::topic`], this does not wait for the leaders of partitions that may not be needed.
async fn describe(client: &Client, name: &str) -> Result<std::sync::Arc<milena_client::Topic>, Error> {
    if let Some(known) = client.metadata().topic(name) {
        return Ok(known.clone());
    }
    client
        .refresh(&[name])
        .await?
        .topic(name)
        .cloned()
        .ok_or_else(|| no_answer(format!("describe topic {name}")))
}

fn newest_version(topic_id: Uuid) -> i16 {
    if topic_id.is_zero() { BY_NAME } else { i16::MAX }
}

fn no_answer(what: String) -> Error {
    Error::refused(what, ErrorCode::RequestTimedOut.code(), Some("the broker returns nothing".to_owned()))
}
