//! The cluster: brokers, controller, metadata quorum, and how many partitions are healthy.

use std::collections::BTreeMap;

use milena_client::{Client, Error, Target};
use milena_wire::ApiKey;
use milena_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use milena_wire::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, ReplicaState, RequestPartitionData, RequestTopicData,
};
use tokio::task::JoinSet;

use super::check;
use super::configs::{self, Kind};
use super::topics::{Moves, PartitionDescription, TopicDescription};

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
/// The name of the metadata log in requests.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The longest time for which a healthy voter is silent, in milliseconds: Kafka's `controller.quorum.fetch.timeout.ms`.
/// Even an idle voter contacts the leader several times a second.
const SILENCE_MS: i64 = 2_000;

/// The id, controller and brokers of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The cluster's id, if it has one.
    pub cluster_id: Option<String>,
    /// The active controller, if there is one.
    pub controller: Option<i32>,
    /// Registered brokers by id, including fenced ones if the response lists them.
    pub brokers: Vec<Broker>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    /// Its advertised address.
    pub host: String,
    /// Its advertised port.
    pub port: i32,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// Whether it is fenced: unreachable, or not yet caught up.
    pub fenced: bool,
}

/// The metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// Its leader, if there is one.
    pub leader: Option<i32>,
    /// Its term.
    pub epoch: i32,
    /// First offset that is not committed.
    pub high_watermark: i64,
    pub voters: Vec<QuorumMember>,
    /// The observers, which do not vote.
    pub observers: Vec<QuorumMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    pub id: i32,
    /// Next offset of its log; -1 if unknown.
    pub log_end: i64,
    /// When it last fetched, in milliseconds since 1970; -1 if unknown.
    pub last_fetch_ms: i64,
}

impl Quorum {
    /// The leader among the voters.
    pub fn leading(&self) -> Option<&QuorumMember> {
        self.voters.iter().find(|it| Some(it.id) == self.leader)
    }

    /// The time of the response by the leader's clock, which may differ from ours. It is the leader's own last fetch
    /// time.
    pub fn response_time_ms(&self) -> Option<i64> {
        self.leading().map(|it| it.last_fetch_ms).filter(|at| *at >= 0)
    }

    /// The voters that have not contacted the leader for a while. Empty if that is unknown: there is no leader, or it
    /// reports no times.
    pub fn silent_voters(&self) -> Vec<i32> {
        let Some(now_ms) = self.response_time_ms() else { return Vec::new() };
        self.voters.iter().filter(|it| now_ms - it.last_fetch_ms > SILENCE_MS).map(|it| it.id).collect()
    }

    /// Whether there is a leader, and a majority of the voters still answers without `lost`.
    pub fn has_majority_without(&self, lost: Option<i32>) -> bool {
        let silent = self.silent_voters();
        let left = self.voters.iter().filter(|it| Some(it.id) != lost && !silent.contains(&it.id)).count();
        self.leader.is_some() && left * 2 > self.voters.len()
    }

    /// The leader, if a majority follows it. Without a majority it commits nothing.
    pub fn controller(&self) -> Option<i32> {
        self.leader.filter(|_| self.has_majority_without(None))
    }
}

/// Brokers, controller and id. Asks the broker that answers first.
pub async fn members(client: &Client) -> Result<Members, Error> {
    let versions = client.versions(Target::Any).await?;
    match versions.highest(ApiKey::DescribeCluster, i16::MAX) {
        Some(_) => {
            let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
            let answer = client.send_to(Target::Any, request).await?;
            check(|| "describe the cluster".to_owned(), answer.error_code, answer.error_message.as_deref())?;
            Ok(from_answer(answer))
        }
        None => Ok(from_metadata(&client.metadata())),
    }
}

/// The live brokers that this client cannot reach at their advertised addresses, each with an error message.
pub async fn misadvertised(client: &Client, members: &Members) -> BTreeMap<i32, String> {
    let mut asked = JoinSet::new();
    for id in members.brokers.iter().filter(|it| !it.fenced).map(|it| it.id) {
        let client = client.clone();
        asked.spawn(async move { (id, client.versions(Target::Broker(id)).await) });
    }
    let answers = asked.join_all().await.into_iter();
    answers
        .filter_map(|(id, answer)| match answer {
            Err(error @ Error::Misadvertised { .. }) => Some((id, error.to_string())),
            _ => None,
        })
        .collect()
}

