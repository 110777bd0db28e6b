//! A share consumer: it sends heartbeats, fetches its partitions, and says what became of each record.

use std::collections::BTreeMap;

use milena_group::{Event, JOIN_EPOCH, LEAVE_EPOCH, Refusal, Reply, RequestId, ShareHeartbeat};
use milena_share::AcknowledgeType;

use super::leader::Delivery;
use super::{GROUP, SharesWorld, TOPIC};
use crate::frame::Framed;

/// A heartbeat without an answer is repeated after this time.
const RETRY_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Client {
    pub member_id: String,
    pub epoch: i32,
    pub partitions: Vec<usize>,
    pub hangs_until: u64,
    /// The epoch of its next request in the share session.
    pub session_epoch: i32,
    /// For each partition of its session: the fetches that have passed over its records since it last delivered some.
    pub passed_over: BTreeMap<usize, usize>,
    next_heartbeat_at: u64,
    waits_for: Option<RequestId>,
    /// When it last sent a heartbeat that was accepted.
    heard_at: u64,
    held: Vec<Delivery>,
}

impl Client {
    /// It names its topics only when it joins.
    pub fn heartbeat(&self, request: RequestId, member_epoch: i32) -> Event {
        let heartbeat = ShareHeartbeat {
            group: GROUP.to_owned(),
            member_id: self.member_id.clone(),
            member_epoch,
            topics: (member_epoch == JOIN_EPOCH).then(|| vec![TOPIC.0.to_owned()]),
            ..ShareHeartbeat::default()
        };
        Event::ShareHeartbeat(request, Box::new(heartbeat))
    }
}

impl SharesWorld {
    pub(super) fn start_client(&mut self) {
        let member_id = format!("m{}", self.number());
        self.clients.push(Client { member_id, ..Client::default() });
    }

    /// A client that does not say so has lost its machine: its connections stay open.
    pub(super) fn end_client(&mut self, at: usize, says_so: bool) {
        let (client, request) = (self.clients.remove(at), RequestId(self.number()));
        if says_so {
            self.step(client.heartbeat(request, LEAVE_EPOCH));
            self.release_all_of(&client.member_id);
        }
    }

    pub(super) fn run_client(&mut self, at: usize) {
        let (now, request) = (self.now.monotonic_ms, RequestId(self.number()));
        let client = &mut self.clients[at];
        if now < client.hangs_until {
            return;
        }
        let member = client.member_id.clone();
        if client.next_heartbeat_at <= now {
            (client.next_heartbeat_at, client.waits_for) = (now + RETRY_MS, Some(request));
            let heartbeat = client.heartbeat(request, client.epoch);
            self.step(heartbeat);
        }
        let mut acknowledges = false;
        for mut delivery in std::mem::take(&mut self.clients[at].held) {
            let Some(has_record) = self.receive(&mut delivery) else { continue };
            let ack_type = if has_record && delivery.work.done_at_ms <= now { self.ack_type() } else { None };
            acknowledges |= ack_type.is_some();
            if let Some(ack_type) = ack_type {
                self.check_effect(&delivery);
                self.forward(&member, &mut delivery);
                self.acknowledge(&member, &mut delivery, ack_type);
            }
            if ack_type.is_none_or(|it| it == AcknowledgeType::Renew) {
                self.clients[at].held.push(delivery);
            }
        }
        if acknowledges {
            self.count_request(at);
        }
        if self.clients[at].held.is_empty() && !self.clients[at].partitions.is_empty() {
            self.clients[at].held = self.fetch(at);
        }
    }

    /// `None` while it works on the record.
    fn ack_type(&mut self) -> Option<AcknowledgeType> {
        match if self.is_rough { self.random.below(100) } else { 0 } {
            0..30 => Some(AcknowledgeType::Accept),
            30..50 => Some(AcknowledgeType::Release),
            50..52 => Some(AcknowledgeType::Reject),
            52..56 => Some(AcknowledgeType::Renew),
            56..70 if self.rules.is_ordered => Some(AcknowledgeType::Renew),
            _ => None,
        }
    }

    pub(super) fn answer_client(&mut self, request: RequestId, reply: Reply) {
        let Some(at) = self.clients.iter().position(|it| it.waits_for == Some(request)) else { return };
        let Reply::ConsumerHeartbeat(answer) = reply else { unreachable!("{reply:?} to a heartbeat") };
        self.check_heartbeat(&answer, self.clients[at].heard_at);
        let (client, now) = (&mut self.clients[at], self.now.monotonic_ms);
        if answer.is_ok() {
            client.heard_at = client.next_heartbeat_at - RETRY_MS;
        }
        match answer {
            _ if self.is_rough && self.random.per_mille(100) => {}
            Ok(update) => {
                (client.epoch, client.next_heartbeat_at) =
                    (update.member_epoch, now + update.heartbeat_interval_ms as u64);
                if let Some(assignment) = update.assignment {
                    client.partitions = assignment.into_iter().map(|(_, index)| index as usize).collect();
                }
            }
            Err(refused) if refused.refusal == Refusal::UnknownMemberId => {
                (client.epoch, client.partitions) = (JOIN_EPOCH, Vec::new());
            }
            Err(_) => {}
        }
    }
}
