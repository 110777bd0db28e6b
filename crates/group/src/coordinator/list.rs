//! ListGroups: the groups of all types.

use crate::coordinator::Coordinator;
use crate::groups::Groups;
use crate::{GroupState, GroupType};

/// One group for ListGroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: String,
    pub group_type: GroupType,
    /// Empty for simple consumers.
    pub protocol_type: String,
    /// What it is doing.
    pub state: GroupState,
}

impl Coordinator {
    /// ListGroups, in the order of group ids. Filters ignore case; empty ones take everything.
    pub fn list(&self, groups: &Groups, states: &[&str], types: &[&str]) -> Vec<ListedGroup> {
        let passes = |filter: &[&str], name: &str| {
            filter.is_empty() || filter.iter().any(|it| it.trim().eq_ignore_ascii_case(name))
        };
        let is_wanted =
            |it: &ListedGroup| passes(states, it.state.name()) && passes(types, it.group_type.name());
        // Filters by type first, because the state of a consumer group is computed from all its members.
        let of_types = groups.memberships().filter(|(_, it)| passes(types, it.group_type().name()));
        let in_states = of_types.filter(|(_, it)| passes(states, it.state().name()));
        let at_rest = in_states.filter(|(id, _)| self.live.get(id).is_none()).map(|(id, it)| ListedGroup {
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
        let mut listed: Vec<_> = at_rest.chain(live.filter(is_wanted)).collect();
        listed.sort_by(|a, b| a.group.cmp(&b.group));
        listed
    }
}
