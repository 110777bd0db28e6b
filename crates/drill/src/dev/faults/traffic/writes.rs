//! Produce and EndTxn.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_admin::{TopicPartition, counted};
use milena_records::BatchHeader;
use milena_wire::ErrorCode;
use milena_wire::end_txn::{EndTxnRequest, EndTxnResponse};
use milena_wire::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
    TopicProduceResponse,
};

use super::super::armed::{Hit, Subject};
use super::super::fault::Kind;
use super::super::ledger::{Advice, Cause, Write};
use super::{Asked, Call, Head, Library, Passage, Traffic, bounded, is_streams, short};

pub struct Produce {
    writes: Vec<Write>,
    /// The part of the response for what the broker has not got.
    refused: Vec<TopicProduceResponse>,
    expects_answer: bool,
    library: Library,
    pub bytes: usize,
}

/// An idempotent producer stores a record twice if it changes its epoch while it lacks an answer. Chaos keeps these two
/// faults apart, because no application can prevent that.
#[derive(Default)]
pub struct Writers {
    /// Partitions whose latest write was not answered.
    in_doubt: BTreeMap<TopicPartition, ()>,
    /// Producer ids with the epoch in which a write has failed.
    failed: BTreeMap<(i64, i16), ()>,
    /// Producers whose first batch was refused. A broker would take any later batch as their first.
    unbegun: BTreeMap<(i64, i16, TopicPartition), ()>,
    /// Transactional ids that have sent records or offsets since their latest EndTxn.
    pub(super) unended: BTreeMap<String, ()>,
}

impl Traffic {
    pub(super) fn produce(&mut self, library: Library, passage: &mut Passage) -> Option<Asked> {
        let bytes = passage.body.remaining();
        let mut request: ProduceRequest = passage.read()?;
        let (acks, transaction) = (request.acks, request.transactional_id.as_deref().map(short));
        if let Some(id) = &transaction {
            bounded(&mut self.writers.unended, id.clone());
        }
        let mut asked =
            Produce { writes: Vec::new(), refused: Vec::new(), expects_answer: acks != 0, library, bytes };
        for TopicProduceData { name, topic_id, partition_data } in &mut request.topic_data {
            partition_data.retain(|data| {
                let partition = self.partition(name, *topic_id, data.index);
                let Some(write) = write_of(data, partition, &passage.head.client, &transaction) else {
                    return true;
                };
                let Some(error) = self.refusal(&write, acks, passage.now) else {
                    asked.writes.push(write);
                    return true;
                };
                self.ledger.note_missing(&write, Cause::Refused(error.code()));
                let partition_responses = vec![PartitionProduceResponse {
                    index: data.index,
                    error_code: error.code(),
                    base_offset: -1,
                    error_message: Some("a fault of `milena dev` has refused this write".into()),
                    ..Default::default()
                }];
                asked.refused.push(TopicProduceResponse {
                    name: name.clone(),
                    topic_id: *topic_id,
                    partition_responses,
                });
                false
            });
        }
        if acks == 0 || !asked.refused.is_empty() {
            request.topic_data.retain(|it| !it.partition_data.is_empty());
            // The ledger needs the answer.
            request.acks = if acks == 0 { 1 } else { acks };
            passage.send(&request);
        }
        Some(Asked::Produce(asked))
    }

    pub(super) fn produced(&mut self, asked: Produce, passage: &mut Passage) -> Option<()> {
        let mut response: ProduceResponse = passage.read()?;
        let answers = response.responses.iter().flat_map(|topic| {
            let partition = |index| self.partition(&topic.name, topic.topic_id, index);
            topic
                .partition_responses
                .iter()
                .map(move |it| (partition(it.index), (it.error_code, it.base_offset)))
        });
        let answers = BTreeMap::from_iter(answers);
        self.ledger.disturbances += u32::from(passage.step.closes);
        for write in &asked.writes {
            match answers.get(&write.partition) {
                Some((0, base)) => self.ledger.note_stored(write, *base),
                Some((code, _)) => self.ledger.note_missing(write, Cause::of(*code)),
                None => self.ledger.note_missing(write, Cause::Unanswered),
            }
        }
        if !asked.expects_answer {
            // That is all that Kafka tells such a producer.
            passage.step.closes |= !asked.refused.is_empty() || answers.values().any(|it| it.0 != 0);
            passage.step.replacement = Some(Vec::new());
            return None;
        }
        for write in &asked.writes {
            if let Some((0, base)) = answers.get(&write.partition) {
                self.writers.in_doubt.remove(&write.partition);
                // A refusal in the same answer must reach the client.
                if asked.refused.is_empty() {
                    self.lose_acknowledgement(write, *base, passage);
                }
                self.slow_down(passage, &subject(write), true);
            }
        }
        if passage.step.closes {
            self.doubt(&asked);
        } else if self.abort_at_write(&asked, &mut response, passage).is_some() || !asked.refused.is_empty() {
            for refused in asked.refused {
                match response
                    .responses
                    .iter_mut()
                    .find(|it| (&it.name, it.topic_id) == (&refused.name, refused.topic_id))
                {
                    Some(topic) => topic.partition_responses.extend(refused.partition_responses),
                    None => response.responses.push(refused),
                }
            }
            passage.respond(&response);
        }
        None
    }

