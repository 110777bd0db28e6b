//! Nodes with the real openraft, and what connects them. The simulation on top supplies faults and requests.

mod links;
mod lost_disks;
mod orders;

pub(super) use links::Conditions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use milena_quorum::simulation::{self, Broken, Process, Sent, SimDisk, Wire};
use milena_quorum::{Applied, Changes, GroupId, LeaderInfo, ProposeError, StateMachine, Unreadable};
use tempfile::TempDir;

use super::oracle::Oracle;
use crate::queue::{Queue, Time};
use crate::random::Random;
use links::{Fate, Links};

/// A node's tick interval, in microseconds.
const TICK_US: Time = 5_000;

/// After so long a connection that carries nothing is given up.
const BROKEN_US: Time = 300_000;

/// Time until a dead process refuses a connection.
const REFUSED_US: Time = 200;

/// What happens next in the cluster by itself.
#[derive(Debug)]
enum Event {
    Tick { node: usize, life: u32 },
    Deliver(Sent),
    Write { node: usize, life: u32 },
    Resume { node: usize, life: u32 },
    LosePower { node: usize, life: u32 },
    Restart { node: usize },
    LoseDisk { node: usize, candidate: usize },
    Reconnect { from: usize, to: usize },
    GiveUp(Broken),
}

/// An event reported to the simulation.
#[derive(Debug)]
pub(crate) enum News<A> {
    /// A node has applied more, begun to lead or ceased to.
    Moved { node: usize },
    /// The outcome of a command.
    Proposed { ticket: u64, outcome: Result<Applied<A>, ProposeError> },
    /// The outcome of a read; without an index if it was refused.
    Read { ticket: u64, index: Option<u64> },
}

/// Makes the state machine of a process that begins on a node.
pub(crate) type Machines<A> = Box<dyn Fn(usize) -> Box<dyn StateMachine<Answer = A>>>;

struct Node<A> {
    life: u32,
    disk: SimDisk,
    dir: PathBuf,
    /// Once it has lost a disk: whether a leader has readmitted it since the latest loss.
    readmitted: Option<Arc<AtomicBool>>,
    process: Option<Process<A>>,
    /// When this process started.
    since: Time,
    rate_ppm: u64,
    is_paused: bool,
    /// Packets that arrived during a pause, in order.
    backlog: Vec<Sent>,
    /// Its disk takes long.
    is_slow: bool,
    is_writing: bool,
    /// As last seen.
    stood: (u64, LeaderInfo),
}

/// The result of a client's request.
enum Finished<A> {
    Proposed { ticket: u64, before: u64, command: Bytes, outcome: Result<Applied<A>, ProposeError> },
    Read { ticket: u64, before: u64, index: Option<u64> },
}

pub(crate) struct Cluster<A> {
    now: Time,
    random: Random,
    queue: Queue<Event>,
    group: GroupId,
    founders: usize,
    snapshot_after: u64,
    machines: Machines<A>,
    wire: Wire,
    nodes: Vec<Node<A>>,
    cut: BTreeSet<(usize, usize)>,
    pub(super) links: Links,
    /// Whether a request from one node is refused by the other.
    pub(super) refuses: Box<dyn Fn(usize, usize) -> bool>,
    /// Many packets are late.
    is_rough: bool,
    /// The node that loses power as soon as it has granted a vote.
    trap: Option<usize>,
    /// That node loses its disk too.
    pub(super) loses_disks: bool,
    /// When the last packet from one to another arrives.
    arrives: BTreeMap<(usize, usize), Time>,
    applied: Arc<Mutex<Vec<(usize, u64, Bytes)>>>,
    finished: Arc<Mutex<Vec<Finished<A>>>>,
    news: Vec<News<A>>,
    oracle: Oracle,
    /// A node with an earlier history, and the oracle of that history.
    apart: Option<(usize, Oracle)>,
    snapshots: usize,
    violation: Option<String>,
    hash: u64,
    lines: Option<Vec<String>>,
    _dir: TempDir,
}

