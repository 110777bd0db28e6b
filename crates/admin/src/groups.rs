//! Groups: list, describe, delete.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_client::{Client, Error, Target};
use milena_wire::consumer_group_describe::{self, ConsumerGroupDescribeRequest};
use milena_wire::describe_groups::{self, DescribeGroupsRequest};
use milena_wire::list_groups::{ListGroupsRequest, ListedGroup};
use milena_wire::share_group_describe::{self, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use milena_wire::{ApiKey, DecodeError, ErrorCode, Reader, Text};

use crate::{TopicPartition, check, streams};

pub use crate::group_offsets::delete_group as delete_one;
pub use milena_group::GroupType;

/// A group as a list shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    pub id: String,
    /// `consumer`, `connect`, or empty.
    pub protocol: String,
    /// Kafka's name of the state, such as `Stable`; empty from old brokers.
    pub state: String,
    /// The type, such as `classic`; empty from old brokers.
    pub kind: String,
}

/// A group and its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub id: String,
    pub kind: GroupType,
    /// Kafka's name of the state.
    pub state: String,
    /// How partitions are assigned; empty if nothing is.
    pub assignor: String,
    /// Broker that coordinates the group.
    pub coordinator: i32,
    /// Epochs, unless the group is classic: the group's and its target assignment's.
    pub epochs: Option<(i32, i32)>,
    /// Members, in the coordinator's order.
    pub members: Vec<Member>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    /// Group instance id of a static member.
    pub instance: Option<String>,
    pub client: String,
    /// Host it connects from, as the broker prints it.
    pub host: String,
    /// Partitions it has, ascending.
    pub assignment: Vec<TopicPartition>,
    /// Partitions it is to have (KIP-848).
    pub target: Vec<TopicPartition>,
    /// Its epoch, unless the group is classic.
    pub epoch: Option<i32>,
    /// Whether it uses the consumer protocol. `None` in other types of groups, or if the broker does not report it.
    pub upgraded: Option<bool>,
}

/// Groups on all brokers, filtered by state and type where those are not empty.
pub async fn list(client: &Client, states: &[String], kinds: &[String]) -> Result<Vec<Listing>, Error> {
    let request = ListGroupsRequest {
        states_filter: states.iter().map(Into::into).collect(),
        types_filter: kinds.iter().map(Into::into).collect(),
    };
    let mut groups = Vec::new();
    for (_, answer) in client.send_to_all("list the groups", request, |it| it.error_code).await? {
        groups.extend(answer.groups.into_iter().map(listing));
    }
    groups.sort_by(|one, other| one.id.cmp(&other.id));
    groups.dedup_by(|one, other| one.id == other.id);
    Ok(groups)
}

fn listing(it: ListedGroup) -> Listing {
    Listing {
        id: it.group_id.to_string(),
        protocol: it.protocol_type.to_string(),
        state: it.group_state.to_string(),
        kind: it.group_type.to_string(),
    }
}

impl Listing {
    /// Whether it is a share group.
    pub fn is_share(&self) -> bool {
        self.kind.eq_ignore_ascii_case(GroupType::Share.name())
    }

    /// Whether consumers commit offsets in it: consumers, and groups that only hold offsets.
    pub fn is_of_consumers(&self) -> bool {
        matches!(self.protocol.as_str(), "consumer" | "")
            && !["share", "streams"].iter().any(|kind| self.kind.eq_ignore_ascii_case(kind))
    }
}

/// One group of any type.
pub async fn describe_any(client: &Client, group: &str) -> Result<GroupDescription, Error> {
    let not_found = match describe(client, group).await {
        Err(error) if is_not_found(&error) => error,
        described => return described,
    };
    let is_of_other_type = |error: &Error| {
        matches!(error, Error::NoCommonVersion { .. })
            || matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion))
    };
    let described = match describe_share(client, group).await {
        Err(error) if is_of_other_type(&error) => streams::describe(client, group).await.map(|it| it.group),
        described => described,
    };
    described.map_err(|error| if is_of_other_type(&error) { not_found } else { error })
}

/// As [`describe_any`]; `None` if the group does not exist.
pub async fn find(client: &Client, group: &str) -> Result<Option<GroupDescription>, Error> {
    match describe_any(client, group).await {
        Err(error) if is_not_found(&error) => Ok(None),
        described => described.map(Some),
    }
}

/// Whether `group` is a share group. A failure counts as no: the caller's next request about the group reports it.
pub async fn is_share(client: &Client, group: &str) -> bool {
    describe_share(client, group).await.is_ok()
}

/// One share group.
pub async fn describe_share(client: &Client, group: &str) -> Result<GroupDescription, Error> {
    let request =
        ShareGroupDescribeRequest { group_ids: vec![group.into()], include_authorized_operations: false };
    let code_of = |it: &ShareGroupDescribeResponse| it.groups.first().map_or(0, |it| it.error_code);
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    let what = || format!("describe group {group}");
    let it = answer.groups.into_iter().next();
    let it = it.ok_or_else(|| Error::refused(what(), ErrorCode::GroupIdNotFound.code(), None))?;
    check(what, it.error_code, it.error_message.as_deref())?;
    Ok(GroupDescription {
        id: group.to_owned(),
        kind: GroupType::Share,
        state: it.group_state.to_string(),
        assignor: it.assignor_name.to_string(),
        coordinator: client.coordinator(Target::Group(group)).await?,
        epochs: Some((it.group_epoch, it.assignment_epoch)),
        members: it.members.into_iter().map(share_member).collect(),
    })
}