    pub(super) fn unanswered(&mut self, asked: &Produce) {
        asked.writes.iter().for_each(|it| self.ledger.note_missing(it, Cause::Unanswered));
        self.doubt(asked);
    }

    pub(super) fn end_transaction(&mut self, library: Library, passage: &mut Passage) -> Option<Asked> {
        let request: EndTxnRequest = passage.read()?;
        let (id, producer) =
            (short(&request.transactional_id), (request.producer_id, request.producer_epoch));
        // The coordinator may have got an earlier attempt, and then the transaction is committed.
        let is_first = self.writers.unended.contains_key(&id) && request.committed;
        let streams = is_streams(&passage.head.client);
        let abortable = abortable_error(library, passage.head);
        let can_abort = !streams && abortable.is_some();
        let fits = |kind, is_drawn: bool| match kind {
            Kind::Abort => is_first && (!is_drawn || can_abort),
            // Most other programs end by design when they are fenced.
            Kind::Fence => is_first && (!is_drawn || streams),
            _ => false,
        };
        match self.hit_transaction(&id, passage, fits) {
            Some(hit) if hit.kind == Kind::Abort => {
                let error = abortable.unwrap_or(ErrorCode::UnknownServerError);
                self.happen(hit, passage.now, format!("the commit of transaction {id} got {}", error.name()));
                return passage.answer(&EndTxnResponse { error_code: error.code(), ..Default::default() });
            }
            Some(hit) => {
                let what = format!("the coordinator aborted transaction {id}, and fenced its producer");
                passage.step.call = Some((Call::Fence(request.transactional_id.into()), hit, what));
            }
            None => {}
        }
        self.writers.unended.remove(&id);
        if let Some(open) = self.ledger.open_transaction(&id, producer) {
            open.is_committing |= request.committed;
        }
        Some(Asked::EndTransaction { id, producer, commits: request.committed })
    }

    pub(super) fn ended(
        &mut self,
        id: &str,
        producer: (i64, i16),
        commits: bool,
        passage: &mut Passage,
    ) -> Option<()> {
        let error = ErrorCode::from_code(passage.read::<EndTxnResponse>()?.error_code)?;
        let is_committed = commits && !error.is_error();
        let is_open = is_committed && !passage.step.closes;
        let hit = self.hit_transaction(id, passage, |kind, _| {
            is_open && matches!(kind, Kind::LoseCommitAck | Kind::Restart)
        });
        // A retriable error leaves the outcome open.
        if !error.is_retriable() && self.ledger.open_transaction(id, producer).is_some() {
            self.ledger.end_transaction(id, (!is_committed).then_some(Cause::Uncommitted));
        }
        self.after_commit(hit?, format!("transaction {id} was committed"), passage);
        None
    }

    fn refusal(&mut self, write: &Write, acks: i16, now: Duration) -> Option<ErrorCode> {
        let BatchHeader { producer_id, producer_epoch, base_sequence, record_count, .. } = write.header;
        if acks != -1 {
            self.ledger.advise(Advice::AllAcks, format!("client {}", write.client));
        }
        if !producer_id.is_some() {
            self.ledger.advise(Advice::Idempotence, format!("client {}", write.client));
        }
        let retriable =
            if acks == -1 { ErrorCode::NotEnoughReplicas } else { ErrorCode::NotLeaderOrFollower };
        let producer = (producer_id.0, producer_epoch.0, write.partition.clone());
        if base_sequence == 0 {
            self.writers.unbegun.remove(&producer);
        } else if self.writers.unbegun.contains_key(&producer) {
            return Some(retriable);
        }
        let is_spared = is_streams(&write.client) || self.writers.in_doubt.contains_key(&write.partition);
        let fits = |kind, is_drawn| match kind {
            Kind::RefuseWrite => !(is_drawn && is_retry_spared(write)),
            Kind::FailWrite => !(is_drawn && is_spared),
            _ => false,
        };
        let hit = self.armed.hit(&subject(write), now, fits)?;
        let error = if hit.kind == Kind::FailWrite { ErrorCode::UnknownServerError } else { retriable };
        if producer_id.is_some() && hit.kind == Kind::FailWrite {
            bounded(&mut self.writers.failed, (producer_id.0, producer_epoch.0));
        } else if producer_id.is_some() && base_sequence == 0 {
            bounded(&mut self.writers.unbegun, producer);
        }
        let records = counted(record_count as usize, "record");
        self.happen(
            hit,
            now,
            format!("{records} of client {} for {} got {}", write.client, write.partition, error.name()),
        );
        Some(error)
    }

