//! The requests with which members join, stay and leave, in the classic, the consumer and the streams protocol.

use std::collections::BTreeMap;

use milena_wire::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milena_wire::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milena_wire::join_group::{JoinGroupRequest, JoinGroupResponse};
use milena_wire::leave_group::LeaveGroupRequest;
use milena_wire::streams_group_heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use milena_wire::{ApiKey, ErrorCode};

use super::super::armed::{Hit, Subject};
use super::super::fault::Kind;
use super::{Asked, Call, Passage, Traffic, bounded, short};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub group: String,
    pub id: String,
    /// Its kind of heartbeat.
    pub protocol: ApiKey,
}

#[derive(Default)]
struct State {
    protocol: Option<ApiKey>,
    client: String,
    /// Whether the member has fetched records since it joined. An earlier removal would end Java's consumer.
    is_at_work: bool,
    is_leader: bool,
    assignment: Assignment,
    /// Whether the proxy has revoked `assignment`. The answer to the next heartbeat returns it.
    is_revoked: bool,
}

/// By group and member id.
#[derive(Default)]
pub struct Members(BTreeMap<(String, String), State>);

impl Member {
    pub(super) fn removal(self, hit: Hit, when: &str) -> (Call, Hit, String) {
        let what = format!("a member of group {} lost its partitions {when}", self.group);
        (Call::Remove(self), hit, what)
    }

    fn key(&self) -> (String, String) {
        (self.group.clone(), self.id.clone())
    }
}

impl Members {
    /// A member that a fault may remove.
    pub fn at_work(&self, group: &str, id: &str) -> Option<Member> {
        let (group, id) = (group.to_owned(), id.to_owned());
        Some(Member {
            protocol: self.0.get(&(group.clone(), id.clone())).filter(|it| it.is_at_work)?.protocol?,
            group,
            id,
        })
    }

    pub fn note_records(&mut self, client: &str) {
        self.0.values_mut().filter(|it| it.client == client).for_each(|it| it.is_at_work = true);
    }

    pub fn has_any(&self, group: &str) -> bool {
        self.0.range((group.to_owned(), String::new())..).next().is_some_and(|it| it.0.0 == group)
    }

    fn state(&mut self, member: &Member) -> &mut State {
        let state = bounded(&mut self.0, member.key());
        state.protocol = Some(member.protocol);
        state
    }
}

impl Traffic {
    /// Forgets all members, and returns them.
    pub fn take_members(&mut self) -> Vec<Member> {
        let all = std::mem::take(&mut self.members.0).into_iter();
        all.filter_map(|((group, id), it)| Some(Member { group, id, protocol: it.protocol? })).collect()
    }

    pub fn forget_member(&mut self, member: &Member) {
        self.members.0.remove(&member.key());
    }

    pub(super) fn membership(&mut self, passage: &mut Passage) -> Option<Asked> {
        let api = passage.head.api;
        let (group, id, epoch) = match api {
            ApiKey::JoinGroup => passage.read().map(|it: JoinGroupRequest| (it.group_id, it.member_id, 0))?,
            ApiKey::Heartbeat => passage.read().map(|it: HeartbeatRequest| (it.group_id, it.member_id, 1))?,
            ApiKey::ConsumerGroupHeartbeat => passage
                .read()
                .map(|it: ConsumerGroupHeartbeatRequest| (it.group_id, it.member_id, it.member_epoch))?,
            ApiKey::StreamsGroupHeartbeat => passage
                .read()
                .map(|it: StreamsGroupHeartbeatRequest| (it.group_id, it.member_id, it.member_epoch))?,
            ApiKey::LeaveGroup => {
                let it: LeaveGroupRequest = passage.read()?;
                for id in it.members.iter().map(|it| &it.member_id).chain([&it.member_id]) {
                    self.members.0.remove(&(short(&it.group_id), id.to_string()));
                }
                return None;
            }
            _ => return None,
        };
        let protocol = if api == ApiKey::JoinGroup { ApiKey::Heartbeat } else { api };
        let member = Member { group: short(&group), id: id.into(), protocol };
        if epoch < 0 {
            self.forget_member(&member);
            return None;
        }
        // A member that the group has dropped is not known any more.
        if epoch > 0
            && self.members.at_work(&member.group, &member.id).is_some()
            && let Some(hit) = self.hit_group(Kind::Evict, &member, passage)
        {
            passage.step.call =
                Some(member.clone().removal(hit, "while the group had records that it had not committed"));
        }
        Some(Asked::Membership(member))
    }

