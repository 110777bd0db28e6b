//! A group with epochs on its coordinator: its state with all decisions so far, and the decisions that wait
//! for the log.
#![allow(clippy::disallowed_types, reason = "no decision depends on the order of `sessions`")]

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use prost::Message;

use crate::assign::SubscribedTopics;
use crate::coordinator::timers::Deadline;
use crate::effect::{GroupChange, Reply};
use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::ownership::Ownership;
use crate::epochs::subscriptions::Patterns;
use crate::event::{Event, RequestId};
use crate::settings::GroupTimings;
use crate::stored;
use crate::streams::live::{LiveStreams, TaskOffsets};
use crate::topic::TopicId;

#[derive(Debug, Default)]
pub(crate) struct LiveEpochGroup {
    pub id: Arc<str>,
    /// Ahead of the applied group by `in_flight` and `next`. Its revision is that of the applied group.
    pub state: EpochGroup,
    /// A hash map, because a search among thousands of ids costs more than the rest of a heartbeat. No decision may
    /// depend on their order. Boxed, because up to half of the map is empty.
    pub sessions: HashMap<Arc<str>, Box<MemberSession>>,
    pub patterns: Patterns,
    pub streams: Option<Box<LiveStreams>>,
    pub timings: GroupTimings,
    /// Index of the catalog that `timings` are from.
    pub timings_index: Option<u64>,
    /// The decisions whose entry is in flight.
    pub in_flight: Option<Box<Decisions>>,
    /// The decisions since then. They become one entry.
    pub next: Option<Box<Decisions>>,
    /// Set once the group is to become a classic one: the requests that wait for that.
    pub converting: Option<Vec<(RequestId, Event)>>,
    /// A proposal has failed and may still be applied. No member gets its partitions until a later one succeeds.
    pub has_uncertain_proposal: bool,
    /// The subscribed topics may differ from those of the target.
    pub must_check_topics: bool,
    /// Why the group epoch was last raised.
    pub cause: Option<&'static str>,
    /// Times on the monotonic clock.
    pub loaded_at: u64,
    pub assigned_at: Option<u64>,
    /// The first target waits for more members until this time.
    pub delayed_until: u64,
    /// After a failed proposal the coordinator begins no change by itself before this time.
    pub retry_at: u64,
    pub deadline: Deadline,
}

#[derive(Debug, Default)]
pub(crate) struct MemberSession {
    pub deadline: Deadline,
    /// The member's rebalance timeout: for revoking, or for a classic member's next JoinGroup or SyncGroup.
    pub rebalance_deadline: Deadline,
    /// When the member was sent an assignment that it has not reported back.
    pub unacknowledged_since: Option<u64>,
    /// The group's revision at which the member had reached its target and acknowledged it.
    pub at_rest: Option<u64>,
    pub task_offsets: Option<Box<TaskOffsets>>,
}

/// What one entry of the log decides.
#[derive(Debug, Default)]
pub(crate) struct Decisions {
    /// Members that were added, changed or removed.
    pub members: BTreeSet<Arc<str>>,
    pub profile_bytes: usize,
    /// The topics of a share group's new target.
    pub subscribed: SubscribedTopics,
    /// The classic group that replaces the consumer group.
    pub classic: Option<stored::Group>,
    /// Sent once the entry is committed.
    pub replies: Vec<(RequestId, Reply)>,
    pub reports: Vec<GroupChange>,
}

impl LiveEpochGroup {
    pub fn new(id: &str, state: EpochGroup, now: u64) -> Box<Self> {
        Box::new(Self { id: id.into(), state, loaded_at: now, ..Self::default() })
    }

    /// Whether everything that was decided is applied.
    pub fn is_stored(&self) -> bool {
        self.in_flight.is_none() && self.next.is_none()
    }

    pub fn decisions(&mut self) -> &mut Decisions {
        self.next.get_or_insert_default()
    }

    /// Adds or changes a member.
    pub fn put(&mut self, id: &str, member: EpochMember) {
        let before = self.state.member(id);
        if before == Some(&member) {
            return;
        }
        let has_endpoint = before.into_iter().chain([&member]).any(|it| it.endpoint().is_some());
        if before.is_none_or(|it| it.profile != member.profile) {
            self.decisions().profile_bytes += id.len() + member.profile.encoded_len();
        }
        if has_endpoint {
            self.raise_endpoint_epoch();
        }
        let id = self.state.shared_id(id);
        self.decisions().members.insert(Arc::clone(&id));
        self.state.put(id, member);
    }

    pub fn set_ownership(&mut self, id: &str, ownership: Ownership) {
        if let Some(member) = self.state.member(id) {
            self.put(id, EpochMember { profile: Arc::clone(&member.profile), ownership });
        }
    }

    /// The group needs a new target.
    pub fn raise_epoch(&mut self, cause: &'static str) {
        self.state.header.group_epoch = self.state.header.group_epoch.saturating_add(1);
        self.cause = Some(cause);
        self.decisions();
    }

    /// The command that changes the applied group into this copy.
    pub fn difference(
        &self,
        applied: Option<&EpochGroup>,
        decisions: &Decisions,
    ) -> stored::ChangeConsumerGroup {
        let (group, header) = (self.id.to_string(), Some(self.state.header));
        let mut command = stored::ChangeConsumerGroup { group, header, ..Default::default() };
        let topic = |(id, count): (&TopicId, &i32)| stored::SubscribedTopic {
            topic_id: id.to_stored(),
            partitions: *count,
        };
        command.subscribed.extend(decisions.subscribed.iter().map(topic));
        self.state.add_application_changes(applied, &mut command);
        for id in &decisions.members {
            let before = applied.and_then(|it| it.member(id));
            let Some(EpochMember { profile, ownership }) = self.state.member(id) else {
                command.removed.extend(before.map(|_| id.to_string()));
                continue;
            };
            command.members.push(stored::MemberChange {
                member_id: id.to_string(),
                profile: before.is_none_or(|it| it.profile != *profile).then(|| (**profile).clone()),
                partitions: before.is_none_or(|it| it.ownership != *ownership).then(|| ownership.to_stored()),
            });
        }
        command
    }
}
