//! A group of the consumer protocol (KIP-848), with classic members coming and going in some runs.
//!
//! The decisions are the product's: both halves of `group`. Answers and commits are delayed, answers are lost, proposals
//! time out and take effect later, the coordinator fails over to a broker with older metadata, topics grow and are made
//! again, and clients hang, crash, leave and change their subscription.

mod classic;
mod client;
mod faults;
mod oracle;

use std::collections::BTreeMap;

use milena_group::{
    BareHeartbeat, CommitOffsets, Effect, Event, FixedCatalog, GroupChange, GroupTimings, Groups,
    MemberUpdate, Now, Reply, RequestId, Settings, TopicId,
};

use crate::Incidents;
use crate::frame::{Frame, Framed};
use crate::promise::broken_promise;
use crate::random::Random;
use client::{Answered, Consumer};

const GROUP: &str = "g";
/// The topic that classic members read; it never changes.
const STEADY_TOPIC: (&str, TopicId, i32) = ("a", TopicId([1; 16]), 6);
const STEP_MS: u64 = 50;
const SESSION_MS: i32 = 12_000;
const REBALANCE_MS: i32 = 15_000;
const ROUGH_MS: u64 = 120_000;
/// Hanging clients wake up, dead ones expire, and their successors get their partitions.
const HEALING_MS: u64 = 50_000;

/// What a run came to.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct ConsumersOutcome {
    pub targets: usize,
    /// Changes of the group's type.
    pub conversions: usize,
    /// Commits that were acknowledged.
    pub committed: usize,
    /// Heartbeats of members at rest.
    pub renewals: usize,
    /// What befell the group.
    pub incidents: Incidents,
    /// The promise that was broken.
    pub violation: Option<String>,
}

/// Runs the seed with as many of its faults as `incidents` say, then heals everything and checks the group at rest.
pub fn run(seed: u64, incidents: Incidents) -> ConsumersOutcome {
    let mut world = ConsumersWorld::new(seed, incidents);
    let violation = broken_promise(|| {
        (0..2).for_each(|_| world.start_client(None));
        world.pass(ROUGH_MS);
        world.is_rough = false;
        world.pass(HEALING_MS);
        world.check_rest();
    });
    ConsumersOutcome { violation, ..world.outcome }
}

struct ConsumersWorld {
    random: Random,
    now: Now,
    is_rough: bool,
    /// Of a thousand new clients, how many are classic ones.
    classic_share: u64,
    is_cooperative: bool,
    frame: Frame,
    log_stalls_until: u64,
    /// The metadata at each moment so far.
    catalogs: Vec<FixedCatalog>,
    /// When the coordinator gets the newest.
    catalog_due: Option<u64>,
    clients: Vec<Consumer>,
    requests: u64,
    /// Commits on their way, with their time of arrival.
    commits: Vec<(u64, CommitOffsets)>,
    /// By member and partition: commits of earlier epochs must be refused.
    released: BTreeMap<(String, (TopicId, i32)), i32>,
    outcome: ConsumersOutcome,
}

impl ConsumersWorld {
    fn new(seed: u64, incidents: Incidents) -> Self {
        let (mut random, now) = (Random::new(seed, 848), Now::default());
        let assignment_interval_ms = [0, 1_000][random.below(2)];
        let timings = GroupTimings {
            session_timeout_ms: SESSION_MS,
            assignment_interval_ms,
            ..GroupTimings::default()
        };
        let (name, id, partitions) = STEADY_TOPIC;
        Self {
            now,
            is_rough: true,
            classic_share: [0, 400, 700][random.below(3)],
            is_cooperative: random.per_mille(500),
            random,
            frame: Frame::new(now, settings()),
            log_stalls_until: 0,
            catalogs: vec![FixedCatalog {
                index: 1,
                topics: vec![(name.to_owned(), id, partitions)],
                timings,
                ..FixedCatalog::default()
            }],
            catalog_due: Some(0),
            clients: Vec::new(),
            requests: 0,
            commits: Vec::new(),
            released: BTreeMap::new(),
            outcome: ConsumersOutcome { incidents, ..ConsumersOutcome::default() },
        }
    }

