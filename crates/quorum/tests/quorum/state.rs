//! Lost or damaged files: the node restores the state from the others, or refuses to start with an error.

use crate::support::{Map, put};
use milena_quorum::{GroupId, Node, NodeConfig, NodeId, OpenError};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

const GROUP: GroupId = GroupId::COORDINATION;

fn config(dir: &Path) -> NodeConfig {
    NodeConfig {
        segment_bytes: 16 << 10,
        snapshot_bytes: 64 << 10,
        snapshot_entries: 100,
        keep_entries: 10,
        ..NodeConfig::single(dir, NodeId(1))
    }
}

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// Fills a directory until its log is purged, and returns the final state.
async fn fill(dir: &Path) -> Pairs {
    let node = Node::open(config(dir)).await.unwrap();
    let map = Map::default();
    let group = node.start(GROUP, map.clone()).await.unwrap();
    let mut next = 0;
    while group.status().snapshot_index < Some(500) || group.status().purged_index < Some(400) {
        let commands = (next..next + 50).map(|n| put(&format!("key {n}"), &n.to_string())).collect();
        for answer in group.propose_many(commands).await {
            answer.unwrap();
        }
        next += 50;
    }
    node.shutdown().await;
    map.pairs()
}

/// Opens a directory; returns the state and what was set aside.
async fn found(dir: &Path) -> Result<Pairs, OpenError> {
    let node = Node::open(config(dir)).await?;
    let map = Map::default();
    node.start(GROUP, map.clone()).await?;
    let pairs = map.pairs();
    node.shutdown().await;
    Ok(pairs)
}

fn spoil(file: &Path) {
    let mut bytes = std::fs::read(file).unwrap();
    bytes.iter_mut().for_each(|byte| *byte ^= 0x55);
    std::fs::write(file, bytes).unwrap();
}

/// The files below `dir`. Fails if one of them is removed meanwhile.
fn files(dir: &Path) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => found.extend(files(&entry.path())?),
            false => drop(found.insert(entry.path(), std::fs::read(entry.path())?)),
        }
    }
    Ok(found)
}

/// Copies the files of one moment, as a kill leaves them. A running node still writes snapshots and removes segments.
fn copy_dir(from: &Path, to: &Path) {
    let moment = loop {
        match files(from).and_then(|first| Ok((first, files(from)?))) {
            Ok((first, second)) if first == second => break first,
            Ok(_) => {}
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::NotFound),
        }
    };
    for (path, bytes) in moment {
        let target = to.join(path.strip_prefix(from).unwrap());
        std::fs::create_dir_all(target.parent().unwrap()).unwrap();
        std::fs::write(target, bytes).unwrap();
    }
}

