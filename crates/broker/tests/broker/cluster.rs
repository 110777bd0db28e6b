//! Several brokers in one process form a cluster. Each has its own runtimes and data directory.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use crate::common::{Broker, Connection, PAUSE, TIMEOUT, batch, bytes, free_ports};
use milena_broker::{Server, StartError};
use milena_config::load::Sources;
use milena_peer::PeerSecurity;
use milena_peer::message::HelloRequest;
use milena_quorum::NodeId;
use milena_wire::add_raft_voter::AddRaftVoterRequest;
use milena_wire::create_topics::{CreatableTopic, CreateTopicsRequest};
use milena_wire::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData, ResponsePartitionData,
};
use milena_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use milena_wire::remove_raft_voter::RemoveRaftVoterRequest;
use milena_wire::{ErrorCode, Uuid};
use tempfile::TempDir;

/// Settings of node `id`. The peer listener of node n is at `ports[n - 1]`.
pub fn settings(id: usize, ports: &[SocketAddr], voters: &[usize]) -> Vec<String> {
    let voters: Vec<_> = voters.iter().map(|id| format!("{id}@{}", ports[id - 1])).collect();
    vec![
        format!("node.id={id}"),
        format!("milena.peer.listener={}", ports[id - 1]),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("broker.rack=r{id}"),
        // Long enough that a busy machine is not taken for a dead one.
        "controller.quorum.election.timeout.ms=600".to_owned(),
        "milena.http.listener=".to_owned(),
    ]
}

pub fn try_start(dir: &Path, settings: &[String], cluster_id: Option<&str>) -> Result<Broker, StartError> {
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    Broker::try_start(dir, &settings, cluster_id)
}

/// Starts nodes 1, 2, .. at the same time: none is ready before the others run.
pub fn start_together(dirs: &[TempDir], ports: &[SocketAddr], voters: &[usize]) -> Vec<Broker> {
    std::thread::scope(|threads| {
        let started: Vec<_> = (1..=dirs.len())
            .map(|id| {
                let (dir, settings) = (dirs[id - 1].path(), settings(id, ports, voters));
                threads.spawn(move || try_start(dir, &settings, None).unwrap())
            })
            .collect();
        started.into_iter().map(|broker| broker.join().unwrap()).collect()
    })
}

fn stop_together(brokers: Vec<Broker>) {
    std::thread::scope(|threads| {
        brokers.into_iter().for_each(|broker| drop(threads.spawn(|| broker.stop())))
    });
}

fn metadata(connection: &mut Connection, topic: &str) -> MetadataResponse {
    let topic = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
    connection.call(&MetadataRequest { topics: Some(vec![topic]), ..Default::default() }, 12)
}

fn quorum(connection: &mut Connection) -> ResponsePartitionData {
    let topic = RequestTopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![RequestPartitionData::default()],
    };
    let answer = connection.call(&DescribeQuorumRequest { topics: vec![topic] }, 2);
    answer.topics[0].partitions[0].clone()
}

/// Ids of voters and of observers.
fn members(connection: &mut Connection) -> (Vec<i32>, Vec<i32>) {
    let quorum = quorum(connection);
    let ids = |states: &[milena_wire::describe_quorum::ReplicaState]| {
        let ids: BTreeSet<i32> = states.iter().map(|state| state.replica_id).collect();
        ids.into_iter().collect()
    };
    (ids(&quorum.current_voters), ids(&quorum.observers))
}

/// Repeats `ask` until its result is `want`; fails with the last result after [`TIMEOUT`].
fn eventually<T: PartialEq + std::fmt::Debug>(want: &T, mut ask: impl FnMut() -> T) {
    let began = Instant::now();
    loop {
        let got = ask();
        if got == *want {
            return;
        }
        assert!(began.elapsed() < TIMEOUT, "wanted {want:?}, got {got:?}");
        std::thread::sleep(PAUSE);
    }
}

