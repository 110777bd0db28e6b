//! A share group (KIP-932) on a topic that grows.
//!
//! The decisions are the product's: `group` for members and start offsets, `share` for windows and their stored state,
//! and `replica` for the logs, which some seeds compact.
//! Commands are lost, repeated and overtaken, deposed leaders go on writing, unclean elections lose records, an operator
//! moves the start offsets, and clients hang, crash, and acknowledge too late.

mod client;
mod faults;
mod leader;
mod log;
mod oracle;
mod queue;
mod replicas;
mod session;
mod work;

use milena_group::{Effect, Event, FixedCatalog, GroupTimings, Now, Settings, TopicId};
use milena_share::{Limits, QueueRules, Sessions, ShareStates};

use crate::Incidents;
use crate::frame::{Frame, Framed, Pairs};
use crate::promise::broken_promise;
use crate::random::Random;
use client::Client;
use leader::{Proposal, Tenure};
use log::Log;
use oracle::Ledger;

const GROUP: &str = "g";
const TOPIC: (&str, TopicId) = ("t", TopicId([1; 16]));
const STEP_MS: u64 = 50;
const SESSION_MS: i32 = 8_000;
const ROUGH_MS: u64 = 60_000;
/// Dead members expire, and the others work off what is left.
const HEALING_MS: u64 = 40_000;

/// What a run came to.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct SharesOutcome {
    /// Records whose acceptance was confirmed.
    pub accepted: usize,
    /// Records that went to the dead letter queue.
    pub dead_letters: usize,
    /// Share partitions that a leader took over.
    pub take_overs: usize,
    /// What befell the group.
    pub incidents: Incidents,
    /// The promise that was broken.
    pub violation: Option<String>,
}

/// Runs the seed with as many of its faults as `incidents` say, then heals everything and checks the group at rest.
pub fn run(seed: u64, incidents: Incidents) -> SharesOutcome {
    let mut world = SharesWorld::new(seed, incidents);
    let violation = broken_promise(|| {
        world.add_partition(false);
        (0..2).for_each(|_| world.start_client());
        world.pass(ROUGH_MS);
        world.is_rough = false;
        world.start_client();
        // A key advances by one record for two writes, so an ordered group gets more time while it writes.
        for _ in 0..if world.rules.is_ordered { 10 } else { 2 } {
            let index = world.frame.index;
            world.pass(HEALING_MS / 2);
            if world.frame.index == index {
                break;
            }
        }
        world.check_rest();
    });
    SharesOutcome { violation, ..world.outcome }
}

struct SharesWorld {
    random: Random,
    now: Now,
    is_rough: bool,
    limits: Limits,
    rules: QueueRules,
    compacts: bool,
    /// Otherwise the stored state is that of an early release.
    may_store_locks: bool,
    /// Its index counts the entries of both logs.
    frame: Frame,
    /// Commands on their way to `share`, in no order.
    on_the_way: Vec<Proposal>,
    states: ShareStates,
    state_pairs: Pairs,
    logs: Vec<Log>,
    /// Every window that a leader has had; its index is its name.
    tenures: Vec<Tenure>,
    /// All leaders count as one broker, so a member has one session for all its partitions.
    sessions: Sessions,
    clients: Vec<Client>,
    /// Numbers requests, members and records.
    counter: u64,
    ledger: Ledger,
    outcome: SharesOutcome,
}

impl SharesWorld {
    fn new(seed: u64, incidents: Incidents) -> Self {
        let (mut random, now) =
            (Random::new(seed, 932), Now { unix_ms: 1_800_000_000_000, ..Now::default() });
        let limits = Limits {
            deliveries: random.range(2, 6) as i16,
            window: [10, 100][random.below(2)],
            lock_ms: 2_000,
            may_renew: true,
            has_dead_letter_queue: random.per_mille(500),
        };
        Self {
            random,
            now,
            is_rough: true,
            limits,
            rules: queue::rules(seed),
            compacts: Random::new(seed, 58).per_mille(400),
            may_store_locks: !seed.is_multiple_of(3),
            frame: Frame::new(now, Settings::default()),
            on_the_way: Vec::new(),
            states: ShareStates::default(),
            state_pairs: Pairs::new(),
            logs: Vec::new(),
            tenures: Vec::new(),
            sessions: Sessions::default(),
            clients: Vec::new(),
            counter: 0,
            ledger: Ledger::default(),
            outcome: SharesOutcome { incidents, ..SharesOutcome::default() },
        }
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now.monotonic_ms += STEP_MS;
            self.now.unix_ms += STEP_MS as i64;
            for state in self.tenures.iter_mut().filter_map(|it| it.state.as_mut()) {
                state.window.set_time(|| self.now.unix_ms);
            }
            self.step(Event::Tick);
            if self.is_rough {
                self.produce();
                self.clean();
                self.inject_fault();
            }
            (0..self.clients.len()).for_each(|at| self.run_client(at));
            (0..self.tenures.len()).for_each(|at| self.run_tenure(at));
            self.check_retention();
            self.deliver_proposals();
            self.commit_some(600);
        }
    }

    fn number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn pass_catalog(&mut self) {
        let partitions = self.logs.len();
        let catalog = FixedCatalog {
            index: partitions as u64,
            topics: vec![(TOPIC.0.to_owned(), TOPIC.1, partitions as i32)],
            timings: GroupTimings { session_timeout_ms: SESSION_MS, ..GroupTimings::default() },
            ..FixedCatalog::default()
        };
        self.step(Event::CatalogChanged(catalog.into()));
    }
}

impl Framed for SharesWorld {
    fn parts(&mut self) -> (&mut Frame, Now, &mut Random) {
        (&mut self.frame, self.now, &mut self.random)
    }

    fn take(&mut self, effect: Effect) {
        if let Effect::Reply(request, reply) = effect {
            self.answer_client(request, reply);
        }
    }
}
