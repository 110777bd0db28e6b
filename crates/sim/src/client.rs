//! Producers and consumers that behave like Kafka's clients: several batches in flight, retries in order, and no
//! responses from earlier connections.

use std::collections::VecDeque;

use milena_replica::{FetchFrom, FetchRead, OffsetQuery, OffsetRead, Read};
use milena_wire::ErrorCode;

use crate::message::{Event, Produce, ProduceAnswer};
use crate::queue::Time;
use crate::world::{TOPIC, World};

/// Batches of one producer and partition on their way at a time.
const IN_FLIGHT: usize = 5;

/// How long a producer waits for an answer, in microseconds.
const REQUEST_TIMEOUT_US: Time = 1_500_000;

/// An idempotent producer with one stream of records per partition.
pub(crate) struct Producer {
    pub(crate) streams: Vec<Stream>,
}

/// What a producer sends to one partition.
pub(crate) struct Stream {
    producer: u32,
    next_sequence: i32,
    /// Waits for all in-sync replicas.
    all: bool,
    pub(crate) queue: VecDeque<Outstanding>,
    /// The broker and its process at the other end of the connection.
    leader: Option<(usize, u32)>,
    /// Counts connections: answers of an earlier one are ignored.
    generation: u32,
    retry_at: Time,
    /// Arrival time of the connection's last request, to keep requests in order.
    arrival: Time,
}

/// A batch without an answer.
pub(crate) struct Outstanding {
    pub(crate) sequence: i32,
    /// Number of records.
    count: i32,
    sent_at: Option<Time>,
    answer: Option<ProduceAnswer>,
}

impl Producer {
    pub(crate) fn new(streams: impl Iterator<Item = (u32, bool)>) -> Self {
        let streams = streams.map(|(producer, all)| Stream {
            producer,
            next_sequence: 0,
            all,
            queue: VecDeque::new(),
            leader: None,
            generation: 0,
            retry_at: 0,
            arrival: 0,
        });
        Self { streams: streams.collect() }
    }
}

impl Stream {
    /// Everything outstanding is sent again, in order, on a new connection.
    fn reset(&mut self, now: Time, retry_at: Time) {
        self.generation += 1;
        self.leader = None;
        self.retry_at = retry_at;
        self.arrival = now;
        self.queue.iter_mut().for_each(|it| (it.sent_at, it.answer) = (None, None));
    }
}

impl World {
    pub(crate) fn on_client_tick(&mut self, client: usize) {
        let pace = self.plan.producer_pace_us;
        let next = self.now + self.random.range(pace / 2, pace * 2);
        self.queue.push(next, Event::ClientTick { client });
        for partition in 0..self.plan.partitions {
            let produces = !self.healing && self.random.per_mille(500);
            let now = self.now;
            let stream = &mut self.clients[client].streams[partition];
            // A producer is replaced now and then. Leaders accept any first sequence of a producer that they do not know.
            if produces
                && stream.all
                && stream.queue.is_empty()
                && self.random.per_mille(self.plan.replaced_per_mille)
            {
                (stream.producer, stream.next_sequence) = (self.next_producer, 0);
                self.acks_all.insert(self.next_producer);
                self.next_producer += 1;
            }
            if produces && stream.queue.len() < IN_FLIGHT {
                let (sequence, count) = (stream.next_sequence, 1 + self.random.below(3) as i32);
                stream.next_sequence += count;
                stream.queue.push_back(Outstanding { sequence, count, sent_at: None, answer: None });
            }
            let head = stream.queue.front().and_then(|it| it.sent_at);
            if head.is_some_and(|at| now - at > REQUEST_TIMEOUT_US) {
                stream.reset(now, now);
            }
            self.pump(client, partition);
        }
    }

