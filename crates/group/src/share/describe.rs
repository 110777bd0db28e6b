//! ShareGroupDescribe: a share group as it is committed.

use crate::share::group::ShareGroup;
use crate::topic::PartitionSet;
use crate::{GroupState, stored};

/// One group for ShareGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareDescription {
    /// Empty or Stable.
    pub state: GroupState,
    /// Rises with each reason for a new target.
    pub group_epoch: i32,
    /// The group epoch for which the target was computed. It is the epoch of every member.
    pub assignment_epoch: i32,
    /// In the order of member ids.
    pub members: Vec<DescribedShareMember>,
}

/// One member for ShareGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedShareMember {
    pub member_id: String,
    /// `client.rack`.
    pub rack_id: Option<String>,
    pub client_id: String,
    /// Peer address with a leading slash.
    pub client_host: String,
    /// Subscribed names.
    pub topics: Vec<String>,
    /// The partitions that it is to fetch.
    pub assignment: PartitionSet,
}

impl ShareGroup {
    pub fn describe(&self) -> ShareDescription {
        let members = self.members.members().map(|(id, it)| DescribedShareMember {
            member_id: id.to_string(),
            rack_id: it.profile.rack_id.clone(),
            client_id: it.profile.client_id.clone(),
            client_host: it.profile.client_host.clone(),
            topics: it.profile.topics.clone(),
            assignment: it.ownership.target.to_set(),
        });
        let stored::ConsumerGroupHeader { group_epoch, assignment_epoch, .. } = self.members.header;
        ShareDescription {
            state: self.members.state(),
            group_epoch,
            assignment_epoch,
            members: members.collect(),
        }
    }
}
