//! A whole node on a disk that fails.

use crate::disk::Disk;
use crate::machine::{StateMachine, Unreadable};
use crate::message::LogId;
use crate::state::StateStore;
use crate::test_disk::{FULL, POWER_LOSS, after_power_loss, disk, failing, full_for, memory_with};
use crate::wal::{Cut, Position, Wal};
use crate::{GroupId, Node, NodeConfig, NodeId, ProposeError};
use bytes::Bytes;
use milena_log::fs::{Fault, MemoryFs};
use milena_state_machine::Changes;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A state machine that keeps all commands.
#[derive(Clone, Default)]
struct Words(Arc<Mutex<BTreeSet<Bytes>>>);

impl StateMachine for Words {
    type Answer = Bytes;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        *self.0.lock().unwrap() = pairs.map(|(key, _)| key).collect();
        Ok(())
    }

    fn apply(&mut self, _index: u64, command: &Bytes, changes: &mut Changes) -> Result<Bytes, Unreadable> {
        changes.put(command.clone(), Bytes::new());
        self.0.lock().unwrap().insert(command.clone());
        Ok(Bytes::new())
    }

    fn applied(&mut self, _index: u64) {}
}

fn config(dir: &std::path::Path) -> NodeConfig {
    NodeConfig {
        segment_bytes: 4096,
        snapshot_entries: 20,
        keep_entries: 0,
        ..NodeConfig::single(dir, NodeId(1))
    }
}