impl<A: Send + Sync + 'static> Cluster<A> {
    /// Nodes whose clocks run at these millionths of the true speed; none of them has started yet. The first `founders`
    /// of them vote at first. How often they write snapshots follows from the seed.
    pub(crate) fn new(
        seed: u64,
        rates_ppm: &[u64],
        founders: usize,
        group: GroupId,
        machines: Machines<A>,
    ) -> Self {
        simulation::seed(seed);
        let dir = TempDir::new().expect("a directory for sled");
        let nodes = rates_ppm.iter().enumerate().map(|(node, rate_ppm)| {
            let dir = dir.path().join(node.to_string());
            std::fs::create_dir(&dir).expect("it is new");
            Node {
                life: 0,
                disk: SimDisk::without_threads(),
                dir,
                process: None,
                readmitted: None,
                since: 0,
                rate_ppm: *rate_ppm,
                is_paused: false,
                backlog: Vec::new(),
                is_slow: false,
                is_writing: false,
                stood: (0, LeaderInfo::default()),
            }
        });
        Self {
            now: 0,
            random: Random::new(seed, 21),
            queue: Queue::default(),
            group,
            founders,
            snapshot_after: [u64::MAX, 100, 20][Random::new(seed, 23).below(3)],
            machines,
            wire: Wire::default(),
            nodes: nodes.collect(),
            cut: BTreeSet::new(),
            links: Links::new(seed),
            refuses: Box::new(|_, _| false),
            is_rough: false,
            trap: None,
            loses_disks: false,
            arrives: BTreeMap::new(),
            applied: Arc::default(),
            finished: Arc::default(),
            news: Vec::new(),
            oracle: Oracle::default(),
            apart: None,
            snapshots: 0,
            violation: None,
            hash: seed,
            lines: None,
            _dir: dir,
        }
    }

    /// Keeps a line of each packet and each event from here on.
    pub(crate) fn keep_lines(&mut self) {
        self.lines = Some(Vec::new());
    }

    pub(crate) fn take_lines(&mut self) -> Vec<String> {
        self.lines.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Adds a trace line, if tracing is on.
    pub(crate) fn note(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{:>12.6} {}", now as f64 / 1e6, line()));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn now(&self) -> Time {
        self.now
    }

    /// Hash over every event: the same seed gives the same.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn oracle(&self) -> &Oracle {
        &self.oracle
    }

    /// Snapshots that followers have taken.
    pub(crate) fn snapshots(&self) -> usize {
        self.snapshots
    }

    /// When something happens next; never, while no process runs.
    pub(crate) fn next_at(&self) -> Time {
        self.queue.next_at().unwrap_or(Time::MAX)
    }

    /// Advances the clock to `now`. No event may be due earlier.
    pub(crate) fn advance(&mut self, now: Time) {
        debug_assert!(self.queue.next_at().is_none_or(|at| at >= now));
        self.now = self.now.max(now);
    }

    /// Takes the events since the last call. An error is a violated invariant.
    pub(crate) fn take_news(&mut self) -> Result<Vec<News<A>>, String> {
        match self.violation.take() {
            Some(violation) => Err(violation),
            None => Ok(std::mem::take(&mut self.news)),
        }
    }

    /// Runs all events of the next `time`, and takes their news.
    pub(super) fn run(&mut self, time: Time) -> Result<Vec<News<A>>, String> {
        let end = self.now + time;
        while self.next_at() <= end && self.violation.is_none() {
            self.step();
        }
        self.take_news().inspect(|_| self.advance(end))
    }

    /// Runs the next event.
    pub(crate) fn step(&mut self) {
        let Some((at, event)) = self.queue.pop() else { return };
        self.now = at;
        match event {
            Event::Tick { node, life } if self.nodes[node].life == life => {
                self.queue.push(at + TICK_US, Event::Tick { node, life });
                self.poll_node(node);
            }
            Event::Write { node, life } if self.nodes[node].life == life => {
                self.nodes[node].is_writing = false;
                if let Some(process) = &self.nodes[node].process {
                    process.write();
                }
                self.poll_node(node);
            }
            Event::Resume { node, life } if self.nodes[node].life == life => self.resume(node),
            Event::LosePower { node, life } if self.nodes[node].life == life => {
                self.stop(node, true);
                let down = self.random.range(5_000, 60_000);
                self.queue.push(self.now + down, Event::Restart { node });
            }
            Event::Tick { .. } | Event::Write { .. } | Event::Resume { .. } | Event::LosePower { .. } => {}
            Event::Restart { node } => self.start(node),
            Event::LoseDisk { node, candidate } => self.lose_disk_after_vote(node, candidate),
            Event::Reconnect { from, to } => self.connect(from, to, true),
            Event::Deliver(sent) => self.deliver(sent),
            Event::GiveUp(broken) => {
                for node in self.wire.give_up(&broken) {
                    self.poll_node(node);
                }
            }
        }
    }

    fn oracle_of(&mut self, node: usize) -> &mut Oracle {
        self.apart.as_mut().filter(|it| it.0 == node).map_or(&mut self.oracle, |it| &mut it.1)
    }

    fn mix(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
    }

    /// Lets a node do what it can do at this moment.
    fn poll_node(&mut self, node: usize) {
        let now = self.now;
        let it = &mut self.nodes[node];
        if it.is_paused {
            return;
        }
        let Some(process) = &mut it.process else { return };
        process.run(((now - it.since) as u128 * u128::from(it.rate_ppm) / 1_000_000) as Time);
        self.collect(node);
        let judged = self.judge(node);
        self.violated(judged);
    }

    fn violated(&mut self, judged: Result<(), String>) {
        if let Err(violation) = judged {
            self.violation.get_or_insert(violation);
        }
    }

    /// Takes what a node has sent, and what it wants written.
    fn collect(&mut self, node: usize) {
        for sent in self.wire.take_sent() {
            if sent.gives_vote() && self.trap.take_if(|trap| *trap == node).is_some() {
                let loss = match self.loses_disks {
                    true => Event::LoseDisk { node, candidate: sent.to },
                    false => Event::LosePower { node, life: self.nodes[node].life },
                };
                self.queue.push(self.now, loss);
            }
            if let Some(term) = sent.term_of_vote() {
                let judged = self.oracle_of(node).votes(sent.from, term, sent.to);
                self.violated(judged);
            }
            let late = if self.is_rough { 200 } else { 5 };
            let delay = match self.random.per_mille(late) {
                true => self.random.range(1_000, 100_000),
                false => self.random.range(50, 2_000),
            };
            self.snapshots += usize::from(sent.took_snapshot());
            // Connections keep their order.
            let arrives = self.arrives.entry((sent.from, sent.to)).or_default();
            *arrives = (self.now + delay).max(*arrives + 1);
            match self.links.carry(&sent, *arrives) {
                Fate::Arrives(at) => self.queue.push(at, Event::Deliver(sent)),
                Fate::Breaks(at) => self.queue.push(at, Event::GiveUp(self.wire.lose(&sent))),
            }
        }
        let it = &mut self.nodes[node];
        if !it.is_writing && it.process.as_ref().is_some_and(Process::has_to_write) {
            it.is_writing = true;
            let (from, to) = if it.is_slow { (50_000, 400_000) } else { (100, 4_000) };
            let takes = self.random.range(from, to);
            self.queue.push(self.now + takes, Event::Write { node, life: it.life });
        }
    }

    fn deliver(&mut self, sent: Sent) {
        if self.wire.is_cut_off(&sent) {
            return;
        }
        let Sent { from, to, .. } = sent;
        let is_refused = self.nodes[to].process.is_none() || sent.is_request() && (self.refuses)(from, to);
        if is_refused || self.cut.contains(&(from, to)) {
            // A process that is gone refuses at once; a cut is noticed in time.
            let after = if is_refused { REFUSED_US } else { BROKEN_US };
            let broken = self.wire.lose(&sent);
            return self.queue.push(self.now + after, Event::GiveUp(broken));
        }
        if self.nodes[to].is_paused {
            return self.nodes[to].backlog.push(sent);
        }
        self.mix(self.now ^ (from as u64) << 56 ^ (to as u64) << 48);
        self.note(|| format!("{sent:?}"));
        self.nodes[to].process.as_ref().expect("just looked").receive(sent);
        self.poll_node(to);
    }

    /// Looks at what a node has done.
    fn judge(&mut self, node: usize) -> Result<(), String> {
        let applied = std::mem::take(&mut *self.applied.lock().expect("no panic while the lock is held"));
        for (node, index, command) in applied {
            self.mix(index << 8 ^ node as u64);
            self.oracle_of(node).applied(node, index, &command)?;
        }
        let Some(process) = &self.nodes[node].process else { return Ok(()) };
        let group = process.group();
        if let Some(reason) = process.end() {
            return Err(format!("node {node} has stopped: {reason}"));
        }
        let stands = (group.applied_index(), *group.leader().borrow());
        if stands.1.is_self {
            self.oracle_of(node).leads(node, stands.1.term)?;
        }
        let stood = std::mem::replace(&mut self.nodes[node].stood, stands);
        if stood != stands {
            self.news.push(News::Moved { node });
        }
        if stood.1 != stands.1 && stands.1.is_self {
            self.note(|| format!("node {node} leads in term {}", stands.1.term));
        }
        let finished = std::mem::take(&mut *self.finished.lock().expect("no panic while the lock is held"));
        for finished in finished {
            match finished {
                Finished::Read { ticket, before, index } => {
                    if let Some(index) = index {
                        self.oracle_of(node).read(before, index)?;
                    }
                    self.news.push(News::Read { ticket, index });
                }
                Finished::Proposed { ticket, before, command, outcome } => {
                    if let Ok(applied) = &outcome {
                        let index = applied.index;
                        self.oracle_of(node).logged(before, index, command)?;
                        self.note(|| format!("answered {index}"));
                    }
                    self.news.push(News::Proposed { ticket, outcome });
                }
            }
        }
        Ok(())
    }
}

/// A state machine whose commands the oracle sees.
struct Observed<A> {
    node: usize,
    machine: Box<dyn StateMachine<Answer = A>>,
    applied: Arc<Mutex<Vec<(usize, u64, Bytes)>>>,
}

impl<A: Send + Sync + 'static> StateMachine for Observed<A> {
    type Answer = A;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        self.machine.restore(pairs)
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<A, Unreadable> {
        let applied = (self.node, index, command.clone());
        self.applied.lock().expect("no panic while the lock is held").push(applied);
        self.machine.apply(index, command, changes)
    }

    fn applied(&mut self, index: u64) {
        self.machine.applied(index);
    }
}
