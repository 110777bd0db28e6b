//! Passes producers' requests and followers' positions to a leader, and sends its responses.

use milena_log::ReadPlan;
use milena_replica::{
    Acks, Appended, Follower, FollowerRead, Position, PositionResult, Read, Response, Step,
};
use milena_wire::ErrorCode;

use crate::control::Intent;
use crate::hosted::Hosted;
use crate::message::{Event, Message, Produce, ProduceAnswer};
use crate::records;
use crate::world::World;

/// Bytes in one response to a follower: about 64 batches.
const RESPONSE_BYTES: usize = 5_000;

/// The leader's end of a replication stream.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Stream {
    /// The follower's process, and the number of its newest position.
    newest: (u32, u64),
    /// That position, unless it has been answered.
    position: Option<Position>,
}

/// A read for a follower that runs later, when the log may have changed.
pub(crate) struct SlowRead {
    follower: usize,
    follower_life: u32,
    read: FollowerRead,
    plan: (ReadPlan, Response),
}

/// A request whose batch is in the log.
pub(crate) struct Unanswered {
    request: Produce,
    appended: Appended,
}

impl World {
    pub(crate) fn on_produce(&mut self, node: usize, request: Produce) {
        let (now, partition) = (self.clock(node), request.partition);
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else {
            return self.refuse_unhosted(node, request);
        };
        let acks = if request.all { Acks::All } else { Acks::Leader };
        let batch =
            hosted.replica.admit(records::batch(&request, now.unix_ms, self.plan.compacts), acks, now);
        let batch = batch.and_then(|it| it.validate(true));
        // A broker validates without the replica's lock, so newer metadata may be applied meanwhile.
        if self.nodes[node].applied < self.raft.committed() && self.random.per_mille(500) {
            self.on_push(node);
        }
        let it = &mut self.nodes[node];
        let Some(hosted) = &mut it.hosted[partition] else {
            return self.refuse_unhosted(node, request);
        };
        let replica = &mut hosted.replica;
        let end = replica.log_end();
        let appended = match batch.and_then(|batch| replica.append(batch, None, now)) {
            Ok(appended) => appended,
            Err(refusal) => {
                self.trace(|_| format!("node {node} partition {partition}: {refusal}"));
                let answer = self.oracle_refused(node, partition, refusal.code());
                return self.answer(&request, answer);
            }
        };
        self.stats.appended += (replica.log_end().0 - end.0) as u64;
        // Some requests are given up before their flush.
        if appended.must_flush && !self.random.per_mille(50) {
            it.disk.flush(replica);
        }
        let is_flushed = !appended.must_flush || replica.is_flushed_to(appended.end);
        let waits = is_flushed && appended.needs_replicas();
        if waits {
            hosted.acks.push(&appended, Unanswered { request, appended });
        }
        self.oracle_appended(node, partition, &request, &appended, is_flushed);
        if !waits {
            let code = if is_flushed { ErrorCode::None } else { ErrorCode::KafkaStorageError };
            self.acknowledge(&Unanswered { request, appended }, code);
        }
        self.settle(node, partition);
    }

    /// A broker tells the replica of such batches when it opens it, so that no later one overtakes them.
    fn refuse_unhosted(&mut self, node: usize, request: Produce) {
        self.nodes[node].retried.push(request);
        self.answer(&request, ProduceAnswer::Refused(ErrorCode::NotLeaderOrFollower));
    }

    fn acknowledge(&mut self, unanswered: &Unanswered, code: ErrorCode) {
        let answer = match code {
            ErrorCode::None => ProduceAnswer::Stored(unanswered.appended.base_offset),
            code => ProduceAnswer::Refused(code),
        };
        self.answer(&unanswered.request, answer);
    }

    fn answer(&mut self, request: &Produce, answer: ProduceAnswer) {
        let delay = self.network.delay(&self.plan, &mut self.random);
        let (to, generation) = (request.client, request.generation);
        let (partition, sequence) = (request.partition, request.sequence);
        self.queue.push(self.now + delay, Event::ToClient { to, generation, partition, sequence, answer });
    }

    pub(crate) fn on_position(
        &mut self,
        node: usize,
        partition: usize,
        follower: Follower,
        number: (u32, u64),
        position: Position,
    ) {
        let (now, from) = (self.clock(node), follower.broker as usize);
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else {
            return self.respond(node, from, partition, Response::unknown_topic(&position));
        };
        let result = hosted.replica.take_position(&follower, &position, now);
        // A position that was overtaken belongs to an earlier connection: it counts, but its response goes nowhere.
        let stream = &mut hosted.streams[from];
        let is_newest = number > stream.newest;
        if is_newest {
            let is_accepted = matches!(result, PositionResult::Accepted { .. });
            *stream = Stream { newest: number, position: is_accepted.then_some(position) };
        }
        match result {
            PositionResult::Accepted { isr_may_change: true } => self.change_isr(node, partition),
            PositionResult::Refused(response) if is_newest => self.respond(node, from, partition, response),
            PositionResult::Accepted { isr_may_change: false } | PositionResult::Refused(_) => {}
        }
        self.settle(node, partition);
    }

