//! DescribeGroups: a classic group as its coordinator sees it.

use bytes::Bytes;

use crate::GroupState;
use crate::classic::live::{ClassicState, LiveClassicGroup, Member};
use crate::coordinator::Coordinator;
use crate::groups::Groups;

/// One group for DescribeGroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// What it is doing.
    pub state: GroupState,
    /// Empty if the group never had members.
    pub protocol_type: String,
    /// Chosen protocol; empty unless Stable.
    pub protocol_name: String,
    /// In the order of member ids.
    pub members: Vec<DescribedMember>,
}

/// One member for DescribeGroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// Peer address with a leading slash.
    pub client_host: String,
    /// For the chosen protocol; empty unless Stable.
    pub metadata: Bytes,
    /// Empty unless assigned.
    pub assignment: Bytes,
}

impl Coordinator {
    /// DescribeGroups. `None` if there is no such classic group: the client gets the state `Dead`, or
    /// GROUP_ID_NOT_FOUND from v6.
    pub fn describe(&self, groups: &Groups, group: &str) -> Option<Description> {
        if let Some(live) = self.live.get(group) {
            return Some(describe(live));
        }
        groups.record(group).map(|record| describe(&LiveClassicGroup::from_record(group, record)))
    }
}

fn describe(group: &LiveClassicGroup) -> Description {
    let protocol_name = match group.state {
        ClassicState::Stable => group.protocol_name.clone().unwrap_or_default(),
        _ => String::new(),
    };
    let member = |it: &Member| DescribedMember {
        member_id: it.id.to_string(),
        instance_id: it.instance_id.clone(),
        client_id: it.client_id.clone(),
        client_host: it.client_host.clone(),
        metadata: it.metadata(&protocol_name),
        assignment: it.assignment.clone(),
    };
    let members = group.members.values().map(member).collect();
    let protocol_type = group.protocol_type.clone().unwrap_or_default();
    Description { state: group.state.into(), protocol_type, protocol_name, members }
}
