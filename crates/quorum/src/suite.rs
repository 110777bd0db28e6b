//! Runs openraft's own storage tests on this log and state machine.

use crate::candidacy::Candidacy;
use crate::disk::Disk;
use crate::log_store::{LogStore, QUEUED_KIB};
use crate::machine::{StateMachine, Unreadable};
use crate::state::{Amount, Applier, StateStore, StateWriter, StateWriterSetup};
use crate::types::Types;
use crate::wal::Wal;
use bytes::Bytes;
use milena_state_machine::Changes;
use milena_state_machine::{GroupId, NodeId};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use std::sync::Arc;
use tempfile::TempDir;
use tokio::sync::{Semaphore, watch};

/// A state machine without state.
pub(crate) struct Nothing;

impl StateMachine for Nothing {
    type Answer = Bytes;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        assert_eq!(pairs.count(), 0);
        Ok(())
    }

    fn apply(&mut self, _index: u64, _command: &Bytes, _changes: &mut Changes) -> Result<Bytes, Unreadable> {
        Ok(Bytes::new())
    }

    fn applied(&mut self, _index: u64) {}
}

struct Builder;

impl StoreBuilder<Types, LogStore, Applier, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, Applier), StorageError<Types>> {
        let dir = TempDir::new().unwrap();
        let disk = Disk::of_host(Arc::default());
        let group = GroupId::CLUSTER;
        let (wal, _) = Wal::open(disk.clone(), dir.path(), 4096).unwrap();
        let state =
            StateStore::open(disk.clone(), &dir.path().join("state"), wal.identity(), 1 << 20).unwrap();
        let state_writer = StateWriter::new(StateWriterSetup {
            group,
            disk,
            dir: dir.path().to_owned(),
            state: state.group(group),
            copies_dir: dir.path().to_owned(),
            snapshot: None,
            snapshot_after: Amount { bytes: u64::MAX, entries: u64::MAX },
        });
        let queue = Arc::new(Semaphore::new(QUEUED_KIB));
        let log = LogStore::new(Arc::new(wal), group, queue, NodeId(1), Candidacy::new());
        let (sender, _) = watch::channel(None);
        let state_writer = Arc::new(state_writer);
        Ok((
            dir,
            log,
            Applier::new(
                group,
                Box::new(Nothing),
                state_writer,
                None,
                Default::default(),
                sender,
                Arc::default(),
            ),
        ))
    }
}

#[tokio::test]
async fn openraft_suite_passes() {
    Suite::test_all(Builder).await.unwrap();
}