    fn pump(&mut self, client: usize, partition: usize) {
        let stream = &self.clients[client].streams[partition];
        if stream.retry_at > self.now || stream.queue.iter().all(|it| it.sent_at.is_some()) {
            return;
        }
        let (to, to_life) = match stream.leader {
            Some(leader) => leader,
            None => {
                let asked = self.random.below(self.nodes.len());
                if !self.runs(asked) {
                    return;
                }
                let record = self.nodes[asked].image.partition(TOPIC, partition as i32);
                let Some(leader) = record.and_then(|it| it.leader) else { return };
                // A connection is refused while the broker is down.
                let node = &self.nodes[leader.0 as usize];
                if !node.up {
                    return;
                }
                (leader.0 as usize, node.life)
            }
        };
        let now = self.now;
        let stream = &mut self.clients[client].streams[partition];
        stream.leader = Some((to, to_life));
        for it in stream.queue.iter_mut().filter(|it| it.sent_at.is_none()) {
            it.sent_at = Some(now);
            // Now and then a network keeps packets for long, and the connection is given up meanwhile.
            let strays = self.random.per_mille(self.plan.late_per_mille / 5);
            let delay = self.network.delay(&self.plan, &mut self.random);
            let delay = if strays { self.plan.late_max_us } else { delay };
            stream.arrival = stream.arrival.max(now + delay);
            let request = Produce {
                client,
                generation: stream.generation,
                partition,
                producer: stream.producer,
                sequence: it.sequence,
                count: it.count,
                all: stream.all,
            };
            self.queue.push(stream.arrival, Event::Produce { to, to_life, request });
        }
    }

    pub(crate) fn on_answer(
        &mut self,
        client: usize,
        generation: u32,
        partition: usize,
        sequence: i32,
        answer: ProduceAnswer,
    ) {
        let stream = &mut self.clients[client].streams[partition];
        if stream.generation != generation {
            return;
        }
        let Some(at) = stream.queue.iter().position(|it| it.sequence == sequence) else { return };
        stream.queue[at].answer = Some(answer);
        // A broker answers the requests of a connection in their order.
        while let Some(oldest) = self.clients[client].streams[partition].queue.front()
            && let Some(answer) = oldest.answer
        {
            let sequence = oldest.sequence;
            self.on_oldest_answered(client, partition, sequence, answer);
        }
    }

    fn on_oldest_answered(&mut self, client: usize, partition: usize, sequence: i32, answer: ProduceAnswer) {
        let now = self.now;
        let stream = &mut self.clients[client].streams[partition];
        match answer {
            ProduceAnswer::Stored(offset) => {
                let count = stream.queue.pop_front().expect("it was answered").count;
                let (producer, all) = (stream.producer, stream.all);
                for at in 0..count {
                    self.oracle_acked(partition, (producer, sequence + at), offset + i64::from(at), all);
                }
            }
            ProduceAnswer::Refused(ErrorCode::NotLeaderOrFollower) | ProduceAnswer::RefusedByDeposed => {
                stream.reset(now, now + 20_000);
            }
            ProduceAnswer::Refused(
                ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend
                | ErrorCode::KafkaStorageError,
            ) => stream.reset(now, now + 50_000),
            // Records acknowledged with acks=1 were lost. Restart with a new producer id, as clients do.
            ProduceAnswer::Refused(ErrorCode::OutOfOrderSequenceNumber) if !stream.all => {
                stream.producer = self.next_producer;
                self.next_producer += 1;
                stream.next_sequence = 0;
                for it in &mut stream.queue {
                    it.sequence = stream.next_sequence;
                    stream.next_sequence += it.count;
                }
                stream.reset(now, now + 10_000);
            }
            ProduceAnswer::Refused(code) => {
                let producer = stream.producer;
                stream.reset(now, now);
                self.violate(|| {
                    format!("producer {producer} is refused sequence {sequence}, its oldest: {code:?}")
                });
            }
        }
    }

    /// A consumer reads somewhere: from a leader, or from a follower (KIP-392).
    pub(crate) fn on_consumer_tick(&mut self, consumer: usize) {
        let next = self.now + self.random.range(10_000, 60_000);
        self.queue.push(next, Event::ConsumerTick { consumer });
        let node = self.random.below(self.nodes.len());
        let partition = self.random.below(self.plan.partitions);
        if !self.runs(node) {
            return;
        }
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else { return };
        let replica = &mut hosted.replica;
        let latest = OffsetRead::new(OffsetQuery::Latest, -1, false).complete(replica);
        let offset = (replica.high_watermark().0 - 20).max(replica.log_start().0);
        let from = FetchFrom {
            offset,
            max_bytes: 4_096,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            from_follower: true,
        };
        let fetched = FetchRead::new(from, false, true).complete(replica);
        if let Ok(latest) = latest
            && !self.is_shortened(node, partition)
        {
            self.oracle_latest(node, partition, latest.offset);
        }
        self.oracle_consumed(node, partition, offset, fetched);
    }
}
