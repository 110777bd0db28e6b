//! The task behind a producer: takes batches out of the accumulator, sends them, settles them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use milena_records::{BatchBuilder, Compression, ProducerEpoch, ProducerId};
use milena_wire::init_producer_id::InitProducerIdRequest;
use milena_wire::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
};
use milena_wire::{ErrorCode, Records};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Shared;
use super::accumulator::Drained;
use super::options::{Acks, ProducerOptions};
use super::record::{Batch, Content};
use super::transaction;
use crate::{Client, Error, Target};

/// The last version of Produce that names topics by name. Later versions use ids, which this client would have to look
/// up again after a topic is re-created.
const PRODUCE_BY_NAME: i16 = 12;

/// The last version of Produce for which the client adds partitions to the transaction beforehand (KIP-890).
const PRODUCE_TO_ADDED: i16 = 11;

/// An idempotent producer's id and epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
}

pub(super) async fn new_identity(client: &Client, options: &ProducerOptions) -> Result<Identity, Error> {
    let id = options.transactional_id.as_deref();
    let timeout = options.transaction_timeout.as_millis().try_into().unwrap_or(i32::MAX);
    let request = InitProducerIdRequest {
        transactional_id: id.map(Into::into),
        transaction_timeout_ms: if id.is_some() { timeout } else { i32::MAX },
        ..Default::default()
    };
    let target = id.map_or(Target::Any, Target::Transaction);
    let answer = client.send_retrying(target, request, i16::MAX, |it| it.error_code).await?;
    match answer.error_code {
        0 => Ok(Identity { id: ProducerId(answer.producer_id), epoch: ProducerEpoch(answer.producer_epoch) }),
        code => Err(Error::refused("get a producer id", code, None)),
    }
}

/// A request that has come back.
struct Finished {
    broker: i32,
    batches: Vec<(String, i32, Batch)>,
    answer: Result<Option<ProduceResponse>, Error>,
}