#[test]
fn three_brokers_are_one_cluster_also_after_a_restart_of_all() {
    let dirs: [TempDir; 3] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<3>();
    let brokers = start_together(&dirs, &ports, &[1, 2, 3]);
    let mut second = brokers[1].connect();
    // Both brokers forward the request to the controller, which refuses the second topic of the same name.
    let topic = CreatableTopic {
        name: "orders".into(),
        num_partitions: 3,
        replication_factor: -1,
        ..Default::default()
    };
    let created = second
        .call(&CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }, 7);
    assert_eq!(created.topics[0].error_code, 0, "{:?}", created.topics[0].error_message);
    assert_eq!(created.topics[0].replication_factor, 3);
    for broker in &brokers {
        // All brokers are registered, and leaderships are spread over them, also after a broker has been fenced for a
        // while.
        let all = BTreeSet::from([1, 2, 3]);
        eventually(&(all.clone(), all), || {
            let answer = metadata(&mut broker.connect(), "orders");
            let partitions = &answer.topics[0].partitions;
            let leaders = partitions.iter().map(|partition| partition.leader_id).collect();
            (answer.brokers.iter().map(|broker| broker.node_id).collect(), leaders)
        });
        eventually(&(vec![1, 2, 3], vec![]), || members(&mut broker.connect()));
    }
    eventually(&0, || with_leader(&brokers, |leader| produce(leader, "kept")));
    stop_together(brokers);

    // Without meta.properties, the first broker only knows from its metadata log which cluster it belongs to.
    let forgotten = dirs[0].path().join("meta.properties");
    let before = std::fs::read_to_string(&forgotten).unwrap();
    std::fs::remove_file(&forgotten).unwrap();
    let brokers = start_together(&dirs, &ports, &[1, 2, 3]);
    assert_eq!(std::fs::read_to_string(&forgotten).unwrap(), before);
    let mut second = brokers[1].connect();
    eventually(&true, || {
        metadata(&mut second, "orders").topics[0].partitions.iter().all(|it| it.leader_id > 0)
    });
    eventually(&(vec![1, 2, 3], vec![]), || members(&mut second));
    // Leaderships may move while brokers return, and a record whose produce request failed for that reason may have
    // been appended all the same. So the test looks at the value of the first record, not at the next offset.
    eventually(&true, || with_leader(&brokers, first_is_kept));
    eventually(&0, || with_leader(&brokers, |leader| produce(leader, "more")));
    stop_together(brokers);
}

/// The result of `ask` for the leader of the first partition of `orders`, or for another broker while there is no
/// leader.
fn with_leader<T>(brokers: &[Broker], ask: impl FnOnce(&mut Connection) -> T) -> T {
    let leader = metadata(&mut brokers[1].connect(), "orders").topics[0].partitions[0].leader_id;
    let leader = brokers.iter().find(|broker| broker.id() == leader).unwrap_or(&brokers[1]);
    ask(&mut leader.connect())
}

/// The error code of the response.
fn produce(leader: &mut Connection, value: &str) -> i16 {
    leader.produce("orders", bytes(batch(&[value]))).error_code
}

fn first_is_kept(leader: &mut Connection) -> bool {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "orders".into(), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest { max_bytes: 1 << 20, topics: vec![topic], ..Default::default() };
    let records = leader.call(&request, 11).responses[0].partitions[0].records.clone().unwrap_or_default();
    let records = records.into_bytes();
    let Some(first) = milena_records::batches(&records).next() else { return false };
    let (header, batch) = first.unwrap();
    header.base_offset.0 == 0 && batch.windows(4).any(|word| word == b"kept")
}

#[test]
fn fourth_broker_observes_and_can_be_made_a_voter_and_back() {
    let dirs: [TempDir; 2] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<2>();
    let first = try_start(dirs[0].path(), &settings(1, &ports, &[1]), None).unwrap();
    let second = try_start(dirs[1].path(), &settings(2, &ports, &[1]), None).unwrap();
    let mut connection = second.connect();
    eventually(&(vec![1], vec![2]), || members(&mut connection));
    let directory = quorum(&mut connection).observers[0].replica_directory_id;

    let add = |voter_directory_id| AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 30_000,
        voter_id: 2,
        voter_directory_id,
        ..Default::default()
    };
    let refused = connection.call(&add(Uuid([9; 16])), 1);
    assert_eq!(refused.error_code, ErrorCode::InvalidVoterKey.code());
    let added = connection.call(&add(directory), 1);
    assert_eq!(added.error_code, 0, "{:?}", added.error_message);
    eventually(&(vec![1, 2], vec![]), || members(&mut connection));
    assert_eq!(connection.call(&add(directory), 1).error_code, ErrorCode::DuplicateVoter.code());

    let other = AddRaftVoterRequest { cluster_id: Some("another".into()), ..add(directory) };
    assert_eq!(connection.call(&other, 1).error_code, ErrorCode::InconsistentClusterId.code());
    let remove = RemoveRaftVoterRequest { cluster_id: None, voter_id: 2, voter_directory_id: directory };
    let removed = connection.call(&remove, 0);
    assert_eq!(removed.error_code, 0, "{:?}", removed.error_message);
    eventually(&(vec![1], vec![2]), || members(&mut connection));
    assert_eq!(connection.call(&remove, 0).error_code, ErrorCode::VoterNotFound.code());
    second.stop();
    first.stop();
}

