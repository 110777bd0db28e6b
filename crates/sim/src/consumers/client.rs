//! A consumer that keeps the rules of Kafka's clients.
//!
//! It reads a partition from the answer that grants it until it has given it up or hears that it is no member. It has one
//! heartbeat outstanding, sends only what has changed, and sends everything after an error.

use milena_group::{
    CommitOffsets, ConsumerHeartbeat, Event, JOIN_EPOCH, LEAVE_EPOCH, Leave, LeavingMember, OffsetToCommit,
    PAUSE_EPOCH, PartitionSet, Refusal, Reply, RequestId, TopicPattern,
};

use super::classic::ClassicSession;
use super::{GROUP, REBALANCE_MS};
use crate::random::Random;

const REQUEST_TIMEOUT_MS: u64 = 800;
const BACKOFF_MS: u64 = 100;

/// What a client subscribes to.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Wish {
    #[default]
    OnlyA,
    OnlyB,
    Both,
    BothByPattern,
}

impl Wish {
    pub fn any(random: &mut Random) -> Self {
        [Self::OnlyA, Self::OnlyB, Self::Both, Self::Both, Self::BothByPattern][random.below(5)]
    }

    pub fn topics(self) -> &'static [&'static str] {
        match self {
            Self::OnlyA => &["a"],
            Self::OnlyB => &["b"],
            Self::Both | Self::BothByPattern => &["a", "b"],
        }
    }
}

/// An answer on its way.
pub(super) struct Answered {
    pub arrives_at: u64,
    pub reply: Reply,
    /// The client's `removals` when the answer was sent; `None` if it was no member then.
    pub removals: Option<usize>,
}

#[derive(Default)]
pub(super) struct Consumer {
    pub member_id: String,
    pub instance: Option<String>,
    pub assignor: Option<String>,
    pub classic: Option<ClassicSession>,
    pub wish: Wish,
    /// Member epoch or generation.
    pub epoch: i32,
    pub reading: PartitionSet,
    /// Its next assignment, and when it will have given up the rest.
    pub revoking: Option<(u64, PartitionSet)>,
    pub must_acknowledge: bool,
    pub sends_everything: bool,
    pub waits_for: Option<RequestId>,
    pub inbox: Option<Answered>,
    pub next_request_at: u64,
    /// 0 if it has never hung.
    pub hangs_until: u64,
    /// For the oracle: whether the log has it as a member, how often it was removed, and how often when it got `reading`.
    pub is_member: bool,
    pub removals: usize,
    pub granted_after: Option<usize>,
}

impl Consumer {
    pub fn subscribe(&mut self, wish: Wish) {
        if self.classic.is_none() {
            (self.wish, self.sends_everything) = (wish, true);
        }
    }

    /// Takes its answer, and returns its next request if one is due.
    pub fn act(&mut self, now: u64, request: RequestId, random: &mut Random) -> Option<Event> {
        if let Some(answered) = self.inbox.take_if(|it| it.arrives_at <= now) {
            self.waits_for = None;
            self.next_request_at = now + self.observe(answered, now + random.range(0, 1_500));
        }
        if self.waits_for.is_none()
            && let Some((_, next)) = self.revoking.take_if(|it| it.0 <= now)
        {
            (self.reading, self.must_acknowledge, self.next_request_at) = (next, true, now);
        }
        if now < self.next_request_at {
            return None;
        }
        let has_timed_out = self.waits_for.replace(request).is_some();
        (self.inbox, self.next_request_at) = (None, now + REQUEST_TIMEOUT_MS);
        self.sends_everything |= has_timed_out;
        self.classic_request(request).or_else(|| Some(Event::ConsumerHeartbeat(request, self.heartbeat())))
    }

    /// Returns the pause before its next request.
    fn observe(&mut self, Answered { reply, removals, .. }: Answered, revoked_at: u64) -> u64 {
        match reply {
            Reply::ConsumerHeartbeat(Ok(update)) => {
                self.epoch = update.member_epoch;
                if let Some(next) = update.assignment {
                    self.granted_after = removals;
                    let done_at = if next.is_superset(&self.reading) { 0 } else { revoked_at };
                    // Like Java's client, it does not acknowledge what it has already.
                    self.revoking = (next != self.reading).then_some((done_at, next));
                }
                update.heartbeat_interval_ms as u64
            }
            Reply::ConsumerHeartbeat(Err(refused)) => {
                if refused.refusal == Refusal::UnknownMemberId {
                    (self.epoch, self.reading, self.revoking) = (JOIN_EPOCH, PartitionSet::new(), None);
                }
                self.sends_everything = true;
                BACKOFF_MS
            }
            classic => self.hear_classic(classic, removals),
        }
    }

    fn bare_heartbeat(&self, member_epoch: i32) -> Box<ConsumerHeartbeat> {
        let (member_id, instance_id) = (self.member_id.clone(), self.instance.clone());
        Box::new(ConsumerHeartbeat {
            group: GROUP.to_owned(),
            member_id,
            member_epoch,
            instance_id,
            ..Default::default()
        })
    }

    fn heartbeat(&mut self) -> Box<ConsumerHeartbeat> {
        thread_local! {
            static PATTERNS: [TopicPattern; 2] = ["", "[ab]"].map(|it| TopicPattern::new(it).expect("it is valid"));
        }
        let mut heartbeat = self.bare_heartbeat(self.epoch);
        let is_full = std::mem::take(&mut self.sends_everything);
        if std::mem::take(&mut self.must_acknowledge) || is_full {
            heartbeat.owned = Some(self.reading.clone());
        }
        if is_full {
            let by_pattern = matches!(self.wish, Wish::BothByPattern);
            heartbeat.topics =
                Some(self.wish.topics().iter().filter(|_| !by_pattern).map(|it| (*it).to_owned()).collect());
            heartbeat.pattern = Some(PATTERNS.with(|it| it[usize::from(by_pattern)].clone()));
            (heartbeat.rebalance_timeout_ms, heartbeat.assignor) =
                (Some(REBALANCE_MS), self.assignor.clone());
        }
        heartbeat
    }

    pub fn leave(&self, request: RequestId) -> Event {
        if self.classic.is_some() {
            let members = vec![LeavingMember { member_id: self.member_id.clone(), instance_id: None }];
            return Event::Leave(request, Leave { group: GROUP.to_owned(), members });
        }
        Event::ConsumerHeartbeat(
            request,
            self.bare_heartbeat(if self.instance.is_some() { PAUSE_EPOCH } else { LEAVE_EPOCH }),
        )
    }

    /// A commit for one of its partitions. Metadata and leader epoch hold the member and its epoch, for the oracle.
    pub fn commit(&self, offset: i64) -> Option<CommitOffsets> {
        let is_rebalancing = self.classic.as_ref().is_some_and(|it| !it.is_stable());
        let (topic_id, partition) = *self.reading.last().filter(|_| !is_rebalancing)?;
        let metadata = self.member_id.clone();
        Some(CommitOffsets {
            group: GROUP.to_owned(),
            member_id: self.member_id.clone(),
            instance_id: self.instance.clone(),
            generation: self.epoch,
            retention_ms: None,
            knows_group_id_not_found: true,
            offsets: vec![OffsetToCommit {
                topic_id,
                topic: String::new(),
                partition,
                offset,
                leader_epoch: self.epoch,
                metadata,
            }],
        })
    }
}