/// Runs until the producer is dropped.
pub(super) async fn run(shared: Arc<Shared>, mut identity: Option<Identity>) {
    let mut requests = JoinSet::new();
    let mut lookups = JoinSet::new();
    let mut outdated = BTreeSet::new();
    // Ends when the last request to a broker was sent.
    let mut orders = HashMap::new();
    loop {
        let wake_at = start_requests(&shared, identity, &mut requests, &mut outdated, &mut orders);
        if lookups.is_empty() {
            for topic in std::mem::take(&mut outdated) {
                lookups.spawn(look_up(shared.client.clone(), topic));
            }
        }
        let timer = async {
            match wake_at {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = shared.look.notified() => {}
            () = timer => {}
            Some(finished) = requests.join_next() => {
                settle(&shared, finished.expect("a request's task does not panic"), &mut outdated);
            }
            Some(_) = lookups.join_next() => {}
        }
        if let Err(error) = renew_identity(&shared, &mut identity).await {
            return shared.end(error);
        }
    }
}

/// Refreshes a topic's leaders once. The cached metadata stays in use meanwhile, so other partitions continue.
async fn look_up(client: Client, topic: String) {
    let metadata = client.ask_metadata(&[&topic], false).await;
    // A failure needs no report: the batches wait, and eventually expire.
    if !metadata.is_ok_and(|it| it.topic(&topic).is_some_and(|it| it.is_led())) {
        sleep(client.options().retry_backoff).await;
    }
}

/// Sends whatever can be sent; returns when to look again.
fn start_requests(
    shared: &Arc<Shared>,
    identity: Option<Identity>,
    requests: &mut JoinSet<Finished>,
    outdated: &mut BTreeSet<String>,
    orders: &mut HashMap<i32, oneshot::Receiver<()>>,
) -> Option<Instant> {
    loop {
        let metadata = shared.client.metadata();
        let leader = |topic: &str, partition| metadata.topic(topic)?.partition(partition)?.leader;
        let round = shared.accumulator.lock().unwrap().drain(Instant::now(), &shared.options, leader);
        for batch in round.expired {
            let last = batch.last_error.clone().unwrap_or_else(|| Error::RequestTimedOut {
                api: milena_wire::ApiKey::Produce,
                address: "the leader".into(),
                after: shared.options.delivery_timeout,
            });
            let error =
                Error::DeadlinePassed { after: shared.options.delivery_timeout, last: Box::new(last) };
            shared.fail_waiting(&batch, error);
        }
        outdated.extend(round.leaderless);
        if round.drained.is_empty() {
            return round.wake_at;
        }
        for drained in round.drained {
            let (next, sent) = oneshot::channel();
            let order = SendOrder { before: orders.insert(drained.broker, sent), next };
            requests.spawn(send(shared.client.clone(), shared.options.clone(), identity, drained, order));
        }
    }
}

/// Orders a request among those to the same broker.
struct SendOrder {
    /// Ends when the request before was sent.
    before: Option<oneshot::Receiver<()>>,
    /// Dropped when this one is sent.
    next: oneshot::Sender<()>,
}

/// Builds the batches that were not built yet, and sends them in one request. Requests are built concurrently, but sent
/// in order.
async fn send(
    client: Client,
    options: ProducerOptions,
    identity: Option<Identity>,
    drained: Drained,
    order: SendOrder,
) -> Finished {
    let Drained { broker, mut batches } = drained;
    let mut topics: HashMap<&str, Vec<PartitionProduceData>> = HashMap::new();
    for (topic, partition, batch) in &mut batches {
        let records = records(batch, identity, options.transactional_id.is_some());
        let data = PartitionProduceData { index: *partition, records: Some(records) };
        topics.entry(topic).or_default().push(data);
    }
    let topic_data = topics
        .into_iter()
        .map(|(name, partition_data)| TopicProduceData {
            name: name.into(),
            partition_data,
            ..Default::default()
        })
        .collect();
    let request = ProduceRequest {
        transactional_id: options.transactional_id.as_deref().map(Into::into),
        acks: options.acks.code(),
        timeout_ms: options.replication_timeout.as_millis().try_into().unwrap_or(i32::MAX),
        topic_data,
    };
    if let Some(before) = order.before {
        let _ = before.await;
    }
    let most = if options.transactional_id.is_some() { PRODUCE_TO_ADDED } else { PRODUCE_BY_NAME };
    let answer = match options.acks {
        Acks::None => client.send_unanswered(Target::Broker(broker), request, most).await.map(|()| None),
        _ => match client.start(broker, request, most).await {
            Ok(pending) => {
                drop(order.next);
                pending.answer().await.map(Some)
            }
            Err(error) => Err(error),
        },
    };
    Finished { broker, batches, answer }
}

fn records(batch: &mut Batch, identity: Option<Identity>, transactional: bool) -> Records {
    let content = std::mem::replace(&mut batch.content, Content::Open(BatchBuilder::new(Compression::None)));
    let built = match content {
        Content::Built(built) => built,
        Content::Open(builder) => match (identity, batch.sequence) {
            (Some(it), Some(sequence)) => {
                let builder = builder.producer(it.id, it.epoch, sequence);
                if transactional { builder.transactional().build() } else { builder.build() }
            }
            _ => builder.build(),
        },
    };
    let records = vec![Bytes::copy_from_slice(&built.header_bytes), built.body.clone()].into();
    batch.content = Content::Built(built);
    records
}

fn settle(shared: &Shared, finished: Finished, outdated: &mut BTreeSet<String>) {
    let Finished { broker, batches, answer } = finished;
    shared.accumulator.lock().unwrap().request_done(broker);
    for (topic, partition, batch) in batches {
        let result = match &answer {
            Ok(None) => Ok((-1, -1)),
            Ok(Some(answer)) => match partition_answer(answer, &topic, partition) {
                Some(it) if it.error_code == 0 => Ok((it.base_offset, broker)),
                // The broker has the batch, but no longer knows its offset.
                Some(it) if it.error_code == ErrorCode::DuplicateSequenceNumber.code() => Ok((-1, broker)),
                Some(it) => Err(refusal(&topic, partition, it)),
                None => Err(Error::refused(
                    format!("send to {topic}-{partition}: the answer leaves the partition out"),
                    ErrorCode::UnknownServerError.code(),
                    None,
                )),
            },
            Err(error) => Err(error.clone()),
        };
        if shared.settle_batch(&topic, partition, batch, result) {
            outdated.insert(topic);
        }
    }
    shared.settled.notify_waiters();
}

fn partition_answer<'a>(
    answer: &'a ProduceResponse,
    topic: &str,
    partition: i32,
) -> Option<&'a PartitionProduceResponse> {
    let topic = answer.responses.iter().find(|it| it.name == *topic)?;
    topic.partition_responses.iter().find(|it| it.index == partition)
}

