//! A streams group (KIP-1071): instances with several threads, standby tasks and endpoints.
//!
//! The decisions are the product's: both halves of `group`. Answers and commits are delayed, answers are lost, proposals
//! time out and take effect later, the coordinator fails over to a broker with older metadata, topics and settings
//! change, and threads hang, crash, leave and shut their application down.

mod faults;
mod oracle;
mod thread;

use std::collections::BTreeMap;

use milena_group::{
    Catalog, CommitOffsets, Effect, Event, FixedCatalog, GroupChange, Groups, Now, Reply, RequestId,
    Settings, StreamsDescription, TopicId,
};

use crate::Incidents;
use crate::frame::{Frame, Framed};
use crate::promise::broken_promise;
use crate::random::Random;
use thread::{Answer, StreamThread};

const GROUP: &str = "g";
/// The input of each subtopology, by its id. Only the second has state.
const INPUTS: [(&str, &str); 2] = [("0", "source"), ("1", "repartition")];
const STEP_MS: u64 = 50;
const SESSION_MS: i32 = 12_000;
const ROUGH_MS: u64 = 90_000;
/// Hanging threads wake up, dead ones expire, and their successors get their tasks.
const HEALING_MS: u64 = 50_000;

/// What a run came to.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct StreamsOutcome {
    pub targets: usize,
    /// Requests to shut the application down.
    pub shutdowns: usize,
    /// Commits that were acknowledged.
    pub committed: usize,
    /// What befell the group.
    pub incidents: Incidents,
    /// The promise that was broken.
    pub violation: Option<String>,
}

/// Runs the seed with as many of its faults as `incidents` say, then heals everything and checks the group at rest.
pub fn run(seed: u64, incidents: Incidents) -> StreamsOutcome {
    let mut world = StreamsWorld::new(seed, incidents);
    let violation = broken_promise(|| {
        world.make_source_again();
        (0..3).for_each(|_| world.start_thread(None));
        world.pass(ROUGH_MS);
        world.is_rough = false;
        world.pass(HEALING_MS);
        world.check_rest();
    });
    StreamsOutcome { violation, ..world.outcome }
}

struct StreamsWorld {
    random: Random,
    now: Now,
    is_rough: bool,
    frame: Frame,
    log_stalls_until: u64,
    /// The group as the log has it.
    described: Option<StreamsDescription>,
    catalog: FixedCatalog,
    /// The metadata before its last change.
    older_catalog: FixedCatalog,
    /// When the coordinator gets the newest.
    catalog_due: Option<u64>,
    threads: Vec<StreamThread>,
    requests: u64,
    /// Commits on their way, with their time of arrival.
    commits: Vec<(u64, CommitOffsets)>,
    /// The sender of each offset that has not taken effect.
    committers: BTreeMap<i64, String>,
    outcome: StreamsOutcome,
}

impl StreamsWorld {
    fn new(seed: u64, incidents: Incidents) -> Self {
        let (mut random, now) = (Random::new(seed, 1071), Now::default());
        let mut catalog = FixedCatalog::default();
        catalog.timings.session_timeout_ms = SESSION_MS;
        catalog.timings.assignment_interval_ms = [0, 1_000][random.below(2)];
        catalog.streams.initial_delay_ms = [0, 3_000][random.below(2)];
        catalog.streams.standby_replicas = random.below(3) as u32;
        Self {
            random,
            now,
            is_rough: true,
            frame: Frame::new(now, Settings::default()),
            log_stalls_until: 0,
            described: None,
            older_catalog: catalog.clone(),
            catalog,
            catalog_due: None,
            threads: Vec::new(),
            requests: 0,
            commits: Vec::new(),
            committers: BTreeMap::new(),
            outcome: StreamsOutcome { incidents, ..StreamsOutcome::default() },
        }
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now.monotonic_ms += STEP_MS;
            self.now.unix_ms += STEP_MS as i64;
            let now = self.now.monotonic_ms;
            match self.catalog_due.take_if(|at| *at <= now) {
                Some(_) => self.step(Event::CatalogChanged(self.catalog.clone().into())),
                None => self.step(Event::Tick),
            }
            (0..self.threads.len()).for_each(|at| self.run_thread(at));
            // A supervisor starts at once what has shut down.
            if let Some(at) = self.threads.iter().position(|it| it.shuts_down_at.is_some_and(|at| at <= now))
            {
                self.end_thread(at, true, true);
            }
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
            self.check_open_tasks();
        }
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn run_thread(&mut self, at: usize) {
        let (now, request) = (self.now.monotonic_ms, self.next_request());
        let thread = &mut self.threads[at];
        if now < thread.hangs_until {
            return;
        }
        if self.is_rough
            && self.random.per_mille(50)
            && let Some(task) = thread.recent_task(&mut self.random)
        {
            self.committers.insert(request.0 as i64, thread.member_id.clone());
            self.commits.push((now + self.random.range(0, 2_500), thread.commit(task, request.0 as i64)));
        }
        if let Some(event) = thread.act(now, request, &mut self.random) {
            self.step(event);
        }
    }

    fn send(&mut self, request: RequestId, answer: Answer) {
        let Some(at) = self.threads.iter().position(|it| it.waits_for == Some(request)) else { return };
        self.check_answer(&self.threads[at], &answer);
        // A topic that was planned for a former source would stop the application, as it does in Kafka.
        let partitions = self.partitions();
        for topic in answer.iter().flat_map(|it| &it.missing_topics).filter(|it| it.partitions == partitions)
        {
            if self.catalog.topic(&topic.name).is_none() {
                self.create_topic(&topic.name, partitions);
            }
        }
        if !(self.is_rough && self.random.per_mille(80)) {
            self.threads[at].inbox = Some((self.now.monotonic_ms + self.random.range(0, 200), answer));
        }
    }

    /// Of the source topic.
    fn partitions(&self) -> i32 {
        self.catalog.topics[0].2
    }

    fn create_topic(&mut self, name: &str, partitions: i32) {
        self.change_catalog(|it| {
            it.topics.push((name.to_owned(), TopicId(u128::from(it.index).to_be_bytes()), partitions))
        });
    }

    fn change_catalog(&mut self, change: impl FnOnce(&mut FixedCatalog)) {
        self.older_catalog = self.catalog.clone();
        self.catalog.index += 1;
        change(&mut self.catalog);
        self.catalog_due.get_or_insert(0);
    }
}

impl Framed for StreamsWorld {
    fn parts(&mut self) -> (&mut Frame, Now, &mut Random) {
        (&mut self.frame, self.now, &mut self.random)
    }

    fn take(&mut self, effect: Effect) {
        match effect {
            Effect::Reply(_, Reply::CommitOffsets(it)) => self.outcome.committed += usize::from(it.is_ok()),
            Effect::Reply(request, Reply::StreamsHeartbeat(answer)) => self.send(request, answer),
            Effect::Reply(_, other) => unreachable!("{other:?} was not asked for"),
            Effect::Report(_, GroupChange::Assigned { .. }) => self.outcome.targets += 1,
            Effect::Report(_, GroupChange::ShutdownRequested(_)) => self.outcome.shutdowns += 1,
            Effect::Report(_, GroupChange::MemberExpired { member_id, cause, .. }) => {
                self.check_expiry(&member_id, cause)
            }
            _ => {}
        }
    }

    fn after_entry(&mut self, _: &Groups) {
        self.check_entry();
    }
}
