//! What groups have committed: read, write, delete.

use std::collections::BTreeMap;

use milena_client::{Client, Error, Target};
use milena_wire::Text;
use milena_wire::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use milena_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_wire::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};

use super::{TopicPartition, by_topic, check, share_offsets};

/// Last version of OffsetFetch and OffsetCommit that names topics; later ones give ids.
const BY_NAME: i16 = 9;

/// A committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    /// The next record to be consumed.
    pub offset: i64,
    /// Leader epoch of the last consumed record, if known.
    pub leader_epoch: Option<i32>,
}

/// The offsets at which a group continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetKind {
    /// The committed offsets of a classic, consumer or streams group.
    Committed,
    /// The start offsets of a share group.
    ShareStart,
}

impl OffsetKind {
    /// The offset in every partition that `group` knows; `None` where a share group has not fetched yet.
    pub async fn read(
        self,
        client: &Client,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, Error> {
        match self {
            Self::Committed => {
                let offsets = committed(client, group).await?.into_iter();
                Ok(offsets.map(|(partition, it)| (partition, Some(it.offset))).collect())
            }
            Self::ShareStart => {
                let offsets = share_offsets::describe(client, group).await?.into_iter();
                offsets.map(|(partition, it)| Ok((partition, it?.start))).collect()
            }
        }
    }

    /// Sets offsets of a group without members.
    pub async fn write(
        self,
        client: &Client,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), Error> {
        match self {
            Self::Committed => commit(client, group, offsets).await,
            Self::ShareStart => share_offsets::alter(client, group, offsets).await,
        }
    }

    /// The words after "the group" for a group without such offsets.
    pub fn has_none(self) -> &'static str {
        match self {
            Self::Committed => "has committed nothing",
            Self::ShareStart => "has no start offset",
        }
    }
}

/// Everything that `group` has committed.
pub async fn committed(client: &Client, group: &str) -> Result<BTreeMap<TopicPartition, Committed>, Error> {
    committed_in(client, group, None).await
}

/// The same in some partitions, as a consumer asks. An expired group gets its offsets back by that.
pub async fn committed_in(
    client: &Client,
    group: &str,
    partitions: Option<&[TopicPartition]>,
) -> Result<BTreeMap<TopicPartition, Committed>, Error> {
    let named = partitions.map(|all| {
        let topic = |it: &[TopicPartition]| {
            (Text::from(&it[0].topic), Vec::from_iter(it.iter().map(|it| it.partition)))
        };
        Vec::from_iter(all.chunk_by(|one, other| one.topic == other.topic).map(topic))
    });
    let old = |(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes };
    let new = |(name, partition_indexes)| OffsetFetchRequestTopics {
        name,
        partition_indexes,
        ..Default::default()
    };
    let topics = named.clone().map(|it| it.into_iter().map(new).collect());
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: named.map(|it| it.into_iter().map(old).collect()),
        groups: vec![OffsetFetchRequestGroup { group_id: group.into(), topics, ..Default::default() }],
        require_stable: false,
    };
    let code_of = |it: &OffsetFetchResponse| it.groups.first().map_or(it.error_code, |it| it.error_code);
    let answer = client.send_retrying(Target::Group(group), request, BY_NAME, code_of).await?;
    check(|| format!("read the offsets of group {group}"), code_of(&answer), None)?;
    let new = answer.groups.into_iter().flat_map(|group| group.topics).flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |it| {
            let partition = TopicPartition::new(name.as_str(), it.partition_index);
            (partition, it.error_code, it.committed_offset, it.committed_leader_epoch)
        })
    });
    let old = answer.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |it| {
            let partition = TopicPartition::new(name.as_str(), it.partition_index);
            (partition, it.error_code, it.committed_offset, it.committed_leader_epoch)
        })
    });
    let mut committed = BTreeMap::new();
    for (partition, code, offset, leader_epoch) in new.chain(old) {
        check(|| format!("read the offset of group {group} in {partition}"), code, None)?;
        if offset >= 0 {
            let leader_epoch = Some(leader_epoch).filter(|epoch| *epoch >= 0);
            committed.insert(partition, Committed { offset, leader_epoch });
        }
    }
    Ok(committed)
}

/// Commits offsets without a member id. Only a group without members accepts them.
pub async fn commit(
    client: &Client,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), Error> {
    let offsets =
        offsets.iter().map(|(it, offset)| (it.clone(), Committed { offset: *offset, leader_epoch: None }));
    commit_with_epochs(client, group, offsets.collect()).await
}

/// As [`commit`], with the leader epochs of the last consumed records.
pub async fn commit_with_epochs(
    client: &Client,
    group: &str,
    offsets: BTreeMap<TopicPartition, Committed>,
) -> Result<(), Error> {
    commit_with_metadata(
        client,
        group,
        offsets.into_iter().map(|(at, it)| (at, (it, String::new()))).collect(),
    )
    .await
}

/// As [`commit_with_epochs`], with the text that a consumer has attached to each.
pub async fn commit_with_metadata(
    client: &Client,
    group: &str,
    offsets: BTreeMap<TopicPartition, (Committed, String)>,
) -> Result<(), Error> {
    if offsets.is_empty() {
        return Ok(());
    }
    let partition = |(index, (Committed { offset, leader_epoch }, metadata)): (_, (_, String))| {
        OffsetCommitRequestPartition {
            partition_index: index,
            committed_offset: offset,
            committed_leader_epoch: leader_epoch.unwrap_or(-1),
            committed_metadata: Some(metadata.into()),
        }
    };
    let topic = |(name, partitions): (String, Vec<_>)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: partitions.into_iter().map(partition).collect(),
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: by_topic(offsets).into_iter().map(topic).collect(),
        ..Default::default()
    };
    let code_of = |it: &milena_wire::offset_commit::OffsetCommitResponse| {
        let mut partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.find(|it| it.error_code != 0).map_or(0, |it| it.error_code)
    };
    let answer = client.send_retrying(Target::Group(group), request, BY_NAME, code_of).await?;
    check(|| format!("commit offsets of group {group}"), code_of(&answer), None)
}

/// Deletes committed offsets. The outer error concerns the whole group, the inner ones a partition.
pub async fn delete(
    client: &Client,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Result<(), Error>>, Error> {
    let topic = |(name, partitions): (String, Vec<(i32, ())>)| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: partitions
            .into_iter()
            .map(|(index, ())| OffsetDeleteRequestPartition { partition_index: index })
            .collect(),
    };
    let request = OffsetDeleteRequest {
        group_id: group.into(),
        topics: by_topic(partitions.iter().map(|it| (it.clone(), ()))).into_iter().map(topic).collect(),
    };
    let code_of = |it: &milena_wire::offset_delete::OffsetDeleteResponse| it.error_code;
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    check(|| format!("delete offsets of group {group}"), answer.error_code, None)?;
    let results = answer.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |it| {
            let partition = TopicPartition::new(name.as_str(), it.partition_index);
            let result = check(|| format!("delete the offset of {partition}"), it.error_code, None);
            (partition, result)
        })
    });
    Ok(results.collect())
}

/// Deletes a group of any type, with its offsets.
pub async fn delete_group(client: &Client, group: &str) -> Result<(), Error> {
    let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
    let code_of = |it: &DeleteGroupsResponse| it.results.first().map_or(0, |it| it.error_code);
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    answer.results.iter().try_for_each(|it| check(|| format!("delete group {group}"), it.error_code, None))
}