fn refusal(topic: &str, partition: i32, answer: &PartitionProduceResponse) -> Error {
    let named = answer.record_errors.first().and_then(|it| {
        Some(format!("record {}: {}", it.batch_index, it.batch_index_error_message.as_deref()?))
    });
    let message = answer.error_message.as_ref().map(|it| it.to_string());
    Error::refused(format!("send to {topic}-{partition}"), answer.error_code, named.or(message))
}

impl Shared {
    /// Returns whether the topic's metadata must be refreshed.
    fn settle_batch(
        &self,
        topic: &str,
        partition: i32,
        mut batch: Batch,
        result: Result<(i64, i32), Error>,
    ) -> bool {
        if let Err(error) = &result {
            *self.refusals.lock().unwrap().entry(error.name()).or_default() += 1;
        }
        let mut accumulator = self.accumulator.lock().unwrap();
        let again = match &result {
            Ok(_) => false,
            // This batch has overtaken an earlier one of its partition, which is still to be sent.
            Err(error) if error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) => {
                batch.sequence.is_some() && accumulator.has_earlier(topic, partition, &batch)
            }
            Err(error) => error.is_retriable() && self.options.acks != Acks::None,
        };
        if again {
            let not_before = Instant::now() + self.client.options().retry_backoff;
            batch.last_error = result.err();
            accumulator.batch_failed(topic, partition, batch, not_before);
            // Most retriable errors mean that the cached leaders are outdated.
            return true;
        }
        accumulator.batch_done(topic, partition, &batch);
        accumulator.needs_producer_id |= result.is_err() && batch.sequence.is_some();
        accumulator.pressed &= self.memory.available_permits() < self.options.buffer_memory / 2;
        drop(accumulator);
        self.memory.add_permits(batch.memory);
        batch.outcome.set(result);
        false
    }

    /// Fails a batch that is not in flight.
    fn fail_waiting(&self, batch: &Batch, error: Error) {
        let mut accumulator = self.accumulator.lock().unwrap();
        accumulator.forget(batch);
        accumulator.needs_producer_id |= batch.sequence.is_some();
        drop(accumulator);
        self.memory.add_permits(batch.memory);
        batch.outcome.set(Err(error));
        self.settled.notify_waiters();
    }
}

/// After a batch has failed permanently, the broker would refuse its successors as out of order. They are sent under a
/// new producer id, once nothing is in flight under the old one.
async fn renew_identity(shared: &Shared, identity: &mut Option<Identity>) -> Result<(), Error> {
    let due = {
        let accumulator = shared.accumulator.lock().unwrap();
        accumulator.needs_producer_id && accumulator.is_quiet()
    };
    if !due || identity.is_none() {
        return Ok(());
    }
    if shared.transactional.is_some() {
        return Err(transaction::incomplete());
    }
    *identity = Some(new_identity(&shared.client, &shared.options).await?);
    let doubtful = shared.accumulator.lock().unwrap().restart_sequences();
    for batch in doubtful {
        let error = Error::refused(
            "send after an earlier batch was lost",
            ErrorCode::OutOfOrderSequenceNumber.code(),
            Some("whether the broker has it is not known".into()),
        );
        shared.fail_waiting(&batch, error);
    }
    shared.accumulator.lock().unwrap().needs_producer_id = false;
    Ok(())
}
