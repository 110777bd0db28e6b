//! The quorum on a network that stays bad, with a client that sends one long command after the other.
//!
//! - If a majority can exchange long messages, the client never waits for [`OUTAGE_US`].
//! - If it does wait that long, health fails meanwhile.
//! - While no node fails and long packets pass, health does not fail and there is no election.
//!
//! Failure detection does not run here, so only Raft's own timers replace a leader.

use std::collections::BTreeSet;

use bytes::Bytes;
use milena_quorum::{Changes, GroupId, StateMachine, Unreadable};

use super::Outline;
use super::cluster::{Cluster, Conditions, News};
use super::health::{Health, SAMPLE_US};
use crate::queue::Time;
use crate::random::Random;

const SECOND: Time = 1_000_000;
const OUTAGE_US: Time = 30 * SECOND;
/// The client gives a command up after this time.
const REQUEST_US: Time = 5 * SECOND;
/// Time between two looks of the client.
const PACE_US: Time = 100_000;

pub fn run(seed: u64, trace: bool) -> Outline {
    let mut random = Random::new(seed, 25);
    let count = [3, 3, 5][random.below(3)];
    let machines = Box::new(|_| Box::new(LastCommand) as Box<dyn StateMachine<Answer = ()>>);
    let cluster = Cluster::new(seed, &vec![1_000_000; count], count, GroupId::CLUSTER, machines);
    let (health, request, wait) = Default::default();
    let mut world = World { cluster, random, health, request, wait, must_commit: true, is_quiet: false };
    Outline::of(&mut world, |it| &mut it.cluster, trace, World::live)
}

/// Keeps the last command, so that a snapshot is a long message too.
struct LastCommand;

impl StateMachine for LastCommand {
    type Answer = ();

    fn restore(&mut self, _: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        Ok(())
    }

    fn apply(&mut self, _: u64, command: &Bytes, changes: &mut Changes) -> Result<(), Unreadable> {
        changes.set(b"last".to_vec(), || Some(command.clone()));
        Ok(())
    }

    fn applied(&mut self, _: u64) {}
}

/// The time since the client's last commit.
#[derive(Default)]
struct Wait {
    since: Time,
    /// Whether health has failed in it.
    has_alarm: bool,
}

struct World {
    cluster: Cluster<()>,
    random: Random,
    health: Health,
    /// When the client has sent the command for which it waits. This is also its ticket.
    request: Option<Time>,
    wait: Wait,
    /// Whether a majority can exchange long messages.
    must_commit: bool,
    /// Whether an alarm would be false.
    is_quiet: bool,
}

impl World {
    fn live(&mut self) -> Result<(), String> {
        let conditions = self.draw_conditions();
        if self.random.per_mille(500) {
            self.set(conditions.clone());
        }
        (0..self.cluster.len()).for_each(|node| self.cluster.start(node));
        self.await_agreement()?;
        self.set(conditions.clone());
        // A sudden change may cost an election, and so may the look-up of a name that was not needed before.
        self.pass(5 * SECOND + conditions.look_up_us, true)?;
        self.await_agreement()?;
        self.stay_quiet()?;
        self.fail(conditions)?;
        self.set(Conditions::default());
        (0..self.cluster.len()).for_each(|node| self.cluster.start(node));
        (self.must_commit, self.wait) = (true, Wait { since: self.cluster.now(), has_alarm: false });
        self.await_agreement()
    }

    fn draw_conditions(&mut self) -> Conditions {
        let (count, random) = (self.cluster.len(), &mut self.random);
        Conditions {
            distant: match random.below(4) {
                0 => BTreeSet::new(),
                1 => BTreeSet::from([random.below(count)]),
                _ => (0..count).collect(),
            },
            round_trip_us: random.range(20_000, 500_000).min(300_000),
            bits_per_second: random.per_mille(400).then_some(5_000_000),
            lost_per_mille: if random.per_mille(400) { 10 } else { 0 },
            look_up_us: if random.per_mille(250) { 10 * SECOND } else { 0 },
            loses_long: BTreeSet::new(),
        }
    }

    fn set(&mut self, conditions: Conditions) {
        self.cluster.note(|| format!("{conditions:?}"));
        self.cluster.links.conditions = conditions;
    }

