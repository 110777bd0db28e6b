//! What must never happen to a share group, and what must have become of its records in the end.

use std::collections::{BTreeMap, BTreeSet};

use milena_group::{HeartbeatRefused, MemberUpdate, Refusal, ShareStart, StartFrom};
use milena_share::message::PartitionState;
use milena_share::{AcknowledgeType, KeyHash, ShareStates};
use milena_state_machine::Replicated;

use super::leader::{Delivery, id};
use super::log::RecordId;
use super::{GROUP, SESSION_MS, SharesWorld, TOPIC};

/// A record within one state epoch: after an operator has moved the start, it is delivered again.
type Owed = (u64, RecordId);

/// What the clients have seen.
#[derive(Default)]
pub(super) struct Ledger {
    /// Holder and deadline, by window and offset.
    pub locks: BTreeMap<(usize, i64), (String, u64)>,
    /// The member was told that its acceptance is stored.
    pub confirmed: BTreeSet<Owed>,
    pub dead_letters: BTreeSet<Owed>,
    /// The holder has accepted it, or has rejected it where there is no dead letter queue.
    settled: BTreeSet<Owed>,
    /// The window of each delivery.
    pub deliveries: BTreeMap<Owed, Vec<usize>>,
    /// The member was told that its release is stored, so the record pauses until then.
    pub pauses: BTreeMap<Owed, i64>,
    /// The window from which a member last got it.
    pub workers: BTreeMap<Owed, usize>,
    /// By state epoch, partition and key: the record whose effect came last.
    pub effects: BTreeMap<(u64, usize, KeyHash), RecordId>,
    /// By partition: the newest record when the group's first start was stored.
    latest: BTreeMap<usize, RecordId>,
}

impl SharesWorld {
    pub(super) fn owed(&self, delivery: &Delivery) -> Owed {
        (self.tenures[delivery.tenure].start.state_epoch, delivery.record)
    }

    pub(super) fn check_delivery(&mut self, member: &str, delivery: &Delivery) {
        let (owed, now, offset) = (self.owed(delivery), self.now.monotonic_ms, delivery.offset);
        assert!(
            !self.ledger.confirmed.contains(&owed),
            "an accepted record is delivered again: offset {offset}"
        );
        self.check_queue(delivery);
        let before = self
            .ledger
            .locks
            .insert((delivery.tenure, offset), (member.to_owned(), now + self.limits.lock_ms));
        assert!(before.is_none_or(|(_, until)| until <= now), "two members hold one record: offset {offset}");
        let windows = self.ledger.deliveries.entry(owed).or_default();
        windows.push(delivery.tenure);
        let count = windows.iter().filter(|it| **it == delivery.tenure).count();
        assert!(
            count <= self.limits.deliveries as usize,
            "one leader delivers a record beyond the limit: offset {offset}"
        );
    }

    /// Of n partitions, one with records is passed over by at most n - 1 fetches of a member.
    pub(super) fn check_fairness(&mut self, client: usize, delivering: &[usize], passed_over: &[usize]) {
        let counts = &mut self.clients[client].passed_over;
        counts.retain(|it, _| !delivering.contains(it));
        for partition in passed_over {
            let count = counts.entry(*partition).or_default();
            *count += 1;
            assert!(
                *count < self.logs.len(),
                "{count} fetches pass over the records of partition {partition}"
            );
        }
    }

    pub(super) fn check_acknowledgement(
        &mut self,
        member: &str,
        delivery: &Delivery,
        ack_type: AcknowledgeType,
        is_taken: bool,
    ) {
        let (place, now, owed) =
            ((delivery.tenure, delivery.offset), self.now.monotonic_ms, self.owed(delivery));
        let until = self.ledger.locks.get(&place).filter(|(holder, _)| holder == member).map(|it| it.1);
        if !is_taken {
            return assert!(
                until.is_none_or(|it| it <= now),
                "the holder of a record is refused: offset {}",
                place.1
            );
        }
        assert!(until.is_some(), "a member acknowledges a record that it does not hold: offset {}", place.1);
        match ack_type {
            AcknowledgeType::Renew => {
                self.ledger.locks.insert(place, (member.to_owned(), now + self.limits.lock_ms))
            }
            _ => self.ledger.locks.remove(&place),
        };
        if ack_type == AcknowledgeType::Accept
            || (ack_type == AcknowledgeType::Reject && !self.limits.has_dead_letter_queue)
        {
            self.ledger.settled.insert(owed);
        }
    }