    fn lose_acknowledgement(&mut self, write: &Write, base: i64, passage: &mut Passage) {
        let producer = (write.header.producer_id.0, write.header.producer_epoch.0);
        let is_spared = is_retry_spared(write) || self.writers.failed.contains_key(&producer);
        let fits = |kind, is_drawn| kind == Kind::LoseAck && !passage.step.closes && !(is_drawn && is_spared);
        if let Some(hit) = self.armed.hit(&subject(write), passage.now, fits) {
            passage.step.closes = true;
            let Write { client, partition, header, .. } = write;
            let records = counted(header.record_count as usize, "record");
            let what = format!(
                "{partition} stored {records} of client {client} at offset {base}, and the answer was lost"
            );
            self.happen(hit, passage.now, what);
        }
    }

    /// Tells kafka-python that its writes have failed, since it cannot abort after a commit. They stay stored, or it would
    /// leave a gap in its sequence numbers. Other clients would use those numbers again, and lose records.
    fn abort_at_write(
        &mut self,
        asked: &Produce,
        response: &mut ProduceResponse,
        passage: &Passage,
    ) -> Option<()> {
        let id = asked.writes.first()?.transaction.as_deref()?;
        let mut answers = response.responses.iter().flat_map(|it| &it.partition_responses);
        let is_stored = asked.refused.is_empty() && answers.all(|it| it.error_code == 0);
        let is_needed = is_stored && asked.library == Library::KafkaPython;
        let hit = self
            .hit_transaction(id, passage, |kind, is_drawn| kind == Kind::Abort && is_needed && !is_drawn)?;
        let error = ErrorCode::UnknownServerError;
        for it in response.responses.iter_mut().flat_map(|it| &mut it.partition_responses) {
            (it.error_code, it.base_offset) = (error.code(), -1);
        }
        self.happen(hit, passage.now, format!("a write of transaction {id} got {}", error.name()));
        Some(())
    }

    fn doubt(&mut self, asked: &Produce) {
        self.ledger.disturbances += 1;
        asked.writes.iter().for_each(|it| *bounded(&mut self.writers.in_doubt, it.partition.clone()) = ());
    }

    fn hit_transaction(
        &mut self,
        id: &str,
        passage: &Passage,
        fits: impl Fn(Kind, bool) -> bool,
    ) -> Option<Hit> {
        let mut subject = Subject { client: &passage.head.client, target: id, ..Subject::default() };
        if let Some(open) = self.ledger.transactions.get(id) {
            subject.topics.extend(open.writes.iter().map(|it| it.0.partition.topic.as_str()));
            subject.topics.extend(open.offsets.iter().map(|it| it.2.topic.as_str()));
            subject.groups.extend(open.offsets.iter().map(|it| it.1.as_str()));
        }
        self.armed.hit(&subject, passage.now, fits)
    }
}

fn write_of(
    data: &PartitionProduceData,
    partition: TopicPartition,
    client: &str,
    transaction: &Option<String>,
) -> Option<Write> {
    let batch = data.records.clone()?.into_bytes();
    let header = BatchHeader::parse(&batch).ok()?;
    let transaction = transaction.clone().filter(|_| header.is_transactional());
    Some(Write { client: client.to_owned(), transaction, partition, header, batch })
}

/// The error of this EndTxn after which its client can abort, and go on with the same producer.
fn abortable_error(library: Library, head: &Head) -> Option<ErrorCode> {
    match library {
        _ if head.version >= 4 => Some(ErrorCode::TransactionAbortable),
        Library::Rdkafka => Some(ErrorCode::UnknownServerError),
        Library::Java => Some(ErrorCode::InvalidProducerIdMapping),
        _ => None,
    }
}

/// Chaos makes no transaction retry a write. That shows no bug of an application, and stops librdkafka if it must also abort.
fn is_retry_spared(write: &Write) -> bool {
    write.transaction.is_some()
}

fn subject(write: &Write) -> Subject<'_> {
    let topic = write.partition.topic.as_str();
    Subject { client: &write.client, topics: vec![topic], groups: Vec::new(), target: topic }
}