fn from_answer(answer: DescribeClusterResponse) -> Members {
    let broker = |it: milena_wire::describe_cluster::DescribeClusterBroker| Broker {
        id: it.broker_id,
        host: it.host.to_string(),
        port: it.port,
        rack: it.rack.map(|it| it.to_string()),
        fenced: it.is_fenced,
    };
    let mut brokers: Vec<_> = answer.brokers.into_iter().map(broker).collect();
    brokers.sort_by_key(|it| it.id);
    Members {
        cluster_id: Some(answer.cluster_id.to_string()),
        controller: Some(answer.controller_id).filter(|id| *id >= 0),
        brokers,
    }
}

fn from_metadata(metadata: &milena_client::Metadata) -> Members {
    let broker = |it: &milena_client::Broker| Broker {
        id: it.id,
        host: it.host.clone(),
        port: it.port.into(),
        rack: it.rack.clone(),
        fenced: false,
    };
    Members {
        cluster_id: metadata.cluster_id.clone(),
        controller: metadata.controller,
        brokers: metadata.brokers.values().map(broker).collect(),
    }
}

/// The metadata quorum, as its leader sees it; `None` if the broker does not report it.
pub async fn quorum(client: &Client) -> Result<Option<Quorum>, Error> {
    let request = || DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: METADATA_TOPIC.into(),
            partitions: vec![RequestPartitionData::default()],
        }],
    };
    let answer = match client.send_to(Target::Any, request()).await {
        Ok(answer) => answer,
        Err(Error::NoCommonVersion { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    check(|| "describe the quorum".to_owned(), answer.error_code, answer.error_message.as_deref())?;
    let first = |answer: DescribeQuorumResponse| {
        answer.topics.into_iter().flat_map(|topic| topic.partitions).next().map(from_partition)
    };
    let Some(quorum) = first(answer) else { return Ok(None) };
    // Only the leader knows the progress of the others. If it is unreachable, any broker's response has the other
    // fields.
    let Some(leader) = quorum.leader else { return Ok(Some(quorum)) };
    let answer = client.send_once(Target::Broker(leader), request(), i16::MAX).await;
    let leaders = answer.ok().filter(|answer| answer.error_code == 0).and_then(first);
    Ok(leaders.or(Some(quorum)))
}

fn from_partition(partition: milena_wire::describe_quorum::ResponsePartitionData) -> Quorum {
    let members = |states: Vec<ReplicaState>| {
        let member = |it: ReplicaState| QuorumMember {
            id: it.replica_id,
            log_end: it.log_end_offset,
            last_fetch_ms: it.last_fetch_timestamp,
        };
        states.into_iter().map(member).collect()
    };
    Quorum {
        leader: (partition.leader_id >= 0).then_some(partition.leader_id),
        epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        voters: members(partition.current_voters),
        observers: members(partition.observers),
    }
}

/// `min.insync.replicas` of each topic.
pub async fn min_isr(client: &Client, topics: &[TopicDescription]) -> Result<BTreeMap<String, usize>, Error> {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let described = configs::describe_keys(client, Kind::Topic, &names, Some(&[MIN_ISR]), false).await?;
    let mut found = BTreeMap::new();
    for (name, entries) in names.into_iter().zip(described) {
        // A topic that was deleted meanwhile has no settings, which is not an error.
        let Ok(entries) = entries else { continue };
        let value = entries.iter().find(|it| it.name == MIN_ISR).and_then(|it| it.value.as_ref());
        found.insert(name, value.and_then(|it| it.parse().ok()).unwrap_or(1));
    }
    Ok(found)
}

/// The unhealthy partitions by kind of problem, as `topic-partition`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnhealthyPartitions {
    /// Without a leader.
    pub offline: Vec<String>,
    /// With replicas out of sync; those that are still being added do not count.
    pub under_replicated: Vec<String>,
    /// With fewer in sync than `min.insync.replicas`: they refuse `acks=all`.
    pub under_min_isr: Vec<String>,
    /// With exactly `min.insync.replicas` in sync: the loss of one more would stop writes. Partitions whose minimum
    /// equals their replication factor are always in this state, and are not counted.
    pub at_min_isr: Vec<String>,
    /// With one replica: they are lost with its disk.
    pub single_replica: Vec<String>,
}

impl UnhealthyPartitions {
    /// Sorts the partitions.
    pub fn of(topics: &[TopicDescription], min_isr: &BTreeMap<String, usize>, moves: &Moves) -> Self {
        let mut found = Self::default();
        for topic in topics {
            for partition in &topic.partitions {
                found.add(topic, partition, min_isr.get(&topic.name).copied().unwrap_or(1), moves);
            }
        }
        found
    }

    fn add(
        &mut self,
        topic: &TopicDescription,
        partition: &PartitionDescription,
        min_isr: usize,
        moves: &Moves,
    ) {
        let name = || format!("{}-{}", topic.name, partition.index);
        // Kafka caps the minimum at the number of replicas.
        let needed = min_isr.min(partition.replicas.len());
        if partition.leader.is_none() {
            self.offline.push(name());
        }
        if topic.is_under_replicated(partition, moves) {
            self.under_replicated.push(name());
        }
        if topic.replication_factor(partition, moves) == 1 {
            self.single_replica.push(name());
        }
        if partition.isr.len() < needed {
            self.under_min_isr.push(name());
        } else if partition.isr.len() == needed && needed < partition.replicas.len() {
            self.at_min_isr.push(name());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicPartition;
    use crate::topics::Reassignment;

    /// Leader, replicas, in-sync replicas.
    type Row<'a> = (Option<i32>, &'a [i32], &'a [i32]);

    fn topic(partitions: &[Row<'_>]) -> TopicDescription {
        let partition = |(index, (leader, replicas, isr)): (usize, &Row<'_>)| PartitionDescription {
            index: index as i32,
            leader: *leader,
            leader_epoch: None,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            elr: None,
            last_known_elr: None,
        };
        TopicDescription {
            name: "t".to_owned(),
            id: milena_wire::Uuid::ZERO,
            internal: false,
            partitions: partitions.iter().enumerate().map(partition).collect(),
        }
    }

    #[test]
    fn a_leader_controls_while_a_majority_answers() {
        let quorum = |leader, fetch_times: [i64; 3]| {
            let voter = |(id, last_fetch_ms)| QuorumMember { id, log_end: 5, last_fetch_ms };
            let voters = (1..).zip(fetch_times).map(voter).collect();
            Quorum { leader, epoch: 1, high_watermark: 5, voters, observers: Vec::new() }
        };
        for (leader, fetch_times, silent, controller) in [
            (Some(1), [9_000, 8_500, 7_000], vec![], Some(1)),
            (Some(1), [9_000, 8_500, 6_999], vec![3], Some(1)),
            // Never heard of.
            (Some(1), [9_000, 1_000, -1], vec![2, 3], None),
            // A broker that does not know.
            (None, [-1, -1, -1], vec![], None),
            // The first version of the answer has no times.
            (Some(1), [-1, -1, -1], vec![], Some(1)),
        ] {
            let quorum = quorum(leader, fetch_times);
            assert_eq!((quorum.silent_voters(), quorum.controller()), (silent, controller), "{quorum:?}");
        }
        let one_is_silent = quorum(Some(1), [9_000, 9_000, -1]);
        assert!(one_is_silent.has_majority_without(Some(3)) && !one_is_silent.has_majority_without(Some(2)));
    }

    #[test]
    fn partitions_are_sorted_by_their_problem() {
        let three = &[1, 2, 3][..];
        let topics = [topic(&[
            (Some(1), three, three),
            (Some(1), three, &[1, 2]),
            (Some(1), three, &[1]),
            (None, three, &[]),
            (Some(1), &[1], &[1]),
        ])];
        let found = UnhealthyPartitions::of(&topics, &BTreeMap::from([("t".to_owned(), 2)]), &Moves::new());
        let names = |indexes: &[i32]| indexes.iter().map(|it| format!("t-{it}")).collect::<Vec<_>>();
        assert_eq!(
            found,
            UnhealthyPartitions {
                offline: names(&[3]),
                under_replicated: names(&[1, 2, 3]),
                under_min_isr: names(&[2, 3]),
                at_min_isr: names(&[1]),
                single_replica: names(&[4]),
            }
        );
    }
    #[test]
    fn replicas_that_are_being_added_are_not_missed() {
        let topics = [topic(&[(Some(1), &[1, 2, 3], &[1]), (Some(1), &[1, 2, 3], &[1, 2])])];
        let growing = Reassignment { replicas: vec![1, 2, 3], adding: vec![3], removing: Vec::new() };
        let moves = (0..2).map(|index| (TopicPartition::new("t", index), growing.clone())).collect();
        assert_eq!(UnhealthyPartitions::of(&topics, &BTreeMap::new(), &moves).under_replicated, ["t-0"]);
    }
}
