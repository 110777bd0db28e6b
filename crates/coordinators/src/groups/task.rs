//! The group coordinator's task: passes events to the pure [`Coordinator`] and performs its effects.
//!
//! The task runs on every broker and coordinates while this broker leads the Raft group `coordination`. When its term
//! ends, pending requests are answered with NOT_COORDINATOR, and results of outstanding proposals are ignored.
//!
//! Raft does not end the term of a leader that is cut off from the other voters, and clients may still reach it. So it
//! confirms nothing to group members unless it has heard from a quorum recently; their requests wait. After a few
//! seconds without a quorum it stops coordinating and answers NOT_COORDINATOR.

use std::collections::HashMap;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use milena_cluster::Leadership;
use milena_cluster::availability::{self, Clients};
use milena_cluster::raft_leadership::is_followed;
use milena_group::{
    Command, Coordinator, Effect, Event, Failure, GroupChange, GroupType, Groups, ProposalId, Reply,
    RequestId, Settings,
};
use milena_host::Instant;
use milena_quorum::{LeaderInfo, ProposeError, Proposer};
use tokio::sync::oneshot;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::reports::report;
use super::shared::SharedCoordinator;
use super::{Applied, Call, Calls, Catalogs, Query};

/// Most requests processed before timers and proposals are checked again.
const CALLS_PER_ROUND: usize = 256;
/// Interval between checks whether a quorum follows this leader.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive failed checks after which this broker stops coordinating. Checks are counted, not time: after a pause of
/// the whole process only one check has failed.
const MAX_FAILED_CHECKS: u32 = 3;
/// Interval between checks while requests wait for a quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A request that waits for a quorum.
struct WaitingRequest {
    event: Event,
    id: RequestId,
    reply: oneshot::Sender<Reply>,
    since: Instant,
}

/// Completes with the event that tells the coordinator what became of its proposal.
type Proposal = Pin<Box<dyn Future<Output = Event> + Send>>;

struct Task {
    raft: Proposer<Applied>,
    groups: Arc<RwLock<Groups>>,
    settings: Box<dyn Fn() -> Settings + Send>,
    catalogs: Catalogs,
    coordinator: Arc<SharedCoordinator>,
    /// Consecutive checks that found no quorum.
    failed_checks: u32,
    /// Log index to apply before coordinating again.
    must_apply: Option<u64>,
    waiting: HashMap<RequestId, oneshot::Sender<Reply>>,
    /// Requests that wait for a quorum, oldest first.
    quorum_waiters: Vec<WaitingRequest>,
    proposals: FuturesUnordered<Proposal>,
    /// Completes when the newest proposal has its position in the log.
    last_submitted: oneshot::Receiver<()>,
    effects: Vec<Effect>,
}

/// Runs until `shutdown`.
pub async fn run(
    Calls { mut queue, coordinator }: Calls,
    raft: Proposer<Applied>,
    groups: Arc<RwLock<Groups>>,
    settings: impl Fn() -> Settings + Send + 'static,
    catalogs: Catalogs,
    shutdown: CancellationToken,
) {
    // This loop also answers requests while another broker coordinates, so it follows the terms itself.
    let (mut leadership, leader) = (Leadership::of(&raft), raft.leader());
    let mut images = catalogs.view.indexes();
    let mut task = Task {
        raft,
        groups,
        settings: Box::new(settings),
        catalogs,
        coordinator,
        failed_checks: 0,
        must_apply: None,
        waiting: HashMap::new(),
        quorum_waiters: Vec::new(),
        proposals: FuturesUnordered::new(),
        last_submitted: oneshot::channel().1,
        effects: Vec::new(),
    };
    let mut taken = Vec::with_capacity(CALLS_PER_ROUND);
    let mut quorum_check = tokio::time::interval(QUORUM_CHECK_INTERVAL);
    quorum_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // These two outlive a round, which at rest often serves a single heartbeat.
    let mut stopped = pin!(shutdown.cancelled());
    let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        let deadline = task.coordinator.deadline();
        if let Some(deadline) = deadline.filter(|it| *it != timer.deadline()) {
            timer.as_mut().reset(deadline);
        }
        tokio::select! {
            biased;
            () = &mut stopped => break,
            term = leadership.changed() => task.lead(term),
            _ = quorum_check.tick() => {
                let now = *leader.borrow();
                task.check_quorum(now);
            }
            Ok(()) = images.changed(), if task.is_coordinating() => task.pass_catalog(),
            Some(outcome) = task.proposals.next() => task.step(outcome),
            () = &mut timer, if deadline.is_some() => task.step(Event::Tick),
            () = tokio::time::sleep(RETRY_INTERVAL), if !task.quorum_waiters.is_empty() => task.retry_waiting(),
            count = queue.recv_many(&mut taken, CALLS_PER_ROUND) => {
                if count == 0 {
                    break;
                }
                // A client can learn of a change and send its next request before the change has woken this task.
                if images.has_changed().unwrap_or(false) && task.is_coordinating() {
                    images.mark_unchanged();
                    task.pass_catalog();
                }
                taken.drain(..).for_each(|call| task.take(call));
            }
        }
    }
    task.lead(None);
}

