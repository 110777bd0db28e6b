//! The volatile half: on the Raft leader, for one term. Takes events, returns effects, and waits for nothing.

pub(crate) mod list;
pub(crate) mod outcomes;
pub(crate) mod step;
pub(crate) mod timers;

use std::sync::Arc;

use crate::classic::live::{Deferred, LiveClassicGroup};
use crate::classic::requests::ClassicGroups;
use crate::coordinator::step::{PendingRequest, ProposalOwner, Step, TermState};
use crate::coordinator::timers::Timer;
use crate::effect::{Effect, Reply};
use crate::epochs::messages::BareHeartbeat;
use crate::epochs::requests::EpochGroups;
use crate::event::{Event, Now, RequestId};
use crate::groups::Groups;
use crate::offsets::commit_queue::CommitQueue;
use crate::offsets::expiry_scan::ExpiryScan;
use crate::offsets::messages::DeleteOffsets;
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::stored::command::Kind;

/// Coordinator of every group, on the Raft leader, for one term.
///
/// Call [`Coordinator::step`] with each event as it comes, and with [`Event::Tick`] when
/// [`Coordinator::next_deadline`] has come; perform the effects in order. Idle groups cost nothing: only
/// those with members, or about to have some, are kept here.
#[derive(Debug)]
pub struct Coordinator {
    pub(crate) term: TermState,
    pub(crate) live: ClassicGroups,
    pub(crate) epochs: EpochGroups,
    commits: CommitQueue,
    expiry: ExpiryScan,
}

impl Coordinator {
    /// Creates the coordinator at the start of a term. `groups` must have all entries of earlier terms applied. All
    /// members get a full session, and groups stay in the generation that is in the log.
    pub fn new(term: u64, now: Now, groups: &Groups, settings: Settings) -> Self {
        let mut term = TermState::new(term, settings);
        let mut live = ClassicGroups::default();
        let mut expiry = ExpiryScan::default();
        expiry.begin(now, groups, &mut term);
        let mut step = Step { now, groups, term: &mut term, effects: &mut Vec::new() };
        for (id, _) in groups.memberships().filter(|(_, it)| !it.is_empty()) {
            live.find(&mut step, id);
        }
        let epochs = EpochGroups::new(&mut step);
        Self { term, live, epochs, commits: CommitQueue::default(), expiry }
    }

    /// Uses these settings from the next event on.
    pub fn configure(&mut self, settings: Settings) {
        self.term.settings = settings;
    }

    /// Handles one event, and then the timers that are due at `now`. Appends the effects to `effects`, in order.
    ///
    /// `now` never goes back, and `groups` is at least as new as the latest [`Event::Committed`].
    pub fn step(&mut self, now: Now, event: Event, groups: &Groups, effects: &mut Vec<Effect>) {
        let Self { term, live, epochs, commits, expiry } = self;
        let before = effects.len();
        let mut step = Step { now, groups, term, effects };
        step.on_event(live, epochs, commits, event);
        while let Some(event) = epochs.resumed.pop_front() {
            step.on_event(live, epochs, commits, event);
        }
        while let Some(timer) = step.term.timers.pop(now.monotonic_ms) {
            step.on_timer(live, epochs, expiry, timer);
        }
        while let Some(event) = step.term.added.next_removal().or_else(|| epochs.resumed.pop_front()) {
            step.on_event(live, epochs, commits, event);
        }
        // Queued commits go into the log before the proposals of this step. Otherwise a member that commits and then
        // leaves would be fenced.
        if !commits.is_empty() && step.effects[before..].iter().any(Effect::is_proposal) {
            let later = step.effects.split_off(before);
            commits.flush(&mut step);
            step.effects.extend(later);
        }
        commits.propose_if_due(&mut step);
    }

    /// Renews the session of a member whose assignment is unchanged, and returns its heartbeat interval.
    /// [`Coordinator::step`] would give the same answer at a higher cost. After `None` the heartbeat must be passed to
    /// `step`.
    pub fn renew(&mut self, now: Now, heartbeat: BareHeartbeat<'_>, groups: &Groups) -> Option<i32> {
        let mut step = Step { now, groups, term: &mut self.term, effects: &mut Vec::new() };
        self.epochs.renew(&mut step, heartbeat)
    }

    /// When to call `step` with [`Event::Tick`] at the latest, on the monotonic clock. Nothing needs to be
    /// done before.
    pub fn next_deadline(&self) -> Option<u64> {
        self.term.timers.next()
    }

    /// Whether expiry is suspended, because the wall clock is far ahead of all known times.
    pub fn doubts_clock(&self) -> bool {
        self.expiry.is_clock_suspect()
    }

    /// The term is over: answers every waiting request with NOT_COORDINATOR.
    pub fn resign(self, effects: &mut Vec<Effect>) {
        for (request, pending) in self.term.waiting {
            effects.push(Effect::Reply(request, pending.refused(Refusal::NotCoordinator)));
        }
    }
}

