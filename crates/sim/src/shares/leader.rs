//! The leaders of partitions, and their commands for the Raft group `share`.

use milena_group::{ShareStart, StartFrom};
use milena_share::message::{Answer, Command, TakeOver};
use milena_share::{AcknowledgeType, Acknowledgement, Acquisition, LeaderState, Refusal, SharePartitionId};
use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::log::RecordId;
use super::work::Work;
use super::{GROUP, SharesWorld, TOPIC};
use crate::frame::store;

/// A leader repeats a command that has no answer after this time.
const RETRY_MS: u64 = 300;

/// One window on one leader.
pub(super) struct Tenure {
    pub partition: usize,
    pub leader_epoch: i32,
    pub start: ShareStart,
    /// `None` while it is loading.
    pub state: Option<LeaderState>,
    /// It was fenced, or its broker was killed.
    pub has_ended: bool,
    retry_at: u64,
    pub proposed_at: u64,
    /// Records that a member has accepted, with the version of the window that must be stored first.
    unconfirmed: Vec<(u64, RecordId)>,
    /// As `unconfirmed`, for released records, with the earliest end of their pause.
    unconfirmed_pauses: Vec<(u64, RecordId, i64)>,
}

pub(super) struct Proposal {
    tenure: usize,
    command: Command,
    arrives_at: u64,
}

/// A record that a member has got.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    pub tenure: usize,
    pub offset: i64,
    pub record: RecordId,
    pub work: Work,
}

pub(super) fn id(partition: usize) -> SharePartitionId {
    SharePartitionId { group: GROUP.into(), topic_id: Uuid(TOPIC.1.0), partition: partition as i32 }
}

impl SharesWorld {
    /// The window of the present leader, which is loaded if need be.
    pub(super) fn current_tenure(&mut self, partition: usize) -> Option<usize> {
        let start = self.frame.groups.share_start(GROUP, TOPIC.1, partition as i32)?;
        let leader_epoch = self.logs[partition].leader_epoch();
        let is_current = |it: &Tenure| {
            (it.partition, it.leader_epoch, it.start, it.has_ended) == (partition, leader_epoch, start, false)
        };
        self.tenures.iter().rposition(is_current).or_else(|| {
            let unconfirmed = Vec::new();
            self.tenures.push(Tenure {
                partition,
                leader_epoch,
                start,
                state: None,
                has_ended: false,
                retry_at: 0,
                proposed_at: 0,
                unconfirmed,
                unconfirmed_pauses: Vec::new(),
            });
            None
        })
    }

    /// Only the present leader delivers: the lease of a former one has ended.
    pub(super) fn acquire(
        &mut self,
        member: &str,
        partition: usize,
        mut fetch: Acquisition,
        wanted: i64,
    ) -> Vec<Delivery> {
        let Some(tenure) = self.current_tenure(partition) else { return Vec::new() };
        let (Some(LeaderState { window, .. }), log) =
            (&mut self.tenures[tenure].state, &mut self.logs[partition])
        else {
            return Vec::new();
        };
        log.replicas.offer(window, &mut fetch, wanted, &self.limits, self.now.monotonic_ms);
        let offsets = fetch.acquired().iter().flat_map(|it| it.offsets.clone());
        let record = |offset| log.records[offset as usize].expect("an offset without a record is delivered");
        let promised = Some((fetch.lock_version().unwrap_or(0), self.now.monotonic_ms + self.limits.lock_ms));
        let work = Work { promised, until_ms: 0, done_at_ms: 0 };
        let deliveries: Vec<_> =
            offsets.map(|offset| Delivery { tenure, offset, record: record(offset), work }).collect();
        deliveries.iter().for_each(|it| self.check_delivery(member, it));
        if deliveries.is_empty() && wanted > 0 {
            self.check_nothing_is_due(tenure);
        }
        deliveries
    }

    /// Whether a fetch would get records of the partition now.
    pub(super) fn has_records(&mut self, partition: usize, mut fetch: Acquisition) -> bool {
        let Some(tenure) = self.current_tenure(partition) else { return false };
        let Some(mut window) = self.tenures[tenure].state.as_ref().map(|it| it.window.clone()) else {
            return false;
        };
        self.logs[partition].replicas.offer(&mut window, &mut fetch, 1, &self.limits, self.now.monotonic_ms);
        !fetch.acquired().is_empty()
    }

    /// The member tells the broker from which it has the record, also if that one leads no longer.
    pub(super) fn acknowledge(&mut self, member: &str, delivery: &mut Delivery, ack_type: AcknowledgeType) {
        let tenure = &self.tenures[delivery.tenure];
        let has_lease = self.logs[tenure.partition].leader_epoch() == tenure.leader_epoch;
        let Tenure {
            state: Some(LeaderState { window, .. }),
            has_ended: false,
            unconfirmed,
            unconfirmed_pauses,
            ..
        } = &mut self.tenures[delivery.tenure]
        else {
            return;
        };
        let is_ignored = delivery.offset < window.start();
        let acknowledgement = Acknowledgement { offsets: delivery.offset..delivery.offset + 1, ack_type };
        let result = window.acknowledge(member, &[acknowledgement], &self.limits, self.now.monotonic_ms);
        assert!(!matches!(result, Err(Refusal::Malformed(_))), "a member that keeps the rules is refused");
        if result.is_ok() && ack_type == AcknowledgeType::Accept {
            unconfirmed.push((window.version(), delivery.record));
        }
        if result.is_ok() && ack_type == AcknowledgeType::Release && !is_ignored {
            unconfirmed_pauses.push((
                window.version(),
                delivery.record,
                self.now.unix_ms + self.rules.pause_ms,
            ));
        }
        if result.is_ok()
            && ack_type == AcknowledgeType::Renew
            && !is_ignored
            && (has_lease || window.stores_locks())
        {
            let version = if window.stores_locks() { window.version() } else { 0 };
            delivery.work.promised = Some((version, self.now.monotonic_ms + self.limits.lock_ms));
        }
        if !is_ignored {
            self.check_acknowledgement(member, delivery, ack_type, result.is_ok());
        }
    }

