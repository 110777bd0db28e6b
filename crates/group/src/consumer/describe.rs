//! ConsumerGroupDescribe: a consumer group as it is committed.

use crate::GroupState;
use crate::assign::Assignor;
use crate::coordinator::Coordinator;
use crate::groups::Groups;
use crate::topic::PartitionSet;

/// One group for ConsumerGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerDescription {
    /// What it is doing.
    pub state: GroupState,
    /// Rises with each reason for a new target.
    pub group_epoch: i32,
    /// The group epoch for which the target was computed.
    pub assignment_epoch: i32,
    /// The assignor that most members name.
    pub assignor: Assignor,
    /// In the order of member ids.
    pub members: Vec<DescribedConsumer>,
}

/// One member for ConsumerGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConsumer {
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// `client.rack`.
    pub rack_id: Option<String>,
    /// Member epoch; -2 while a static member is away.
    pub member_epoch: i32,
    pub client_id: String,
    /// Peer address with a leading slash.
    pub client_host: String,
    /// Subscribed names.
    pub topics: Vec<String>,
    /// Subscribed regular expression; empty if there is none.
    pub regex: String,
    /// Its partitions, with those that it is giving up.
    pub owned: PartitionSet,
    pub target: PartitionSet,
    /// Whether it uses the classic protocol.
    pub is_classic: bool,
}

impl Coordinator {
    /// ConsumerGroupDescribe; `None` for an unknown group or one of another type.
    pub fn describe_consumers(&self, groups: &Groups, group: &str) -> Option<ConsumerDescription> {
        let group = groups.consumer_group(group)?;
        let members = group.members().map(|(id, it)| DescribedConsumer {
            member_id: id.to_string(),
            instance_id: it.profile.instance_id.clone(),
            rack_id: it.profile.rack_id.clone(),
            member_epoch: group.epoch_of(it),
            client_id: it.profile.client_id.clone(),
            client_host: it.profile.client_host.clone(),
            topics: it.profile.topics.clone(),
            regex: it.profile.regex.clone(),
            owned: it.ownership.owned().collect(),
            target: it.ownership.target.to_set(),
            is_classic: it.is_classic(),
        });
        Some(ConsumerDescription {
            state: group.state(),
            group_epoch: group.header.group_epoch,
            assignment_epoch: group.header.assignment_epoch,
            assignor: group.assignor(&self.term.settings.consumer_assignors),
            members: members.collect(),
        })
    }
}
