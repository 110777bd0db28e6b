//! Converts between the messages of `proto/liveness.proto` and the types of this module.

use super::detector::{Evidence, Incarnation};
use crate::generated::liveness as proto;
use milena_quorum::{GroupHandle, GroupId, NodeId};
use std::time::Duration;

/// What a broker requests from the controller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wants {
    /// To be fenced: it is not ready.
    #[default]
    Fenced,
    /// To be unfenced.
    Unfenced,
    /// To be relieved of its partitions, because it is shutting down.
    Shutdown,
}

/// End of a node's log of a Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The group.
    pub group: GroupId,
    /// Term of the last entry.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// State of this node's Raft groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// If this node is the controller: its term, and how long ago a quorum is known to have followed it.
    pub controller: Option<(u64, Duration)>,
    /// Ends of its logs.
    pub ends: Vec<LogEnd>,
}

impl RaftStatus {
    /// The state of `groups`; the leader of [`GroupId::CLUSTER`] is the controller.
    pub fn of(groups: &[GroupHandle]) -> RaftStatus {
        let mut raft_status = RaftStatus::default();
        for group in groups {
            let brief = group.brief_status();
            if let Some((term, index)) = brief.last_log {
                raft_status.ends.push(LogEnd { group: group.id(), term, index });
            }
            if group.id() == GroupId::CLUSTER && brief.leader.is_self {
                raft_status.controller = brief.quorum_acked_ago.map(|ago| (brief.leader.term, ago));
            }
        }
        raft_status
    }
}

/// A peer's death as reported by another broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeathReport {
    /// The process that is probably dead, if it was ever heard from.
    pub incarnation: Option<Incarnation>,
    /// The sign that the broker has seen; `None` if the peer was silent, or if others reported it.
    pub sign: Option<Evidence>,
    /// Ends of the broker's Raft logs at that time.
    pub ends: Vec<LogEnd>,
}

/// Most groups and deaths in a heartbeat.
const MOST: usize = 64;

pub(super) fn incarnation_from(bytes: &[u8]) -> Option<Incarnation> {
    bytes.try_into().ok().map(Incarnation)
}

pub(super) fn incarnation_to<B: From<Vec<u8>>>(incarnation: Option<Incarnation>) -> B {
    incarnation.map(|incarnation| incarnation.0.to_vec()).unwrap_or_default().into()
}

pub(super) fn wants_from(code: i32) -> Wants {
    match proto::Wants::try_from(code) {
        Ok(proto::Wants::Unfenced) => Wants::Unfenced,
        Ok(proto::Wants::Shutdown) => Wants::Shutdown,
        Ok(proto::Wants::Fenced) | Err(_) => Wants::Fenced,
    }
}

pub(super) fn wants_to(wants: Wants) -> i32 {
    let wants = match wants {
        Wants::Fenced => proto::Wants::Fenced,
        Wants::Unfenced => proto::Wants::Unfenced,
        Wants::Shutdown => proto::Wants::Shutdown,
    };
    wants.into()
}

pub(super) fn ends_from(ends: Vec<proto::End>) -> Vec<LogEnd> {
    let known = |end: proto::End| {
        let group = GroupId(u8::try_from(end.group).ok()?);
        Some(LogEnd { group, term: end.term, index: end.index })
    };
    ends.into_iter().take(MOST).filter_map(known).collect()
}

pub(super) fn ends_to(ends: &[LogEnd]) -> Vec<proto::End> {
    let end = |end: &LogEnd| proto::End { group: end.group.0.into(), term: end.term, index: end.index };
    ends.iter().map(end).collect()
}

/// The deaths reported in a heartbeat: node, how long ago, and details.
pub(super) fn death_reports_from(
    sightings: Vec<proto::Sighting>,
) -> impl Iterator<Item = (NodeId, Duration, DeathReport)> {
    sightings.into_iter().take(MOST).map(|it| {
        let sign = match it.kind() {
            proto::sighting::Kind::None => None,
            proto::sighting::Kind::Closed => Some(Evidence::Closed),
            proto::sighting::Kind::Refused => Some(Evidence::Refused),
        };
        let incarnation = incarnation_from(&it.incarnation);
        let report = DeathReport { incarnation, sign, ends: ends_from(it.ends) };
        (NodeId(it.node), Duration::from_micros(it.age_us), report)
    })
}

pub(super) fn death_report_to(node: NodeId, age: Duration, report: &DeathReport) -> proto::Sighting {
    let kind = match report.sign {
        None => proto::sighting::Kind::None,
        Some(Evidence::Closed) => proto::sighting::Kind::Closed,
        Some(Evidence::Refused) => proto::sighting::Kind::Refused,
    };
    proto::Sighting {
        node: node.0,
        incarnation: incarnation_to(report.incarnation),
        kind: kind.into(),
        age_us: micros(age),
        ends: ends_to(&report.ends),
    }
}

pub(super) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