    /// The member's connections have closed.
    pub(super) fn release_all_of(&mut self, member: &str) {
        for state in self.tenures.iter_mut().filter_map(|it| it.state.as_mut()) {
            state.window.release_all_of(member, &self.limits);
        }
        self.ledger.locks.retain(|_, (holder, _)| holder != member);
    }

    pub(super) fn run_tenure(&mut self, at: usize) {
        let (tenure, now) = (&mut self.tenures[at], self.now.monotonic_ms);
        if tenure.has_ended {
            return;
        }
        if let Some(state) = &mut tenure.state {
            state.window.expire(&self.limits, now);
            let confirmed = tenure.unconfirmed.extract_if(.., |(version, _)| state.is_stored(*version));
            let accepted = confirmed.map(|(_, record)| (tenure.start.state_epoch, record));
            self.outcome.accepted += accepted.filter(|it| self.ledger.confirmed.insert(*it)).count();
            let paused = tenure.unconfirmed_pauses.extract_if(.., |it| state.is_stored(it.0));
            self.ledger
                .pauses
                .extend(paused.map(|(_, record, until)| ((tenure.start.state_epoch, record), until)));
            self.write_dead_letters(at);
            self.check_stored_locks(at);
        }
        if self.tenures[at].retry_at <= now
            && let Some(command) = self.next_command(at)
        {
            self.tenures[at].retry_at = now + RETRY_MS;
            self.tenures[at].proposed_at = now;
            let delay = if self.is_rough && self.random.per_mille(100) { 3_000 } else { 100 };
            self.on_the_way.push(Proposal {
                tenure: at,
                command,
                arrives_at: now + self.random.range(0, delay),
            });
        }
    }

    fn write_dead_letters(&mut self, at: usize) {
        let Tenure { state: Some(state), partition, leader_epoch, start, .. } = &mut self.tenures[at] else {
            return;
        };
        let log = &self.logs[*partition];
        let is_due = log.leader_epoch() == *leader_epoch && state.is_stored(state.window.version());
        let Some(given_up) = state.window.given_up().next().filter(|_| is_due) else { return };
        let records = given_up.offsets.clone().filter_map(|offset| log.records[offset as usize]);
        self.outcome.dead_letters +=
            records.filter(|it| self.ledger.dead_letters.insert((start.state_epoch, *it))).count();
        state.window.dead_lettered(given_up.offsets);
    }

    fn next_command(&self, at: usize) -> Option<Command> {
        let Tenure { partition, leader_epoch, start, state, .. } = &self.tenures[at];
        if let Some(state) = state {
            return Some(Command { writes: vec![state.write(&id(*partition))?], ..Command::default() });
        }
        let start_offset = match start.from {
            StartFrom::Offset(offset) => offset,
            StartFrom::Beginning => 0,
            StartFrom::Setting => self.logs[*partition].end_of_epoch(*leader_epoch),
        };
        let take_over = TakeOver {
            key: id(*partition).to_message(),
            state_epoch: start.state_epoch,
            leader_epoch: *leader_epoch,
            start_offset: Some(start_offset),
            is_chosen_by_operator: matches!(start.from, StartFrom::Offset(_)),
        };
        Some(Command { take_overs: vec![take_over], ..Command::default() })
    }

    /// Applies the commands that have arrived. Some are lost, and so are some answers.
    pub(super) fn deliver_proposals(&mut self) {
        let now = self.now.monotonic_ms;
        for Proposal { tenure, command, .. } in
            self.on_the_way.extract_if(.., |it| it.arrives_at <= now).collect::<Vec<_>>()
        {
            if self.is_rough && self.random.per_mille(100) {
                continue;
            }
            let (partition, mut changes) = (self.tenures[tenure].partition, Changes::default());
            let before = self.states.get(&id(partition)).cloned();
            self.frame.index += 1;
            let answer = self.states.apply(self.frame.index, &command, &mut changes);
            store(&mut self.state_pairs, changes);
            self.check_stored(partition, before);
            if !(self.is_rough && self.random.per_mille(100)) {
                self.take_answer(tenure, &command, answer);
            }
        }
    }

    fn take_answer(&mut self, at: usize, command: &Command, answer: Answer) {
        let tenure = &mut self.tenures[at];
        let log = &mut self.logs[tenure.partition];
        tenure.retry_at = 0;
        match (&mut tenure.state, command.writes.first(), answer.taken_over.first()) {
            (Some(state), Some(write), _) if answer.written == [true] => state.written(write.version),
            (Some(_), None, _) => {}
            (None, _, Some(taken))
                if log.leader_epoch() == tenure.leader_epoch
                    && let Some(state) = &taken.state =>
            {
                let pages = self.states.pages(&id(tenure.partition));
                let knows_locks = state.locks().is_some();
                let end = state.seen_in_epoch.and_then(|epoch| log.replicas.end_of_epoch(epoch));
                let state = LeaderState::new(state, pages, |_| end);
                let window = &mut tenure.state.insert(state).window;
                window.set_rules(self.rules);
                window.allow_stored_locks(self.may_store_locks);
                window.inherit_locks(self.now.monotonic_ms);
                if !knows_locks {
                    window.await_unknown_locks(log.end(), &self.limits);
                }
                self.outcome.take_overs += 1;
            }
            _ => tenure.has_ended = true,
        }
    }
}
