//! A share consumer against a fake broker: what it delivers, what it acknowledges, and how it recovers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::fake::{Fake, Reply, Request, metadata};
use bytes::Bytes;
use milena_client::{Acknowledgement, Client, ClientOptions, Error, Fetched, ShareConsumer, ShareOptions};
use milena_records::{BatchBuilder, Compression, LeaderEpoch, Offset};
use milena_wire::find_coordinator::{Coordinator, FindCoordinatorResponse};
use milena_wire::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use milena_wire::share_fetch::{
    AcquiredRecords, PartitionData, ShareFetchRequest, ShareFetchResponse, ShareFetchableTopicResponse,
};
use milena_wire::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use milena_wire::{ApiKey, ErrorCode, Message, Uuid};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Broker 1 coordinates the group; the leader of partition 0 of topic `t` is either it or broker 2.
#[derive(Default)]
struct Cluster {
    ports: Vec<u16>,
    leader: i32,
    /// The responses to the next fetches. Later ones get no records.
    fetches: VecDeque<ShareFetchResponse>,
    /// The codes for the next heartbeats.
    heartbeats: VecDeque<ErrorCode>,
    acknowledge_code: i16,
    /// Every ShareFetch and ShareAcknowledge: broker, session epoch, acknowledgements.
    requests_seen: Vec<String>,
    member_epochs: Vec<i32>,
}

impl Cluster {
    fn reply(&mut self, broker: i32, (header, mut body): Request<'_>) -> Option<Reply> {
        let version = header.api_version;
        Some(match header.api().unwrap() {
            ApiKey::Metadata => {
                let mut answer = metadata(self.ports[0], &[("t", 1)]);
                answer.brokers.extend(metadata(self.ports[1], &[]).brokers);
                answer.brokers[1].node_id = 2;
                answer.topics[0].partitions[0].leader_id = self.leader;
                Reply::to(header, &answer)
            }
            ApiKey::FindCoordinator => {
                let coordinators = vec![Coordinator { node_id: 1, ..Default::default() }];
                Reply::to(header, &FindCoordinatorResponse { coordinators, ..Default::default() })
            }
            ApiKey::ShareGroupHeartbeat => {
                self.member_epochs
                    .push(ShareGroupHeartbeatRequest::decode(&mut body, version).unwrap().member_epoch);
                let topic_partitions = vec![TopicPartitions { topic_id: Uuid::ZERO, partitions: vec![0] }];
                let answer = ShareGroupHeartbeatResponse {
                    error_code: self.heartbeats.pop_front().map_or(0, ErrorCode::code),
                    member_epoch: 7,
                    heartbeat_interval_ms: 1,
                    assignment: Some(Assignment { topic_partitions }),
                    ..Default::default()
                };
                Reply::to(header, &answer)
            }
            ApiKey::ShareFetch => {
                let request = ShareFetchRequest::decode(&mut body, version).unwrap();
                let runs = request
                    .topics
                    .iter()
                    .flat_map(|it| &it.partitions)
                    .flat_map(|it| &it.acknowledgement_batches);
                let runs: Vec<_> =
                    runs.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0])).collect();
                self.requests_seen.push(format!("{broker}: fetch {} {runs:?}", request.share_session_epoch));
                let answer = self.fetches.pop_front().unwrap_or_default();
                if answer == moved() {
                    self.leader = 2;
                }
                Reply::to(header, &answer)
            }
            ApiKey::ShareAcknowledge => {
                let request = ShareAcknowledgeRequest::decode(&mut body, version).unwrap();
                let runs = request
                    .topics
                    .iter()
                    .flat_map(|it| &it.partitions)
                    .flat_map(|it| &it.acknowledgement_batches);
                let runs: Vec<_> =
                    runs.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0])).collect();
                self.requests_seen
                    .push(format!("{broker}: acknowledge {} {runs:?}", request.share_session_epoch));
                Reply::to(
                    header,
                    &ShareAcknowledgeResponse { error_code: self.acknowledge_code, ..Default::default() },
                )
            }
            _ => return None,
        })
    }
}

async fn subscribe(cluster: Cluster) -> (ShareConsumer, Arc<Mutex<Cluster>>) {
    let cluster = Arc::new(Mutex::new(Cluster { leader: 1, ..cluster }));
    let mut bootstrap = Vec::new();
    for broker in [1, 2] {
        let shared = cluster.clone();
        let fake = Fake::start(move |request| shared.lock().unwrap().reply(broker, request)).await;
        cluster.lock().unwrap().ports.push(fake.port);
        bootstrap.push(fake.address);
    }
    let options = ClientOptions { retry_backoff: Duration::from_millis(1), ..ClientOptions::default() };
    let client = Client::connect(&bootstrap, options).await.unwrap();
    (ShareConsumer::subscribe(&client, ShareOptions::new("g"), ["t".to_owned()]), cluster)
}

/// A batch of three records.
fn batch(base_offset: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..3 {
        builder.push(0, None, Some(b"v"), &[]);
    }
    let mut batch = builder.build();
    batch.stamp(Offset(base_offset), LeaderEpoch(0));
    batch.to_bytes()
}

fn response(data: PartitionData) -> ShareFetchResponse {
    let topic = ShareFetchableTopicResponse { topic_id: Uuid::ZERO, partitions: vec![data] };
    ShareFetchResponse { responses: vec![topic], ..Default::default() }
}