    /// Answers a follower's position if there are batches or newer offsets.
    fn feed(&mut self, node: usize, partition: usize, follower: usize) {
        let it = &mut self.nodes[node];
        let Some(hosted) = &mut it.hosted[partition] else { return };
        let stream = &mut hosted.streams[follower];
        let (Some(position), follower_life) = (&mut stream.position, stream.newest.0) else { return };
        let is_slow = position.fetch_offset < hosted.replica.log_end()
            && self.random.per_mille(self.plan.slow_read_per_mille);
        if is_slow {
            hosted.replica.forget_recent();
        }
        let mut read = FollowerRead::new(*position, RESPONSE_BYTES);
        let response = match read.plan(&mut hosted.replica) {
            Step::Done(response) if response.ends_position() => response,
            Step::Done(response) => {
                if !response.has_newer_offsets(position) {
                    return;
                }
                (position.high_watermark, position.log_start) = (response.high_watermark, response.log_start);
                return self.respond_to(node, (follower, follower_life), partition, response);
            }
            Step::Read(plan) | Step::Scan(plan) if is_slow => {
                stream.position = None;
                it.next_number += 1;
                let (life, number) = (it.life, it.next_number);
                hosted.slow_reads.insert(number, SlowRead { follower, follower_life, read, plan });
                let at = self.now + self.random.range(5_000, 400_000);
                return self.queue.push(at, Event::LateRead { node, life, partition, number });
            }
            Step::Read(plan) | Step::Scan(plan) => {
                read.run(plan).unwrap_or_else(|| read.complete(&mut hosted.replica))
            }
        };
        stream.position = None;
        self.respond_to(node, (follower, follower_life), partition, response);
    }

    pub(crate) fn on_late_read(&mut self, node: usize, partition: usize, number: u64) {
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else { return };
        let Some(SlowRead { follower, follower_life, mut read, plan }) = hosted.slow_reads.remove(&number)
        else {
            return;
        };
        let response = read.run(plan).unwrap_or_else(|| read.complete(&mut hosted.replica));
        self.respond_to(node, (follower, follower_life), partition, response);
    }

    /// Sends a response, unless the follower's process has ended.
    fn respond_to(
        &mut self,
        node: usize,
        (follower, life): (usize, u32),
        partition: usize,
        response: Response,
    ) {
        if self.nodes[follower].life == life {
            self.respond(node, follower, partition, response);
        }
    }

    fn respond(&mut self, node: usize, follower: usize, partition: usize, response: Response) {
        self.send(node, follower, Message::Response { partition, response });
    }

    /// Refuses all requests that wait for a closed replica.
    pub(crate) fn refuse_all(&mut self, node: usize, partition: usize, mut hosted: Hosted) {
        for unanswered in hosted.acks.drain() {
            self.acknowledge(&unanswered, ErrorCode::NotLeaderOrFollower);
        }
        for (follower, stream) in hosted.streams.iter().enumerate() {
            let Some(position) = &stream.position else { continue };
            self.respond_to(node, (follower, stream.newest.0), partition, Response::unknown_topic(position));
        }
    }

    /// Asks for another ISR, if the replica wants one.
    pub(crate) fn change_isr(&mut self, node: usize, partition: usize) {
        let now = self.clock(node);
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else { return };
        if let Some(change) = hosted.replica.next_isr_change(&self.isr_limits, now) {
            self.propose(node, Intent::Alter { partition, change, after: None });
        }
    }

    /// After anything that may have moved log end or high watermark: completes what waited for it.
    pub(crate) fn settle(&mut self, node: usize, partition: usize) {
        self.nodes[node].hosted[partition].iter_mut().for_each(|it| it.replica.note_flush());
        self.oracle_high_watermark(node, partition);
        let Some(hosted) = &mut self.nodes[node].hosted[partition] else { return };
        let mut answers = Vec::new();
        hosted.acks.settle(&hosted.replica, |unanswered, code| answers.push((unanswered, code)));
        for (unanswered, code) in answers {
            self.acknowledge(&unanswered, code);
        }
        for follower in 0..self.nodes.len() {
            self.feed(node, partition, follower);
        }
    }
}