fn share_member(it: share_group_describe::Member) -> Member {
    let topics = it.assignment.topic_partitions.into_iter();
    Member {
        id: it.member_id.to_string(),
        instance: None,
        client: it.client_id.to_string(),
        host: it.client_host.to_string(),
        assignment: sorted(topics.map(|it| (it.topic_name, it.partitions))),
        target: Vec::new(),
        epoch: Some(it.member_epoch),
        upgraded: None,
    }
}

/// One classic group or consumer group. A group of another type is not found.
pub async fn describe(client: &Client, group: &str) -> Result<GroupDescription, Error> {
    let versions = client.versions(Target::Any).await?;
    if versions.highest(ApiKey::ConsumerGroupDescribe, i16::MAX).is_none() {
        return describe_classic(client, group).await;
    }
    match describe_new(client, group).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            describe_classic(client, group).await
        }
        Err(error) if is_not_found(&error) => match describe_classic(client, group).await {
            // The group may have become a consumer group between the two requests. If it does not exist, Apache's tools
            // print the message of this response.
            Err(error) if is_not_found(&error) => describe_new(client, group).await,
            described => described,
        },
        described => described,
    }
}

fn is_not_found(error: &Error) -> bool {
    error.code() == Some(ErrorCode::GroupIdNotFound)
}

async fn describe_new(client: &Client, group: &str) -> Result<GroupDescription, Error> {
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![group.into()], include_authorized_operations: false };
    let code_of = |it: &consumer_group_describe::ConsumerGroupDescribeResponse| {
        it.groups.first().map_or(0, |it| it.error_code)
    };
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    let what = || format!("describe group {group}");
    let it = answer.groups.into_iter().next();
    let it = it.ok_or_else(|| Error::refused(what(), ErrorCode::GroupIdNotFound.code(), None))?;
    check(what, it.error_code, it.error_message.as_deref())?;
    let coordinator = client.coordinator(Target::Group(group)).await?;
    Ok(GroupDescription {
        id: group.to_owned(),
        kind: GroupType::Consumer,
        state: it.group_state.to_string(),
        assignor: it.assignor_name.to_string(),
        coordinator,
        epochs: Some((it.group_epoch, it.assignment_epoch)),
        members: it.members.into_iter().map(new_member).collect(),
    })
}

fn new_member(it: consumer_group_describe::Member) -> Member {
    Member {
        id: it.member_id.to_string(),
        instance: it.instance_id.map(|it| it.to_string()),
        client: it.client_id.to_string(),
        host: it.client_host.to_string(),
        assignment: partitions_of(it.assignment),
        target: partitions_of(it.target_assignment),
        epoch: Some(it.member_epoch),
        upgraded: match it.member_type {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        },
    }
}

fn partitions_of(assignment: consumer_group_describe::Assignment) -> Vec<TopicPartition> {
    sorted(assignment.topic_partitions.into_iter().map(|it| (it.topic_name, it.partitions)))
}

fn sorted(topics: impl Iterator<Item = (Text, Vec<i32>)>) -> Vec<TopicPartition> {
    let mut partitions: Vec<_> = topics
        .flat_map(|(topic, partitions)| {
            partitions.into_iter().map(move |partition| TopicPartition::new(topic.as_str(), partition))
        })
        .collect();
    partitions.sort();
    partitions
}

async fn describe_classic(client: &Client, group: &str) -> Result<GroupDescription, Error> {
    let request = DescribeGroupsRequest { groups: vec![group.into()], include_authorized_operations: false };
    let code_of =
        |it: &describe_groups::DescribeGroupsResponse| it.groups.first().map_or(0, |it| it.error_code);
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    let what = || format!("describe group {group}");
    let it = answer.groups.into_iter().next();
    let it = it.ok_or_else(|| Error::refused(what(), ErrorCode::GroupIdNotFound.code(), None))?;
    check(what, it.error_code, it.error_message.as_deref())?;
    let coordinator = client.coordinator(Target::Group(group)).await?;
    Ok(GroupDescription {
        id: group.to_owned(),
        kind: GroupType::Classic,
        state: it.group_state.to_string(),
        assignor: it.protocol_data.to_string(),
        coordinator,
        epochs: None,
        members: it.members.into_iter().map(classic_member).collect(),
    })
}

fn classic_member(it: describe_groups::DescribedGroupMember) -> Member {
    Member {
        id: it.member_id.to_string(),
        instance: it.group_instance_id.map(|it| it.to_string()),
        client: it.client_id.to_string(),
        host: it.client_host.to_string(),
        // Other kinds of clients (Connect) assign something else: it shows as nothing.
        assignment: classic_assignment(&it.member_assignment).unwrap_or_default(),
        target: Vec::new(),
        epoch: None,
        upgraded: None,
    }
}

/// Reads the assignment that a consumer's leader wrote for a member: version, topics with their partitions.
fn classic_assignment(bytes: &Bytes) -> Result<Vec<TopicPartition>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = Reader::new(bytes.clone());
    reader.i16()?;
    let mut partitions = Vec::new();
    for _ in 0..reader.i32()? {
        let topic = reader.text(false)?;
        for _ in 0..reader.i32()? {
            partitions.push(TopicPartition::new(topic.as_str(), reader.i32()?));
        }
    }
    partitions.sort();
    Ok(partitions)
}

/// Deletes groups; one result for each, in order.
pub async fn delete(client: &Client, groups: &[String]) -> BTreeMap<String, Result<(), Error>> {
    let mut results = BTreeMap::new();
    for group in groups {
        results.insert(group.clone(), delete_one(client, group).await);
    }
    results
}
