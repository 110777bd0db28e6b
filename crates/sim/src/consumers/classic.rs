//! The simulated consumer with the classic protocol, eager or cooperative. It cannot tell which type its group has.

use bytes::Bytes;
use milena_group::{
    CONSUMER_PROTOCOL_TYPE, ClassicSubscription, Event, Heartbeat, Join, JoinRefused, JoinedMember,
    PartitionSet, Protocol, Refusal, Reply, RequestId, Sync, read_assignment, write_assignment,
};

use super::client::Consumer;
use super::{GROUP, REBALANCE_MS, SESSION_MS, STEADY_TOPIC};

const HEARTBEAT_INTERVAL_MS: u64 = 500;

pub(super) struct ClassicSession {
    is_cooperative: bool,
    next: NextRequest,
}

enum NextRequest {
    Join,
    /// With the assignments, if it leads.
    Sync(Vec<(String, Bytes)>),
    Heartbeat,
}

impl ClassicSession {
    pub fn new(is_cooperative: bool) -> Self {
        Self { is_cooperative, next: NextRequest::Join }
    }

    pub fn is_stable(&self) -> bool {
        matches!(self.next, NextRequest::Heartbeat)
    }
}

impl Consumer {
    /// `None` for a member of the consumer protocol.
    pub(super) fn classic_request(&mut self, request: RequestId) -> Option<Event> {
        let session = self.classic.as_ref()?;
        let (group, member_id, generation) = (GROUP.to_owned(), self.member_id.clone(), self.epoch);
        Some(match &session.next {
            NextRequest::Heartbeat => {
                Event::Heartbeat(request, Heartbeat { group, member_id, instance_id: None, generation })
            }
            NextRequest::Sync(assignments) => {
                let (assignments, protocol_type, protocol_name) = (assignments.clone(), None, None);
                Event::Sync(
                    request,
                    Sync {
                        group,
                        member_id,
                        instance_id: None,
                        generation,
                        protocol_type,
                        protocol_name,
                        assignments,
                    },
                )
            }
            NextRequest::Join => {
                self.reading.retain(|_| session.is_cooperative);
                let join = Join {
                    group,
                    member_id,
                    instance_id: None,
                    client_id: "classic".to_owned(),
                    client_host: String::new(),
                    session_timeout_ms: SESSION_MS,
                    rebalance_timeout_ms: Some(REBALANCE_MS),
                    protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(),
                    protocols: vec![Protocol {
                        name: "any".to_owned(),
                        metadata: subscription(&self.reading, generation),
                    }],
                    requires_known_member_id: true,
                    supports_skip_assignment: true,
                    fresh_uuid: request.0.to_string(),
                };
                Event::Join(request, join)
            }
        })
    }

    /// Returns the pause before its next request.
    pub(super) fn hear_classic(&mut self, reply: Reply, removals: Option<usize>) -> u64 {
        let next = match reply {
            Reply::Heartbeat(Ok(()) | Err(Refusal::NotCoordinator)) => return HEARTBEAT_INTERVAL_MS,
            Reply::Join(Ok(joined)) => {
                self.epoch = joined.generation;
                NextRequest::Sync(assign(&joined.members))
            }
            Reply::Join(Err(JoinRefused { refusal: Refusal::MemberIdRequired, member_id })) => {
                self.member_id = member_id;
                NextRequest::Join
            }
            Reply::Sync(Ok(synced)) => {
                let topics = read_assignment(&synced.assignment).expect("an assignment can be read");
                let next =
                    topics.into_iter().flat_map(|it| it.1).map(|index| (STEADY_TOPIC.1, index)).collect();
                self.granted_after = removals;
                let before = std::mem::replace(&mut self.reading, next);
                if before.is_subset(&self.reading) { NextRequest::Heartbeat } else { NextRequest::Join }
            }
            Reply::Join(Err(JoinRefused { refusal, .. }))
            | Reply::Sync(Err(refusal))
            | Reply::Heartbeat(Err(refusal)) => {
                if matches!(refusal, Refusal::UnknownMemberId | Refusal::IllegalGeneration) {
                    self.reading.clear();
                }
                if refusal == Refusal::UnknownMemberId {
                    self.member_id.clear();
                }
                NextRequest::Join
            }
            other => panic!("{other:?} answers no request of a classic member"),
        };
        self.classic.as_mut().expect("it is classic").next = next;
        0
    }
}

/// Version 2: the topic, no user data, the owned partitions, the generation.
fn subscription(owned: &PartitionSet, generation: i32) -> Bytes {
    let (name, ..) = STEADY_TOPIC;
    let topics = [&[0, 0, 0, 1, 0, name.len() as u8], name.as_bytes()].concat();
    let mut bytes = [&[0, 2][..], &topics, &[255; 4], &topics, &(owned.len() as i32).to_be_bytes()].concat();
    bytes.extend(owned.iter().map(|it| it.1).chain([generation]).flat_map(i32::to_be_bytes));
    bytes.into()
}

/// In turns; a partition that another member still owns is left out until the next rebalance.
fn assign(members: &[JoinedMember]) -> Vec<(String, Bytes)> {
    let (name, _, partitions) = STEADY_TOPIC;
    let owns = |member: &JoinedMember, index: &i32| {
        ClassicSubscription::read(&member.metadata)
            .is_some_and(|it| it.owned.iter().any(|it| it.1.contains(index)))
    };
    let share = |(first, member): (i32, &JoinedMember)| {
        let is_free = |index: &i32| members.iter().all(|other| other == member || !owns(other, index));
        let indexes = (first..partitions).step_by(members.len()).filter(is_free).collect();
        (member.member_id.clone(), write_assignment(2, &vec![(name, indexes)]).into())
    };
    (0..).zip(members).map(share).collect()
}
