//! A producer in transactions, beside the load: each writes to some partitions, commits an offset, and is committed;
//! every eighth is aborted. It uses the protocol of KIP-890: partitions become part of a transaction by being written to, and each end
//! gives the next epoch.

use std::sync::Arc;
use std::time::Duration;

use milena_client::{Client, Error, Target};
use milena_history_check::{Commit, Event, Outcome, Send, Settled, Transaction};
use milena_records::{BatchBuilder, Compression, ProducerEpoch, ProducerId};
use milena_wire::ErrorCode;
use milena_wire::end_txn::{EndTxnRequest, EndTxnResponse};
use milena_wire::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milena_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use milena_wire::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::committer;
use crate::record::{self, name, payload};
use crate::recorder::Recorder;
use crate::shape::LoadShape;

/// Its number among the producers of the history.
pub const TRANSACTOR: u32 = 2;
/// Partitions that one transaction writes to.
const PARTITIONS: i32 = 3;
/// Records to each of them, one after the other.
const RECORDS: i32 = 2;
/// One in this many transactions is aborted.
const ABORTED: u64 = 8;
/// Pause between two tries.
const PAUSE: Duration = Duration::from_millis(10);
/// How long a record is retried. Its transaction is given up after that.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The versions of KIP-890: without AddPartitionsToTxn, and topics by name.
const PRODUCE: i16 = 12;
const OFFSET: i16 = 5;
const END: i16 = 5;
const INIT: i16 = 5;

/// A producer with an identity.
struct Transactor {
    client: Client,
    shape: LoadShape,
    recorder: Arc<Recorder>,
    transactional_id: String,
    id: ProducerId,
    epoch: ProducerEpoch,
    /// Numbers of records, and of transactions.
    sent: u64,
    begun: u64,
    /// The partition and the offset of the last record, if the broker has named that.
    last: Option<(i32, i64)>,
}

/// Goes from transaction to transaction until `signal`; the last one is ended, too.
pub async fn transact(
    client: Client,
    shape: LoadShape,
    recorder: Arc<Recorder>,
    signal: watch::Receiver<bool>,
) {
    let transactional_id = format!("{}-transactor", shape.topic);
    let mut it = Transactor {
        client,
        shape,
        recorder,
        transactional_id,
        id: ProducerId(-1),
        epoch: ProducerEpoch(-1),
        sent: 0,
        begun: 0,
        last: None,
    };
    let mut is_known = false;
    while *signal.borrow() || !is_known {
        if !is_known && let Err(error) = it.begin_anew().await {
            it.recorder.errors("transactor", error.name(), 1);
            // A transaction left open blocks the final reader, which reports that.
            if !*signal.borrow() {
                return;
            }
            sleep(PAUSE).await;
            continue;
        }
        is_known = it.transaction().await;
        sleep(2 * it.shape.pause).await;
    }
}