fn newest_segment(dir: &Path) -> PathBuf {
    let files = std::fs::read_dir(dir.join("raft")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_or_unreadable_state_is_rebuilt_from_snapshot_and_log() {
    let dir = tempfile::tempdir().unwrap();
    let want = fill(dir.path()).await;
    std::fs::remove_dir_all(dir.path().join("state")).unwrap();
    assert_eq!(found(dir.path()).await.unwrap(), want);
    for n in 1..3 {
        for name in ["conf", "db"] {
            spoil(&dir.path().join("state").join(name));
        }
        assert_eq!(found(dir.path()).await.unwrap(), want);
        assert!(dir.path().join(format!("state.broken-{n}")).is_dir());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_of_another_log_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path()).await;
    std::fs::remove_dir_all(dir.path().join("raft")).unwrap();
    assert_eq!(found(dir.path()).await.unwrap(), Pairs::new());
    assert!(dir.path().join("state.broken-1").is_dir());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purged_log_without_state_and_snapshot_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let want = fill(dir.path()).await;
    let snapshot = dir.path().join("raft/coordination.snapshot");
    spoil(&snapshot);
    // The stored state still reaches far enough, and a new snapshot is written from it.
    assert_eq!(found(dir.path()).await.unwrap(), want);
    spoil(&snapshot);
    std::fs::remove_dir_all(dir.path().join("state")).unwrap();
    match found(dir.path()).await {
        Err(OpenError::StateMissing { group, purged, have }) => {
            assert_eq!((group.as_str(), have), ("coordination", 0));
            assert!(purged > 0);
        }
        other => panic!("{:?}", other.map(|pairs| pairs.len())),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_log_is_refused_with_file_and_position() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path()).await;
    let segment = newest_segment(dir.path());
    let mut bytes = std::fs::read(&segment).unwrap();
    // In the head of the segment, so that everything behind it is affected.
    bytes[45] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    match found(dir.path()).await {
        Err(OpenError::Damaged(damage)) => assert_eq!((damage.file, damage.position), (segment.clone(), 0)),
        other => panic!("{:?}", other.map(|pairs| pairs.len())),
    }
    assert_eq!(std::fs::read(&segment).unwrap(), bytes, "evidence is kept");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directory_copied_from_a_running_node_has_all_that_was_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(config(dir.path())).await.unwrap();
    let map = Map::default();
    let group = node.start(GROUP, map.clone()).await.unwrap();
    for round in 0..5 {
        for n in 0..40 {
            group.propose(put(&format!("key {n}"), &format!("{round}"))).await.unwrap();
        }
        // As after a kill, everything that was only in memory is lost. The copy may contain a partial write of sled,
        // which sled may then refuse.
        let copy = tempfile::tempdir().unwrap();
        copy_dir(dir.path(), copy.path());
        assert_eq!(found(copy.path()).await.unwrap(), map.pairs(), "round {round}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_group_does_not_keep_the_segments_of_a_busy_one() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(config(dir.path())).await.unwrap();
    let quiet = Map::default();
    let cluster = node.start(GroupId::CLUSTER, quiet.clone()).await.unwrap();
    let busy = node.start(GROUP, Map::default()).await.unwrap();
    cluster.propose(put("quiet", "as a mouse")).await.unwrap();
    let first = dir.path().join("raft/0000000001.log");
    let until_deleted = async {
        let mut next = 0;
        while first.exists() {
            let commands = (next..next + 50).map(|n| put(&format!("key {n}"), &n.to_string())).collect();
            busy.propose_many(commands).await;
            next += 50;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), until_deleted).await.expect("deleted in time");
    node.shutdown().await;
    let node = Node::open(config(dir.path())).await.unwrap();
    let found = Map::default();
    node.start(GroupId::CLUSTER, found.clone()).await.unwrap();
    assert_eq!(found.pairs(), quiet.pairs());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_damaged_file_of_the_state_or_its_snapshot_changes_no_pair() {
    let sound = tempfile::tempdir().unwrap();
    let want = fill(sound.path()).await;
    for name in ["state/db", "raft/coordination.snapshot"] {
        let bytes = std::fs::read(sound.path().join(name)).unwrap();
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        for at in (0..used).step_by(used / 8) {
            let flipped = [&bytes[..at], &[bytes[at] ^ 4], &bytes[at + 1..]].concat();
            for damaged in [&flipped, &bytes[..at]] {
                let dir = tempfile::tempdir().unwrap();
                copy_dir(sound.path(), dir.path());
                std::fs::write(dir.path().join(name), damaged).unwrap();
                assert!(found(dir.path()).await.unwrap() == want, "{name} at {at}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_waits_until_the_log_is_much_longer_than_the_state() {
    let dir = tempfile::tempdir().unwrap();
    let config = NodeConfig { snapshot_bytes: 64 << 10, ..NodeConfig::single(dir.path(), NodeId(1)) };
    let node = Node::open(config).await.unwrap();
    let group = node.start(GROUP, Map::default()).await.unwrap();
    let set_all = async || {
        for n in 0..200 {
            group.propose(put(&format!("key {n}"), &"x".repeat(1000))).await.unwrap();
        }
    };
    set_all().await;
    let filled = group.applied_index();
    // The sum shows that the state's writer has seen all entries.
    while group.state_sums().first().is_none_or(|(index, _)| *index < filled) {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    while group.status().snapshot_index.is_none() {
        assert!(group.applied_index() < 500 * filled, "no snapshot is written");
        set_all().await;
    }
    assert!(group.status().snapshot_index > Some(filled * 5 / 4), "{:?}", group.status());
    node.shutdown().await;
}
