//! Tests with brokers that replicate one partition over real streams on loopback; the tests themselves elect leaders.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::Committed;
use milena_config::{BrokerConfig, Overrides, TopicConfig};
use milena_host::Instant;
use milena_metadata::{Broker, BrokerId, Command, Record, State};
use milena_partition::{BrokerLife, IsrLimits, Leadership, Lives};
use milena_peer::liveness::Lease;
use milena_peer::replica::replica_service;
use milena_peer::{Identity, PeerSecurity, Routes, serve};
use milena_quorum::NodeId;
use milena_records::{BatchBuilder, Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use milena_replica::{Acks, FetchFrom, FetchRead};
use milena_server_common::memory_budget::MemoryBudget;
use milena_server_common::settings::Settings;
use milena_server_common::testing;
use milena_server_common::view::View;
use milena_wire::{ErrorCode, Uuid};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::{Feeder, FetcherContext, Fetchers, IsrQueue, PartitionKey, ReplicationQuota, Side};
use crate::data_dir::DataDir;
use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replica::Replica;
use crate::testing::REFUSE;

mod deposed;
mod throttled;

const CLUSTER_ID: &str = "bWlsZW5hLXRlc3QtY2x1cw";
const TOPIC: Uuid = Uuid([7; 16]);
const TIMEOUT: Duration = Duration::from_secs(20);

/// A broker's replica and its fetchers.
struct TestBroker {
    id: i32,
    fetchers: Arc<Fetchers>,
    stop: CancellationToken,
    replica: Arc<Replica>,
}

/// The metadata and data directories of all brokers.
struct TestCluster {
    committed: Committed,
    state: State,
    dirs: Vec<TempDir>,
    nodes: Vec<Option<TestBroker>>,
    leadership: Leadership,
    /// Dynamic settings of all brokers.
    settings: Overrides,
}

impl TestCluster {
    /// `size` brokers with ids from 0; all are replicas, and there is no leader.
    async fn new(size: i32, min_insync_replicas: i32) -> Self {
        Self::with(size, min_insync_replicas, Overrides::new()).await
    }

    async fn with(size: i32, min_insync_replicas: i32, settings: Overrides) -> Self {
        let ids: Vec<i32> = (0..size).collect();
        let mut cluster = Self {
            committed: Committed::new(),
            state: State::default(),
            dirs: ids.iter().map(|_| TempDir::new().unwrap()).collect(),
            nodes: Vec::new(),
            leadership: Leadership {
                leader: -1,
                leader_epoch: LeaderEpoch(0),
                partition_epoch: 0,
                replicas: ids.clone(),
                isr: ids.clone(),
                elr: Vec::new(),
                lost: Vec::new(),
                min_insync_replicas,
                recovering: false,
                flushed: false,
            },
            settings,
        };
        for id in ids {
            let node = cluster.start(id).await;
            cluster.nodes.push(Some(node));
        }
        cluster
    }

    async fn start(&mut self, id: i32) -> TestBroker {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer_address = listener.local_addr().unwrap().to_string();
        let broker = Broker { peer_address, ..testing::registered(id) };
        let decided_at = self.state.image().index();
        let command = Command { decided_at, records: vec![Record::BrokerRegistered(broker)] }.encode();
        self.state.apply(decided_at + 1, &command, &mut milena_quorum::Changes::ignored()).unwrap();
        self.committed.publish(self.state.image());
        let epoch = self.state.image().broker(BrokerId(id)).unwrap().epoch.0;
        let partitions = {
            let view = Arc::new(View::new(Arc::default()));
            Arc::new(Partitions::new(
                BrokerId(id),
                1 << 20,
                MemoryBudget::new(1 << 20),
                view,
                Arc::new(Lease::always()),
            ))
        };
        let isr = Arc::<IsrQueue>::default();
        let stop = CancellationToken::new();
        let identity = Identity::unprotected(CLUSTER_ID, NodeId(id as u64)).unwrap();
        let settings = BrokerConfig::new(Default::default()).unwrap();
        let settings = Arc::new(Settings::new(settings.with_dynamic(&self.settings, &Overrides::new())));
        let quota = |side| ReplicationQuota::new(Arc::clone(&settings), side);
        let feeder = Feeder::new(Arc::clone(&partitions), Arc::clone(&isr), quota(Side::Leader));
        let routes = Routes::default().with(replica_service(identity.clone(), feeder, stop.clone()));
        let security = PeerSecurity::off(NodeId(id as u64));
        tokio::spawn(serve(listener.into_std().unwrap(), security, routes, stop.clone()));
        let data_dir = DataDir::open(self.dirs[id as usize].path(), 64).unwrap();
        let config = Arc::new(TopicConfig::resolve(&Default::default(), &settings.broker()));
        let opened = data_dir.open_partition("words", TOPIC, 0, &config, None, REFUSE).unwrap();
        data_dir.mark_running(epoch).unwrap();
        let replica =
            Replica::new(("words".into(), TOPIC, 0), id, config, opened, Arc::clone(&isr), (None, None));
        let replica = Arc::new(replica);
        partitions.insert(Arc::clone(&replica));
        let context = FetcherContext {
            identity: Some(identity),
            broker: BrokerId(id),
            broker_epoch: epoch,
            committed: self.committed.clone(),
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::new(DataDirs::new(data_dir, false, Vec::new(), Vec::new())),
            quota: quota(Side::Follower),
        };
        let fetchers = Fetchers::new(context, stop.clone());
        TestBroker { id, fetchers, stop, replica }
    }

    /// Ends a broker without a clean shutdown; its files stay.
    async fn kill(&mut self, id: i32) {
        let node = self.nodes[id as usize].take().unwrap();
        node.stop.cancel();
        // The log is closed without a flush when the last task drops it.
        node.replica.abandon();
        drop(node);
        tokio::time::timeout(TIMEOUT, async {
            while DataDir::open(self.dirs[id as usize].path(), 64).is_err() {
                tokio::task::yield_now().await;
            }
        })
        .await
        .expect("the directory is let go of");
    }

    async fn restart(&mut self, id: i32) {
        let node = self.start(id).await;
        self.nodes[id as usize] = Some(node);
        self.tell();
    }

    fn node(&self, id: i32) -> &TestBroker {
        self.nodes[id as usize].as_ref().unwrap()
    }

    /// Begins a new leader epoch with `leader` and `isr`.
    fn elect(&mut self, leader: i32, isr: &[i32]) {
        self.leadership.leader = leader;
        self.leadership.isr = isr.to_vec();
        self.leadership.leader_epoch = LeaderEpoch(self.leadership.leader_epoch.0 + 1);
        self.leadership.partition_epoch += 1;
        self.tell();
    }

    /// Applies the metadata on all brokers.
    fn tell(&self) {
        for node in self.nodes.iter().flatten() {
            self.tell_one(node.id);
        }
    }

    fn tell_one(&self, id: i32) {
        let node = self.node(id);
        let lives = self.state.image().brokers().map(|it| {
            let active = self.nodes.get(it.id.0 as usize).is_some_and(Option::is_some);
            (it.id.0, BrokerLife { epoch: it.epoch.0, active })
        });
        let lives: Lives = Arc::new(lives.collect());
        node.replica.see_brokers(&lives);
        let leader = self.leadership.leader;
        if leader == id {
            node.fetchers.stop(PartitionKey::of(&node.replica));
        }
        let transition = node.replica.lead(self.leadership.clone());
        if leader != id && leader >= 0 {
            node.fetchers.follow(&node.replica, BrokerId(leader), transition);
        }
    }

    /// Waits until all running brokers have the same log and know that it is committed.
    async fn settle(&self) {
        let settled = async {
            loop {
                let mut logs: Vec<_> = self.nodes.iter().flatten().map(|it| (it.log(), it.ends())).collect();
                logs.dedup();
                if logs.len() == 1 && logs[0].1.0 == logs[0].1.1 {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        if tokio::time::timeout(TIMEOUT, settled).await.is_err() {
            let ends: Vec<_> =
                self.nodes.iter().flatten().map(|it| (it.id, it.ends(), it.log().len())).collect();
            panic!("not settled: {ends:?}");
        }
    }
}

impl TestBroker {
    async fn produce(&self, batch: Bytes) -> ErrorCode {
        match self.replica.append(batch, Acks::All, true, None) {
            Ok(appended) if appended.replicated => ErrorCode::None,
            Ok(appended) => self.replica.replicated(&appended, Instant::now() + TIMEOUT).await,
            Err(refusal) => refusal.code(),
        }
    }

    /// Appends without waiting for replication.
    fn write(&self, batch: Bytes) -> Offset {
        self.replica.append(batch, Acks::Leader, true, None).unwrap().end
    }

    /// High watermark and log end.
    fn ends(&self) -> (Offset, Offset) {
        let position = self.replica.checkpointed().unwrap();
        (position.high_watermark, self.replica.log_end())
    }

    /// All bytes of the log, committed or not.
    fn log(&self) -> Bytes {
        self.replica.everything()
    }

    /// The batches before `end`.
    fn log_to(&self, end: i64) -> Bytes {
        let all = self.log();
        let before = milena_records::batches(&all)
            .map(Result::unwrap)
            .filter(|(header, _)| header.base_offset.0 < end);
        let len: usize = before.map(|(_, batch)| batch.len()).sum();
        all.slice(..len)
    }
}

fn batch(words: &[&str]) -> Bytes {
    sequenced(words, None)
}

fn sequenced(words: &[&str], producer: Option<(i64, i32)>) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    if let Some((id, sequence)) = producer {
        builder = builder.producer(ProducerId(id), ProducerEpoch(0), sequence);
    }
    for word in words {
        builder.push(milena_server_common::clock::unix_ms(), None, Some(word.as_bytes()), &[]);
    }
    builder.build().to_bytes()
}

#[tokio::test]
async fn a_batch_is_acknowledged_when_all_in_sync_replicas_have_it() {
    let mut cluster = TestCluster::new(3, 2).await;
    cluster.elect(0, &[0, 1, 2]);
    for at in 0..50 {
        let word = at.to_string();
        assert_eq!(cluster.node(0).produce(batch(&[&word])).await, ErrorCode::None);
        // An acknowledged record is on each of the replicas.
        assert!(cluster.nodes.iter().flatten().all(|node| node.ends().1 == Offset(at + 1)));
    }
    cluster.settle().await;
    assert_eq!(cluster.node(2).ends(), (Offset(50), Offset(50)));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_follower_gets_batches_that_have_left_the_page_cache() {
    let mut cluster = TestCluster::new(2, 1).await;
    cluster.kill(1).await;
    cluster.elect(0, &[0]);
    let end = (0..30).map(|_| cluster.node(0).write(batch(&[&"x".repeat(100_000)]))).max().unwrap();
    let segment = std::fs::File::open(cluster.dirs[0].path().join(format!("words-0/{:020}.log", 0))).unwrap();
    segment.sync_all().unwrap();
    rustix::fs::fadvise(&segment, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    cluster.restart(1).await;
    let copied = async {
        while cluster.node(1).replica.log_end() < end {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, copied).await.unwrap();
    assert_eq!(cluster.node(1).log(), cluster.node(0).log());
}

#[tokio::test]
async fn a_new_leaders_log_replaces_what_only_the_old_one_had() {
    let mut cluster = TestCluster::new(3, 2).await;
    cluster.elect(0, &[0, 1, 2]);
    assert_eq!(cluster.node(0).produce(batch(&["both"])).await, ErrorCode::None);
    // As in a network partition, no broker fetches from broker 0 while it still acts as the leader.
    for id in [1, 2] {
        cluster.node(id).fetchers.stop(PartitionKey::of(&cluster.node(id).replica));
    }
    let (old, zombie) = (cluster.leadership.clone(), cluster.node(0));
    let parked = zombie.replica.append(batch(&["lost"]), Acks::All, true, None).unwrap();
    zombie.write(batch(&["lost", "too"]));
    assert_eq!(old.leader_epoch, parked.leader_epoch);
    let replica = Arc::clone(&zombie.replica);
    let waiting = tokio::spawn(async move { replica.replicated(&parked, Instant::now() + TIMEOUT).await });
    cluster.elect(1, &[1, 2]);
    assert_eq!(waiting.await.unwrap(), ErrorCode::NotLeaderOrFollower);
    assert_eq!(cluster.node(1).produce(batch(&["kept"])).await, ErrorCode::None);
    cluster.settle().await;
    assert_eq!(cluster.node(0).ends(), (Offset(2), Offset(2)));
}

#[tokio::test]
async fn a_leader_answers_for_a_batch_of_its_earlier_epoch_only_while_its_log_has_it() {
    for (other_has_led, wanted) in [(false, ErrorCode::None), (true, ErrorCode::NotLeaderOrFollower)] {
        let mut cluster = TestCluster::new(2, 1).await;
        cluster.elect(0, &[0, 1]);
        assert_eq!(cluster.node(0).produce(batch(&["both"])).await, ErrorCode::None);
        cluster.node(1).fetchers.stop(PartitionKey::of(&cluster.node(1).replica));
        let parked = cluster.node(0).replica.append(batch(&["waits"]), Acks::All, true, None).unwrap();
        if other_has_led {
            cluster.elect(1, &[1]);
            assert_eq!(cluster.node(1).produce(batch(&["replaces"])).await, ErrorCode::None);
            cluster.settle().await;
        }
        cluster.elect(0, &[0, 1]);
        cluster.settle().await;
        assert_eq!(cluster.node(0).ends(), (parked.end, parked.end));
        assert_eq!(cluster.node(0).replica.settled(&parked, Instant::now() + TIMEOUT).await, wanted);
    }
}

#[tokio::test]
async fn logs_that_parted_over_several_epochs_become_one() {
    let mut cluster = TestCluster::new(2, 1).await;
    // Each broker leads alone in turn, as after unclean elections, and writes records that the other never sees.
    for round in 0..4 {
        let leader = round % 2;
        for node in cluster.nodes.iter().flatten() {
            node.fetchers.stop(PartitionKey::of(&node.replica));
        }
        cluster.leadership.leader = leader;
        cluster.leadership.isr = vec![leader];
        cluster.leadership.leader_epoch = LeaderEpoch(round + 1);
        cluster.leadership.partition_epoch += 1;
        let alone = cluster.node(leader);
        alone.replica.lead(cluster.leadership.clone());
        for at in 0..=round {
            alone.write(batch(&[&format!("{round}-{at}"), "x"]));
        }
    }
    cluster.elect(0, &[0]);
    let kept = cluster.node(0).log();
    cluster.settle().await;
    assert_eq!(cluster.node(1).log(), kept);
}

#[tokio::test]
async fn a_follower_that_was_killed_goes_on_where_it_was() {
    let mut cluster = TestCluster::new(3, 2).await;
    cluster.elect(0, &[0, 1, 2]);
    for at in 0..10 {
        let sent = sequenced(&["a", "b"], Some((9, 2 * at)));
        assert_eq!(cluster.node(0).produce(sent).await, ErrorCode::None);
    }
    cluster.kill(2).await;
    // Removed from the ISR, as the controller does when it fences a broker.
    cluster.leadership.isr = vec![0, 1];
    cluster.leadership.partition_epoch += 1;
    cluster.tell();
    for at in 10..20 {
        let sent = sequenced(&["a", "b"], Some((9, 2 * at)));
        assert_eq!(cluster.node(0).produce(sent).await, ErrorCode::None);
    }
    cluster.restart(2).await;
    cluster.settle().await;
    let change = loop {
        if let Some((change, _)) = cluster.node(0).replica.next_isr_change(&IsrLimits::default(), &[]) {
            break change;
        }
        tokio::task::yield_now().await;
    };
    assert_eq!(change.isr.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [0, 1, 2]);
    // Every replica knows the producer: as the next leader, each would refuse an old batch sent again.
    let producers = |id| cluster.node(id).replica.producers();
    assert_eq!(producers(2), producers(0));
}

#[tokio::test]
async fn too_few_in_sync_replicas_refuse_a_batch_before_it_is_written() {
    let mut cluster = TestCluster::new(3, 2).await;
    cluster.elect(0, &[0]);
    assert_eq!(cluster.node(0).produce(batch(&["never"])).await, ErrorCode::NotEnoughReplicas);
    assert_eq!(cluster.node(0).ends().1, Offset(0));
    // With acks=1 it is written and replicated, but not committed.
    cluster.node(0).write(batch(&["uncommitted"]));
    let copied = async {
        while cluster.node(1).ends().1 < Offset(1) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, copied).await.unwrap();
    assert_eq!(cluster.node(0).ends().0, Offset(0));
}

/// OUT_OF_ORDER_SEQUENCE_NUMBER would make librdkafka resend batches that are in the logs of other partitions.
#[tokio::test]
async fn what_was_sent_behind_a_batch_that_was_turned_away_is_turned_away_too() {
    let mut cluster = TestCluster::new(3, 2).await;
    cluster.elect(0, &[0, 1, 2]);
    assert_eq!(cluster.node(0).produce(sequenced(&["first"], Some((7, 0)))).await, ErrorCode::None);
    let gap = cluster.node(0).produce(sequenced(&["gap"], Some((7, 2)))).await;
    assert_eq!(gap, ErrorCode::OutOfOrderSequenceNumber, "nothing was turned away");
    cluster.elect(0, &[0]);
    assert_eq!(
        cluster.node(0).produce(sequenced(&["second"], Some((7, 1)))).await,
        ErrorCode::NotEnoughReplicas
    );
    cluster.elect(0, &[0, 1, 2]);
    assert_eq!(
        cluster.node(0).produce(sequenced(&["third"], Some((7, 2)))).await,
        ErrorCode::NotEnoughReplicas
    );
    for (word, sequence) in [("second", 1), ("third", 2)] {
        let code = cluster.node(0).produce(sequenced(&[word], Some((7, sequence)))).await;
        assert_eq!(code, ErrorCode::None, "{word}");
    }
    let old = cluster.node(0).produce(sequenced(&["old", "er"], Some((7, 0)))).await;
    assert_eq!(old, ErrorCode::OutOfOrderSequenceNumber, "no gap, but behind");
}

/// Apache Kafka accepts the second batch as the first one of an unknown producer, and then refuses the real first batch
/// permanently.
#[tokio::test]
async fn second_batch_of_a_new_producer_does_not_take_the_place_of_its_first() {
    let mut cluster = TestCluster::new(3, 2).await;
    cluster.elect(1, &[0, 1, 2]);
    cluster.settle().await;
    let early = cluster.node(0).produce(sequenced(&["first"], Some((7, 0)))).await;
    assert_eq!(early, ErrorCode::NotLeaderOrFollower);
    cluster.elect(0, &[0, 1, 2]);
    for (word, sequence, want) in [
        ("second", 1, ErrorCode::NotEnoughReplicas),
        ("first", 0, ErrorCode::None),
        ("second", 1, ErrorCode::None),
    ] {
        let code = cluster.node(0).produce(sequenced(&[word], Some((7, sequence)))).await;
        assert_eq!(code, want, "{word}");
    }
    let unknown = cluster.node(0).produce(sequenced(&["of another"], Some((8, 5)))).await;
    assert_eq!(unknown, ErrorCode::None, "nothing of it was turned away");
}

#[tokio::test]
async fn an_isr_that_shrinks_after_the_append_fails_the_producer_that_waits() {
    let mut cluster = TestCluster::new(2, 2).await;
    cluster.elect(0, &[0, 1]);
    cluster.node(1).fetchers.stop(PartitionKey::of(&cluster.node(1).replica));
    let leader = cluster.node(0);
    let appended = leader.replica.append(batch(&["alone"]), Acks::All, true, None).unwrap();
    assert!(!appended.replicated);
    let waiting = leader.replica.replicated(&appended, Instant::now() + Duration::from_millis(50)).await;
    assert_eq!(waiting, ErrorCode::RequestTimedOut);
    let lagging = leader.replica.needs_isr_checks();
    assert!(lagging, "a member of the ISR lags, so time matters");
}

#[tokio::test]
async fn consumers_of_a_follower_read_up_to_its_high_watermark_only() {
    let mut cluster = TestCluster::new(2, 2).await;
    cluster.elect(0, &[0, 1]);
    assert_eq!(cluster.node(0).produce(batch(&["seen"])).await, ErrorCode::None);
    cluster.settle().await;
    cluster.elect(0, &[0]);
    cluster.node(0).write(batch(&["copied, not committed"]));
    while cluster.node(1).ends().1 < Offset(2) {
        tokio::task::yield_now().await;
    }
    let from = |offset, from_follower| FetchFrom {
        offset,
        max_bytes: 1 << 20,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        from_follower,
    };
    let follower = &cluster.node(1).replica;
    let Err(refusal) = follower.read_local(FetchRead::new(from(0, false), false, true)) else {
        panic!("a follower answered")
    };
    assert_eq!(refusal.code(), ErrorCode::NotLeaderOrFollower);
    assert_eq!(
        follower.read_local(FetchRead::new(from(0, true), false, true)).unwrap().records,
        cluster.node(0).log_to(1)
    );
    assert_eq!(
        follower.read_local(FetchRead::new(from(1, true), false, true)).unwrap().records,
        Bytes::new()
    );
    // Offsets that only the leader has: on this error code consumers return to the leader, and only the leader resets
    // them (KIP-392).
    let Err(refusal) = follower.read_local(FetchRead::new(from(3, true), false, true)) else {
        panic!("behind its log end")
    };
    assert_eq!(refusal.code(), ErrorCode::OffsetOutOfRange);
    assert_eq!(cluster.node(0).replica.preferred_read_replica(&[1], 1), None, "the follower is not in sync");
}

/// A member of the ISR may become leader, and replicas that have had the records on disk for months would follow it.
#[tokio::test]
async fn a_new_copy_is_on_disk_before_it_is_let_into_the_isr() {
    let caching = [("milena.write.caching".to_owned(), "true".to_owned())];
    let mut cluster = TestCluster::with(2, 1, caching.into()).await;
    cluster.elect(0, &[0]);
    cluster.node(0).write(batch(&["months", "years"]));
    let joined = async {
        while cluster.node(0).replica.next_isr_change(&IsrLimits::default(), &[]).is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, joined).await.expect("the copy is complete");
    assert_eq!(cluster.node(1).replica.checkpointed().unwrap().recovery_point, Offset(2));
}

#[tokio::test]
async fn reports_know_the_end_of_a_log_that_is_locked() {
    let mut cluster = TestCluster::new(2, 1).await;
    cluster.elect(0, &[0]);
    cluster.node(0).write(batch(&["one", "two"]));
    let replica = &cluster.node(0).replica;
    assert_eq!(replica.look(|_| replica.last_log_end()), Some(Offset(2)));
}