/// `ranges` are first offset, last offset and delivery count.
fn acquiring(batches: &[Bytes], ranges: &[(i64, i64, i16)]) -> ShareFetchResponse {
    let range = |&(first_offset, last_offset, delivery_count)| AcquiredRecords {
        first_offset,
        last_offset,
        delivery_count,
    };
    response(PartitionData {
        records: Some(Bytes::from(batches.concat()).into()),
        acquired_records: ranges.iter().map(range).collect(),
        ..Default::default()
    })
}

fn moved() -> ShareFetchResponse {
    response(PartitionData { error_code: ErrorCode::NotLeaderOrFollower.code(), ..Default::default() })
}

/// Offsets with their delivery counts.
fn delivered(fetched: &[Fetched]) -> Vec<(i64, i16)> {
    let records = fetched
        .iter()
        .flat_map(|it| it.iter().map(|record| (record.unwrap().offset.0, it.delivery_count.unwrap())));
    records.collect()
}

#[tokio::test]
async fn only_acquired_records_are_delivered_and_missing_ones_are_gaps() {
    let fetches = [
        acquiring(&[batch(0), batch(10)], &[(1, 1, 2), (2, 11, 1), (20, 21, 1)]),
        acquiring(&[batch(30)], &[(30, 32, 1)]),
    ];
    let (mut consumer, cluster) = subscribe(Cluster { fetches: fetches.into(), ..Cluster::default() }).await;
    let fetched = consumer.poll(TIMEOUT).await.unwrap();
    assert_eq!(delivered(&fetched), [(1, 2), (2, 1), (10, 1), (11, 1)]);
    consumer.acknowledge(&fetched[2], 11, Acknowledgement::Reject);
    consumer.acknowledge_rest(Acknowledgement::Accept);
    let fetched = consumer.poll(TIMEOUT).await.unwrap();
    consumer.acknowledge(&fetched[0], 30, Acknowledgement::Accept);
    assert_eq!(consumer.close().await, Ok(()));
    let cluster = cluster.lock().unwrap();
    let want = [
        "1: fetch 0 []",
        "1: fetch 1 [(1, 2, 1), (3, 9, 0), (10, 10, 1), (11, 11, 3), (20, 21, 0)]",
        "1: acknowledge -1 [(30, 30, 1), (31, 32, 2)]",
    ];
    assert_eq!(cluster.requests_seen, want);
    assert_eq!(cluster.member_epochs.last(), Some(&-1));
}

#[tokio::test]
async fn offsets_of_a_truncated_batch_are_no_gaps() {
    let fetches = [acquiring(&[batch(0), batch(3).slice(..65)], &[(0, 5, 1)])];
    let (mut consumer, cluster) = subscribe(Cluster { fetches: fetches.into(), ..Cluster::default() }).await;
    assert_eq!(delivered(&consumer.poll(TIMEOUT).await.unwrap()), [(0, 1), (1, 1), (2, 1)]);
    consumer.acknowledge_rest(Acknowledgement::Accept);
    assert_eq!(consumer.close().await, Ok(()));
    assert_eq!(cluster.lock().unwrap().requests_seen[1..], ["1: acknowledge -1 [(0, 2, 1)]"]);
}

#[tokio::test]
async fn a_lost_session_is_opened_anew_and_a_new_leader_is_followed() {
    let lost =
        ShareFetchResponse { error_code: ErrorCode::ShareSessionNotFound.code(), ..Default::default() };
    let fetches = [acquiring(&[batch(0)], &[(0, 0, 1)]), lost, moved(), acquiring(&[batch(0)], &[(0, 0, 2)])];
    let (mut consumer, cluster) = subscribe(Cluster { fetches: fetches.into(), ..Cluster::default() }).await;
    for deliveries in [1, 2] {
        assert_eq!(delivered(&consumer.poll(TIMEOUT).await.unwrap()), [(0, deliveries)]);
        consumer.acknowledge_rest(Acknowledgement::Accept);
    }
    assert_eq!(consumer.close().await, Ok(()));
    let cluster = cluster.lock().unwrap();
    let at = |broker: &str| {
        cluster.requests_seen.iter().filter_map(|it| it.strip_prefix(broker)).collect::<Vec<_>>()
    };
    assert_eq!(at("1: "), ["fetch 0 []", "fetch 1 [(0, 0, 1)]", "fetch 0 []", "acknowledge -1 []"]);
    assert_eq!(at("2: "), ["fetch 0 []", "acknowledge -1 [(0, 0, 1)]"]);
}

#[tokio::test]
async fn close_reports_acknowledgements_that_failed() {
    let acknowledge_code = ErrorCode::ShareSessionNotFound.code();
    let fetches = [acquiring(&[batch(0)], &[(0, 2, 1)])].into();
    let (mut consumer, _) = subscribe(Cluster { fetches, acknowledge_code, ..Cluster::default() }).await;
    consumer.poll(TIMEOUT).await.unwrap();
    consumer.acknowledge_rest(Acknowledgement::Accept);
    assert_eq!(consumer.close().await, Err(Error::refused("acknowledge records", acknowledge_code, None)));
}

#[tokio::test]
async fn a_fenced_member_joins_again_and_a_refused_one_fails() {
    let refusal = ErrorCode::GroupMaxSizeReached;
    let heartbeats = [ErrorCode::None, ErrorCode::FencedMemberEpoch, refusal].into();
    let (mut consumer, cluster) = subscribe(Cluster { heartbeats, ..Cluster::default() }).await;
    let error = consumer.poll(TIMEOUT).await.unwrap_err();
    assert_eq!(error, Error::refused("join share group g", refusal.code(), None));
    assert_eq!(cluster.lock().unwrap().member_epochs, [0, 7, 0]);
}
