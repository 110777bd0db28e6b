//! The progress of share groups in their partitions: read, set, delete.

use std::collections::BTreeMap;

use milena_client::{Client, Error, Target};
use milena_wire::ApiKey;
use milena_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use milena_wire::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic, DeleteShareGroupOffsetsResponse,
};
use milena_wire::describe_share_group_offsets::{
    BlockingKey, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponsePartition,
};
use milena_wire::list_groups::ListGroupsRequest;
use serde::Serialize;

use super::{TopicPartition, by_topic, check};

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShareOffset {
    /// The first offset that is not finished; `None` before the group's first fetch.
    pub start: Option<i64>,
    /// Leader epoch at which the state was stored, if known.
    pub leader_epoch: Option<i32>,
    /// Records that are not finished, those in flight included; `None` if not known.
    pub lag: Option<i64>,
    /// Only Milena's brokers report it.
    pub in_flight: Option<InFlight>,
}

/// Records that were delivered and are not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct InFlight {
    /// Members hold them now.
    pub acquired: i64,
    /// They wait for another delivery.
    pub released: i64,
    /// They were given up and wait for the dead letter queue.
    pub dead_letters: i64,
}

/// Records that may not be delivered yet, in a group with order, pauses or delays.
#[derive(Debug, Clone, PartialEq)]
pub struct Waiting {
    /// They wait for an earlier record of their key; `None` if the leader has not read the keys.
    pub blocked: Option<i64>,
    /// They wait for the end of their pause.
    pub paused: i64,
    /// They wait for their time.
    pub delayed: i64,
    /// The keys that hold back the most records.
    pub keys: Vec<BlockingKey>,
}

/// The partitions of one share group. A partition fails alone, for example while it has no leader.
pub type ShareOffsets = BTreeMap<TopicPartition, Result<ShareOffset, Error>>;

/// The ids of all share groups, ascending; none in a cluster that does not offer them.
pub async fn groups(client: &Client) -> Result<Vec<String>, Error> {
    let versions = client.versions(Target::Any).await?;
    if versions.highest(ApiKey::DescribeShareGroupOffsets, i16::MAX).is_none() {
        return Ok(Vec::new());
    }
    let request = ListGroupsRequest { types_filter: vec!["share".into()], ..Default::default() };
    let answers = client.send_to_all("list the groups", request, |it| it.error_code).await?;
    let mut ids: Vec<String> =
        answers.into_iter().flat_map(|(_, it)| it.groups).map(|it| it.group_id.into()).collect();
    ids.sort();
    ids.dedup();
    Ok(ids)
}

/// Every partition that `group` knows.
pub async fn describe(client: &Client, group: &str) -> Result<ShareOffsets, Error> {
    Ok(describe_with_waiting(client, group).await?.0)
}

/// As [`describe`], and the waiting records where the leaders report some of that kind.
pub async fn describe_with_waiting(
    client: &Client,
    group: &str,
) -> Result<(ShareOffsets, BTreeMap<TopicPartition, Waiting>), Error> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }],
        include_in_flight: true,
    };
    let code_of = |it: &DescribeShareGroupOffsetsResponse| it.groups.first().map_or(0, |it| it.error_code);
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    let (mut offsets, mut waiting) = (ShareOffsets::new(), BTreeMap::new());
    for it in answer.groups {
        check(|| format!("read the offsets of group {group}"), it.error_code, it.error_message.as_deref())?;
        for topic in it.topics {
            for it in topic.partitions {
                let partition = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                let what = || format!("read the offset of group {group} in {partition}");
                let offset =
                    check(what, it.error_code, it.error_message.as_deref()).map(|()| ShareOffset::of(&it));
                if let Some(it) = Some(it.waiting).filter(|it| it.is_known) {
                    let blocked = (it.blocked >= 0).then_some(it.blocked);
                    waiting.insert(
                        partition.clone(),
                        Waiting { blocked, paused: it.paused, delayed: it.delayed, keys: it.keys },
                    );
                }
                offsets.insert(partition, offset);
            }
        }
    }
    Ok((offsets, waiting))
}

impl ShareOffset {
    fn of(it: &DescribeShareGroupOffsetsResponsePartition) -> Self {
        if it.start_offset < 0 {
            return Self::default();
        }
        Self {
            start: Some(it.start_offset),
            leader_epoch: Some(it.leader_epoch).filter(|epoch| *epoch >= 0),
            lag: Some(it.lag).filter(|lag| *lag >= 0),
            in_flight: it.in_flight.is_known.then_some(InFlight {
                acquired: it.in_flight.acquired,
                released: it.in_flight.released,
                dead_letters: it.in_flight.dead_letters,
            }),
        }
    }
}

/// The lag in all partitions that have a start offset; `None` if none has one, or if a part of the sum is not known.
pub fn total_lag(offsets: &ShareOffsets) -> Option<i64> {
    let mut total = None;
    for offset in offsets.values() {
        let offset = offset.as_ref().ok()?;
        if offset.start.is_some() {
            total = Some(total.unwrap_or(0) + offset.lag?);
        }
    }
    total
}

/// Sets start offsets, which only a group without members allows. A group that does not exist is created.
pub async fn alter(
    client: &Client,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), Error> {
    if offsets.is_empty() {
        return Ok(());
    }
    let partition = |(partition_index, start_offset)| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
    };
    let topic = |(name, partitions): (String, Vec<(i32, i64)>)| AlterShareGroupOffsetsRequestTopic {
        topic_name: name.into(),
        partitions: partitions.into_iter().map(partition).collect(),
    };
    let request = AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: by_topic(offsets.clone()).into_iter().map(topic).collect(),
    };
    let code_of = |it: &AlterShareGroupOffsetsResponse| it.error_code;
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    check(
        || format!("set the offsets of group {group}"),
        answer.error_code,
        answer.error_message.as_deref(),
    )?;
    for topic in &answer.responses {
        for it in &topic.partitions {
            let what =
                || format!("set the offset of group {group} in {}-{}", topic.topic_name, it.partition_index);
            check(what, it.error_code, it.error_message.as_deref())?;
        }
    }
    Ok(())
}

/// Makes a group without members forget topics. The outer error concerns the whole group, the inner ones a topic.
pub async fn delete(
    client: &Client,
    group: &str,
    topics: &[String],
) -> Result<BTreeMap<String, Result<(), Error>>, Error> {
    let request = DeleteShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics
            .iter()
            .map(|it| DeleteShareGroupOffsetsRequestTopic { topic_name: it.into() })
            .collect(),
    };
    let code_of = |it: &DeleteShareGroupOffsetsResponse| it.error_code;
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    check(|| format!("delete offsets of group {group}"), answer.error_code, answer.error_message.as_deref())?;
    let results = answer.responses.into_iter().map(|it| {
        let what = || format!("delete the offsets of topic {}", it.topic_name);
        (it.topic_name.to_string(), check(what, it.error_code, it.error_message.as_deref()))
    });
    Ok(results.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_lag_is_complete_or_not_known() {
        let started = |lag| Ok(ShareOffset { start: Some(3), lag, ..ShareOffset::default() });
        let fresh = || Ok(ShareOffset::default());
        for (partitions, want) in [
            (vec![started(Some(2)), started(Some(5)), fresh()], Some(7)),
            (vec![started(Some(2)), started(None)], None),
            (vec![started(Some(2)), Err(Error::Closed)], None),
            (vec![fresh()], None),
        ] {
            let offsets: ShareOffsets =
                (0..).map(|index| TopicPartition::new("t", index)).zip(partitions).collect();
            assert_eq!(total_lag(&offsets), want, "{offsets:?}");
        }
    }
}