/// Proposes commands until the disk fails; returns the acknowledged ones and the error.
async fn propose_until_failure(
    disk: Arc<Disk>,
    dir: &std::path::Path,
) -> (BTreeSet<Bytes>, Option<ProposeError>) {
    let mut acknowledged = BTreeSet::new();
    let Ok(node) = Node::open_on(disk, config(dir)).await else {
        return (acknowledged, None);
    };
    let mut end = None;
    if let Ok(group) = node.start(GroupId::CLUSTER, Words::default()).await {
        for n in 0..60 {
            let word = Bytes::from(format!("word {n:0>100}"));
            match group.propose(word.clone()).await {
                Ok(_) => drop(acknowledged.insert(word)),
                Err(error) => {
                    assert_eq!(group.propose(word).await, Err(error.clone()), "it stays stopped");
                    end = Some(error);
                    break;
                }
            }
        }
        if let Some(ProposeError::Stopped { reason }) = &end {
            assert_eq!(group.stopped().await, *reason);
        }
    }
    node.shutdown().await;
    (acknowledged, end)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_fault_stops_the_group_with_its_reason_and_loses_nothing_acknowledged() {
    for (fault, words) in [
        (POWER_LOSS, "the process"),
        (FULL, "no storage space"),
        (Fault::WriteBack, "a write-back has failed"),
    ] {
        let mut reasons = 0;
        for at in (0..120).step_by(5) {
            let dir = tempfile::tempdir().unwrap();
            let fs = memory_with(&dir);
            let (acknowledged, end) = propose_until_failure(failing(&fs, at, fault), dir.path()).await;
            if let Some(end) = end {
                let ProposeError::Stopped { reason } = &end else { panic!("{end:?}") };
                assert!(reason.contains(words), "{fault:?} at {at}: {reason}");
                reasons += 1;
            }
            let mut luck = at;
            let after = after_power_loss(&fs, || {
                luck = luck.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                luck >> 63 == 1
            });
            // sled is on a real disk, and would make up for what log and snapshot have lost.
            let _ = std::fs::remove_dir_all(dir.path().join("state"));
            let node = Node::open_on(disk(&after), config(dir.path())).await.unwrap();
            let found = Words::default();
            node.start(GroupId::CLUSTER, found.clone()).await.unwrap();
            let found = found.0.lock().unwrap().clone();
            assert!(found.is_superset(&acknowledged), "{fault:?} at {at}");
            node.shutdown().await;
        }
        assert!(reasons > 5, "{fault:?} struck {reasons} times while proposing");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_that_is_full_for_a_while_ends_nothing_and_loses_nothing() {
    for at in (0..120).step_by(5) {
        let dir = tempfile::tempdir().unwrap();
        let fs = memory_with(&dir);
        let (acknowledged, end) =
            propose_until_failure(failing(&fs, at, full_for(1 + at % 7)), dir.path()).await;
        assert_eq!((acknowledged.len(), end), (60, None), "{at}");
        assert!(fs.has_failed(), "{at}");
        let node = Node::open_on(disk(&fs), config(dir.path())).await.unwrap();
        let found = Words::default();
        node.start(GroupId::CLUSTER, found.clone()).await.unwrap();
        assert_eq!(*found.0.lock().unwrap(), acknowledged, "{at}");
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_group_stops_when_its_applied_state_cannot_be_stored() {
    let dir = tempfile::tempdir().unwrap();
    let (fs, below_sled) = (Arc::new(memory_with(&dir)), MemoryFs::new());
    let disk = Disk { fs, health: Arc::default(), below_sled: Some(below_sled.clone()) };
    let node = Node::open_on(Arc::new(disk), config(dir.path())).await.unwrap();
    let group = node.start(GroupId::CLUSTER, Words::default()).await.unwrap();
    // The fault is set before the last command, because it is unknown when sled writes it. The log accepts it all the
    // same.
    below_sled.fail_at(0, Fault::Lasting { kind: ErrorKind::InvalidInput, operations: u64::MAX });
    let last = group.propose(Bytes::from_static(b"the last for a long time")).await;
    // If the group stops at once, the command must not be acknowledged as applied.
    assert!(matches!(last, Ok(_) | Err(ProposeError::Stopped { .. })), "{last:?}");
    let stopped = tokio::time::timeout(Duration::from_secs(20), group.stopped()).await;
    let reason = stopped.expect("it goes on with a state that is not kept");
    assert!(reason.contains("applied state of") && reason.contains("invalid input"), "{reason}");
    assert!(below_sled.has_failed());
    node.shutdown().await;
}

/// An entry that a majority has stored is applied here even if it is not yet on this disk. A process that is killed
/// then leaves an applied state that is ahead of its log, where the log may still have uncommitted entries of an
/// earlier leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_that_ends_otherwise_than_the_applied_state_is_cut() {
    for behind in [0, 1, 3] {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk(&memory_with(&dir));
        let node = Node::open_on(disk.clone(), config(dir.path())).await.unwrap();
        let group = node.start(GroupId::CLUSTER, Words::default()).await.unwrap();
        for n in 0..5 {
            group.propose(Bytes::from(format!("word {n}"))).await.unwrap();
        }
        let index = group.applied_index() - behind;
        node.shutdown().await;

        let (wal, _) = Wal::open(disk.clone(), &dir.path().join("raft"), 4096).unwrap();
        wal.save_committed(GroupId::CLUSTER.0, Some(Position { term: 1, index: index - 1 })).unwrap();
        wal.close();
        let state_dir = dir.path().join("state");
        let store = StateStore::open(disk.clone(), &state_dir, wal.identity(), 1 << 20).unwrap();
        let state = store.group(GroupId::CLUSTER);
        let mut applied = state.applied();
        applied.last = Some(LogId { term: 2, index });
        state.apply(std::iter::empty(), applied).unwrap();
        state.store().unwrap();
        store.close();

        let node = Node::open_on(disk, config(dir.path())).await.unwrap();
        let found = Words::default();
        let group = node.start(GroupId::CLUSTER, found.clone()).await.unwrap();
        let next = group.propose(Bytes::from_static(b"the next word")).await.unwrap();
        assert!(next.index > index, "{behind}: {next:?}");
        assert_eq!(next.term, 3, "term 2 has had its leader");
        assert_eq!(found.0.lock().unwrap().len(), 6, "{behind}");
        node.shutdown().await;
    }
}

/// Here the log is merely shorter than the applied state. The entries between are in no log, so a follower
/// that lacks them must get them from a snapshot, however old the last one is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_that_is_ahead_of_its_log_is_in_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let disk = disk(&memory_with(&dir));
    let node = Node::open_on(disk.clone(), config(dir.path())).await.unwrap();
    let group = node.start(GroupId::CLUSTER, Words::default()).await.unwrap();
    for n in 0..6 {
        group.propose(Bytes::from(format!("word {n}"))).await.unwrap();
        if n == 2 {
            group.trigger_snapshot().await.unwrap();
            while group.status().snapshot_index.is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }
    let index = group.applied_index();
    node.shutdown().await;

    let (wal, _) = Wal::open(disk.clone(), &dir.path().join("raft"), 4096).unwrap();
    let last = wal.positions(GroupId::CLUSTER.0).last.unwrap();
    wal.save_committed(GroupId::CLUSTER.0, None).unwrap();
    wal.cut(GroupId::CLUSTER.0, Cut::NeverCommitted { after: Some(Position { index: index - 2, ..last }) })
        .unwrap();
    wal.close();

    for start in 0..2 {
        let node = Node::open_on(disk.clone(), config(dir.path())).await.unwrap();
        let group = node.start(GroupId::CLUSTER, Words::default()).await.unwrap();
        let status = group.status();
        assert!(status.purged_index.unwrap() >= index, "{start}: {status:?}");
        assert!(status.snapshot_index >= status.purged_index, "{start}: {status:?}");
        node.shutdown().await;
    }
}