    fn catalog(&self) -> &FixedCatalog {
        self.catalogs.last().expect("there is a first one")
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now.monotonic_ms += STEP_MS;
            self.now.unix_ms += STEP_MS as i64;
            let now = self.now.monotonic_ms;
            match self.catalog_due.take_if(|at| *at <= now) {
                Some(_) => self.step(Event::CatalogChanged(self.catalog().clone().into())),
                None => self.step(Event::Tick),
            }
            (0..self.clients.len()).for_each(|at| self.run_client(at));
            for (_, commit) in self.commits.extract_if(.., |it| it.0 <= now).collect::<Vec<_>>() {
                let request = self.next_request();
                self.step(Event::CommitOffsets(request, commit));
            }
            if self.is_rough {
                self.inject_fault();
            }
            if self.log_stalls_until <= now {
                self.commit_some(500);
            }
            self.check_readers();
        }
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn run_client(&mut self, at: usize) {
        let (now, request) = (self.now.monotonic_ms, self.next_request());
        let client = &mut self.clients[at];
        if now < client.hangs_until {
            return;
        }
        if self.is_rough && self.random.per_mille(50) {
            let arrival = now + self.random.range(0, 2_500);
            self.commits.extend(client.commit(request.0 as i64).map(|it| (arrival, it)));
        }
        let Some(event) = client.act(now, request, &mut self.random) else { return };
        let Some(reply) = self.renew(&event) else { return self.step(event) };
        self.outcome.renewals += 1;
        // The broker may take either way.
        if request.0 % 2 == 0 {
            return self.send(request, reply);
        }
        let effects = self.frame.decide(self.now, event);
        let is_same = matches!(&effects[..], [Effect::Reply(_, it)] if *it == reply);
        assert!(is_same, "a member that is taken to be at rest has a pending change: {effects:?}");
        self.perform(effects);
    }

    /// The answer to a member at rest.
    fn renew(&mut self, event: &Event) -> Option<Reply> {
        let Event::ConsumerHeartbeat(_, it) = event else { return None };
        if it.owned.is_some() {
            return None;
        }
        let (member_epoch, instance_id) = (it.member_epoch, it.instance_id.as_deref());
        let bare = BareHeartbeat { group: &it.group, member_id: &it.member_id, member_epoch, instance_id };
        let heartbeat_interval_ms = self.frame.coordinator.renew(self.now, bare, &self.frame.groups)?;
        let member_id = it.member_id.clone();
        Some(Reply::ConsumerHeartbeat(Ok(MemberUpdate {
            member_id,
            member_epoch,
            heartbeat_interval_ms,
            assignment: None,
        })))
    }

    fn send(&mut self, request: RequestId, reply: Reply) {
        let Some(at) = self.clients.iter().position(|it| it.waits_for == Some(request)) else { return };
        self.check_reply(&self.clients[at], &reply);
        if !(self.is_rough && self.random.per_mille(80)) {
            let (arrives_at, client) =
                (self.now.monotonic_ms + self.random.range(0, 200), &mut self.clients[at]);
            client.inbox =
                Some(Answered { arrives_at, reply, removals: client.is_member.then_some(client.removals) });
        }
    }
}

impl Framed for ConsumersWorld {
    fn parts(&mut self) -> (&mut Frame, Now, &mut Random) {
        (&mut self.frame, self.now, &mut self.random)
    }

    fn take(&mut self, effect: Effect) {
        match effect {
            Effect::Reply(_, Reply::CommitOffsets(it)) => self.outcome.committed += usize::from(it.is_ok()),
            Effect::Reply(request, reply) => self.send(request, reply),
            Effect::Report(_, GroupChange::Assigned { .. }) => self.outcome.targets += 1,
            Effect::Report(_, GroupChange::Converted(_)) => self.outcome.conversions += 1,
            Effect::Report(_, GroupChange::MemberExpired { member_id, cause, .. }) => {
                self.check_expiry(&member_id, cause)
            }
            other => unreachable!("{other:?} in a consumer group"),
        }
    }

    fn after_entry(&mut self, before: &Groups) {
        self.check_entry(before);
    }
}

fn settings() -> Settings {
    Settings { initial_rebalance_delay_ms: 200, ..Settings::default() }
}