/// Like a client, a new node may know only some of the members.
#[test]
fn new_broker_finds_the_leader_through_any_member() {
    let dirs: [TempDir; 4] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<4>();
    let mut brokers = start_together(&dirs[..3], &ports, &[1, 2, 3]);
    let leader = quorum(&mut brokers[0].connect()).leader_id as usize;
    let member = if leader == 1 { 2 } else { 1 };
    let mut settings = settings(4, &ports, &[1]);
    settings[2] = format!("controller.quorum.bootstrap.servers={}", ports[member - 1]);
    brokers.push(try_start(dirs[3].path(), &settings, None).unwrap());
    eventually(&(vec![1, 2, 3], vec![4]), || members(&mut brokers[3].connect()));
    stop_together(brokers);
}

#[test]
fn node_that_is_no_controller_is_not_made_a_voter() {
    let dirs: [TempDir; 2] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<2>();
    let first = try_start(dirs[0].path(), &settings(1, &ports, &[1]), None).unwrap();
    let with = |roles: &str| {
        let mut settings = settings(2, &ports, &[1]);
        settings.push(format!("process.roles={roles}"));
        try_start(dirs[1].path(), &settings, None).unwrap()
    };
    let add = |broker: &Broker| {
        let mut connection = broker.connect();
        eventually(&(vec![1], vec![2]), || members(&mut connection));
        let voter_directory_id = quorum(&mut connection).observers[0].replica_directory_id;
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: 30_000,
            voter_id: 2,
            voter_directory_id,
            ..Default::default()
        };
        connection.call(&request, 1)
    };
    let second = with("broker");
    let refused = add(&second);
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code());
    let text = refused.error_message.unwrap();
    assert!(text.contains("Restart it with process.roles=broker,controller"), "{text}");
    assert_eq!(members(&mut first.connect()), (vec![1], vec![2]));
    second.stop();

    // It can become a voter after a restart with the role of a controller.
    let second = with("broker,controller");
    let added = add(&second);
    assert_eq!(added.error_code, 0, "{:?}", added.error_message);
    second.stop();
    first.stop();
}
#[test]
fn nodes_that_would_split_or_corrupt_the_quorum_do_not_start() {
    let mut dirs: [TempDir; 4] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<4>();
    let mut brokers = start_together(&dirs[..3], &ports, &[1, 2, 3]);
    let refusal = |dir: &TempDir, id, cluster_id| {
        try_start(dir.path(), &settings(id, &ports, &[1, 2, 3]), cluster_id).err().unwrap().to_string()
    };
    let text = refusal(&dirs[3], 4, Some("anotherClusterIdOfOurs"));
    assert!(text.contains("this node is to be part of anotherClusterIdOfOurs"), "{text}");

    // The third node loses its disk, and is removed. It does not take its vote back.
    brokers.pop().unwrap().stop();
    dirs[2] = TempDir::new().unwrap();
    let mut connection = brokers[0].connect();
    assert_eq!(remove_voter(&mut connection, 3), Ok(()));
    let third = try_start(dirs[2].path(), &settings(3, &ports, &[1, 2, 3]), None).unwrap();
    eventually(&(vec![1, 2], vec![3]), || members(&mut connection));
    brokers.push(third);
    stop_together(brokers);
}

/// The next request goes to the new leader at once, which may not know the old one as an observer yet.
#[test]
fn leader_that_is_removed_from_the_voters_goes_on_as_an_observer() {
    let dirs: [TempDir; 2] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<2>();
    let brokers = start_together(&dirs, &ports, &[1, 2]);
    let mut connection = brokers[0].connect();
    let leader = quorum(&mut connection).leader_id;
    assert_eq!(remove_voter(&mut connection, leader), Ok(()));
    eventually(&(vec![3 - leader], vec![leader]), || members(&mut connection));
    stop_together(brokers);
}

/// Makes a voter an observer, or returns the error message.
fn remove_voter(connection: &mut Connection, voter_id: i32) -> Result<(), String> {
    let quorum = quorum(connection);
    let voter = quorum.current_voters.iter().chain(&quorum.observers).find(|it| it.replica_id == voter_id);
    let voter_directory_id = voter.unwrap().replica_directory_id;
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
    let answer = connection.call(&request, 0);
    answer.error_message.map_or(Ok(()), |message| Err(message.to_string()))
}