    /// Nothing fails, first with the client and then without it.
    fn stay_quiet(&mut self) -> Result<(), String> {
        let terms = self.cluster.oracle().terms();
        self.is_quiet = true;
        self.pass(7 * SECOND, true)?;
        self.pass(3 * SECOND, false)?;
        self.is_quiet = false;
        match self.cluster.oracle().terms() - terms {
            0 => Ok(()),
            more => Err(format!("{more} needless elections")),
        }
    }

    /// The leader is killed, or long packets are lost around some nodes, mostly the leader among them.
    fn fail(&mut self, mut conditions: Conditions) -> Result<(), String> {
        let (count, leader) = (self.cluster.len(), self.cluster.newest_leader().ok_or("no leader")?);
        if self.random.per_mille(300) {
            self.cluster.stop(leader, false);
            // With slow names, a cluster may depend on a process that knows no address yet.
            if self.random.per_mille(500) {
                self.cluster.start(leader);
                self.cluster.stop((leader + 1) % count, false);
            }
        } else {
            let first = if self.random.per_mille(800) { leader } else { leader + 1 };
            let affected = [1, 1, count / 2, count / 2 + 1, count][self.random.below(5)];
            let directions = [0..1, 1..2, 0..2][self.random.below(3)].clone();
            for node in (first..first + affected).map(|it| it % count) {
                for other in (0..count).filter(|it| *it != node) {
                    conditions.loses_long.extend(&[(node, other), (other, node)][directions.clone()]);
                }
            }
            self.must_commit = 2 * affected < count;
            self.set(conditions);
        }
        // The commits must not only return, but stay.
        let end = self.cluster.now() + 15 * SECOND;
        self.pass(15 * SECOND, true)?;
        while self.wait.since < end && self.cluster.now() <= self.wait.since + OUTAGE_US {
            self.pass(PACE_US, true)?;
        }
        Ok(())
    }

    /// Waits until all nodes have applied a new command.
    fn await_agreement(&mut self) -> Result<(), String> {
        let (began, before) = (self.cluster.now(), self.cluster.oracle().answered());
        while (0..self.cluster.len()).any(|node| self.cluster.applied_index(node) <= before)
            || self.cluster.oracle().answered() == before
        {
            if self.cluster.now() > began + OUTAGE_US {
                return Err(format!("no agreement: {}", self.cluster.stands()));
            }
            self.pass(PACE_US, true)?;
        }
        Ok(())
    }

    fn pass(&mut self, time: Time, writes: bool) -> Result<(), String> {
        for _ in 0..time / PACE_US {
            if writes {
                self.write();
            }
            for news in self.cluster.run(PACE_US)? {
                let News::Proposed { ticket, outcome } = news else { continue };
                if self.request.take_if(|it| *it == ticket).is_some() && outcome.is_ok() {
                    self.wait = Wait { since: self.cluster.now(), has_alarm: false };
                }
            }
            if self.cluster.now().is_multiple_of(SAMPLE_US) {
                self.sample()?;
            }
            self.judge_wait()?;
        }
        Ok(())
    }

    fn write(&mut self) {
        let now = self.cluster.now();
        self.request.take_if(|sent| now >= *sent + REQUEST_US);
        let Some(leader) = self.cluster.newest_leader().filter(|_| self.request.is_none()) else { return };
        let words = if self.random.per_mille(20) { 40_000 } else { 250 };
        self.request = Some(now);
        self.cluster.propose(leader, now, now.to_be_bytes().repeat(words).into());
    }

    fn sample(&mut self) -> Result<(), String> {
        let Some(alarm) = self.health.sample(&self.cluster) else { return Ok(()) };
        self.cluster.note(|| format!("health fails: {alarm}"));
        self.wait.has_alarm = true;
        if self.is_quiet { Err(format!("false alarm: {alarm}")) } else { Ok(()) }
    }

    fn judge_wait(&self) -> Result<(), String> {
        let broken = match self.cluster.now() >= self.wait.since + OUTAGE_US {
            true if self.must_commit => "a majority can exchange long messages",
            true if !self.wait.has_alarm => "health has not failed",
            _ => return Ok(()),
        };
        Err(format!("no commit for {} s although {broken}: {}", OUTAGE_US / SECOND, self.cluster.stands()))
    }
}