    pub(super) fn told_member(&mut self, mut member: Member, passage: &mut Passage) -> Option<()> {
        match passage.head.api {
            ApiKey::JoinGroup => {
                let it: JoinGroupResponse = passage.read()?;
                member.id = Some(it.member_id.to_string()).filter(|it| !it.is_empty())?;
                self.members.state(&member).is_leader = it.leader == it.member_id;
            }
            ApiKey::Heartbeat => {
                let it = passage.read().filter(|it: &HeartbeatResponse| it.error_code == 0)?;
                // The coordinator rebalances the group when its leader joins again.
                let is_leader = self.members.state(&member).is_leader;
                if (is_leader || self.armed.aims_at(&passage.head.client))
                    && self.rebalances(&member, passage)
                {
                    passage.respond(&HeartbeatResponse {
                        error_code: ErrorCode::RebalanceInProgress.code(),
                        ..it
                    });
                }
            }
            ApiKey::ConsumerGroupHeartbeat => self.told_consumer(&mut member, passage)?,
            _ => {
                passage.read().filter(|it: &StreamsGroupHeartbeatResponse| it.error_code == 0)?;
            }
        }
        self.members.state(&member).client.clone_from(&passage.head.client);
        self.slow_down(
            passage,
            &Subject { client: &passage.head.client, groups: vec![&member.group], ..Subject::default() },
            false,
        );
        None
    }

    /// In the consumer protocol a member sees a rebalance as it would if another member came and went.
    fn told_consumer(&mut self, member: &mut Member, passage: &mut Passage) -> Option<()> {
        let mut response = passage.read().filter(|it: &ConsumerGroupHeartbeatResponse| it.error_code == 0)?;
        if let Some(id) = response.member_id.as_deref().filter(|it| !it.is_empty()) {
            member.id = id.to_owned();
        }
        let state = self.members.state(member);
        let was_revoked = std::mem::take(&mut state.is_revoked);
        if let Some(assignment) = response.assignment {
            state.assignment = assignment;
            return Some(());
        }
        if was_revoked {
            response.assignment = Some(state.assignment.clone());
        } else if !state.assignment.topic_partitions.is_empty() && self.rebalances(member, passage) {
            self.members.state(member).is_revoked = true;
            response.assignment = Some(Assignment::default());
        } else {
            return Some(());
        }
        passage.respond(&response);
        Some(())
    }

    fn rebalances(&mut self, member: &Member, passage: &Passage) -> bool {
        let hit = self.hit_group(Kind::Rebalance, member, passage);
        hit.map(|it| self.happen(it, passage.now, format!("group {} rebalanced", member.group))).is_some()
    }

    fn hit_group(&mut self, wanted: Kind, member: &Member, passage: &Passage) -> Option<Hit> {
        if passage.step.closes || !self.armed.has(wanted) {
            return None;
        }
        let (group, is_full) = (member.group.as_str(), self.ledger.is_full);
        let read = Vec::from_iter(self.ledger.partitions.iter().filter(|it| it.1.has_group(group)));
        let fits = |kind, is_drawn: bool| match kind {
            _ if kind != wanted => false,
            Kind::Evict => is_full || read.iter().any(|it| it.1.has_uncommitted(group, i64::MAX)),
            _ => !is_drawn || read.iter().any(|it| it.1.was_given(group)),
        };
        let topics = read.iter().map(|it| it.0.topic.as_str()).collect();
        let subject = Subject { client: &passage.head.client, topics, groups: vec![group], target: group };
        self.armed.hit(&subject, passage.now, fits)
    }
}