    /// The stored start offset falls only with a new state epoch, or to where the log has lost records.
    pub(super) fn check_stored(&mut self, partition: usize, before: Option<PartitionState>) {
        let Some(after) = self.states.get(&id(partition)) else { return };
        self.ledger.latest.entry(partition).or_insert(self.counter);
        let Some(before) = before else { return };
        assert!(
            after.state_epoch >= before.state_epoch && after.leader_epoch >= before.leader_epoch,
            "an epoch falls"
        );
        let kept = before.seen_in_epoch.map_or(i64::MAX, |epoch| self.logs[partition].end_of_epoch(epoch));
        let (from, to) = (start_offset(&before).min(kept), start_offset(after));
        assert!(
            after.state_epoch > before.state_epoch || from <= to,
            "the start offset falls from {from} to {to}"
        );
    }

    pub(super) fn check_heartbeat(&self, answer: &Result<MemberUpdate, HeartbeatRefused>, heard_at: u64) {
        match answer.as_ref().map_err(|it| it.refusal) {
            Ok(update) => {
                let stored =
                    self.frame.groups.describe_share_group(GROUP).map_or(0, |it| it.assignment_epoch);
                assert!(update.member_epoch <= stored, "a member is sent an epoch that is not in the log");
                let has_start =
                    |(topic, index): &_| self.frame.groups.share_start(GROUP, *topic, *index).is_some();
                assert!(
                    update.assignment.iter().flatten().all(has_start),
                    "a member gets a partition without a start"
                );
            }
            Err(Refusal::UnknownMemberId) => {
                assert!(
                    self.now.monotonic_ms >= heard_at + SESSION_MS as u64,
                    "a member is removed within its session"
                )
            }
            Err(Refusal::CoordinatorNotAvailable | Refusal::NotCoordinator | Refusal::Busy) => {}
            Err(refusal) => panic!("a member that keeps the rules is refused with {refusal:?}"),
        }
    }

    pub(super) fn check_store(&self) {
        let mut states = ShareStates::default();
        states.replay_stored(self.state_pairs.clone()).expect("own bytes decode");
        assert!(states == self.states, "the store differs from the state");
    }

    pub(super) fn check_rest(&mut self) {
        (0..self.logs.len()).for_each(|partition| self.check_records(partition));
        let (group, index) =
            (self.frame.groups.describe_share_group(GROUP).expect("it has members"), self.frame.index);
        assert_eq!(group.members.len(), self.clients.len(), "members and clients differ");
        for client in &self.clients {
            let member = group
                .members
                .iter()
                .find(|it| it.member_id == client.member_id)
                .expect("a client is no member");
            let assigned = member.assignment.iter().map(|(_, index)| *index as usize);
            assert!(
                !client.partitions.is_empty() && assigned.eq(client.partitions.clone()),
                "a member lacks its target"
            );
        }
        self.fail_over();
        self.pass(2 * SESSION_MS as u64);
        assert_eq!(self.frame.index, index, "heartbeats, empty fetches or a failover write something");
    }

    /// Every record from the group's start on was settled by a member, or has used up its deliveries.
    fn check_records(&self, partition: usize) {
        let start = self
            .frame
            .groups
            .share_start(GROUP, TOPIC.1, partition as i32)
            .expect("the group reads the topic");
        let log = &self.logs[partition];
        let reached = self.states.get(&id(partition)).map(start_offset);
        assert!(
            log.records.iter().flatten().all(|it| self.is_done(partition, start, *it)),
            "a record of partition {partition} is lost"
        );
        assert_eq!(reached, Some(log.end()), "the group does not reach the end of partition {partition}");
    }

    /// Whether the record is older than the group, was settled by a member, was given up, or was compacted away.
    pub(super) fn is_done(&self, partition: usize, start: ShareStart, record: RecordId) -> bool {
        let (ledger, owed) = (&self.ledger, (start.state_epoch, record));
        let is_latest = start.from == StartFrom::Setting && !self.logs[partition].is_added;
        let is_given_up = match self.limits.has_dead_letter_queue {
            true => ledger.dead_letters.contains(&owed),
            false => ledger.deliveries.get(&owed).map_or(0, Vec::len) >= self.limits.deliveries as usize,
        };
        (is_latest && record <= ledger.latest[&partition])
            || ledger.settled.contains(&owed)
            || is_given_up
            || self.logs[partition].compacted.contains(&record)
    }
}

fn start_offset(state: &PartitionState) -> i64 {
    state.progress.as_ref().map_or(0, |it| it.start_offset)
}
