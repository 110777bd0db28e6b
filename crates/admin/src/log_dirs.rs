//! Where brokers keep replicas.

use std::collections::BTreeMap;

use milena_client::{Client, Error, Target};
use milena_wire::ErrorCode;
use milena_wire::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use milena_wire::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};

use super::topics::TopicDescription;
use super::{TopicPartition, by_topic};

/// Where a broker has a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// Its directory; `None` if that has failed.
    pub current: Option<String>,
    /// The directory to which it moves.
    pub future: Option<String>,
}

/// Directory of each replica that `broker` has of `partitions`.
pub async fn of_broker(
    client: &Client,
    broker: i32,
    partitions: impl Iterator<Item = &TopicPartition>,
) -> Result<BTreeMap<TopicPartition, String>, Error> {
    let found = placements(client, broker, partitions).await?;
    Ok(found.into_iter().filter_map(|(at, it)| Some((at, it.current?))).collect())
}

/// As [`of_broker`], with the directories to which they move.
pub async fn placements(
    client: &Client,
    broker: i32,
    partitions: impl Iterator<Item = &TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Placement>, Error> {
    let topics = by_topic(partitions.map(|it| (it.clone(), ()))).into_iter();
    let topics = topics.map(|(topic, partitions)| DescribableLogDirTopic {
        topic: topic.into(),
        partitions: partitions.into_iter().map(|(index, ())| index).collect(),
    });
    let request = DescribeLogDirsRequest { topics: Some(topics.collect()) };
    let answer = client.send_to(Target::Broker(broker), request).await?;
    let mut found = BTreeMap::new();
    for dir in answer.results.into_iter().filter(|it| it.error_code == 0) {
        for topic in &dir.topics {
            for partition in &topic.partitions {
                let at = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                let it: &mut Placement = found.entry(at).or_default();
                let place = if partition.is_future_key { &mut it.future } else { &mut it.current };
                *place = Some(dir.log_dir.to_string());
            }
        }
    }
    Ok(found)
}

/// Asks `broker` to move its replica to `dir`. Returns the broker's error code.
pub async fn start_move(client: &Client, broker: i32, at: &TopicPartition, dir: &str) -> Result<i16, Error> {
    let topics =
        vec![AlterReplicaLogDirTopic { name: at.topic.as_str().into(), partitions: vec![at.partition] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: dir.into(), topics }] };
    let answer = client.send_to(Target::Broker(broker), request).await?;
    let result = answer.results.iter().flat_map(|it| &it.partitions).next();
    Ok(result.map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code))
}

/// Bytes of each replica that `broker` has, of one topic or of all.
pub async fn sizes(
    client: &Client,
    broker: i32,
    topic: Option<&TopicDescription>,
) -> Result<Vec<(TopicPartition, i64)>, Error> {
    let topics = topic.map(|topic| {
        let partitions = topic.partitions.iter().map(|it| it.index).collect();
        vec![DescribableLogDirTopic { topic: topic.name.as_str().into(), partitions }]
    });
    let answer =
        client.send_once(Target::Broker(broker), DescribeLogDirsRequest { topics }, i16::MAX).await?;
    let mut found = Vec::new();
    for topic in answer.results.iter().flat_map(|dir| &dir.topics) {
        let current = topic.partitions.iter().filter(|it| !it.is_future_key);
        found.extend(
            current.map(|it| (TopicPartition::new(&*topic.name, it.partition_index), it.partition_size)),
        );
    }
    Ok(found)
}