impl Task {
    fn is_coordinating(&self) -> bool {
        self.coordinator.lock().is_some()
    }

    /// Stops coordinating after several checks without a quorum: the other members may have a new coordinator, and
    /// requests that wait here for them would wait in vain. When a quorum follows again in the same term, coordination
    /// resumes with the groups as they are in the log.
    fn check_quorum(&mut self, leader: LeaderInfo) {
        let is_cut_off = leader.is_self && !is_followed(&self.raft);
        self.failed_checks = if is_cut_off { self.failed_checks + 1 } else { 0 };
        match self.is_coordinating() {
            true if self.failed_checks == MAX_FAILED_CHECKS => {
                warn!(
                    term = leader.term,
                    event = "quorum",
                    "no contact to a quorum; no longer coordinating consumer groups"
                );
                self.lead(None);
            }
            // Earlier proposals must be applied first: the new coordinator starts from the stored groups.
            false if leader.is_self && !is_cut_off && self.has_caught_up() => self.lead(Some(leader.term)),
            _ => {}
        }
    }

    /// Whether everything is applied that was in the log at the first call. Transactions add entries in the meantime.
    fn has_caught_up(&mut self) -> bool {
        let last = || self.raft.brief_status().last_log.map_or(0, |(_, index)| index);
        self.raft.applied_index() >= *self.must_apply.get_or_insert_with(last)
    }

    /// Whether a request must wait until it is known that this broker is the coordinator. After an undetected change of
    /// the coordinator, this one cannot confirm that a member belongs to its group or owns its partitions. Other
    /// requests wait for the log anyway.
    ///
    /// NOT_COORDINATOR would be harmful here: sarama, kafka-go and kafkajs then end their session in every group at
    /// once, although usually the quorum is only slow.
    fn must_wait(&self, event: &Event) -> bool {
        let confirms = matches!(
            event,
            Event::Heartbeat(..)
                | Event::Join(..)
                | Event::Sync(..)
                | Event::ConsumerHeartbeat(..)
                | Event::StreamsHeartbeat(..)
        );
        let is_open = match self.is_coordinating() {
            true => !is_followed(&self.raft),
            false => self.raft.leader().borrow().leader.is_none(),
        };
        confirms && is_open
    }

    /// Processes waiting requests again. Dropping a reply channel means NOT_COORDINATOR.
    fn retry_waiting(&mut self) {
        for held in std::mem::take(&mut self.quorum_waiters) {
            match availability::of_coordinator(!self.must_wait(&held.event), held.since.elapsed()) {
                Clients::Served => self.take(Call::Request(held.event, held.id, held.reply)),
                Clients::Held => self.quorum_waiters.push(held),
                Clients::SentAway => {}
            }
        }
    }

    /// Starts coordinating in `term`, or stops.
    fn lead(&mut self, term: Option<u64>) {
        let former = self.coordinator.lock().take();
        if let Some(coordinator) = former {
            coordinator.resign(&mut self.effects);
            self.perform();
            // Another coordinator in the same term would take their results for its own.
            self.proposals.clear();
        }
        self.must_apply = None;
        self.coordinator
            .began_at
            .store(term.map_or(u64::MAX, |_| self.raft.applied_index()), Ordering::Relaxed);
        if let Some(term) = term {
            self.failed_checks = 0;
            let (mut shared, now) = (self.coordinator.lock(), self.coordinator.now());
            let groups = self.groups.read().unwrap().clone();
            info!(term, groups = groups.group_count(), event = "quorum", "coordinating consumer groups");
            let coordinator = Coordinator::new(term, now, &groups, (self.settings)());
            if coordinator.doubts_clock() {
                warn!(
                    "this broker's clock is more than a day ahead of the newest committed offset; offsets do not \
                     expire for a day, by when it must be right"
                );
            }
            *shared = Some(coordinator);
        }
        self.pass_catalog();
    }