impl Transactor {
    /// Takes the next epoch, which aborts what an earlier one has left open.
    async fn begin_anew(&mut self) -> Result<(), Error> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.transactional_id.as_str().into()),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let target = Target::Transaction(&self.transactional_id);
        let code = |it: &InitProducerIdResponse| it.error_code;
        let answer = self.client.send_retrying(target, request, INIT, code).await?;
        match answer.error_code {
            0 => {
                (self.id, self.epoch) =
                    (ProducerId(answer.producer_id), ProducerEpoch(answer.producer_epoch));
                Ok(())
            }
            code => Err(Error::refused("begin anew", code, None)),
        }
    }

    /// One transaction. False if another epoch must be taken before the next.
    async fn transaction(&mut self) -> bool {
        // The transaction before has ended by now, also if its producer has not learned how.
        if let Some((partition, _)) = self.last.take() {
            let (group, place) = (self.transactional_id.clone(), (&*self.shape.topic, partition));
            if let Err(error) = committer::fetch(&self.client, group, place, &self.recorder).await {
                self.recorder.errors("transactor", error.name(), 1);
            }
        }
        self.begun += 1;
        let number = self.begun;
        let mut is_in_sync = true;
        let first = number as i32 % self.shape.partitions;
        for partition in 0..PARTITIONS.min(self.shape.partitions) {
            let partition = (first + partition) % self.shape.partitions;
            for sequence in 0..RECORDS {
                is_in_sync = is_in_sync && self.record(number, partition, sequence).await;
            }
        }
        if let Some((partition, offset)) = self.last.filter(|_| is_in_sync) {
            is_in_sync = self.commit(number, partition, offset + 1).await;
        }
        let began = self.recorder.now();
        // A transaction with a failed write is never committed. The next epoch aborts it.
        let (settled, goes_on) = match (is_in_sync, number.is_multiple_of(ABORTED)) {
            (false, _) => (Settled::Aborted, false),
            (true, true) => (Settled::Aborted, self.end(false).await),
            (true, false) => match self.end(true).await {
                true => (Settled::Committed, true),
                false => (Settled::Unknown, false),
            },
        };
        let ended = self.recorder.now();
        self.recorder.record(Event::Transaction(Transaction { began, ended, transaction: number, settled }));
        goes_on
    }

    /// One record, until it is acknowledged; false if it cannot be.
    async fn record(&mut self, transaction: u64, partition: i32, sequence: i32) -> bool {
        self.sent += 1;
        let (number, began) = (self.sent, self.recorder.now());
        let value = record::value(TRANSACTOR, partition, number);
        let outcome = self.acknowledged(partition, sequence, value).await;
        let is_acked = matches!(outcome, Outcome::Acked { .. });
        if let Outcome::Acked { offset: Some(offset), .. } = outcome {
            self.last = Some((partition, offset));
        }
        self.recorder.record(Event::Send(Send {
            began,
            ended: self.recorder.now(),
            producer: TRANSACTOR,
            number,
            partition: name(&self.shape.topic, partition),
            value,
            transaction: Some(transaction),
            outcome,
        }));
        is_acked
    }

    /// Adds an offset of the group with the transactor's name; false if that is not confirmed.
    async fn commit(&self, transaction: u64, partition: i32, offset: i64) -> bool {
        let (group, topic) = (self.transactional_id.as_str(), self.shape.topic.as_str());
        let committed = TxnOffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: offset,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: group.into(),
            group_id: group.into(),
            producer_id: self.id.0,
            producer_epoch: self.epoch.0,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![committed],
                ..Default::default()
            }],
            ..Default::default()
        };
        let code = |it: &TxnOffsetCommitResponse| {
            it.topics
                .iter()
                .flat_map(|it| &it.partitions)
                .next()
                .map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code)
        };
        let began = self.recorder.now();
        let answer = self.client.send_retrying(Target::Group(group), request, OFFSET, code).await;
        let result = answer.and_then(|it| match code(&it) {
            0 => Ok(()),
            code => Err(Error::refused("commit an offset", code, None)),
        });
        if let Err(error) = &result {
            self.recorder.errors("transactor", error.name(), 1);
        }
        self.recorder.record(Event::Commit(Commit {
            began,
            ended: self.recorder.now(),
            group: group.to_owned(),
            partition: name(topic, partition),
            committer: TRANSACTOR,
            offset,
            transaction: Some(transaction),
            outcome: committer::outcome(&result),
        }));
        result.is_ok()
    }

    async fn acknowledged(&self, partition: i32, sequence: i32, value: u64) -> Outcome {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let error = match self.attempt(partition, sequence, value).await {
                Ok(acked) => return acked,
                Err(error) => error,
            };
            self.recorder.errors("transactor", error.name(), 1);
            if !error.is_retriable() || Instant::now() > deadline {
                return Outcome::Unknown { why: error.name().into() };
            }
            sleep(PAUSE).await;
            // If the topic is unavailable now, the next attempt reports that.
            let _ = self.client.refresh(&[&self.shape.topic]).await;
        }
    }

    async fn attempt(&self, partition: i32, sequence: i32, value: u64) -> Result<Outcome, Error> {
        let refused = |code: ErrorCode| Error::refused("send a record", code.code(), None);
        let metadata = self.client.metadata();
        let topic = metadata.topic(&self.shape.topic);
        let leader = topic.and_then(|it| it.partition(partition)).and_then(|it| it.leader);
        let leader = leader.ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?;
        let answer =
            self.client.send_once(Target::Broker(leader), self.produce(partition, sequence, value), PRODUCE);
        let answer = answer.await?.responses.into_iter().next();
        let answer = answer.and_then(|it| it.partition_responses.into_iter().next());
        let answer = answer.ok_or_else(|| refused(ErrorCode::UnknownServerError))?;
        match answer.error_code {
            0 => Ok(Outcome::Acked {
                offset: (answer.base_offset >= 0).then_some(answer.base_offset),
                broker: Some(leader),
            }),
            code => Err(Error::refused("send a record", code, None)),
        }
    }

    fn produce(&self, partition: i32, sequence: i32, value: u64) -> ProduceRequest {
        let text = payload(value, self.shape.record_size);
        let mut builder =
            BatchBuilder::new(Compression::None).producer(self.id, self.epoch, sequence).transactional();
        builder.push(milena_admin::time::now_ms(), None, Some(text.as_bytes()), &[]);
        let records = Some(builder.build().to_bytes().into());
        ProduceRequest {
            transactional_id: Some(self.transactional_id.as_str().into()),
            acks: -1,
            timeout_ms: self.shape.request_timeout.as_millis() as i32,
            topic_data: vec![TopicProduceData {
                name: self.shape.topic.as_str().into(),
                partition_data: vec![PartitionProduceData { index: partition, records }],
                ..Default::default()
            }],
        }
    }

    /// Ends the transaction, and takes the epoch that the answer gives. False if the outcome is unknown.
    async fn end(&mut self, commit: bool) -> bool {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.as_str().into(),
            producer_id: self.id.0,
            producer_epoch: self.epoch.0,
            committed: commit,
        };
        let target = Target::Transaction(&self.transactional_id);
        let code = |it: &EndTxnResponse| it.error_code;
        let answer = self.client.send_retrying(target, request, END, code).await;
        let ended = answer.and_then(|it| match it.error_code {
            0 => Ok((ProducerId(it.producer_id), ProducerEpoch(it.producer_epoch))),
            code => Err(Error::refused("end a transaction", code, None)),
        });
        match ended {
            Ok(next) => {
                (self.id, self.epoch) = next;
                true
            }
            Err(error) => {
                self.recorder.errors("transactor", error.name(), 1);
                false
            }
        }
    }
}
