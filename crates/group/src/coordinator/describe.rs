//! DescribeGroups and ListGroups: what the coordinator sees, for people and tools.

use bytes::Bytes;

use super::Coordinator;
use super::live::{LiveGroup, Member};
use crate::groups::Groups;
use crate::{ClassicState, GroupState, GroupType};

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
    /// Member id.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Client id.
    pub client_id: String,
    /// Peer address with a leading slash.
    pub client_host: String,
    /// For the chosen protocol; empty unless Stable.
    pub metadata: Bytes,
    /// Empty unless assigned.
    pub assignment: Bytes,
}

/// One group for ListGroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    /// Group id.
    pub group: String,
    /// Its type.
    pub group_type: GroupType,
    /// Empty for simple consumers.
    pub protocol_type: String,
    /// What it is doing.
    pub state: GroupState,
}

impl Coordinator {
    /// DescribeGroups; `None` is no classic group (state `Dead`, or GROUP_ID_NOT_FOUND from v6).
    pub fn describe(&self, groups: &Groups, group: &str) -> Option<Description> {
        if let Some(live) = self.live.get(group) {
            return Some(describe(live));
        }
        groups.record(group).map(|record| describe(&LiveGroup::from_record(group, record)))
    }

    /// ListGroups, in the order of group ids. Filters ignore case; empty ones take everything.
    pub fn list(&self, groups: &Groups, states: &[&str], types: &[&str]) -> Vec<ListedGroup> {
        let passes = |filter: &[&str], name: &str| {
            filter.is_empty() || filter.iter().any(|it| it.trim().eq_ignore_ascii_case(name))
        };
        let is_wanted =
            |it: &ListedGroup| passes(states, it.state.name()) && passes(types, it.group_type.name());
        // The state of a consumer group takes a look at each member.
        let of_types = groups.memberships().filter(|(_, it)| passes(types, it.group_type().name()));
        let at_rest = of_types.filter(|(id, _)| self.live.get(id).is_none()).map(|(id, it)| ListedGroup {
            group: id.to_owned(),
            group_type: it.group_type(),
            protocol_type: it.protocol_type().to_owned(),
            state: it.state(),
        });
        let live = self.live.iter().map(|it| ListedGroup {
            group: it.id.to_string(),
            protocol_type: it.protocol_type.clone().unwrap_or_default(),
            group_type: GroupType::Classic,
            state: it.state.into(),
        });
        let mut listed: Vec<_> = at_rest.chain(live).filter(is_wanted).collect();
        listed.sort_by(|a, b| a.group.cmp(&b.group));
        listed
    }
}

fn describe(group: &LiveGroup) -> Description {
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