/// Routes each event to its group. It waits there while the group has a proposal in flight.
impl Step<'_> {
    fn on_event(
        &mut self,
        live: &mut ClassicGroups,
        epochs: &mut EpochGroups,
        commits: &mut CommitQueue,
        event: Event,
    ) {
        let Some(event) = epochs.take(self, live, event) else { return };
        match event {
            Event::Join(request, join) => self.on_join(live, request, join),
            Event::Heartbeat(request, heartbeat) => self.on_heartbeat(live, request, &heartbeat),
            Event::ConsumerHeartbeat(request, heartbeat) => {
                let group = self.first_consumer_group(live, &heartbeat);
                if self.admit(request, PendingRequest::ConsumerHeartbeat) {
                    epochs.create(self, live, request, group, Reply::ConsumerHeartbeat, |step, it| {
                        step.consumer_heartbeat(it, &heartbeat)
                    });
                }
            }
            Event::ShareHeartbeat(request, heartbeat) => {
                let group = self.first_share_group(live, &heartbeat);
                if self.admit(request, PendingRequest::ConsumerHeartbeat) {
                    epochs.create(self, live, request, group, Reply::ConsumerHeartbeat, |step, it| {
                        step.share_heartbeat(it, &heartbeat)
                    });
                }
            }
            Event::StreamsHeartbeat(request, heartbeat) => {
                let group = self.first_streams_group(live, &heartbeat);
                if self.admit(request, PendingRequest::StreamsHeartbeat) {
                    epochs.create(self, live, request, group, Reply::StreamsHeartbeat, |step, it| {
                        step.streams_heartbeat(it, &heartbeat)
                    });
                }
            }
            Event::DescriptionUpdate(request, update) => {
                self.effects
                    .push(Effect::Reply(request, Reply::DescriptionUpdate(Err(update.without_group()))));
            }
            Event::TopicsNotCreated { group, reason } => {
                if let Some(group) = epochs.live.get_mut(group.as_str()) {
                    self.topics_not_created(group, reason);
                }
            }
            Event::ChangeShareOffsets(request, change) => {
                let is_classic = self.classic(live, epochs, &change.group).is_some();
                self.change_share_offsets(request, change, is_classic);
            }
            Event::CatalogChanged(catalog) => {
                self.term.catalog = catalog;
                self.look_for_added_partitions();
                epochs.catalog_changed(self);
            }
            Event::Sync(request, sync) => {
                let pending = PendingRequest::Sync { group: Arc::from(sync.group.as_str()) };
                let id = sync.group.clone();
                self.on_change(live, request, pending, &id, Deferred::Sync(request, sync));
            }
            Event::Leave(request, leave) => {
                let id = leave.group.clone();
                self.on_change(live, request, PendingRequest::Leave, &id, Deferred::Leave(request, leave));
            }
            Event::DeleteGroup(request, delete) => {
                if self.admit(request, PendingRequest::DeleteGroup) {
                    self.enqueue(live, &delete.group, Deferred::Delete(request));
                }
            }
            Event::CommitOffsets(request, commit) => {
                let group = self.classic(live, epochs, &commit.group);
                commits.commit(self, group, request, commit);
            }
            Event::DeleteOffsets(request, delete) => self.on_delete_offsets(live, epochs, request, delete),
            Event::KeepOffsets(it) => {
                self.propose(ProposalOwner::Housekeeping, Kind::KeepOffsets(it.into_command()))
            }
            Event::TopicRestored(name) => self.on_topic_restored(live, &name),
            Event::TopicsDeleted(topics) => self.delete_topics(&topics),
            Event::Committed { proposal, answer } => {
                self.on_committed(live, epochs, commits, proposal, answer)
            }
            Event::ProposalFailed { proposal, failure } => {
                self.on_failed(live, epochs, commits, proposal, failure);
            }
            Event::Disconnected(requests) => self.on_disconnected(live, requests),
            Event::Tick => {}
        }
    }

    /// The live classic group; `None` also while the group is becoming a consumer group.
    fn classic<'a>(
        &mut self,
        live: &'a mut ClassicGroups,
        epochs: &EpochGroups,
        id: &str,
    ) -> Option<&'a mut LiveClassicGroup> {
        if epochs.is_live(id) { None } else { live.find(self, id) }
    }

    fn on_delete_offsets(
        &mut self,
        live: &mut ClassicGroups,
        epochs: &EpochGroups,
        request: RequestId,
        delete: DeleteOffsets,
    ) {
        if delete.group.is_empty() {
            let reply = PendingRequest::DeleteOffsets.refused(Refusal::InvalidGroupId);
            return self.effects.push(Effect::Reply(request, reply));
        }
        let group = self.classic(live, epochs, &delete.group);
        self.delete_offsets(group.as_deref(), request, delete);
    }

    fn on_timer(
        &mut self,
        live: &mut ClassicGroups,
        epochs: &mut EpochGroups,
        expiry: &mut ExpiryScan,
        timer: Timer,
    ) {
        match timer {
            Timer::ExpiryScan => expiry.on_timer(self, live, epochs),
            Timer::TopicSweep => self.on_sweep_timer(),
            Timer::AddedPartitions => self.on_added_partitions_timer(),
            Timer::Topics => epochs.check_topics(self),
            Timer::Epochs(id, timer) => epochs.on_timer(self, live, &id, timer),
            Timer::Group(id) => self.on_group_timer(live, &id),
            Timer::Member(id, member_id) => self.on_session_timer(live, &id, member_id),
        }
    }
}