    fn pass_catalog(&mut self) {
        if let Some(coordinator) = &mut *self.coordinator.lock() {
            coordinator.configure((self.settings)());
        }
        let catalog = self.catalogs.current();
        self.step(Event::CatalogChanged(catalog));
        for name in self.catalogs.restored() {
            self.step(Event::TopicRestored(name));
        }
    }

    fn take(&mut self, call: Call) {
        match call {
            Call::Request(event, id, reply) => {
                if self.must_wait(&event) {
                    self.quorum_waiters.push(WaitingRequest { event, id, reply, since: Instant::now() });
                } else if self.is_coordinating() {
                    self.waiting.insert(id, reply);
                    self.step(event);
                }
            }
            Call::Abandoned(id) => {
                self.quorum_waiters.retain(|held| held.id != id);
                self.waiting.remove(&id);
                self.step(Event::Disconnected(vec![id]));
            }
            Call::Notice(event) => self.step(event),
            Call::Query(query) => self.query(query),
        }
    }

    fn query(&self, query: Query) {
        let Some(coordinator) = &*self.coordinator.lock() else { return };
        let groups = self.groups.read().unwrap().clone();
        match query {
            Query::Describe(names, answer) => {
                let described = names.iter().map(|name| coordinator.describe(&groups, name)).collect();
                let _ = answer.send(described);
            }
            Query::DescribeConsumers(names, answer) => {
                let _ = answer
                    .send(names.iter().map(|name| coordinator.describe_consumers(&groups, name)).collect());
            }
            Query::DescribeStreams(names, answer) => {
                let _ = answer
                    .send(names.iter().map(|name| coordinator.describe_streams(&groups, name)).collect());
            }
            Query::List(states, types, answer) => {
                let _ = answer.send(coordinator.list(&groups, &texts(&states), &texts(&types)));
            }
        }
    }

    fn step(&mut self, event: Event) {
        if let Some(coordinator) = &mut *self.coordinator.lock() {
            coordinator.step(self.coordinator.now(), event, &self.groups.read().unwrap(), &mut self.effects);
        }
        self.perform();
    }

    fn perform(&mut self) {
        for effect in self.effects.drain(..) {
            match effect {
                Effect::Report(group, change) => {
                    if matches!(change, GroupChange::Assigned { .. })
                        && self.groups.read().unwrap().group_type(&group) == Some(GroupType::Streams)
                    {
                        self.coordinator.streams_rebalances.fetch_add(1, Ordering::Relaxed);
                    }
                    report(&group, &change);
                }
                Effect::Propose(id, command) => {
                    let (taken, next) = oneshot::channel();
                    let before = std::mem::replace(&mut self.last_submitted, next);
                    self.proposals.push(propose(self.raft.clone(), id, &command, before, taken));
                }
                Effect::Reply(id, reply) => {
                    if let Some(waiting) = self.waiting.remove(&id) {
                        let _ = waiting.send(reply);
                    }
                }
            }
        }
    }
}

fn texts(list: &[String]) -> Vec<&str> {
    list.iter().map(String::as_str).collect()
}

/// Proposes after the previous proposal has its position in the log, to keep the coordinator's order.
fn propose(
    raft: Proposer<Applied>,
    id: ProposalId,
    command: &Command,
    before: oneshot::Receiver<()>,
    taken: oneshot::Sender<()>,
) -> Proposal {
    let command = Bytes::from(command.encode());
    Box::pin(async move {
        // An error means that the previous proposal was dropped.
        let _ = before.await;
        let submitted = raft.submit(command).await;
        let _ = taken.send(());
        let outcome = match submitted {
            Ok(submitted) => submitted.outcome().await,
            Err(error) => Err(error),
        };
        let failure = match outcome.map(|applied| applied.answer) {
            Ok(Applied::Group(answer)) => return Event::Committed { proposal: id, answer },
            Err(ProposeError::NotLeader { .. }) => Failure::LeadershipLost,
            Err(error @ ProposeError::TooLarge { .. }) => {
                warn!(%error, "change of a group not stored; split the group into smaller ones");
                Failure::TooLarge
            }
            Ok(Applied::Transaction(_)) | Err(_) => Failure::Indeterminate,
        };
        Event::ProposalFailed { proposal: id, failure }
    })
}

#[cfg(test)]
mod tests;