/// If controllers are separate nodes, brokers vote on consumer groups and transactions.
#[test]
fn broker_that_votes_on_groups_comes_back_without_its_log() {
    let mut dirs: [TempDir; 3] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<3>();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let set = [
        "node.id=1".to_owned(),
        "process.roles=controller".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("listeners=CONTROLLER://{}", ports[0]),
        format!("controller.quorum.voters=1@{}", ports[0]),
        "milena.http.listener=".to_owned(),
    ];
    let data_dir = Some(dirs[0].path().display().to_string());
    let loaded = Sources { set: set.into(), data_dir, ..Default::default() }.load().unwrap();
    let controller = runtime.block_on(Server::start(loaded, runtime.handle())).unwrap();
    let start = |id: usize, dir: &TempDir| {
        let mut settings = settings(id, &ports, &[1]);
        settings.push("process.roles=broker".to_owned());
        try_start(dir.path(), &settings, None)
    };
    let (second, third) = (start(2, &dirs[1]).unwrap(), start(3, &dirs[2]).unwrap());
    eventually(&vec![1, 2, 3], || {
        let request = HelloRequest { node: 4, address: "somewhere:1".to_owned(), ..Default::default() };
        let security = PeerSecurity::off(NodeId(1));
        let address = ports[0].to_string();
        let said = runtime.block_on(security.hello(&address, request, TIMEOUT)).unwrap();
        said.voters.iter().map(|voter| voter.node).collect()
    });
    third.stop();
    dirs[2] = TempDir::new().unwrap();
    start(3, &dirs[2]).unwrap().stop();
    second.stop();
    runtime.block_on(controller.stop());
}

/// A machine was cloned together with its disk.
#[test]
fn copy_of_a_running_node_does_not_start() {
    let dirs: [TempDir; 3] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<3>();
    let brokers = start_together(&dirs[..2], &ports[..2], &[1, 2]);
    stop_together(brokers);
    copy(dirs[1].path(), dirs[2].path());
    let brokers = start_together(&dirs[..2], &ports[..2], &[1, 2]);

    let mut settings = settings(2, &ports, &[1, 2]);
    settings.push(format!("milena.peer.listener={}", ports[2]));
    let text = try_start(dirs[2].path(), &settings, None).err().unwrap().to_string();
    assert!(text.contains(&format!("node.id 2 is in use: another process at {} has it", ports[1])), "{text}");
    stop_together(brokers);
}

/// The running node has lost nothing, so the error must not advise removing it from the voters.
#[test]
fn id_of_a_running_node_is_not_given_to_a_new_one() {
    let dirs: [TempDir; 3] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<4>();
    let brokers = start_together(&dirs, &ports, &[1, 2]);
    for (id, role) in [(2, "voter"), (3, "observer")] {
        let mut settings = settings(id, &ports, &[1, 2]);
        settings.push(format!("milena.peer.listener={}", ports[3]));
        let text = try_start(TempDir::new().unwrap().path(), &settings, None).err().unwrap().to_string();
        let want = format!("node.id {id} is in use: another process at {} has it", ports[id - 1]);
        assert!(text.contains(&want), "{role}: {text}");
    }
    stop_together(brokers);
}

/// Containers of a cluster start one after the other, and only one of them may have the list of topics.
#[test]
fn first_topics_wait_for_as_many_brokers_as_they_have_replicas() {
    let dirs: [TempDir; 2] = std::array::from_fn(|_| TempDir::new().unwrap());
    let ports = free_ports::<2>();
    let start = |id: usize, environment: &[(&str, &str)]| {
        let settings = settings(id, &ports, &[1]);
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        Broker::start_in(dirs[id - 1].path(), &settings, environment).unwrap()
    };
    let first = start(1, &[("KAFKA_CREATE_TOPICS", "early:1:1,late:1:2")]);
    let mut connection = first.connect();
    let mut replicas = |topic: &str| {
        let asked = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![asked]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let topic = &connection.call(&request, 12).topics[0];
        topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len())
    };
    assert_eq!((replicas("early"), replicas("late")), (1, 0));
    let second = start(2, &[]);
    eventually(&2, || replicas("late"));
    stop_together(vec![first, second]);
}

fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            std::fs::create_dir(&to).unwrap();
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}
